/** What a Job does about its pods, and what it says of itself. Pure. */
import { isDeepStrictEqual } from 'node:util'
import type { Job, Pod } from '../../../crds/core/index.ts'
import { isSameStored } from '../../../lib/json.ts'
import { isActive, isReady, isTerminal } from '../../pod-state.ts'
import { leastUsefulFirst } from '../shared/pods.ts'
import { nextTryMs } from './backoff.ts'
import { type Ending, endingOf } from './completion.ts'
import { isTracked, type Tally, tally } from './counts.ts'
import { indexOf } from './indexes.ts'
import { type Condition, conditionOf, type Observed } from './observed.ts'

type Status = NonNullable<Job['status']>
export type Action =
  | { readonly do: 'report'; readonly status: Status }
  | { readonly do: 'create'; readonly index?: number }
  /** `release`: its end is counted, so its object may go. `delete`: it is not needed, and does not count. */
  | { readonly do: 'release' | 'delete'; readonly pod: Readonly<Pod> }
  /** The Job itself: its time after its end has passed. */
  | { readonly do: 'remove' }

export interface Plan {
  readonly actions: readonly Action[]
  readonly againAfterMs?: number
}

export function plan(observed: Observed): Plan {
  const { job, pods, nowMs } = observed
  const counted = tally(job, pods)
  const release = counted.known.map((pod): Action => ({ do: 'release', pod }))
  const end = conditionOf(job, 'Complete') ?? conditionOf(job, 'Failed')
  if (end !== undefined || job.metadata.deletionTimestamp) return after(observed, end, release)
  const active = pods.filter(isActive)
  const ending = endingOf(observed, counted)
  const { surplus, missing, againAfterMs } =
    ending.kind === undefined ? manage(observed, active, counted) : { surplus: active, missing: [] }
  const left = active.filter((pod) => !surplus.includes(pod))
  const terminating = pods.filter((pod) => pod.metadata.deletionTimestamp && !isTerminal(pod))
  const status = {
    ...job.status,
    ...counted.counts,
    ...timesOf(observed),
    active: left.length + missing.length,
    ready: left.filter(isReady).length,
    terminating: terminating.length + surplus.length,
    conditions: conditionsOf(observed, ending),
  }
  const isSettled = surplus.length + terminating.filter((pod) => !isOutOfReach(pod)).length === 0
  const hasEnded = ending.kind !== undefined && isSettled && isDeepStrictEqual(status.uncountedTerminatedPods, {})
  const next = hasEnded ? ended(status, ending, nowMs) : status
  const soon = [ending.againAfterMs, againAfterMs].filter((ms) => ms !== undefined)
  return {
    actions: [
      ...(isSameStored(next, job.status ?? {}) ? [] : [{ do: 'report', status: next } as const]),
      ...release,
      ...surplus.map((pod) => ({ do: 'delete', pod }) as const),
      ...missing.map((index) => ({ do: 'create', ...(index !== undefined && { index }) }) as const),
    ],
    ...(soon.length > 0 && { againAfterMs: Math.min(...soon) }),
  }
}

/** Nothing is made any more; what ends is let go, and in the end the Job itself. */
function after({ job, pods, nowMs }: Observed, end: Condition | undefined, known: readonly Action[]): Plan {
  const seconds = job.spec.ttlSecondsAfterFinished
  const over = pods.filter((pod) => isTracked(pod) && !isActive(pod))
  const release = new Set([...known.flatMap((action) => ('pod' in action ? action.pod : [])), ...over])
  const actions = [...release].map((pod): Action => ({ do: 'release', pod }))
  if (end === undefined || seconds === undefined || job.metadata.deletionTimestamp) return { actions }
  const leftMs = Date.parse(end.lastTransitionTime ?? '') + seconds * 1_000 - nowMs
  return leftMs > 0 ? { actions, againAfterMs: leftMs } : { actions: [...actions, { do: 'remove' }] }
}

interface Management {
  readonly surplus: readonly Readonly<Pod>[]
  /** By index, of an Indexed Job. */
  readonly missing: readonly (number | undefined)[]
  readonly againAfterMs?: number
}

