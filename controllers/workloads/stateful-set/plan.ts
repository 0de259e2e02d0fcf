/** Which pods of a StatefulSet are made and ended next, one after the other unless it says otherwise. Pure. */
import type { Pod, StatefulSet } from '../../../crds/core/index.ts'
import { isActive, isReady, isTerminal, readyForMs } from '../../pod-state.ts'
import { HASH } from '../shared/revisions.ts'
import { type Birth, ordinalOf } from './pod.ts'

type Status = NonNullable<StatefulSet['status']>

export interface Observed {
  readonly set: Readonly<StatefulSet>
  readonly pods: readonly Readonly<Pod>[]
  /** The name of the revision that its template is. */
  readonly update: string
  readonly nowMs: number
}

export interface Plan {
  readonly create: readonly Birth[]
  readonly remove: readonly Readonly<Pod>[]
  /** Beyond the number that is wanted, those with the highest ordinals first. */
  readonly surplus: readonly Readonly<Pod>[]
  readonly status: Status
  /** A pod is ready then for as long as it takes to count. */
  readonly againAfterMs?: number
}

interface Member {
  readonly ordinal: number
  readonly pod: Readonly<Pod> | undefined
}

type Steps = Pick<Plan, 'create' | 'remove'>

const NOTHING: Steps = { create: [], remove: [] }

export function plan(observed: Observed): Plan {
  const { set, pods, update, nowMs } = observed
  const { replicas = 1, ordinals, minReadySeconds = 0 } = set.spec
  const start = ordinals?.start ?? 0
  const byOrdinal = new Map(pods.map((pod) => [ordinalOf(set, pod), pod]))
  const members = Array.from({ length: replicas }, (_, at) => ({
    ordinal: start + at,
    pod: byOrdinal.get(start + at),
  }))
  const isMember = (ordinal = -1) => ordinal >= start && ordinal < start + replicas
  const surplus = [...byOrdinal]
    .filter(([ordinal]) => !isMember(ordinal))
    .toSorted(([one = 0], [other = 0]) => other - one)
    .map(([, pod]) => pod)
  const isAvailable = (pod: Readonly<Pod> | undefined) =>
    pod !== undefined && isActive(pod) && readyForMs(pod, nowMs) >= minReadySeconds * 1_000
  const soon = pods
    .map((pod) => readyForMs(pod, nowMs))
    .filter((ms) => ms >= 0 && ms < minReadySeconds * 1_000)
    .map((ms) => minReadySeconds * 1_000 - ms)
  const steps = set.metadata.deletionTimestamp
    ? { ...NOTHING, surplus: [] }
    : nextSteps({ set, members, surplus, update, isAvailable })
  return {
    ...steps,
    status: statusOf(observed, isAvailable),
    ...(soon.length > 0 && { againAfterMs: Math.min(...soon) }),
  }
}

interface Sight {
  readonly set: Readonly<StatefulSet>
  readonly members: readonly Member[]
  readonly surplus: readonly Readonly<Pod>[]
  readonly update: string
  readonly isAvailable: (pod: Readonly<Pod> | undefined) => boolean
}

function nextSteps(sight: Sight): Steps & Pick<Plan, 'surplus'> {
  const { set, members, surplus, isAvailable } = sight
  const leaving = surplus.filter(({ metadata }) => !metadata.deletionTimestamp)
  if (set.spec.podManagementPolicy === 'Parallel') {
    const { create, remove } = mend(sight, members)
    const isRolling = create.length + remove.length === 0
    return { create, remove: isRolling ? roll(sight) : remove, surplus: leaving }
  }
  const first = members.find(({ pod }) => !isAvailable(pod))
  if (first !== undefined) return { ...mend(sight, [first]), surplus: [] }
  // The next goes when the last is gone.
  if (surplus.length > 0) return { ...NOTHING, surplus: leaving.length < surplus.length ? [] : leaving.slice(0, 1) }
  return { create: [], remove: roll(sight), surplus: [] }
}

/** Those that are missing are made; what has ended makes room for another of its name. */
function mend({ set, update }: Sight, members: readonly Member[]): Steps {
  return {
    create: members
      .filter(({ pod }) => pod === undefined)
      .map(({ ordinal }) => ({ ordinal, revision: ordinal < firstToUpdate(set) ? currentOf(set, update) : update })),
    remove: members.flatMap(({ pod }) => (pod && isTerminal(pod) && !pod.metadata.deletionTimestamp ? [pod] : [])),
  }
}

/** From the last down: the next follows when all after it can be used again. */
function roll({ set, members, update, isAvailable }: Sight): Readonly<Pod>[] {
  const { type, rollingUpdate } = set.spec.updateStrategy ?? {}
  if (type === 'OnDelete') return []
  const stale: Readonly<Pod>[] = []
  let missing = 0
  const most = amountOf(rollingUpdate?.maxUnavailable ?? 1, members.length)
  for (const { ordinal, pod } of members.toReversed()) {
    if (ordinal < firstToUpdate(set) || stale.length + missing >= most) break
    if (pod && !pod.metadata.deletionTimestamp && revisionOf(pod) !== update) stale.push(pod)
    else if (!isAvailable(pod)) missing++
  }
  return stale
}

function amountOf(value: string | number, count: number): number {
  const isShare = typeof value === 'string' && value.endsWith('%')
  return Math.max(1, isShare ? Math.floor((count * Number.parseInt(value, 10)) / 100) : Number(value))
}

/** Those before it keep the revision that they have. */
function firstToUpdate({ spec }: Readonly<StatefulSet>): number {
  const { type, rollingUpdate } = spec.updateStrategy ?? {}
  return type === 'OnDelete' ? 0 : (spec.ordinals?.start ?? 0) + (rollingUpdate?.partition ?? 0)
}

function currentOf({ status }: Readonly<StatefulSet>, update: string): string {
  return status?.currentRevision || update
}

export function revisionOf({ metadata }: Readonly<Pod>): string | undefined {
  return metadata.labels?.[HASH]
}

function statusOf({ set, pods, update }: Observed, isAvailable: Sight['isAvailable']): Status {
  const { replicas: wanted = 1, updateStrategy } = set.spec
  const active = pods.filter(isActive)
  const have = (revision: string) => active.filter((pod) => revisionOf(pod) === revision).length
  const readyReplicas = active.filter(isReady).length
  const [current, updatedReplicas] = [currentOf(set, update), have(update)]
  const isDone =
    updateStrategy?.type !== 'OnDelete' &&
    [pods.length, updatedReplicas, readyReplicas].every((count) => count === wanted)
  return {
    ...set.status,
    observedGeneration: set.metadata.generation ?? 0,
    replicas: pods.length,
    readyReplicas,
    availableReplicas: active.filter(isAvailable).length,
    currentReplicas: isDone ? updatedReplicas : have(current),
    updatedReplicas,
    currentRevision: isDone ? update : current,
    updateRevision: update,
    collisionCount: 0,
  }
}
