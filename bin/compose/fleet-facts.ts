/** Reads the few facts about the fleet on which the mapping of a project depends. They are the same for every user. */

import { hostname } from 'node:os'
import { RESTART_POLICIES, SECRET_ARGUMENTS } from '../../crds/machine/agent-features.ts'
import { directoryMachine } from '../../crds/machine/volume-directories.ts'
import { CLAIMS, DATA_COPIES, PODS, VOLUMES } from '../../lib/client/resources.ts'
import { SERVICE_LABEL, workloadName } from '../../lib/domain/compose/names.ts'
import { hasFeature, readFleetInfo, readMachineInfo } from '../../lib/domain/operations/client/fleet-info.ts'
import { listObjects } from '../../lib/domain/operations/client/objects.ts'
import { isServiceWorkload, objectsOf, type ProjectState, podSpec } from '../../lib/domain/operations/compose/state.ts'
import type { Session } from '../cli/client/session.ts'
import { readRouting } from '../cli/ingress/objects.ts'
import { describeContainers } from './container-facts.ts'
import { isPersistent } from './data/attachments.ts'
import { readDeployedAttachments } from './data/record.ts'
import { hasExtensionKey } from './mapping/extension.ts'
import { EMPTY_FLEET, type FleetFacts, type FleetMachines } from './mapping/input.ts'
import { isMachineSpecific, listBindSources } from './mapping/mounts.ts'
import { MACHINE_LABEL } from './mapping/placement.ts'
import type { ComposeProject } from './schema.ts'

type Reader = Pick<Session, 'api' | 'signal'>

export async function readFleetFacts(
  session: Reader,
  project: ComposeProject,
  state: ProjectState,
): Promise<FleetFacts> {
  const hasHostName = Object.values(project.services).some((service) => hasExtensionKey(service, 'host'))
  // No dry run can check the hosts of a missing namespace, so the user who creates it reads all Ingresses.
  const routingScope = state.isNamespaceMissing ? undefined : state.namespace
  const [routing, machines] = await Promise.all([
    hasHostName ? readRouting(session, routingScope) : EMPTY_FLEET.routing,
    needsMachine(project) ? readMachines(session, state) : undefined,
  ])
  return {
    ...describeContainers((await readFleetInfo(session)).machines, state),
    claims: describeClaims(state),
    routing,
    machines,
    expandsSecretArguments: await haveAllAgents(session, SECRET_ARGUMENTS),
    honorsRestartPolicies:
      (await hasFeature(session, 'RestartPolicies')) && (await haveAllAgents(session, RESTART_POLICIES)),
  }
}

/** Any machine may run a pod after a failover. */
async function haveAllAgents(session: Reader, feature: string): Promise<boolean> {
  const { machines } = await readFleetInfo(session)
  return machines?.every(({ agentFeatures }) => agentFeatures?.includes(feature) ?? true) ?? false
}

export function describeClaims(state: ProjectState): FleetFacts['claims'] {
  const claims = objectsOf(state, CLAIMS)
  return new Map(claims.map(({ metadata, spec }) => [metadata.name, { isBound: Boolean(spec.volumeName) }]))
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

async function readMachines(session: Reader, state: ProjectState): Promise<FleetMachines> {
  const machines = await readMachineInfo(session)
  const candidates = machines.filter(({ acceptsPods }) => acceptsPods).map(({ name }) => name)
  return {
    names: machines.map(({ name }) => name),
    // If this host is a machine, it has the paths that the project has used so far.
    preferred: candidates.find((name) => name === hostname().toLowerCase()) ?? candidates[0],
    byWorkload: locateWorkloads(state),
    byPath: new Map(listUsedPaths(state).map(({ path, machine }) => [path, machine])),
    byClaim: await locateClaims(session, state),
  }
}

/** Includes those of the services that were taken down. */
function listUsedPaths(state: ProjectState): Record<'service' | 'path' | 'machine', string>[] {
  return [...readDeployedAttachments(state)].flatMap(([service, mounts]) =>
    mounts
      .filter((each) => each.type === 'host' && each.store !== '' && isPersistent(each))
      .map(({ path, store }) => ({ service, path, machine: store })),
  )
}

function locateWorkloads(state: ProjectState): Map<string, string> {
  const byWorkload = new Map(listUsedPaths(state).map(({ service, machine }) => [workloadName(service), machine]))
  for (const { metadata, spec } of objectsOf(state, PODS)) {
    const service = metadata.labels?.[SERVICE_LABEL]
    if (service !== undefined && spec.nodeName) byWorkload.set(workloadName(service), spec.nodeName)
  }
  for (const { name, object } of [...state.own, ...state.others].filter(isServiceWorkload)) {
    const machine = podSpec(object).nodeSelector?.[MACHINE_LABEL]
    if (machine !== undefined) byWorkload.set(name, machine)
  }
  return byWorkload
}

export async function locateClaims(session: Reader, state: ProjectState): Promise<Map<string, string>> {
  const byVolume = await locateVolumes(session, state.namespace)
  const byClaim = new Map<string, string>()
  for (const { metadata, spec } of objectsOf(state, CLAIMS)) {
    const machine = spec.volumeName && byVolume.get(spec.volumeName)
    if (machine) byClaim.set(metadata.name, machine)
  }
  return byClaim
}

/** Unlike PersistentVolumes, DataCopies are readable by the namespace's users. */
async function locateVolumes(session: Reader, namespace: string): Promise<Map<string, string | undefined>> {
  const { api, signal } = session
  if (await hasFeature(session, 'DataCopies')) {
    const { items: copies } = await listObjects(api, DATA_COPIES, { namespace, signal })
    return new Map(copies.flatMap(({ spec }) => (spec.volumeName ? [[spec.volumeName, spec.machineName]] : [])))
  }
  const { items: volumes } = await listObjects(api, VOLUMES, { signal })
  return new Map(volumes.map((volume) => [volume.metadata.name, directoryMachine(volume)]))
}
