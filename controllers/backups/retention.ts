/** Decides which snapshots expire. Pure. */
import type { Retention } from '../../crds/backup/retention.ts'

const DAY_MS = 86_400_000
/** Periods are in UTC, and weeks start on Monday. */
const PERIODS: Readonly<Record<keyof Retention, (timeMs: number, index: number) => number | string>> = {
  keepLast: (_, index) => index,
  keepHourly: (timeMs) => Math.floor(timeMs / 3_600_000),
  keepDaily: (timeMs) => Math.floor(timeMs / DAY_MS),
  keepWeekly: (timeMs) => Math.floor((timeMs / DAY_MS + 3) / 7),
  keepMonthly: (timeMs) => new Date(timeMs).toISOString().slice(0, 7),
}

/** Takes one source's snapshots, newest first. As in restic, only periods with a snapshot count, and no rule keeps all. */
export function findExpired<T extends { readonly timeMs: number }>(snapshots: readonly T[], retention: Retention): T[] {
  if (!Object.values(retention).some(Boolean)) return []
  const kept = new Set<T>()
  for (const [rule, periodOf] of Object.entries(PERIODS)) {
    const periods = new Set<number | string>()
    for (const [index, snapshot] of snapshots.entries()) {
      const period = periodOf(snapshot.timeMs, index)
      if (periods.has(period) || periods.size >= (retention[rule as keyof Retention] ?? 0)) continue
      periods.add(period)
      kept.add(snapshot)
    }
  }
  return snapshots.filter((snapshot) => !kept.has(snapshot))
}
