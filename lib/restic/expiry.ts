/** Decides which backups expire. Pure, and shared by the controller that deletes them and the API server's warning. */
import { findSuddenlyEmpty, isDump, isEmptyComparedTo } from '../../crds/backup/empty-backups.ts'
import { keepsAll, RETENTION_RULES, type Retention } from '../../crds/backup/retention.ts'
import { backupSourceKey, backupTimeMs, type VolumeBackup } from '../../crds/backup/volume-backup.ts'
import { groupBy } from '../util/group-by.ts'

type Backup = Readonly<VolumeBackup>

const HOUR_MS = 3_600_000
const DAY_MS = 24 * HOUR_MS
/** Periods are in UTC, and weeks start on Monday. */
const PERIODS: Readonly<Record<keyof Retention, (timeMs: number, index: number) => number | string>> = {
  keepLast: (_, index) => index,
  keepHourly: (timeMs) => Math.floor(timeMs / HOUR_MS),
  keepDaily: (timeMs) => Math.floor(timeMs / DAY_MS),
  keepWeekly: (timeMs) => Math.floor((timeMs / DAY_MS + 3) / 7),
  keepMonthly: (timeMs) => new Date(timeMs).toISOString().slice(0, 7),
}

/**
 * Takes one series, newest first, and returns the items that stay. As in restic 0.17, only periods with an item count,
 * and a rule with periods left also keeps the oldest item.
 */
export function applyRules<T>(series: readonly T[], retention: Retention, toTimeMs: (item: T) => number): Set<T> {
  if (keepsAll(retention)) return new Set(series)
  const kept = new Set<T>()
  for (const rule of RETENTION_RULES) {
    const periods = new Set<number | string>()
    for (const [index, item] of series.entries()) {
      if (periods.size >= (retention[rule] ?? 0)) break
      const period = PERIODS[rule](toTimeMs(item), index)
      if (!periods.has(period) || index === series.length - 1) kept.add(item)
      periods.add(period)
    }
  }
  return kept
}

/** Takes completed backups of any sources. The result is newest first, and contains each set entirely or not at all. */
export function findExpired(
  completed: readonly Backup[],
  findRetention: (sourceKey: string) => Retention,
  isProtected: (backup: Backup) => boolean = () => false,
): Backup[] {
  const backups = completed.toSorted((a, b) => backupTimeMs(b) - backupTimeMs(a))
  const keptSets = new Set(backups.filter(isProtected).map(setIdentity))
  const isKept = (backup: Backup): boolean => keptSets.has(setIdentity(backup))
  const keep = (backup: Backup): void => void keptSets.add(setIdentity(backup))
  const goodHistories: Backup[][] = []
  for (const [source, own] of groupBy(backups, backupSourceKey)) {
    const retention = findRetention(source)
    const empty = findSuddenlyEmpty(own)
    for (const history of groupBy(own, isDump).values()) {
      const good = history.filter((backup) => !empty.has(backup))
      goodHistories.push(good)
      // The rules also run without the empty backups, so that those cannot use up the periods.
      for (const series of [...splitIntoSeries(history), ...splitIntoSeries(good)])
        applyRules(series, retention, backupTimeMs).forEach(keep)
    }
  }
  // A reference keeps the other members of its set, which may need references too.
  for (;;) {
    const references = goodHistories.flatMap((history) => findSizeReferences(history, isKept))
    if (references.length === 0) return backups.filter((backup) => !isKept(backup))
    references.forEach(keep)
  }
}

/** A backup of release 0.3.0 is a set of its own. */
function setIdentity(backup: Backup): string | Backup {
  return backup.status?.setID ?? backup
}

function splitIntoSeries(history: readonly Backup[]): Iterable<Backup[]> {
  return groupBy(history, ({ status }) => status?.series).values()
}

/**
 * The expiring backups without which a later one would appear suddenly empty: one whose size the user has accepted, or a
 * step of a gradual decline.
 */
function findSizeReferences(history: readonly Backup[], isKept: (backup: Backup) => boolean): Backup[] {
  const oldestFirst = history.toReversed()
  const references: Backup[] = []
  let lastKept: Backup | undefined
  for (const [index, backup] of oldestFirst.entries()) {
    const next = oldestFirst[index + 1]
    if (isKept(backup)) {
      lastKept = backup
    } else if (lastKept && next && isEmptyComparedTo(next, lastKept)) {
      references.push(backup)
      lastKept = backup
    }
  }
  return references
}
