/** Computes a Machine's status and the patch that updates it. Pure. */

import { isDeepStrictEqual } from 'node:util'
import type { Condition } from '../../crds/kind/metadata.ts'
import { isRecord } from '../../crds/kind/record.ts'
import type { FailedBackend } from '../../crds/machine/failed-backends.ts'
import type { Machine } from '../../crds/machine/machine.ts'
import { DISK_CONDITIONS, findDockerFailure } from '../../crds/machine/machine-faults.ts'
import type { PortConflict } from '../../crds/machine/port-conflicts.ts'
import { type NewCondition, setCondition } from '../../lib/controller/conditions.ts'
import { AUTHORITIES_ANNOTATION } from '../../lib/domain/access/ca-rotation.ts'
import { INGRESS_READY } from '../../lib/domain/ingress/class.ts'
import { INGRESS_EXCLUDED, isExcluded } from '../../lib/domain/ingress/machines.ts'
import { NETWORK_READY, PEERS_REACHABLE } from '../../lib/domain/machines/network-isolation.ts'
import { RECONCILE_FAILING } from '../../lib/domain/machines/reconcile-failing.ts'
import { SERVER_DOWN, type ServerOutage } from '../../lib/domain/machines/server-down.ts'
import { MACHINE_WARNINGS, type MachineWarning } from '../../lib/domain/machines/warnings.ts'
import type { DnsState } from '../dns/name-servers.ts'
import type { NetworkState } from '../network/probe/verdict.ts'
import type { EngineState } from '../pods/engine.ts'
import { MAX_PODS } from '../pods/pod-limit.ts'
import type { ManifestState } from '../static/index.ts'
import type { UnitDriver } from '../units/driver.ts'
import { type UpdateState, updateStatus } from '../update/status.ts'
import type { Facts } from './facts.ts'

/** Present only if the machine has pods or cannot run any. */
const DOCKER_READY = 'DockerReady'
/** Present only if a DNS server loops back to the machine. */
const NAMES_READY = 'NamesReady'
/** Present only if the machine has static manifests. */
const MANIFESTS_READ = 'ManifestsRead'
const OPTIONAL_CONDITIONS: readonly string[] = [
  NETWORK_READY,
  PEERS_REACHABLE,
  NAMES_READY,
  SERVER_DOWN,
  MANIFESTS_READ,
  RECONCILE_FAILING,
  INGRESS_EXCLUDED,
  ...MACHINE_WARNINGS,
  ...DISK_CONDITIONS,
]
const AWAITING_PEERS: NewCondition = {
  type: PEERS_REACHABLE,
  status: 'Unknown',
  reason: 'Probing',
  message: 'no other machine has answered the network probe yet',
}
const EXCLUDED_FROM_INGRESS: NewCondition = {
  type: INGRESS_EXCLUDED,
  status: 'True',
  reason: 'Excluded',
  message: 'the machine runs no ingress proxy',
}

type Status = NonNullable<Machine['status']>

export interface MachineFacts {
  readonly facts: Facts
  readonly agentVersion: string
  readonly allowedUnsafeSysctls?: readonly string[]
  readonly agentFeatures?: readonly string[]
  readonly driver: UnitDriver['kind']
  /** Why the service manager is unreachable. */
  readonly driverError: string | undefined
  /** Leaves the Ready condition as it is stored. */
  readonly isAwaitingLease?: boolean
  /** Undefined if the fleet has no network. */
  readonly network?: NetworkState | undefined
  readonly failingLoops?: NewCondition | undefined
  readonly dns?: DnsState | undefined
  readonly serverOutage?: ServerOutage | undefined
  /** The ingress proxy: null if the fleet has no Ingress to serve, undefined until that is known. */
  readonly ingress?: Pick<NewCondition, 'status' | 'reason' | 'message'> | null | undefined
  /** MemoryPressure and DiskPressure; healthy when False. */
  readonly pressure?: readonly NewCondition[]
  readonly diskFailures?: readonly NewCondition[] | undefined
  readonly warnings?: readonly MachineWarning[]
  readonly manifests?: ManifestState | undefined
  /** Undefined until it is known. */
  readonly update?: UpdateState | undefined
  /** Undefined if no cloud-config was applied. */
  readonly cloudConfig?: Status['cloudConfig']
  readonly docker?: EngineState
  /** Listening sockets outside units and pods; undefined until the first scan. */
  readonly listens?: Status['listens']
  /** Undefined until the Services are known. */
  readonly portConflicts?: readonly PortConflict[] | undefined
  /** Undefined until the Ingresses are known. */
  readonly failedBackends?: readonly FailedBackend[] | undefined
  /** The IDs of the loaded images on the machine. */
  readonly loadedImages?: readonly string[]
  readonly preparedTemplates?: readonly string[]
  /** Undefined until the records have been read. */
  readonly containerFiles?: readonly string[] | undefined
  readonly leftBehindData?: Readonly<Status['leftBehindData']>
  readonly offenders?: Readonly<Status['offenders']>
  /** The agent's endpoint, if it has one. */
  readonly endpoint: { readonly address: string; readonly port: number } | undefined
  /** The trusted CAs, reported only if the Machine has the CA annotation. */
  readonly authorities?: readonly string[] | undefined
}

