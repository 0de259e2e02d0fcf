/** Decides which pods a StatefulSet creates and deletes next, and its status. Pure. */

import { PRIMARY_ANNOTATION } from '../../../crds/keys/backups.ts'
import type { Pod, StatefulSet } from '../../../crds/kubernetes/index.ts'
import { isPrimary } from '../../../crds/kubernetes/replicated-claims.ts'
import { REVISION_HASH } from '../../../crds/kubernetes/well-known-keys.ts'
import { countCompleted, listExits, type ReplicaExit, recordExits } from '../../../lib/domain/workloads/exits.ts'
import { isActive, isPodAvailable, isTerminal } from '../../../lib/domain/workloads/pod-state.ts'
import { isAvailableFor, untilNextAvailableMs } from '../shared/pods.ts'
import { scaleIntOrPercent } from '../shared/values.ts'
import { ordinalOf, type Replica } from './pod.ts'

type Status = NonNullable<StatefulSet['status']>

export interface Observed {
  readonly set: Readonly<StatefulSet>
  readonly pods: readonly Readonly<Pod>[]
  /** The name of the current template's revision. */
  readonly update: string
  /** Whether the pod is on an isolated machine. */
  readonly isCutOff?: (pod: Readonly<Pod>) => boolean
  readonly nowMs: number
}

export interface Plan {
  readonly create: readonly Replica[]
  readonly remove: readonly Readonly<Pod>[]
  /** Pods to delete in a scale-down, highest ordinal first. */
  readonly surplus: readonly Readonly<Pod>[]
  readonly status: Status
  /** The record of the exited replicas, if it is outdated. */
  readonly annotations?: Readonly<Record<string, string>>
  readonly requeueAfterMs: number | undefined
}

interface Member {
  readonly ordinal: number
  readonly pod: Readonly<Pod> | undefined
}

type Steps = Pick<Plan, 'create' | 'remove'>

const NOTHING: Steps = { create: [], remove: [] }

export function plan(observed: Observed): Plan {
  const { set, pods, update, isCutOff = () => false, nowMs } = observed
  const { replicas = 1, ordinals } = set.spec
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
  const isAvailable = (pod: Readonly<Pod> | undefined) => isAvailableFor(pod, set.spec, nowMs)
  const known = listExits(set, pods).filter(({ revision }) => revision === update)
  const exits = members.flatMap((member) => findExit(set, member, known) ?? [])
  const running = members.filter((member) => findExit(set, member, exits) === undefined)
  const annotations = recordExits(set, exits)
  return {
    ...(annotations && { annotations }),
    ...nextSteps({ set, members: running, surplus, update, isAvailable, isCutOff }),
    status: computeStatus(observed, isAvailable, exits),
    requeueAfterMs: untilNextAvailableMs(pods, set.spec, nowMs),
  }
}

/** A member that has exited by itself is left alone until the template changes, even if its pod is gone. */
function findExit(
  set: Readonly<StatefulSet>,
  { ordinal, pod }: Member,
  exits: readonly ReplicaExit[],
): ReplicaExit | undefined {
  return exits.find(({ uid, podName }) =>
    pod ? uid === pod.metadata.uid : podName === `${set.metadata.name}-${ordinal}`,
  )
}

interface State {
  readonly set: Readonly<StatefulSet>
  readonly members: readonly Member[]
  readonly surplus: readonly Readonly<Pod>[]
  readonly update: string
  readonly isAvailable: (pod: Readonly<Pod> | undefined) => boolean
  readonly isCutOff: (pod: Readonly<Pod>) => boolean
}

function nextSteps(state: State): Steps & Pick<Plan, 'surplus'> {
  const { set, members, surplus, isAvailable } = state
  const leaving = surplus.filter(({ metadata }) => !metadata.deletionTimestamp)
  if (set.spec.podManagementPolicy === 'Parallel') {
    const { create, remove } = repair(state, members)
    const isRolling = create.length + remove.length === 0
    return { create, remove: isRolling ? podsToUpdate(state) : remove, surplus: leaving }
  }
  const first = members.find(({ pod }) => !isAvailable(pod))
  if (first !== undefined) return { ...repair(state, [first]), surplus: [] }
  const [last, ...predecessors] = surplus
  if (last === undefined) return { create: [], remove: podsToUpdate(state), surplus: [] }
  // A terminal surplus pod is never recreated, so waiting for it would block the scale-down forever.
  const isBlocked = leaving.length < surplus.length || predecessors.some((pod) => !isAvailable(pod) && !isTerminal(pod))
  return { ...NOTHING, surplus: isBlocked ? [] : [last] }
}

