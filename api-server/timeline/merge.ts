/**
 * Merges the entries that describe one incident. It runs on the result of a query, so a query for a Service still finds
 * its outages, and nothing is merged into an entry that the user may not read. Pure.
 */
import { formatRef } from '../../lib/domain/diagnosis/report.ts'
import type { TimelineEntry } from '../../lib/domain/timeline/api.ts'
import { findPauses, observedIntervals } from '../../lib/domain/timeline/periods.ts'
import { groupBy } from '../../lib/util/group-by.ts'
import { CRASH_REASONS, MERGE_WINDOW_MS, REBOOTED, UNAVAILABLE } from './plan.ts'
import { byStart } from './retention.ts'
import { CRASHED, JOB_FAILED, OOM_KILLED } from './sources/crashes.ts'
import { ISOLATED, ISOLATION_STEPS } from './sources/isolation.ts'
import { OFFENSES } from './sources/offenses.ts'
import { isInterruption } from './visibility.ts'

interface Span {
  entry: TimelineEntry
  startMs: number
  /** Infinite while the problem lasts. */
  endMs: number
  /** Set once another entry represents this one. */
  isMerged: boolean
}

/** How far apart two observations of the same moment can be. */
const TOLERANCE_MS = 30_000
/** How long after a crash the recorder may notice the outage. */
const DETECTION_MS = 10_000
const SERIES = 'RepeatedFailures'
/** More failures than this are listed as one series, whatever their machines. */
const MAX_SEPARATE_FAILURES = 10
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
export function mergeEntries(entries: readonly TimelineEntry[], nowMs: number): TimelineEntry[] {
  const spans = entries.map((entry): Span => {
    const endMs = entry.end === undefined ? Number.POSITIVE_INFINITY : Date.parse(entry.end)
    return { entry, startMs: Date.parse(entry.start), endMs, isMerged: false }
  })
  const interruptions = spans.filter(({ entry }) => isInterruption(entry))
  const problems = spans.filter(({ entry }) => entry.type === 'Problem' && !isInterruption(entry))
  for (const group of groupUnmerged(interruptions, ({ object, reason }) => `${object.namespace} ${reason}`))
    mergeInterruptions(group)
  const identifyObject = ({ object }: TimelineEntry): string => formatRef(object)
  const steps = spans.filter(({ entry }) => entry.type === 'Failover' && ISOLATION_STEPS.includes(entry.reason))
  for (const group of groupUnmerged(steps, identifyObject)) mergeIsolations(group)
  const deployments = spans.filter(({ entry }) => entry.type === 'Deployment')
  for (const group of groupUnmerged(problems, identifyObject)) {
    mergeReboots(group)
    mergeReplacements(group)
    mergeLostRuns(group)
  }
  for (const group of groupUnmerged(problems, identifyCause)) mergeDependents(group)
  for (const group of groupUnmerged([...problems, ...deployments], identifyObject)) mergeFailures(group, nowMs)
  return spans.flatMap(({ entry, isMerged }) => (isMerged ? [] : [entry])).sort(byStart)
}

function groupUnmerged(spans: readonly Span[], keyOf: (entry: TimelineEntry) => string): Iterable<Span[]> {
  const unmerged = spans.filter(({ isMerged }) => !isMerged)
  return groupBy(unmerged, ({ entry }) => keyOf(entry)).values()
}

function covers(outer: Span, inner: Span, toleranceMs = TOLERANCE_MS): boolean {
  return outer.startMs - toleranceMs <= inner.startMs && inner.endMs <= outer.endMs + toleranceMs
}

function overlaps(one: Span, other: Span): boolean {
  return one.startMs - TOLERANCE_MS <= other.endMs && other.startMs <= one.endMs + TOLERANCE_MS
}

function absorb(target: Span, ...spans: readonly Span[]): void {
  const { entry } = target
  const others = spans.map((span) => span.entry)
  const addsNoDowntime = !entry.isDown || spans.every((span) => covers(target, span, DETECTION_MS))
  const isContinuous = !entry.pauses && others.every(isFailure) && addsNoDowntime
  let { start, end } = entry
  for (const span of spans) {
    if (span.startMs < target.startMs) [start, target.startMs] = [span.entry.start, span.startMs]
    if (span.endMs > target.endMs) [end, target.endMs] = [span.entry.end, span.endMs]
    span.isMerged = true
  }
  // A series of crashes says nothing about the time between them.
  const observed = [entry, ...others.filter((other) => !isFailure(other))]
  const pauses = isContinuous ? undefined : findPauses({ start, end }, observed)
  const affected = new Map(
    observed.flatMap(({ alsoAffected = [] }) => alsoAffected).map((ref) => [formatRef(ref), ref]),
  )
  const alsoAffected = affected.size > 0 ? [...affected.values()] : undefined
  const machine = hasSeveralMachines([entry, ...others]) ? undefined : entry.machine
  target.entry = { ...entry, start, end, pauses, machine, alsoAffected }
}