/** The changed fields as a merge patch, or undefined if the status is up to date. */
export function statusChange(
  machine: Pick<Machine, 'status' | 'metadata'>,
  seen: MachineFacts,
  now: Date,
): Partial<Status> | undefined {
  const before: Status = machine.status ?? {}
  const isRequested = machine.metadata.annotations?.[AUTHORITIES_ANNOTATION] !== undefined
  const desired: Partial<Status> = {
    ...seen.facts,
    ...(seen.docker && { allocatable: allocatable(before, seen.facts, seen.docker) }),
    ...(before.swapBytes && !seen.facts.swapBytes && { swapBytes: null as never }),
    ...(seen.docker?.version && { dockerVersion: seen.docker.version }),
    agentVersion: seen.agentVersion,
    ...(seen.agentFeatures && { agentFeatures: { version: seen.agentVersion, names: [...seen.agentFeatures] } }),
    unitDriver: seen.driver,
    ...(seen.endpoint === undefined ? {} : { agent: seen.endpoint }),
    ...(isRequested && seen.authorities ? { authorities: [...seen.authorities] } : {}),
    ...(machine.metadata.generation === undefined ? {} : { observedGeneration: machine.metadata.generation }),
    conditions: conditionsOf(listValidConditions(before, seen.facts.bootID), seen, machine.metadata, now),
    ...(seen.network &&
      (seen.network.serviceCIDR ?? before.serviceCIDR) && { serviceCIDR: seen.network.serviceCIDR ?? (null as never) }),
    ...(seen.listens && { listens: seen.listens }),
    ...buildOptionalList('allowedUnsafeSysctls', before, seen),
    ...buildOptionalList('portConflicts', before, seen),
    ...buildOptionalList('failedBackends', before, seen),
    ...buildOptionalList('loadedImages', before, seen),
    ...buildOptionalList('preparedTemplates', before, seen),
    ...buildOptionalList('containerFiles', before, seen),
    ...buildOptionalList('leftBehindData', before, seen),
    ...buildOptionalList('offenders', before, seen),
    ...buildOptionalList('peerLinks', before, { peerLinks: seen.network?.peerLinks ?? [] }),
    ...(seen.cloudConfig && { cloudConfig: seen.cloudConfig }),
    ...(seen.update && { update: updateStatus(before.update, seen.update, now) }),
    ...(seen.update?.slots && { updateSlots: seen.update.slots }),
  }
  const changed = Object.entries(desired).filter(
    ([field, value]) => !isReported(field, value, before[field as keyof Status]),
  )
  if (changed.length === 0) return undefined
  return Object.fromEntries(
    changed.map(([field, value]) => [field, field === 'update' ? replacementPatch(before.update, value) : value]),
  )
}

/** The stored conditions, without a failure of Docker from an earlier boot. */
export function listValidConditions(status: Status | undefined, bootID: string | undefined): readonly Condition[] {
  const conditions = status?.conditions ?? []
  const outdated = status?.bootID === bootID ? undefined : findDockerFailure({ status })
  return conditions.filter((condition) => condition !== outdated)
}

/** The field is absent while the list is empty, because older servers do not know it. */
function buildOptionalList(
  field:
    | 'allowedUnsafeSysctls'
    | 'portConflicts'
    | 'failedBackends'
    | 'loadedImages'
    | 'preparedTemplates'
    | 'containerFiles'
    | 'leftBehindData'
    | 'offenders'
    | 'peerLinks',
  before: Status,
  seen: Partial<MachineFacts & Pick<NetworkState, 'peerLinks'>>,
): Partial<Status> {
  const items = seen[field]
  if (items === undefined) return {}
  if (items.length > 0) return { [field]: [...items] }
  return before[field] ? { [field]: null } : {}
}

/** The resource lists may also contain extended resources, which clients write through the Node. */
function isReported(field: string, desired: unknown, stored: unknown): boolean {
  const isShared = (field === 'capacity' || field === 'allocatable') && isRecord(desired) && isRecord(stored)
  return isDeepStrictEqual(isShared ? { ...stored, ...desired } : desired, stored)
}

/** Builds a merge patch that replaces the whole value. */
function replacementPatch(before: unknown, after: unknown): unknown {
  if (!isRecord(before) || !isRecord(after)) return after
  const gone = Object.keys(before).filter((field) => after[field] === undefined)
  const kept = Object.entries(after).map(([field, value]) => [field, replacementPatch(before[field], value)])
  return { ...Object.fromEntries(kept), ...Object.fromEntries(gone.map((field) => [field, null])) }
}

/** No pods are scheduled to a machine without allocatable pods. In a merge patch, null removes a field. */
function allocatable(
  before: Status,
  { allocatable = {} }: Facts,
  { error: problem }: EngineState,
): Status['allocatable'] {
  if (problem === undefined) return { ...allocatable, pods: String(MAX_PODS) }
  return before.allocatable?.pods === undefined ? allocatable : { ...allocatable, pods: null as never }
}

