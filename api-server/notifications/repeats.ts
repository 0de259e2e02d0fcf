/** Decides when an open problem is sent again. It never compares texts, which contain counters and ages. Pure. */
import type { Cause } from '../../lib/domain/diagnosis/report.ts'
import { type Finding, isInfrastructure, listDown } from './findings.ts'

export type RepeatReason = 'worse' | 'new-cause' | 'reminder'

/** What the receiver knows about an open problem. Times are Unix milliseconds. */
export interface Baseline {
  readonly sentMs: number
  /** The last one was described most recently. */
  readonly reasons: readonly string[]
  /** See `measureLevel`. */
  readonly level: number
  /** The objects that it was told are down. Absent in the state of an older release. */
  readonly down?: readonly string[]
  /** The number of messages since the first one, or since the last reminder. */
  readonly escalations: number
  /** Set while the problem exceeds the baseline, and during short gaps. */
  readonly excess?: { readonly sinceMs: number; readonly absentSinceMs?: number } | undefined
  readonly improvedSinceMs?: number | undefined
}

export interface Repeat {
  readonly reason: RepeatReason
  /** The cause that the message describes. */
  readonly cause: Cause
  /** The baseline once the message is queued. */
  readonly baseline: Baseline
}

export const REMINDER_INTERVAL_MS = 24 * 3_600_000
/** The replicas of a workload do not fail at the same instant. */
const MIN_DELAY_MS = 30_000
/** How long an improvement must last, and the gap between messages about further outages. Grows with each escalation. */
const BACKOFF = { firstMs: 30_000, factor: 4, maxMs: 6 * 3_600_000 }
const OUTAGE_LEVEL = 100
/** An operator can give its custom resource any number of reasons. */
const MAX_REASONS = 8
/** The phases of one failure, which count as one reason. */
const EQUIVALENT_REASONS: readonly (readonly string[])[] = [
  ['CrashLoopBackOff', 'CrashLoop', 'Error', 'Evicted', 'Failed', 'OOMKilled', 'RepeatedFailures'],
  ['ImagePullBackOff', 'ErrImagePull'],
]

export function createBaseline(finding: Finding, sentMs: number): Baseline {
  const reasons = listCauses(finding).map(normalizeReason).toReversed()
  return { sentMs, reasons, level: measureLevel(finding), down: listDown(finding), escalations: 0 }
}

/** Returns the baseline to keep if nothing is queued, and the message that is due, if any. */
export function planRepeat(
  before: Baseline,
  finding: Finding,
  { nowMs, afterMs }: Readonly<Record<'nowMs' | 'afterMs', number>>,
): { readonly baseline: Baseline; readonly repeat?: Repeat } {
  const delayMs = Math.max(afterMs, MIN_DELAY_MS)
  const level = measureLevel(finding)
  const newCauses = listCauses(finding).filter((cause) => !before.reasons.includes(normalizeReason(cause)))
  const known = new Set(before.down)
  const newlyDown = listDown(finding).filter((name) => !known.has(name))
  // The Services of a workload that is down add nothing to that news.
  const isWorse = level > before.level || (newlyDown.length > 0 && !finding.isDown)
  const exceeds = isWorse || (newCauses.length > 0 && before.reasons.length < MAX_REASONS)
  const excess = trackExcess(before, exceeds, nowMs, delayMs)
  // The clock may have been set back.
  const baseline = { ...trackImprovement(before, level, nowMs), excess, sentMs: Math.min(before.sentMs, nowMs) }
  // The workloads of a lost machine go down one by one. Only the first outage and a new cause cannot wait.
  const isKnownOutage = before.level > OUTAGE_LEVEL && newCauses.length === 0
  const isDeferred = isKnownOutage && nowMs - baseline.sentMs < backoffMs(before)
  if (exceeds && excess && !isDeferred && nowMs - excess.sinceMs >= delayMs) {
    const raised: Baseline = {
      sentMs: nowMs,
      reasons: [...before.reasons, ...newCauses.map(normalizeReason).toReversed()].slice(0, MAX_REASONS),
      level: Math.max(level, baseline.level),
      down: [...known, ...newlyDown],
      escalations: before.escalations + 1,
    }
    const cause = newCauses[0] ?? findLatestCause(before, finding)
    return { baseline, repeat: { reason: isWorse ? 'worse' : 'new-cause', cause, baseline: raised } }
  }
  if (nowMs - baseline.sentMs < REMINDER_INTERVAL_MS) return { baseline }
  const cause = findLatestCause(before, finding)
  return { baseline, repeat: { reason: 'reminder', cause, baseline: markReminded(baseline, nowMs) } }
}

export function markReminded(baseline: Baseline, nowMs: number): Baseline {
  return { ...baseline, sentMs: nowMs, escalations: 0 }
}

function listCauses({ cause, otherCauses = [] }: Finding): Cause[] {
  return [cause, ...otherCauses]
}

/** The owner may tolerate the first cause, so a later one is more telling. */
function findLatestCause({ reasons }: Baseline, finding: Finding): Cause {
  const position = (cause: Cause): number => reasons.indexOf(normalizeReason(cause))
  return listCauses(finding).reduce((latest, cause) => (position(cause) > position(latest) ? cause : latest))
}

function normalizeReason({ reason }: Cause): string {
  return EQUIVALENT_REASONS.find((reasons) => reasons.includes(reason))?.[0] ?? reason
}

/** Rises at 2, 4, 8 … failed parts, and beyond all of these with each object that is down. */
function measureLevel(finding: Finding): number {
  if (finding.isDown) return OUTAGE_LEVEL
  const downCount = listDown(finding).length
  if (downCount > 0) return isInfrastructure(finding) ? OUTAGE_LEVEL + downCount : OUTAGE_LEVEL - 1
  const dependents = isInfrastructure(finding) ? finding.others.length : 0
  return Math.floor(Math.log2(finding.affected + dependents))
}

/** A pod in a crash loop is available now and then, so a short gap does not restart the delay. */
function trackExcess({ excess }: Baseline, exceeds: boolean, nowMs: number, delayMs: number): Baseline['excess'] {
  if (exceeds) return { sinceMs: Math.min(excess?.sinceMs ?? nowMs, nowMs) }
  if (excess === undefined) return undefined
  const { sinceMs, absentSinceMs = nowMs } = excess
  return nowMs - absentSinceMs < delayMs ? { sinceMs, absentSinceMs } : undefined
}

function backoffMs({ escalations }: Baseline): number {
  return Math.min(BACKOFF.firstMs * BACKOFF.factor ** escalations, BACKOFF.maxMs)
}

function trackImprovement(baseline: Baseline, level: number, nowMs: number): Baseline {
  if (level >= baseline.level) return { ...baseline, improvedSinceMs: undefined }
  const improvedSinceMs = Math.min(baseline.improvedSinceMs ?? nowMs, nowMs)
  if (nowMs - improvedSinceMs < backoffMs(baseline)) return { ...baseline, improvedSinceMs }
  return { ...baseline, level, improvedSinceMs: undefined }
}