/** Creates missing pods, and deletes terminal ones so that they can be recreated. */
function repair({ set, update }: State, members: readonly Member[]): Steps {
  return {
    create: members
      .filter(({ pod }) => pod === undefined)
      .map(({ ordinal }) => ({
        ordinal,
        revision: ordinal < partitionStart(set) ? currentRevision(set, update) : update,
      })),
    remove: members.flatMap(({ pod }) => (pod && isTerminal(pod) && !pod.metadata.deletionTimestamp ? [pod] : [])),
  }
}

/**
 * Returns the outdated pods to delete, from the highest ordinal down and within `maxUnavailable`. A declared primary
 * waits until the others are updated and available, so that it hands over only once.
 */
function podsToUpdate(state: State): Readonly<Pod>[] {
  const { set, members, update, isAvailable, isCutOff } = state
  const { type, rollingUpdate } = set.spec.updateStrategy ?? {}
  if (type === 'OnDelete') return []
  const stale: Readonly<Pod>[] = []
  const most = Math.max(1, scaleIntOrPercent(rollingUpdate?.maxUnavailable ?? 1, members.length, Math.floor))
  const cutOff = members.flatMap(({ pod }) => (pod && isAvailable(pod) && isCutOff(pod) ? [pod] : []))
  const descending = members.filter(({ ordinal }) => ordinal >= partitionStart(set)).toReversed()
  const primaries = descending.filter((member) => isUpdatedLast(member, state))
  const updating = descending.filter((member) => isCountedFirst(member, state))
  let missing = updating.length
  const remaining = descending.filter((member) => !primaries.includes(member) && !updating.includes(member))
  for (const member of [...remaining, ...primaries]) {
    const { pod } = member
    if (primaries.includes(member) && stale.length + missing > 0) break
    // An isolated pod is no substitute for a reachable one, but its own update is judged as if it were reachable.
    const unreachable = pod && isCutOff(pod) ? 0 : cutOff.filter((each) => !stale.includes(each)).length
    if (stale.length + missing >= most) break
    const isOutdated = pod !== undefined && !pod.metadata.deletionTimestamp && revisionOf(pod) !== update
    if (isOutdated && isAvailable(pod) && stale.length + missing + unreachable >= most) break
    if (isOutdated) stale.push(pod)
    else if (!isAvailable(pod)) missing++
  }
  return stale
}

function hasDeclaredPrimary({ metadata }: Readonly<StatefulSet>): boolean {
  return metadata.annotations?.[PRIMARY_ANNOTATION] !== undefined
}

/** The order changes with the primary, so an update in progress can come after the next candidate. */
function isCountedFirst({ pod }: Member, { set, update, isAvailable }: State): boolean {
  if (!hasDeclaredPrimary(set)) return false
  if (pod === undefined || pod.metadata.deletionTimestamp !== undefined) return true
  return revisionOf(pod) === update && !isAvailable(pod)
}

/** A primary that does not serve keeps its place in the order, where it counts against `maxUnavailable`. */
function isUpdatedLast({ pod }: Member, { set, isAvailable, isCutOff }: State): boolean {
  if (pod === undefined || !hasDeclaredPrimary(set)) return false
  return isPrimary(set, pod) && isAvailable(pod) && !isCutOff(pod)
}

/** Pods with a lower ordinal keep the current revision. */
function partitionStart({ spec }: Readonly<StatefulSet>): number {
  const { type, rollingUpdate } = spec.updateStrategy ?? {}
  return type === 'OnDelete' ? 0 : (spec.ordinals?.start ?? 0) + (rollingUpdate?.partition ?? 0)
}

function currentRevision({ status }: Readonly<StatefulSet>, update: string): string {
  return status?.currentRevision || update
}

export function revisionOf({ metadata }: Readonly<Pod>): string | undefined {
  return metadata.labels?.[REVISION_HASH]
}

function computeStatus(
  { set, pods, update }: Observed,
  isAvailable: State['isAvailable'],
  exits: readonly ReplicaExit[],
): Status {
  const { replicas: wanted = 1, updateStrategy } = set.spec
  const active = pods.filter(isActive)
  const have = (revision: string) => active.filter((pod) => revisionOf(pod) === revision).length
  const readyReplicas = active.filter(isPodAvailable).length
  const [current, updatedReplicas] = [currentRevision(set, update), have(update) + exits.length]
  const replicas = new Set([...pods.map(({ metadata }) => metadata.name), ...exits.map(({ podName }) => podName)]).size
  const isDone =
    updateStrategy?.type !== 'OnDelete' &&
    [replicas, updatedReplicas, readyReplicas + countCompleted(exits)].every((count) => count === wanted)
  return {
    ...set.status,
    observedGeneration: set.metadata.generation ?? 0,
    replicas,
    readyReplicas,
    availableReplicas: active.filter(isAvailable).length + countCompleted(exits),
    currentReplicas: isDone ? updatedReplicas : have(current),
    updatedReplicas,
    currentRevision: isDone ? update : current,
    updateRevision: update,
    collisionCount: set.status?.collisionCount ?? 0,
  }
}
