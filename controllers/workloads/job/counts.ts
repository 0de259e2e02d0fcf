/**
 * How many pods of a Job have succeeded and failed, each counted once whatever happens in between. A pod that has ended is
 * written down by its uid; then its finalizer is taken off, so that it may go; then the uid becomes a part of the number.
 * Pure.
 */
import type { Job, Pod } from '../../../crds/core/index.ts'
import { judge } from './failure-policy.ts'
import { formatIndexes, indexOf, parseIndexes } from './indexes.ts'

/** Keeps a pod's object until its end is counted. */
export const TRACKING = 'batch.kubernetes.io/job-tracking'

type Status = NonNullable<Job['status']>

export interface Tally {
  /** What the status says next. */
  readonly counts: Pick<
    Status,
    'succeeded' | 'failed' | 'uncountedTerminatedPods' | 'completedIndexes' | 'failedIndexes'
  >
  /** Those that are written down only included. */
  readonly succeeded: number
  readonly failed: number
  /** Of an Indexed Job. */
  readonly completed: ReadonlySet<number>
  readonly givenUp: ReadonlySet<number>
  /** The status that is stored knows of their end: nothing keeps them any more. */
  readonly known: readonly Readonly<Pod>[]
  /** Why one failure is the Job's. */
  readonly fatal?: string
}

export function tally(job: Readonly<Job>, pods: readonly Readonly<Pod>[]): Tally {
  const { spec, status = {} } = job
  const ends = pods.map((pod) => ({ pod, uid: pod.metadata.uid ?? '', ...endOf(job, pod) }))
  const held = ends.filter(({ pod }) => isTracked(pod))
  const heldUids = new Set(held.map(({ uid }) => uid))
  const { succeeded: storedWell = [], failed: storedBadly = [] } = status.uncountedTerminatedPods ?? {}
  const stored = new Set([...storedWell, ...storedBadly])
  const fresh = (wanted: End) => held.filter(({ end, uid }) => end === wanted && !stored.has(uid)).map(({ uid }) => uid)
  const settle = (uids: readonly string[], more: readonly string[], before = 0) => {
    const open = [...uids.filter((uid) => heldUids.has(uid)), ...more]
    const counted = before + uids.filter((uid) => !heldUids.has(uid)).length
    return { open, counted, all: counted + open.length }
  }
  const isIndexed = spec.completionMode === 'Indexed'
  const badly = settle(storedBadly, fresh('failed'), status.failed)
  const well = settle(storedWell, isIndexed ? [] : fresh('succeeded'), status.succeeded)
  const indexes = isIndexed ? indexesOf(job, ends) : NO_INDEXES
  const isKnown = ({ pod, uid, end }: (typeof ends)[number]) =>
    stored.has(uid) || end === 'ignored' || (end === 'succeeded' && indexes.stored.has(indexOf(pod) ?? -1))
  const fatal = held.find(({ action }) => action === 'FailJob')?.message
  return {
    counts: {
      ...{ succeeded: isIndexed ? indexes.completed.size : well.counted, failed: badly.counted },
      uncountedTerminatedPods: {
        ...(well.open.length > 0 && { succeeded: well.open }),
        ...(badly.open.length > 0 && { failed: badly.open }),
      },
      ...(isIndexed && { completedIndexes: formatIndexes(indexes.completed) }),
      ...(spec.backoffLimitPerIndex !== undefined && { failedIndexes: formatIndexes(indexes.givenUp) }),
    },
    ...{ succeeded: isIndexed ? indexes.completed.size : well.all, failed: badly.all },
    ...{ completed: indexes.completed, givenUp: indexes.givenUp },
    known: held.filter(isKnown).map(({ pod }) => pod),
    ...(fatal !== undefined && { fatal }),
  }
}

const NO_INDEXES = { stored: new Set<number>(), completed: new Set<number>(), givenUp: new Set<number>() }

export function isTracked({ metadata }: Readonly<Pod>): boolean {
  return metadata.finalizers?.includes(TRACKING) ?? false
}

type End = 'succeeded' | 'failed' | 'ignored' | undefined

interface Ended {
  readonly pod: Readonly<Pod>
  readonly end: End
  readonly action?: string
  readonly message?: string
}

function endOf({ spec }: Readonly<Job>, pod: Readonly<Pod>): Omit<Ended, 'pod'> {
  const { phase } = pod.status ?? {}
  if (phase === 'Succeeded') return { end: 'succeeded' }
  if (phase !== 'Failed' && !isTakenAway(spec, pod)) return { end: undefined }
  const { action, message } = judge(spec.podFailurePolicy, pod)
  return { end: action === 'Ignore' ? 'ignored' : 'failed', action, message }
}

/** Somebody else deleted it. With the policy `Failed` it counts only when its machine has ended it. */
function isTakenAway({ podReplacementPolicy }: Job['spec'], { metadata }: Readonly<Pod>): boolean {
  if (metadata.deletionTimestamp === undefined) return false
  return podReplacementPolicy !== 'Failed' || metadata.deletionGracePeriodSeconds === 0
}

function indexesOf({ spec, status = {} }: Readonly<Job>, ends: readonly Ended[]) {
  const { completions = 0, backoffLimitPerIndex } = spec
  const stored = parseIndexes(status.completedIndexes, completions)
  const completed = new Set(stored)
  const givenUp = parseIndexes(status.failedIndexes, completions)
  const failures = new Map<number, number>()
  for (const { pod, end, action } of ends) {
    const index = indexOf(pod) ?? completions
    if (index >= completions) continue
    if (end === 'succeeded') completed.add(index)
    if (end !== 'failed') continue
    failures.set(index, (failures.get(index) ?? 0) + 1)
    if (action === 'FailIndex') givenUp.add(index)
  }
  for (const [index, count] of failures) if (count > (backoffLimitPerIndex ?? Infinity)) givenUp.add(index)
  for (const index of completed) givenUp.delete(index)
  return { stored, completed, givenUp }
}
