/** Computes a Machine's status and the patch that updates it. Pure. */

import { isDeepStrictEqual } from 'node:util'
import { AUTHORITIES_ANNOTATION } from '../../crds/keys/access.ts'
import type { Condition } from '../../crds/kind/metadata.ts'
import { isRecord } from '../../crds/kind/record.ts'
import type { FailedBackend } from '../../crds/machine/failed-backends.ts'
import type { Machine } from '../../crds/machine/machine.ts'
import { DISK_CONDITIONS, findDockerFailure } from '../../crds/machine/machine-faults.ts'
import type { PortConflict } from '../../crds/machine/port-conflicts.ts'
import { type NewCondition, setCondition } from '../../lib/controller/conditions.ts'
import { INGRESS_READY } from '../../lib/domain/ingress/class.ts'
import { INGRESS_EXCLUDED } from '../../lib/domain/ingress/machines.ts'
import { NETWORK_READY, PEERS_REACHABLE } from '../../lib/domain/machines/network-isolation.ts'
import { RECONCILE_FAILING } from '../../lib/domain/machines/reconcile-failing.ts'
import { SERVER_DOWN } from '../../lib/domain/machines/server-down.ts'
import { EARLY_ERASURE } from '../../lib/domain/machines/warnings.ts'
import type { NetworkState } from '../network/probe/verdict.ts'
import type { EngineState } from '../pods/engine.ts'
import { MAX_PODS } from '../pods/pod-limit.ts'
import type { UnitDriver } from '../units/driver.ts'
import { type UpdateState, updateStatus } from '../update/status.ts'
import type { Facts } from './facts.ts'

/** Present only if the machine has pods or cannot run any. */
const DOCKER_READY = 'DockerReady'
/** The conditions that follow from the facts. All others belong to the subsystems; see conditions.ts. */
export const CORE_CONDITIONS: readonly string[] = ['Ready', 'SystemdReady', DOCKER_READY]
/**
 * Sorts a cause before its effects, because diagnosis reports a machine's first failure. A type that is not listed keeps
 * its place, ahead of these.
 */
const CONDITION_ORDER: readonly string[] = [
  NETWORK_READY,
  PEERS_REACHABLE,
  'NamesReady',
  RECONCILE_FAILING,
  SERVER_DOWN,
  INGRESS_READY,
  INGRESS_EXCLUDED,
  'ManifestsRead',
  DOCKER_READY,
  ...DISK_CONDITIONS,
  'DiskSpaceLow',
  'HostCrashed',
  EARLY_ERASURE,
  'CertificateExpiring',
  'KeyringExpiring',
]

/** Replaces all stored conditions that have one of `types`. */
export interface ConditionReport {
  readonly types: readonly string[]
  readonly conditions: readonly NewCondition[]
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
  readonly reports?: readonly ConditionReport[] | undefined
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
  before: readonly Condition[],
  seen: MachineFacts,
  { generation }: Machine['metadata'],
  now: Date,
): Condition[] {
  const reports = [...listCoreReports(before, seen), ...(seen.reports ?? [])]
  const replacedTypes = reports.flatMap(({ types }) => types)
  const current = reports.flatMap(({ conditions }) => conditions)
  const currentTypes = current.map(({ type }) => type)
  const about = generation === undefined ? {} : { observedGeneration: generation }
  let conditions = before.filter(({ type }) => !replacedTypes.includes(type) || currentTypes.includes(type))
  for (const condition of current) conditions = setCondition(conditions, { ...condition, ...about }, now)
  const rankOf = ({ type }: Condition): number => (replacedTypes.includes(type) ? CONDITION_ORDER.indexOf(type) : -1)
  return conditions.toSorted((one, other) => rankOf(one) - rankOf(other))
}

function listCoreReports(before: readonly Condition[], seen: MachineFacts): ConditionReport[] {
  const { driver, driverError, docker, isAwaitingLease } = seen
  const reports: ConditionReport[] = []
  const report = (type: string, verdict: Omit<NewCondition, 'type'> | undefined): void =>
    void reports.push({ types: [type], conditions: verdict ? [{ type, ...verdict }] : [] })
  if (!isAwaitingLease) report('Ready', agentReady(driverError))
  report('SystemdReady', systemdReady(driver, driverError))
  if (docker === undefined) return reports
  if (!isUnused(docker)) report(DOCKER_READY, dockerReady(docker))
  // A failure outlasts a restart of the agent, until Docker has been contacted.
  else if (!findDockerFailure({ status: { conditions: before } })) report(DOCKER_READY, undefined)
  return reports
}

function agentReady(problem: string | undefined): Omit<NewCondition, 'type'> {
  if (problem === undefined)
    return { status: 'True', reason: 'AgentReady', message: 'the agent is running and can run units' }
  return { status: 'False', reason: 'DriverUnavailable', message: `cannot run units: ${problem}` }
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