function hasSeveralMachines(entries: readonly TimelineEntry[]): boolean {
  return new Set(entries.flatMap(({ machine }) => machine ?? [])).size > 1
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

/** A machine that was isolated for its silence reveals the underlying fault when it reports again. */
function mergeIsolations(steps: readonly Span[]): void {
  let current: Span | undefined
  for (const step of steps) {
    if (step.entry.reason !== ISOLATED) current = undefined
    else if (current === undefined || step.startMs - current.startMs > MERGE_WINDOW_MS) current = step
    else {
      const { cause = '' } = current.entry
      const { cause: later = '' } = step.entry
      if (!cause.includes(later)) current.entry = { ...current.entry, cause: `${cause}; then ${later}` }
      step.isMerged = true
    }
  }
}

/** The diagnosis may have seen a part of the outage that a reboot caused. */
function mergeReboots(spans: readonly Span[]): void {
  for (const reboot of spans.filter(({ entry }) => entry.reason === REBOOTED)) {
    const concurrent = spans.filter((span) => span.entry.isDown && !span.isMerged && overlaps(span, reboot))
    const [first, ...rest] = ['MachineNotReady', REBOOTED, UNAVAILABLE].flatMap((reason) =>
      concurrent.filter(({ entry }) => entry.reason === reason),
    )
    if (first) absorb(first, ...rest)
  }
}

/** The replacement of a pod that needs a lost machine cannot be scheduled until the machine returns. */
function mergeReplacements(spans: readonly Span[]): void {
  const losses = spans.filter(({ entry, isMerged }) => entry.reason === 'MachineNotReady' && !isMerged)
  for (const span of spans.filter(({ entry }) => entry.reason === 'Unschedulable' && entry.end)) {
    const loss = losses.find((each) => covers(each, span) && each.entry.isDown === span.entry.isDown)
    if (loss) absorb(loss, span)
  }
}

/** A run on a lost machine is evicted and fails, and the diagnosis reports that failure once its pod is gone. */
function mergeLostRuns(spans: readonly Span[]): void {
  const withReason = (reason: string): Span[] => spans.filter((span) => span.entry.reason === reason && !span.isMerged)
  for (const loss of withReason('MachineNotReady')) {
    const evictions = withReason('Evicted').filter((eviction) => covers(loss, eviction))
    const failures = withReason(JOB_FAILED).filter((failure) => evictions.some((each) => covers(each, failure)))
    if (failures.length === 0) continue
    const later = withReason('BackoffLimitExceeded').filter(
      (each) => each.startMs >= loss.startMs && overlaps(each, loss),
    )
    absorb(loss, ...evictions, ...later)
    absorbFailures(loss, failures)
  }
}

/** Joins one object's crashes and failed runs with the problems that the diagnosis reported for them. */
function mergeFailures(all: readonly Span[], nowMs: number): void {
  const spans = all.filter(({ entry }) => entry.type === 'Problem')
  const deployments = all.filter(({ entry }) => entry.type === 'Deployment')
  const failures = spans.filter(({ entry }) => isFailure(entry))
  const series = spans.filter(({ entry }) => entry.reason === SERIES)
  const unexplained = spans.filter(({ entry }) => entry.reason === UNAVAILABLE)
  const explained = spans.filter(({ entry }) => !isFailure(entry) && ![SERIES, UNAVAILABLE].includes(entry.reason))
  for (const outage of unexplained) {
    const target = explained.find((each) => covers(each, outage) && each.entry.isDown && !each.isMerged)
    if (target) absorb(target, outage)
  }
  const isRollout = (outage: Span): boolean =>
    deployments.some(({ startMs }) => Math.abs(outage.startMs - startMs) <= DETECTION_MS) &&
    !failures.some((failure) => covers(outage, failure))
  const problems = [...explained, ...unexplained.filter((outage) => !isRollout(outage))]
  for (const failure of failures) {
    const effects = problems.filter((problem) => !problem.isMerged && isEffect(problem, failure))
    mergeEffects(effects, nowMs)
  }
  for (const problem of [...problems, ...series].filter(({ isMerged }) => !isMerged)) {
    const related = failures.filter((failure) => isEffect(problem, failure))
    const remaining = related.filter(({ isMerged }) => !isMerged)
    if (problem.entry.reason === SERIES && related.length > 0 && remaining.length === 0) problem.isMerged = true
    else if (isOneSeries(remaining)) absorbFailures(problem, remaining)
  }
}

/** Failures on different machines at different times are separate incidents, each with its own cause. */
function isOneSeries(failures: readonly Span[]): boolean {
  if (failures.length > MAX_SEPARATE_FAILURES) return true
  return failures.every((one) =>
    failures.every((other) => overlaps(one, other) || !hasSeveralMachines([one.entry, other.entry])),
  )
}

function isEffect(problem: Span, failure: Span): boolean {
  return overlaps(problem, failure) && explains(failure.entry, problem.entry)
}

/** Joins the problems of one series of failures. A long degradation stays apart from the outages within it. */
function mergeEffects(problems: readonly Span[], nowMs: number): void {
  const outages = problems.filter(({ entry }) => entry.isDown)
  const others = problems.filter(({ entry }) => !entry.isDown)
  for (const [first, ...rest] of [outages, others]) if (first && rest.length > 0) absorb(first, ...rest)
  const [degraded] = others
  if (degraded === undefined || outages.length === 0) return
  degraded.isMerged = observedIntervals(degraded.entry, nowMs).every(
    ([startMs, endMs]) => endMs - startMs <= MERGE_WINDOW_MS,
  )
}

/** The diagnosis has the reason `OOMKilled` and those of the offenses too, with other summaries. */
function isFailure({ reason, summary }: TimelineEntry): boolean {
  return reason === CRASHED.reason || reason === JOB_FAILED || summary === OOM_KILLED.summary || isOffense(summary)
}

function isOffense(summary: string): boolean {
  return Object.values(OFFENSES).some((offense) => offense.summary === summary)
}

function explains(failure: TimelineEntry, { reason }: TimelineEntry): boolean {
  if (failure.reason === JOB_FAILED) return JOB_REASONS.includes(reason)
  if ([UNAVAILABLE, SERIES, failure.reason].includes(reason)) return true
  return (failure.reason === CRASHED.reason || isOffense(failure.summary)) && CRASH_REASONS.includes(reason)
}

function absorbFailures(problem: Span, failures: readonly Span[]): void {
  const entries = failures.map(({ entry }) => entry)
  const main =
    entries.find(({ reason, summary }) => reason === OOM_KILLED.reason || isOffense(summary)) ?? entries.at(-1)
  if (main === undefined) return
  absorb(problem, ...failures)
  const { reason, summary, cause } = main
  const machine = hasSeveralMachines(entries) ? undefined : main.machine
  const count = entries.reduce((sum, entry) => sum + (entry.reason === reason ? (entry.count ?? 1) : 0), 0)
  const details = [UNAVAILABLE, SERIES].includes(problem.entry.reason) && { reason, cause, machine }
  // The restart counter in a cause dates from the problem's start, and would contradict `count`.
  const ownCause = problem.entry.reason === 'CrashLoop' ? cause : problem.entry.cause?.replace(/, \d+ restarts?\)/, ')')
  problem.entry = { ...problem.entry, cause: ownCause, ...details, summary, count: count > 1 ? count : undefined }
}