function conditionsOf(
  before: readonly Condition[] | undefined,
  {
    driver,
    driverError: problem,
    network,
    dns,
    failingLoops,
    serverOutage,
    docker,
    manifests,
    ingress,
    isAwaitingLease,
    pressure = [],
    diskFailures = [],
    warnings = [],
  }: MachineFacts,
  metadata: Machine['metadata'],
  now: Date,
): Condition[] {
  const { generation } = metadata
  const about = generation === undefined ? {} : { observedGeneration: generation }
  const systemd = { type: 'SystemdReady', ...systemdReady(driver, problem) }
  const ready =
    problem === undefined
      ? { status: 'True' as const, reason: 'AgentReady', message: 'the agent is running and can run units' }
      : { status: 'False' as const, reason: 'DriverUnavailable', message: `cannot run units: ${problem}` }
  const reported = [systemd, ...pressure].reduce(
    (all, one) => setCondition(all, { ...one, ...about }, now),
    isAwaitingLease ? [...(before ?? [])] : setCondition(before, { type: 'Ready', ...about, ...ready }, now),
  )
  // A failure outlasts a restart of the agent, until Docker has been contacted.
  const keepsDocker =
    docker === undefined || (isUnused(docker) && findDockerFailure({ status: { conditions: before } }))
  const replaced = [...OPTIONAL_CONDITIONS, !keepsDocker && DOCKER_READY, ingress !== undefined && INGRESS_READY]
  const others = reported.filter(({ type }) => !replaced.includes(type))
  const sometimes = [
    ...(network === undefined ? [] : [{ type: NETWORK_READY, ...about, ...networkReady(network) }]),
    ...(network?.isAwaitingPeers ? [{ ...AWAITING_PEERS, ...about }] : []),
    ...(dns === undefined ? [] : [{ type: NAMES_READY, ...about, ...namesReady(dns) }]),
    ...(failingLoops ? [{ ...failingLoops, ...about }] : []),
    ...(serverOutage ? [{ type: SERVER_DOWN, ...about, ...serverOutage, status: 'True' as const }] : []),
    ...(ingress ? [{ type: INGRESS_READY, ...about, ...ingress }] : []),
    ...(ingress === null && isExcluded({ metadata }) ? [{ ...EXCLUDED_FROM_INGRESS, ...about }] : []),
    ...(manifests?.files ? [{ type: MANIFESTS_READ, ...about, ...manifestsRead(manifests) }] : []),
    ...(docker === undefined || isUnused(docker) ? [] : [{ type: DOCKER_READY, ...about, ...dockerReady(docker) }]),
    ...diskFailures.map((failure) => ({ ...failure, ...about })),
    ...warnings.map((warning) => ({ ...warning, ...about, status: 'True' as const })),
  ]
  return [
    ...others,
    ...sometimes.flatMap((one) =>
      setCondition(
        reported.filter(({ type }) => type === one.type),
        one,
        now,
      ),
    ),
  ]
}

function networkReady({ isReady, reason, message }: NonNullable<MachineFacts['network']>) {
  return isReady
    ? { status: 'True' as const, reason: reason ?? 'InNetwork', message }
    : { status: 'False' as const, reason: reason ?? 'NotInNetwork', message }
}

function namesReady({ isReady, message }: DnsState) {
  return isReady
    ? { status: 'True' as const, reason: 'PassedOver', message }
    : { status: 'False' as const, reason: 'LeadsBack', message }
}

const MAX_LISTED_ERRORS = 3
const MAX_MESSAGE = 2_000

function manifestsRead({ files, errors }: ManifestState) {
  const message = `${files} ${files === 1 ? 'file' : 'files'} read`
  if (errors.length === 0) return { status: 'True' as const, reason: 'Read', message }
  const more = errors.length > MAX_LISTED_ERRORS ? ` and ${errors.length - MAX_LISTED_ERRORS} more` : ''
  const reported = errors.slice(0, MAX_LISTED_ERRORS).join('; ').slice(0, MAX_MESSAGE)
  return { status: 'False' as const, reason: 'BrokenFile', message: `${reported}${more}` }
}

/** Docker is installed and no pod has needed it. */
function isUnused({ isUsed, error: problem }: EngineState): boolean {
  return !isUsed && problem === undefined
}

function dockerReady({ isUsed, error: problem }: EngineState) {
  if (problem === undefined) return { status: 'True' as const, reason: 'Answers', message: 'Docker is responding' }
  return { status: 'False' as const, reason: isUsed ? 'Unreachable' : 'NoDocker', message: problem }
}

function systemdReady(driver: UnitDriver['kind'], problem: string | undefined) {
  if (problem !== undefined) return { status: 'False' as const, reason: 'Unreachable', message: problem }
  if (driver === 'system') return { status: 'True' as const, reason: 'SystemManager', message: 'systemd is responding' }
  if (driver === 'user')
    return { status: 'True' as const, reason: 'UserManager', message: "the user's systemd is responding" }
  const message = 'systemd is not available: services run as child processes of the agent'
  return { status: 'False' as const, reason: 'ProcessDriver', message }
}
