/**
 * Merges the entries that describe one incident. It runs on the result of a query, so a query for a Service still finds
 * its outages, and nothing is merged into an entry that the user may not read. Pure.
 */
import { formatRef } from '../../lib/diagnosis/report.ts'
import type { TimelineEntry } from '../../lib/timeline/api.ts'
import { findPauses } from '../../lib/timeline/periods.ts'
import { groupBy } from '../../lib/util/group-by.ts'
import { UNAVAILABLE } from './plan.ts'
import { byStart } from './retention.ts'
import { CRASHED, JOB_FAILED, OOM_KILLED } from './sources/crashes.ts'
import { isInterruption } from './visibility.ts'

interface Span {
  entry: TimelineEntry
  readonly startMs: number
  /** Infinite while the problem lasts. */
  readonly endMs: number
  /** Set once another entry represents this one. */
  isMerged: boolean
}

/** How far apart two observations of the same moment can be. */
const TOLERANCE_MS = 30_000
const SERIES = 'RepeatedFailures'
/** The reasons with which the diagnosis reports a crash. */
const CRASH_REASONS = ['CrashLoopBackOff', 'Error', 'Failed', 'CrashLoop']
const JOB_REASONS = [
  ...CRASH_REASONS,
  OOM_KILLED.reason,
  'BackoffLimitExceeded',
  'DeadlineExceeded',
  'PodFailurePolicy',
]
/** Each depends on the workloads, and on the kinds before it. */
const DEPENDENT_KINDS = ['Service', 'Ingress']

/** Takes and returns the entries oldest first. */
export function mergeEntries(entries: readonly TimelineEntry[]): TimelineEntry[] {
  const spans = entries.map((entry): Span => {
    const endMs = entry.end === undefined ? Number.POSITIVE_INFINITY : Date.parse(entry.end)
    return { entry, startMs: Date.parse(entry.start), endMs, isMerged: false }
  })
  const interruptions = spans.filter(({ entry }) => isInterruption(entry))
  const problems = spans.filter(({ entry }) => entry.type === 'Problem' && !isInterruption(entry))
  for (const group of groupUnmerged(interruptions, ({ object, reason }) => `${object.namespace} ${reason}`))
    mergeInterruptions(group)
  for (const group of groupUnmerged(problems, ({ object }) => formatRef(object))) {
    mergeReplacements(group)
    mergeFailures(group)
  }
  for (const group of groupUnmerged(problems, identifyCause)) mergeDependents(group)
  return spans.flatMap(({ entry, isMerged }) => (isMerged ? [] : [entry])).sort(byStart)
}

function groupUnmerged(spans: readonly Span[], keyOf: (entry: TimelineEntry) => string): Iterable<Span[]> {
  const unmerged = spans.filter(({ isMerged }) => !isMerged)
  return groupBy(unmerged, ({ entry }) => keyOf(entry)).values()
}

function covers(outer: Span, inner: Span): boolean {
  return outer.startMs - TOLERANCE_MS <= inner.startMs && inner.endMs <= outer.endMs + TOLERANCE_MS
}

function overlaps(one: Span, other: Span): boolean {
  return one.startMs - TOLERANCE_MS <= other.endMs && other.startMs <= one.endMs + TOLERANCE_MS
}

function absorb(target: Span, span: Span): void {
  const [one, other] = [target.entry, span.entry]
  const start = one.start < other.start ? one.start : other.start
  const end = one.end && other.end && (one.end > other.end ? one.end : other.end)
  // A series of crashes says nothing about the time between them.
  const observed = isFailure(other) ? [one] : [one, other]
  const isContinuous = !one.pauses && isFailure(other)
  target.entry = { ...one, start, end, pauses: isContinuous ? undefined : findPauses({ start, end }, observed) }
  span.isMerged = true
}

/** Each server reports an interruption with its own times. */
function mergeInterruptions(spans: readonly Span[]): void {
  let current: Span | undefined
  for (const span of spans) {
    const { start } = span.entry
    if (current && (current.entry.end ?? start) >= start) absorb(current, span)
    else current = span
  }
}

