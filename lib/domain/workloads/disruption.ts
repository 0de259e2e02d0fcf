/**
 * PodDisruptionBudget accounting for pods and units, shared by evictions and drains. Each disruption is first recorded
 * in the budget with a version precondition, so concurrent disruptions see each other.
 */

import type { ApiObject, Kind, RelatedObjects } from '../../../crds/kind/kind.ts'
import { selects } from '../../../crds/kind/label-selector.ts'
import { isRecord, recordAt, recordsAt } from '../../../crds/kind/record.ts'
import { Deployment, type Pod, ReplicaSet, ReplicationController, StatefulSet } from '../../../crds/kubernetes/index.ts'
import { Unit } from '../../../crds/unit/unit.ts'
import { isParent } from '../../../crds/unit/unit-set.ts'
import { formatTime } from '../../time/format.ts'
import { isPodAvailable, isTerminal } from './pod-state.ts'
import { type FindMachine, isPodCutOff, isUnitCutOff } from './reachability.ts'
import { isEvictionPending } from './replacement.ts'
import { isUnitAvailable } from './unit-state.ts'

/** The objects that a budget is evaluated against. */
export interface BudgetContext extends Pick<RelatedObjects, 'find'> {
  /** Pods in the budget's namespace. */
  readonly pods: readonly ApiObject[]
  /** Empty outside `UNITS_NAMESPACE`. */
  readonly units: readonly Readonly<Unit>[]
  readonly findMachine: FindMachine
}

/** The computed fields of a budget's status. */
export interface BudgetStatus {
  readonly expectedPods: number
  readonly desiredHealthy: number
  readonly currentHealthy: number
  readonly disruptionsAllowed: number
  /** Evictions that were granted but not yet observed, by name, with their times. */
  readonly disruptedPods?: Readonly<Record<string, string>>
  readonly observedGeneration?: number
}

/** A granted eviction that is not observed within this time is forgotten. */
const SEEN_WITHIN_MS = 120_000

/** Whether the pod can be evicted without checking a budget. */
export function canIgnoreBudget(pod: ApiObject): boolean {
  if (isEvictionPending(pod as Pod)) return true
  const phase = recordAt(pod, 'status')?.phase
  return pod.metadata.deletionTimestamp !== undefined || ['Succeeded', 'Failed', 'Pending'].includes(String(phase))
}

/** An absent selector matches nothing; an empty one matches everything. */
export function budgetSelects(budget: ApiObject, { metadata }: Pick<ApiObject, 'metadata'>): boolean {
  const selector = recordAt(recordAt(budget, 'spec'), 'selector')
  return selector !== undefined && selects(selector, metadata.labels)
}

/** One pod or unit as budgets count it. */
interface Member {
  /** As in `disruptedPods`. */
  readonly name: string
  readonly metadata: ApiObject['metadata']
  readonly isAvailable: boolean
}

/** Cannot collide with a pod name. Includes the machine, so that a moved unit is a new member. */
export function memberName({ metadata, spec }: Readonly<Unit>): string {
  return `${metadata.name}@${spec.machineName ?? ''}`
}

function membersOf(budget: ApiObject, { pods, units, findMachine }: BudgetContext): Member[] {
  const isCounted = (unit: Readonly<Unit>) => !isParent(unit) && unit.spec.desiredState !== 'inactive'
  return [
    ...pods
      .filter((pod) => budgetSelects(budget, pod) && !isTerminal(pod as Pod))
      .map((pod) => ({
        name: pod.metadata.name,
        metadata: pod.metadata,
        isAvailable: isPodAvailable(pod as Pod) && !isPodCutOff(pod as Pod, findMachine),
      })),
    ...units
      .filter((unit) => budgetSelects(budget, unit) && isCounted(unit))
      .map((unit) => ({
        name: memberName(unit),
        metadata: unit.metadata,
        isAvailable: isUnitAvailable(unit) && !isUnitCutOff(unit, findMachine),
      })),
  ]
}

export function observeBudget(budget: ApiObject, around: BudgetContext, now: Date): BudgetStatus {
  const members = membersOf(budget, around)
  const active = members.filter(({ metadata }) => metadata.deletionTimestamp === undefined)
  const names = new Set(active.map(({ name }) => name))
  const disruptedPods = Object.fromEntries(pendingDisruptions(budget, now).filter(([name]) => names.has(name)))
  const currentHealthy = active.filter(({ name, isAvailable }) => isAvailable && !(name in disruptedPods)).length
  const expectedPods = expected(budget, members, around)
  const desiredHealthy = desired(budget, expectedPods)
  const { generation } = budget.metadata
  return {
    expectedPods,
    desiredHealthy,
    currentHealthy,
    disruptionsAllowed: expectedPods === 0 ? 0 : Math.max(0, currentHealthy - desiredHealthy),
    ...(Object.keys(disruptedPods).length > 0 && { disruptedPods }),
    ...(generation !== undefined && { observedGeneration: generation }),
  }
}

/**
 * The disruptions allowed if members on isolated machines count as healthy. This limit applies to those members: they
 * could otherwise never be moved to a machine where they are reachable.
 */
export function countAllowedIgnoringIsolation(budget: ApiObject, around: BudgetContext, now: Date): number {
  return observeBudget(budget, { ...around, findMachine: () => undefined }, now).disruptionsAllowed
}

/** Whether the pod is on an isolated machine, and may be evicted even if the budget's status allows no disruption. */
export function canEvictCutOff(budget: ApiObject, pod: ApiObject, around: BudgetContext, now: Date): boolean {
  return isPodCutOff(pod as Pod, around.findMachine) && countAllowedIgnoringIsolation(budget, around, now) > 0
}

