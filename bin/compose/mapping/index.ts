/** Maps a Compose project to ordinary objects. Pure and deterministic. */

import type { ApiObject } from '../../../crds/kind/kind.ts'
import { namespaceName } from '../../../lib/domain/compose/names.ts'
import type { ComposeProject } from '../schema.ts'
import { checkKeys } from './check-keys.ts'
import { buildClaims } from './claims.ts'
import { createServiceContexts, type ServiceContext, sortedEntries } from './context.ts'
import { mapDns } from './dns.ts'
import { warnOfDockerClients } from './docker-clients.ts'
import { mapInit, mapMountAnnotations } from './docker-containers.ts'
import { createFindings, type Findings } from './findings.ts'
import { mapHttps } from './https.ts'
import type { MappingInput } from './input.ts'
import { namespaceLabels } from './network-members.ts'
import { mapMembership, mapNetworks } from './networks.ts'
import { type MountedService, mapNodeSelector, type Placement, planPlacements } from './placement.ts'
import { mapVolumes } from './pod-volumes.ts'
import { mapPorts } from './ports.ts'
import { mapProcess } from './process.ts'
import { findVacantPaths } from './project-paths.ts'
import { mapResources } from './resources.ts'
import type { MappedProject, MappedService, ServiceDependency } from './result.ts'
import { mapSecurity } from './security.ts'
import { resolveMounts } from './storage.ts'
import { buildWorkload } from './workload.ts'

export function mapProject(input: MappingInput): MappedProject {
  const { project } = input
  const findings = createFindings()
  checkVariables(project, findings)
  checkKeys(project, findings)

  const contexts = createServiceContexts(input, findings)
  for (const context of contexts) warnOfDockerClients(context)
  const mounted = contexts.map((context) => ({ context, mounts: resolveMounts(context, findings) }))
  const routes = mapHttps(contexts)
  const services = planPlacements(mounted).map(({ service, placement }) =>
    mapService(service, placement, routes.get(service.context.name) ?? []),
  )
  const ordered = orderByDependencies(services)

  const namespace = namespaceName(project.name)
  const shared = [
    { apiVersion: 'v1', kind: 'Namespace', metadata: { name: namespace, labels: { ...namespaceLabels(project) } } },
    ...buildClaims(input, mounted, findings),
    ...mapNetworks(project, findings),
  ]
  checkCollisions(project, services, findings)
  return {
    namespace,
    objects: [...shared, ...ordered.flatMap(({ objects, workload }) => [...objects, workload])],
    services: ordered,
    vacantPaths: findVacantPaths(input),
    warnings: [...project.warnings, ...findings.warnings()],
    refusals: findings.refusals(),
  }
}

/** ../variables refuses those that would blank a deployed value or a part of a mount's source. */
function checkVariables({ name, unsetVariables }: ComposeProject, findings: Findings): void {
  for (const variable of unsetVariables)
    findings
      .about('project', name)
      .warn(
        `\${${variable}}`,
        `the variable is not set, so it is empty; set it, or add "${variable}=" to .env if it may be empty (a literal $ is written $$)`,
      )
}

function mapService(
  { context, mounts }: MountedService,
  placement: Placement,
  route: readonly ApiObject[],
): MappedService {
  const parts = [
    mapProcess(context),
    mapInit(context),
    mapMountAnnotations(context, mounts),
    mapSecurity(context),
    mapResources(context),
    mapVolumes(context, mounts, placement.anchorClaim),
    mapNodeSelector(context, placement),
    mapDns(context),
    mapMembership(context),
    mapPorts(context),
  ]
  return {
    name: context.name,
    workload: buildWorkload(context, mounts, parts),
    objects: [...parts.flatMap(({ objects = [] }) => objects), ...route],
    dependsOn: listDependencies(context),
  }
}

/** Compose keeps optional dependencies on the services of inactive profiles. */
function listDependencies({ service, project }: ServiceContext): ServiceDependency[] {
  return sortedEntries(service.depends_on)
    .filter(([name]) => Object.hasOwn(project.services, name))
    .map(([name, { condition, restart = false, required = true }]) => ({ service: name, condition, restart, required }))
}

/** Compose has already rejected cycles. */
export function orderByDependencies<T extends MappedService>(services: readonly T[]): T[] {
  const remaining = new Map(sortedEntries(Object.fromEntries(services.map((service) => [service.name, service]))))
  const ordered: T[] = []
  const visit = (name: string): void => {
    const service = remaining.get(name)
    if (service === undefined) return
    remaining.delete(name)
    for (const dependency of service.dependsOn) visit(dependency.service)
    ordered.push(service)
  }
  for (const name of [...remaining.keys()]) visit(name)
  return ordered
}

/** Object names have no `_`, `.` or capitals, so different names in the file can meet. */
function checkCollisions(project: ComposeProject, services: readonly MappedService[], findings: Findings): void {
  const owners = new Map<string, string>()
  for (const { name, objects } of services) {
    const ids = objects.map(({ kind, metadata }) => `${kind} ${metadata.name}`).filter((id) => !id.startsWith('Secret'))
    const taken = ids.find((id) => owners.has(id))
    if (taken !== undefined)
      findings
        .about('project', project.name)
        .refuse('services', `${owners.get(taken)} and ${name} both need the ${taken}; rename one of them`)
    for (const id of ids) owners.set(id, name)
  }
}
