/**
 * Counts each finished pod of a Job exactly once, in three crash-safe steps: its uid is stored in
 * `uncountedTerminatedPods`, its tracking finalizer is removed, and the uid is replaced by an increment. Pure.
 */
import type { Job, Pod } from '../../../crds/kubernetes/index.ts'
import { isTerminal } from '../../../lib/domain/workloads/pod-state.ts'
import { wasInterrupted } from './compose.ts'
import { formatIndexes, indexOf, parseIndexes } from './indexes.ts'
import { isTracked } from './tracking-finalizer.ts'

type Status = NonNullable<Job['status']>

export interface Tally {
  /** The next values of these status fields. */
  readonly counts: Pick<
    Status,
    'succeeded' | 'failed' | 'uncountedTerminatedPods' | 'completedIndexes' | 'failedIndexes'
  >
  /** Totals, including uncounted terminated pods. */
  readonly succeeded: number
  readonly failed: number
  /** Indexes; empty unless the Job is Indexed. */
  readonly completed: ReadonlySet<number>
  readonly failedIndexes: ReadonlySet<number>
  /** Pods whose result is in the stored status, so that their finalizer can be removed. */
  readonly recorded: readonly Readonly<Pod>[]
  /** The message of a matching FailJob rule. */
  readonly fatal?: string
}

export function tally(job: Readonly<Job>, pods: readonly Readonly<Pod>[]): Tally {
  const { spec, status = {} } = job
  const ends = pods.map((pod) => ({ pod, uid: pod.metadata.uid ?? '', ...endOf(job, pod) }))
  const tracked = ends.filter(({ pod }) => isTracked(pod))
  const trackedUids = new Set(tracked.map(({ uid }) => uid))
  const { succeeded: storedSucceeded = [], failed: storedFailed = [] } = status.uncountedTerminatedPods ?? {}
  const stored = new Set([...storedSucceeded, ...storedFailed])
  const fresh = (wanted: End) =>
    tracked.filter(({ end, uid }) => end === wanted && !stored.has(uid)).map(({ uid }) => uid)
  const settle = (uids: readonly string[], more: readonly string[], before = 0) => {
    const open = [...uids.filter((uid) => trackedUids.has(uid)), ...more]
    const counted = before + uids.filter((uid) => !trackedUids.has(uid)).length
    return { open, counted, all: counted + open.length }
  }
  const isIndexed = spec.completionMode === 'Indexed'
  const failures = settle(storedFailed, fresh('failed'), status.failed)
  const successes = settle(storedSucceeded, isIndexed ? [] : fresh('succeeded'), status.succeeded)
  const indexes = isIndexed ? indexesOf(job, ends) : NO_INDEXES
  // A pod without a valid index has no result to store, and its finalizer would block the deletion of its namespace.
  const isIndexSettled = (index: number | undefined): boolean =>
    index === undefined || index >= (spec.completions ?? 0) || indexes.stored.has(index)
  const isRecorded = ({ pod, uid, end }: (typeof ends)[number]) =>
    stored.has(uid) || end === 'ignored' || (end === 'succeeded' && isIndexed && isIndexSettled(indexOf(pod)))
  const fatal = tracked.find(({ action }) => action === 'FailJob')?.message
  return {
    counts: {
      succeeded: isIndexed ? indexes.completed.size : successes.counted,
      failed: failures.counted,
      uncountedTerminatedPods: {
        ...(successes.open.length > 0 && { succeeded: successes.open }),
        ...(failures.open.length > 0 && { failed: failures.open }),
      },
      ...(isIndexed && { completedIndexes: formatIndexes(indexes.completed) }),
      ...(spec.backoffLimitPerIndex !== undefined && { failedIndexes: formatIndexes(indexes.failedIndexes) }),
    },
    succeeded: isIndexed ? indexes.completed.size : successes.all,
    failed: failures.all,
    completed: indexes.completed,
    failedIndexes: indexes.failedIndexes,
    recorded: tracked.filter(isRecorded).map(({ pod }) => pod),
    ...(fatal !== undefined && { fatal }),
  }
}

