/** Retention rules, and the delay with which shorter ones take effect. */
import * as z from 'zod'

export const RETENTION_DELAY_MS = 86_400_000

const keep = (what: string) => z.int().min(0).optional().describe(`Number of ${what}.`)
export const Retention = z.strictObject({
  keepLast: keep('most recent backups to keep'),
  keepHourly: keep('hours for which to keep the last backup'),
  keepDaily: keep('days for which to keep the last backup'),
  keepWeekly: keep('weeks for which to keep the last backup'),
  keepMonthly: keep('months for which to keep the last backup'),
})
export type Retention = z.output<typeof Retention>

export const RETENTION_RULES = Retention.keyof().options
export const DEFAULT_RETENTION: Retention = { keepLast: 8, keepDaily: 7, keepWeekly: 4, keepMonthly: 6 }
/** As in restic, a retention without a rule deletes nothing. */
export const KEEP_ALL: Retention = {}

export const TrackedRetention = z.strictObject({
  source: z.string().describe('pvc/NAMESPACE/NAME, unit/NAME or server.'),
  sinceTime: z.string().describe('When tracking began. Earlier backups are kept for a day from then.'),
  requested: Retention.describe('Retention of the current policy. {} keeps all backups.'),
  previous: z
    .strictObject({
      retention: Retention.describe('The rules before the change.'),
      untilTime: z.string().describe('When they stop applying.'),
    })
    .optional()
    .describe('A longer retention that still applies.'),
})
export type TrackedRetention = z.output<typeof TrackedRetention>

export function keepsAll(retention: Retention): boolean {
  return RETENTION_RULES.every((rule) => !retention[rule])
}

/** Whether `next` may delete a backup that `previous` keeps. */
export function isShorter(next: Retention, previous: Retention): boolean {
  if (keepsAll(next)) return false
  return keepsAll(previous) || RETENTION_RULES.some((rule) => (next[rule] ?? 0) < (previous[rule] ?? 0))
}

/** The rules that keep every backup that the requested or the previous retention keeps. */
export function effectiveRetention({ requested, previous }: TrackedRetention): Retention {
  if (previous === undefined) return requested
  if (keepsAll(requested) || keepsAll(previous.retention)) return KEEP_ALL
  const counts = RETENTION_RULES.map((rule) => [rule, Math.max(requested[rule] ?? 0, previous.retention[rule] ?? 0)])
  return Object.fromEntries(counts.filter(([, count]) => count !== 0))
}

/** Records that the policy now requests `requested`. Each further reduction restarts the delay. */
export function trackRetention(tracked: TrackedRetention, requested: Retention, nowMs: number): TrackedRetention {
  const { previous, ...settled } = tracked
  const isDelayed = previous !== undefined && nowMs < Date.parse(previous.untilTime)
  if (isShorter(requested, tracked.requested)) {
    const retention = effectiveRetention(isDelayed ? tracked : settled)
    const untilTime = new Date(nowMs + RETENTION_DELAY_MS).toISOString()
    return { ...settled, requested, previous: { retention, untilTime } }
  }
  if (isDelayed && isShorter(requested, previous.retention)) return { ...tracked, requested }
  return { ...settled, requested }
}