/** The replacement of a pod that needs a lost machine cannot be scheduled until the machine returns. */
function mergeReplacements(spans: readonly Span[]): void {
  const losses = spans.filter(({ entry }) => entry.reason === 'MachineNotReady')
  for (const span of spans.filter(({ entry }) => entry.reason === 'Unschedulable' && entry.end)) {
    const loss = losses.find((each) => covers(each, span) && each.entry.isDown === span.entry.isDown)
    if (loss) absorb(loss, span)
  }
}

/** Joins one object's crashes and failed runs with the problems that the diagnosis reported for them. */
function mergeFailures(spans: readonly Span[]): void {
  const failures = spans.filter(({ entry }) => isFailure(entry))
  const series = spans.filter(({ entry }) => entry.reason === SERIES)
  const unexplained = spans.filter(({ entry }) => entry.reason === UNAVAILABLE)
  const explained = spans.filter(({ entry }) => !isFailure(entry) && ![SERIES, UNAVAILABLE].includes(entry.reason))
  for (const outage of unexplained) {
    const target = explained.find((each) => covers(each, outage) && each.entry.isDown && !each.isMerged)
    if (target) absorb(target, outage)
  }
  for (const problem of [...explained, ...unexplained, ...series].filter(({ isMerged }) => !isMerged)) {
    // A longer series of crashes must not extend an outage.
    const isConcurrent = problem.entry.isDown ? covers : overlaps
    const related = failures.filter((each) => isConcurrent(problem, each) && explains(each.entry, problem.entry))
    const remaining = related.filter(({ isMerged }) => !isMerged)
    const isPastSeries = problem.entry.reason === SERIES && problem.entry.end !== undefined
    if (isPastSeries && related.length > 0 && remaining.length === 0) problem.isMerged = true
    else absorbFailures(problem, remaining)
  }
}

/** The diagnosis has the reason `OOMKilled` too, with another summary. */
function isFailure({ reason, summary }: TimelineEntry): boolean {
  return reason === CRASHED.reason || reason === JOB_FAILED || summary === OOM_KILLED.summary
}

function explains(failure: TimelineEntry, { reason }: TimelineEntry): boolean {
  if (failure.reason === JOB_FAILED) return JOB_REASONS.includes(reason)
  if ([UNAVAILABLE, SERIES, failure.reason].includes(reason)) return true
  return failure.reason === CRASHED.reason && CRASH_REASONS.includes(reason)
}

function absorbFailures(problem: Span, failures: readonly Span[]): void {
  const entries = failures.map(({ entry }) => entry)
  const main = entries.find(({ reason }) => reason === OOM_KILLED.reason) ?? entries.at(-1)
  if (main === undefined) return
  for (const failure of failures) absorb(problem, failure)
  const { reason, summary, cause, machine } = main
  const count = entries.reduce((sum, entry) => sum + (entry.reason === reason ? (entry.count ?? 1) : 0), 0)
  const details = [UNAVAILABLE, SERIES].includes(problem.entry.reason) && { reason, cause, machine }
  problem.entry = { ...problem.entry, ...details, summary, count: count > 1 ? count : undefined }
}

/** A cause starts with the object that it comes from, unless that is the entry's own. Replicas count as one. */
function identifyCause({ object, reason, cause = '' }: TimelineEntry): string {
  const origin = /^\w+\/\S+(?=: )/.exec(cause)?.[0] ?? formatRef({ ...object, namespace: undefined })
  return `${object.namespace} ${reason} ${origin.replace(/^(pod\/.+)-(?:\w{5}|\d+)$/, '$1')}`
}

/** Lists the Services and Ingresses under the workload that failed for the same cause. */
function mergeDependents(spans: readonly Span[]): void {
  let targets = spans.filter(({ entry }) => !DEPENDENT_KINDS.includes(entry.object.kind))
  for (const kind of DEPENDENT_KINDS) {
    const dependents = spans.filter(({ entry }) => entry.object.kind === kind)
    for (const span of dependents) {
      const { object, isDown } = span.entry
      const candidates = targets.filter((each) => covers(each, span) && (each.entry.isDown || !isDown))
      const target = candidates.find(({ entry }) => entry.object.name === object.name) ?? candidates[0]
      if (target === undefined) continue
      const others = (target.entry.alsoAffected ?? []).filter((each) => each.kind !== kind || each.name !== object.name)
      target.entry = { ...target.entry, alsoAffected: [...others, object] }
      span.isMerged = true
    }
    targets = [...targets, ...dependents.filter(({ isMerged }) => !isMerged)]
  }
}