const NO_INDEXES = { stored: new Set<number>(), completed: new Set<number>(), failedIndexes: new Set<number>() }

type End = 'succeeded' | 'failed' | 'ignored' | undefined

interface Ended {
  readonly pod: Readonly<Pod>
  readonly end: End
  readonly action?: string
  readonly message?: string
}

function endOf({ spec }: Readonly<Job>, pod: Readonly<Pod>): Omit<Ended, 'pod'> {
  if (!isTerminal(pod) && !countsAsDeleted(spec, pod)) return { end: undefined }
  if (wasInterrupted(pod)) return { end: 'ignored' }
  if (pod.status?.phase === 'Succeeded') return { end: 'succeeded' }
  const { action, message } = matchFailurePolicy(spec.podFailurePolicy, pod)
  return { end: action === 'Ignore' ? 'ignored' : 'failed', action, message }
}

/** A pod deleted by another client counts as failed; under the policy `Failed`, only once it has terminated. */
function countsAsDeleted({ podReplacementPolicy }: Job['spec'], { metadata }: Readonly<Pod>): boolean {
  if (metadata.deletionTimestamp === undefined) return false
  return podReplacementPolicy !== 'Failed' || metadata.deletionGracePeriodSeconds === 0
}

function indexesOf({ spec, status = {} }: Readonly<Job>, ends: readonly Ended[]) {
  const { completions = 0, backoffLimitPerIndex } = spec
  const stored = parseIndexes(status.completedIndexes, completions)
  const completed = new Set(stored)
  const failedIndexes = parseIndexes(status.failedIndexes, completions)
  const failures = new Map<number, number>()
  for (const { pod, end, action } of ends) {
    const index = indexOf(pod) ?? completions
    if (index >= completions) continue
    if (end === 'succeeded') completed.add(index)
    if (end !== 'failed') continue
    failures.set(index, (failures.get(index) ?? 0) + 1)
    if (action === 'FailIndex') failedIndexes.add(index)
  }
  for (const [index, count] of failures) if (count > (backoffLimitPerIndex ?? Infinity)) failedIndexes.add(index)
  for (const index of completed) failedIndexes.delete(index)
  return { stored, completed, failedIndexes }
}

type Policy = NonNullable<Job['spec']['podFailurePolicy']>
type Rule = Policy['rules'][number]

interface PolicyMatch {
  /** `Count` if no rule matches. */
  readonly action: 'FailJob' | 'FailIndex' | 'Ignore' | 'Count'
  readonly message: string
}

const COUNTED: PolicyMatch = { action: 'Count', message: '' }

/** Matches a failed pod against `spec.podFailurePolicy`. Pure. */
function matchFailurePolicy(policy: Policy | undefined, pod: Readonly<Pod>): PolicyMatch {
  for (const [at, rule] of (policy?.rules ?? []).entries()) {
    const why = matchExitCode(rule, pod) ?? conditionOf(rule, pod)
    if (why !== undefined)
      return {
        action: rule.action as PolicyMatch['action'],
        message: `${why} matching ${rule.action} rule at index ${at}`,
      }
  }
  return COUNTED
}

function matchExitCode({ onExitCodes }: Rule, { metadata, status }: Readonly<Pod>): string | undefined {
  if (onExitCodes === undefined) return undefined
  const { containerName, operator, values } = onExitCodes
  for (const { name, state } of [...(status?.initContainerStatuses ?? []), ...(status?.containerStatuses ?? [])]) {
    const code = state?.terminated?.exitCode ?? 0
    if (code === 0 || (containerName !== undefined && containerName !== name)) continue
    if (values.includes(code) === (operator === 'In'))
      return `Container ${name} for pod ${metadata.namespace}/${metadata.name} failed with exit code ${code}`
  }
  return undefined
}

function conditionOf({ onPodConditions = [] }: Rule, { metadata, status }: Readonly<Pod>): string | undefined {
  const found = onPodConditions.find((wanted) =>
    status?.conditions?.some(({ type, status: value }) => type === wanted.type && value === wanted.status),
  )
  return found && `Pod ${metadata.namespace}/${metadata.name} has condition ${found.type}`
}
