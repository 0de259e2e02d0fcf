/** Applies the flags of `compose up` that choose services, and decide which of them are recreated. Pure. */

import { CONFIG_HASH } from '../../../crds/keys/compose.ts'
import type { ApiObject } from '../../../crds/kind/kind.ts'
import { CLAIMS } from '../../../lib/client/resources.ts'
import { specOf } from '../../../lib/domain/history/content.ts'
import { ProjectError } from '../../../lib/domain/operations/compose/error.ts'
import {
  isServiceWorkload,
  type ProjectState,
  podTemplate,
  serviceName,
} from '../../../lib/domain/operations/compose/state.ts'
import { podSources } from '../../../lib/domain/workloads/pod-sources.ts'
import type { MappedProject, MappedService } from '../mapping/result.ts'
import type { ComposeOptions } from '../options.ts'
import type { ComposeProject, ProjectOutline } from '../schema.ts'
import { readAppliedManifests } from './applied.ts'
import { withConfigHashes, withTemplateAnnotation } from './config-hash.ts'
import type { DesiredProject, DesiredService } from './plan.ts'
import { readWaitLimits } from './wait-limits.ts'

/** Sets the sizes of `--scale` before the mapping, which checks them like those in the file. */
export function withScale(project: ComposeProject, { scale = new Map() }: ComposeOptions): ComposeProject {
  requireServices(project, [...scale.keys()])
  const entries = Object.entries(project.services).map(([name, service]) => [
    name,
    scale.has(name) ? { ...service, scale: scale.get(name) } : service,
  ])
  return { ...project, services: Object.fromEntries(entries) }
}

/** The named services with their dependencies, or all services if none is named. */
export function selectServices(project: ComposeProject, { services = [], noDeps }: ComposeOptions): Set<string> {
  requireServices(project, services)
  const selected = new Set(services.length > 0 ? services : Object.keys(project.services))
  if (noDeps) return selected
  // The loop also visits the names that it adds.
  for (const name of selected)
    for (const dependency of Object.keys(project.services[name]?.depends_on ?? {}))
      if (Object.hasOwn(project.services, dependency)) selected.add(dependency)
  return selected
}

export function requireServices(project: ProjectOutline, names: readonly string[]): void {
  const known = Object.keys(project.services)
  const unknown = names.filter((name) => !known.includes(name))
  if (unknown.length > 0)
    throw new ProjectError(`no such service: ${unknown.join(', ')}; the active services are ${known.join(', ')}`)
}

/** The whole project is mapped first, so that a service gets the same objects whichever others are selected. */
export function selectDesired(
  project: ComposeProject,
  mapped: MappedProject,
  state: ProjectState,
  options: ComposeOptions,
): DesiredProject {
  const selected = selectServices(project, options)
  const forced = options.forceRecreate ? selectServices(project, { ...options, noDeps: true }) : new Set()
  const applied = readAppliedManifests(state.own)
  const untouched = mapped.services.filter(({ name }) => options.noRecreate || !selected.has(name))
  const kept = new Map(untouched.map((service) => [service.name, asDeployed(service, applied)]))
  // A dependent's hash covers the version of its dependency that will run.
  const running = mapped.services.map((service) => withoutConfigHash(kept.get(service.name) ?? service))
  const services = withConfigHashes(running)
    .filter(({ name }) => selected.has(name))
    .map(
      (service): DesiredService => ({
        ...(kept.get(service.name) ?? service),
        limits: readWaitLimits(project.services[service.name]),
        profiles: project.services[service.name]?.profiles ?? undefined,
        isForced: forced.has(service.name),
      }),
    )

  const mounted = new Set(services.flatMap(({ workload }) => podSources(podTemplate(workload).spec).claims))
  const isNeeded = ({ kind, metadata }: ApiObject): boolean =>
    untouched.length === 0 || kind !== CLAIMS.kind || mounted.has(metadata.name)
  return { services, shared: mapped.objects.filter((object) => serviceName(object) === undefined && isNeeded(object)) }
}

/** The deployed version of the service, with the requested number of replicas. */
function asDeployed(service: MappedService, applied: readonly ApiObject[]): MappedService | undefined {
  const manifests = applied.filter((object) => serviceName(object) === serviceName(service.workload))
  const deployed = manifests.find((object) => isServiceWorkload({ object }))
  if (deployed === undefined) return undefined
  const { replicas } = specOf(service.workload)
  const isScalable = deployed.kind === service.workload.kind && replicas !== undefined
  const workload = isScalable ? { ...deployed, spec: { ...specOf(deployed), replicas } } : deployed
  return { ...service, workload, objects: manifests.filter((object) => !isServiceWorkload({ object })) }
}

function withoutConfigHash(service: MappedService): MappedService {
  return { ...service, workload: withTemplateAnnotation(service.workload, CONFIG_HASH, undefined) }
}