/** A cause starts with the object that it comes from, unless that is the entry's own. Replicas count as one. */
function identifyCause({ object, reason, cause = '' }: TimelineEntry): string {
  const origin = /^\w+\/\S+(?=: )/.exec(cause)?.[0] ?? formatRef({ ...object, namespace: undefined })
  return `${object.namespace} ${reason} ${origin.replace(/^(pod\/.+)-(?:\w{5}|\d+)$/, '$1')}`
}

/** Unrelated workloads share a cause if their machine fails. Only a name, as in `web-http`, then identifies one. */
function chooseBackend(name: string, candidates: readonly Span[]): Span | undefined {
  const objects = new Set(candidates.map(({ entry }) => formatRef(entry.object)))
  if (objects.size === 1) return candidates[0]
  const matches = candidates.filter(({ entry }) => `${name}-`.startsWith(`${entry.object.name}-`))
  return matches.sort((one, other) => other.entry.object.name.length - one.entry.object.name.length)[0]
}

/** Lists the Services and Ingresses under the workload that failed for the same cause. */
function mergeDependents(spans: readonly Span[]): void {
  let targets = spans.filter(({ entry }) => !DEPENDENT_KINDS.includes(entry.object.kind))
  for (const kind of DEPENDENT_KINDS) {
    const dependents = spans.filter(({ entry }) => entry.object.kind === kind)
    for (const span of dependents) {
      const { object, isDown } = span.entry
      const candidates = targets.filter((each) => covers(each, span) && (each.entry.isDown || !isDown))
      const target = chooseBackend(object.name, candidates)
      if (target === undefined) continue
      const others = (target.entry.alsoAffected ?? []).filter((each) => each.kind !== kind || each.name !== object.name)
      target.entry = { ...target.entry, alsoAffected: [...others, object] }
      span.isMerged = true
    }
    targets = [...targets, ...dependents.filter(({ isMerged }) => !isMerged)]
  }
}