/** Recently granted evictions, which may not be observed yet. */
function pendingDisruptions(budget: ApiObject, now: Date): [name: string, at: string][] {
  const known = (recordAt(recordAt(budget, 'status'), 'disruptedPods') ?? {}) as Record<string, string>
  return Object.entries(known).filter(([, at]) => now.getTime() - Date.parse(at) < SEEN_WITHIN_MS)
}

/**
 * The expected number of members. With an integer minAvailable it is the current count, as in Kubernetes. Otherwise it
 * is the owners' replica count, so that a member awaiting replacement counts as missing.
 */
function expected(budget: ApiObject, members: readonly Member[], around: BudgetContext): number {
  const { minAvailable, maxUnavailable } = recordAt(budget, 'spec') ?? {}
  // A budget without a bound expects no members, and so allows no eviction.
  if (minAvailable === undefined && maxUnavailable === undefined) return 0
  if (maxUnavailable === undefined && typeof minAvailable === 'number') return members.length
  const scales = new Map<string, number>()
  for (const { metadata } of members) {
    const { uid, replicas } = scaleFor(metadata, around) ?? { uid: metadata.uid ?? metadata.name, replicas: 1 }
    scales.set(uid, replicas)
  }
  return [...scales.values()].reduce((sum, replicas) => sum + replicas, 0)
}

interface Scale {
  readonly uid: string
  readonly replicas: number
}

const SCALED: ReadonlyMap<string, Kind> = new Map(
  ([Deployment, ReplicaSet, ReplicationController, StatefulSet, Unit] as unknown as Kind[]).map((kind) => [
    `${kind.apiVersion} ${kind.kind}`,
    kind,
  ]),
)

/** The scale of the topmost owner that has one: a Deployment, not its ReplicaSets. */
export function scaleFor(
  { ownerReferences = [] }: ApiObject['metadata'],
  around: Pick<BudgetContext, 'find'>,
): Scale | undefined {
  const owner = ownerReferences.find(({ controller }) => controller)
  const kind = owner && SCALED.get(`${owner.apiVersion} ${owner.kind}`)
  const found = kind && around.find(kind, owner.name)
  if (owner === undefined || found?.metadata.uid !== owner.uid) return undefined
  const { replicas } = isRecord(found.spec) ? found.spec : {}
  return scaleFor(found.metadata, around) ?? (typeof replicas === 'number' ? { uid: owner.uid, replicas } : undefined)
}

/** The number of members that must stay healthy. Percentages round up, in the pods' favor. */
function desired(budget: ApiObject, expected: number): number {
  const { minAvailable, maxUnavailable } = recordAt(budget, 'spec') ?? {}
  if (maxUnavailable !== undefined) return Math.max(0, expected - amount(maxUnavailable, expected))
  return minAvailable === undefined ? 0 : amount(minAvailable, expected)
}

function amount(value: unknown, expected: number): number {
  const percent = typeof value === 'string' ? Number(value.slice(0, -1)) : undefined
  return percent === undefined ? Number(value) : Math.ceil((percent * expected) / 100)
}

/** Whether an unready pod may be evicted regardless of the budget, by `unhealthyPodEvictionPolicy`. */
export function canEvictUnready(budget: ApiObject, pod: ApiObject, status: BudgetStatus): boolean {
  if (isPodAvailable(pod as Pod)) return false
  if (recordAt(budget, 'spec')?.unhealthyPodEvictionPolicy === 'AlwaysAllow') return true
  return status.desiredHealthy > 0 && status.currentHealthy >= status.desiredHealthy
}

export function withBudgetStatus(budget: ApiObject, observed: BudgetStatus, now: Date): ApiObject {
  return { ...budget, status: { ...observed, conditions: conditionsOf(budget, observed, now) } }
}

/**
 * The budget after granting these disruptions. Earlier grants are kept until the disruption controller observes them,
 * because its cache, which drains share, may lag behind the server.
 */
export function recordDisruptions(
  budget: ApiObject,
  observed: BudgetStatus,
  names: readonly string[],
  now: Date,
): ApiObject {
  const at = formatTime(now)
  const disruptedPods = Object.fromEntries([...pendingDisruptions(budget, now), ...names.map((name) => [name, at])])
  const disruptionsAllowed = Math.max(0, observed.disruptionsAllowed - names.length)
  return withBudgetStatus(budget, { ...observed, disruptionsAllowed, disruptedPods }, now)
}

/** Sets the DisruptionAllowed condition and keeps the others. */
function conditionsOf(budget: ApiObject, { disruptionsAllowed }: BudgetStatus, now: Date): Record<string, unknown>[] {
  const type = 'DisruptionAllowed'
  const known = recordsAt(recordAt(budget, 'status'), 'conditions')
  const before = known.find((condition) => condition.type === type)
  const status = disruptionsAllowed > 0 ? 'True' : 'False'
  const condition = {
    type,
    status,
    reason: disruptionsAllowed > 0 ? 'SufficientPods' : 'InsufficientPods',
    message: '',
    lastTransitionTime: before?.status === status ? before.lastTransitionTime : formatTime(now),
    ...(budget.metadata.generation !== undefined && { observedGeneration: budget.metadata.generation }),
  }
  return [...known.filter((one) => one.type !== type), condition]
}

/** When the next unobserved eviction expires, if any. */
export function nextDisruptionExpiryMs({
  disruptedPods = {},
}: Pick<BudgetStatus, 'disruptedPods'>): number | undefined {
  const times = Object.values(disruptedPods).map((at) => Date.parse(at) + SEEN_WITHIN_MS)
  return times.length === 0 ? undefined : Math.min(...times)
}
