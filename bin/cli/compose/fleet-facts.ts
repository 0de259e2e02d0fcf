/** Reads the few facts about the fleet on which the mapping of a project depends. */
import { hostname } from 'node:os'
import type { Deployment, PersistentVolume, PersistentVolumeClaim, Pod } from '../../../crds/kubernetes/index.ts'
import type { Machine } from '../../../crds/machine/machine.ts'
import { directoryMachine } from '../../../crds/machine/volume-directories.ts'
import { ignoreApiError } from '../../../lib/client/api-error.ts'
import { CLAIMS, DEPLOYMENTS, JOBS, MACHINES, PODS, STATEFUL_SETS, VOLUMES } from '../../../lib/client/resources.ts'
import { findCondition } from '../../../lib/controller/conditions.ts'
import type { Session } from '../client/session.ts'
import { findObject, listAll, readRouting } from '../ingress/objects.ts'
import { hasExtensionKey } from './mapping/extension.ts'
import { EMPTY_FLEET, type FleetFacts, type FleetMachines } from './mapping/input.ts'
import { isMachineSpecific, listBindSources } from './mapping/mounts.ts'
import { namespaceName, SERVICE_LABEL, workloadName } from './mapping/names.ts'
import { MACHINE_LABEL } from './mapping/placement.ts'
import type { ComposeProject } from './schema.ts'

type Reader = Pick<Session, 'api' | 'signal'>

export async function readFleetFacts(session: Reader, project: ComposeProject): Promise<FleetFacts> {
  const namespace = namespaceName(project.name)
  const hasHostName = Object.values(project.services).some((service) => hasExtensionKey(service, 'host'))
  const [claims, routing] = await Promise.all([
    listAll<PersistentVolumeClaim>(session, CLAIMS, namespace),
    hasHostName ? readRouting(session, namespace) : EMPTY_FLEET.routing,
  ])
  return {
    claims: new Map(claims.map(({ metadata, spec }) => [metadata.name, { isBound: Boolean(spec.volumeName) }])),
    routing,
    machines: needsMachine(project) ? await readMachines(session, namespace, claims) : undefined,
  }
}

function needsMachine(project: ComposeProject): boolean {
  const hasMachinePath = listBindSources(project).some(
    (path) => !project.relativeSources.has(path) && isMachineSpecific(path),
  )
  const namesMachine = Object.values(project.services).some(
    (service) => service.devices !== undefined || hasExtensionKey(service, 'machine'),
  )
  return hasMachinePath || namesMachine
}

async function readMachines(
  session: Reader,
  namespace: string,
  claims: readonly PersistentVolumeClaim[],
): Promise<FleetMachines | undefined> {
  const machines = await listAll<Machine>(session, MACHINES).catch(ignoreApiError(403))
  if (machines === undefined) return undefined
  const candidates = machines.filter(acceptsPods).map(({ metadata }) => metadata.name)
  // If this host is a machine, it has the paths that the project has used so far.
  const preferred = candidates.find((name) => name === hostname().toLowerCase()) ?? candidates[0]
  const [byWorkload, byClaim] = await Promise.all([locateWorkloads(session, namespace), locateClaims(session, claims)])
  return { names: machines.map(({ metadata }) => metadata.name), preferred, byWorkload, byClaim }
}

async function locateWorkloads(session: Reader, namespace: string): Promise<Map<string, string>> {
  const [pods, ...workloads] = await Promise.all([
    listAll<Pod>(session, PODS, namespace),
    listAll<Deployment>(session, DEPLOYMENTS, namespace),
    listAll<Deployment>(session, STATEFUL_SETS, namespace),
    listAll<Deployment>(session, JOBS, namespace),
  ])
  const byWorkload = new Map<string, string>()
  for (const { metadata, spec } of pods) {
    const service = metadata.labels?.[SERVICE_LABEL]
    if (service !== undefined && spec.nodeName) byWorkload.set(workloadName(service), spec.nodeName)
  }
  for (const { metadata, spec } of workloads.flat()) {
    const machine = spec.template.spec?.nodeSelector?.[MACHINE_LABEL]
    if (machine !== undefined) byWorkload.set(metadata.name, machine)
  }
  return byWorkload
}

async function locateClaims(session: Reader, claims: readonly PersistentVolumeClaim[]): Promise<Map<string, string>> {
  const byClaim = new Map<string, string>()
  for (const { metadata, spec } of claims) {
    if (!spec.volumeName) continue
    const volume = await findObject<PersistentVolume>(session, VOLUMES, spec.volumeName).catch(ignoreApiError(403))
    const machine = volume && directoryMachine(volume)
    if (machine !== undefined) byClaim.set(metadata.name, machine)
  }
  return byClaim
}

function acceptsPods({ spec, status }: Readonly<Machine>): boolean {
  const isReady = findCondition(status?.conditions, 'Ready')?.status === 'True'
  const isRestricted = spec?.unschedulable === true || (spec?.taints ?? []).length > 0
  return isReady && !isRestricted && status?.allocatable?.pods !== undefined
}