function manage({ job, pods, nowMs }: Observed, active: readonly Readonly<Pod>[], counted: Tally): Management {
  const { suspend, parallelism = 1, completions, completionMode, podReplacementPolicy } = job.spec
  if (suspend) return { surplus: active, missing: [] }
  const left = completions === undefined ? (counted.succeeded > 0 ? 0 : parallelism) : completions - counted.succeeded
  const isFinishing = completions === undefined && counted.succeeded > 0
  const wanted = isFinishing ? Math.min(active.length, parallelism) : Math.min(parallelism, left)
  const doubles = completionMode === 'Indexed' ? doublesOf(active, counted, completions ?? 0) : []
  const rest = active.filter((pod) => !doubles.includes(pod))
  const surplus = [...doubles, ...leastUsefulFirst(rest).slice(0, Math.max(0, rest.length - wanted))]
  const goingStill =
    podReplacementPolicy === 'Failed' ? pods.filter((pod) => !isActive(pod) && isTracked(pod) && !isTerminal(pod)) : []
  const room = Math.max(0, wanted - rest.length - goingStill.length)
  if (completionMode !== 'Indexed') {
    const pauseMs = nextTryMs(pods, nowMs)
    if (room > 0 && pauseMs > 0) return { surplus, missing: [], againAfterMs: pauseMs }
    return { surplus, missing: Array.from({ length: room }, () => undefined) }
  }
  return { surplus, ...missingIndexes(job, pods, [...rest, ...goingStill], counted, room, nowMs) }
}

/** Pods of one index, or of one that the Job has no more or needs no more. */
function doublesOf(
  active: readonly Readonly<Pod>[],
  { completed, givenUp }: Tally,
  completions: number,
): Readonly<Pod>[] {
  const seen = new Set([...completed, ...givenUp])
  return leastUsefulFirst(active)
    .toReversed()
    .filter((pod) => {
      const index = indexOf(pod) ?? completions
      const isDouble = index >= completions || seen.has(index)
      seen.add(index)
      return isDouble
    })
}

function missingIndexes(
  { spec }: Readonly<Job>,
  pods: readonly Readonly<Pod>[],
  taken: readonly Readonly<Pod>[],
  { completed, givenUp }: Tally,
  room: number,
  nowMs: number,
): Omit<Management, 'surplus'> {
  const isTaken = new Set([...completed, ...givenUp, ...taken.flatMap((pod) => indexOf(pod) ?? [])])
  const missing: number[] = []
  const pauses: number[] = []
  const allPauseMs = spec.backoffLimitPerIndex === undefined ? nextTryMs(pods, nowMs) : 0
  if (room > 0 && allPauseMs > 0) return { missing, againAfterMs: allPauseMs }
  for (let index = 0; index < (spec.completions ?? 0) && missing.length < room; index++) {
    if (isTaken.has(index)) continue
    const own = spec.backoffLimitPerIndex === undefined ? [] : pods.filter((pod) => indexOf(pod) === index)
    const pauseMs = nextTryMs(own, nowMs)
    if (pauseMs > 0) pauses.push(pauseMs)
    else missing.push(index)
  }
  return { missing, ...(pauses.length > 0 && { againAfterMs: Math.min(...pauses) }) }
}

/** On a machine that is lost: the Job's end does not wait for its return. */
function isOutOfReach({ status }: Readonly<Pod>): boolean {
  return status?.conditions?.some(({ type, reason }) => type === 'Ready' && reason === 'NodeLost') ?? false
}

function timesOf({ job: { spec, status }, nowMs }: Observed): Pick<Status, 'startTime'> {
  if (spec.suspend) return {}
  const wasSuspended = status?.conditions?.some(({ type, status: holds }) => type === 'Suspended' && holds === 'True')
  return { startTime: (wasSuspended ? undefined : status?.startTime) ?? timestamp(nowMs) }
}

function conditionsOf({ job: { spec, status }, nowMs }: Observed, { kind, reason, message }: Ending): Condition[] {
  const before = status?.conditions ?? []
  const suspended = before.find(({ type }) => type === 'Suspended')
  const isSuspended = spec.suspend === true && kind === undefined
  const said: Condition[] = []
  if (isSuspended && suspended?.status !== 'True') said.push(say('Suspended', 'JobSuspended', 'Job suspended', nowMs))
  if (!spec.suspend && suspended?.status === 'True')
    said.push({ ...say('Suspended', 'JobResumed', 'Job resumed', nowMs), status: 'False' })
  if (kind !== undefined && !before.some(({ type }) => type === kind)) said.push(say(kind, reason, message, nowMs))
  return [...before.filter(({ type }) => !said.some((one) => one.type === type)), ...said]
}

function ended(status: Status, { kind, reason, message }: Ending, nowMs: number): Status {
  const type = kind === 'FailureTarget' ? 'Failed' : 'Complete'
  return {
    ...status,
    ...(type === 'Complete' && { completionTime: timestamp(nowMs) }),
    conditions: [...(status.conditions ?? []), say(type, reason, message, nowMs)],
  }
}

function say(type: string, reason: string, message: string, nowMs: number): Condition {
  const now = timestamp(nowMs)
  return { type, status: 'True', lastProbeTime: now, lastTransitionTime: now, reason, message }
}

function timestamp(ms: number): string {
  return new Date(ms).toISOString().replace(/\.\d+Z$/, 'Z')
}
