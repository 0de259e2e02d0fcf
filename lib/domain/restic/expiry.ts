/** Decides which backups expire. Pure, and shared by the controller that deletes them and the API server's warning. */

import { replicaSeries, templateKey } from '../../../crds/backup/replica-backups.ts'
import { keepsAll, RETENTION_RULES, type Retention } from '../../../crds/backup/retention.ts'
import {
  backupSourceKey,
  backupsOf,
  backupTemplateKey,
  backupTimeMs,
  sourceOf,
  type VolumeBackup,
} from '../../../crds/backup/volume-backup.ts'
import { groupBy } from '../../util/group-by.ts'
import { findLastWithData, listBackupsOfCopy } from '../backups/copy-backups.ts'
import { findSuddenlyEmpty, isDump, isEmptyComparedTo } from '../backups/empty-backups.ts'
import { type Copy, isLost, isRolledBack, ownerKey } from '../data-copies/copies.ts'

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
 * Takes one series, newest first, and returns the rules that keep each item that stays. As in restic 0.17, only periods
 * with an item count, and a rule with periods left also keeps the oldest item.
 */
export function applyRules<T>(
  series: readonly T[],
  retention: Retention,
  toTimeMs: (item: T) => number,
): Map<T, string[]> {
  if (keepsAll(retention)) return new Map(series.map((item) => [item, ['no retention limit']]))
  const kept = new Map<T, string[]>()
  for (const rule of RETENTION_RULES) {
    const periods = new Set<number | string>()
    for (const [index, item] of series.entries()) {
      if (periods.size >= (retention[rule] ?? 0)) break
      const period = PERIODS[rule](toTimeMs(item), index)
      if (!periods.has(period) || index === series.length - 1) kept.set(item, [...(kept.get(item) ?? []), rule])
      periods.add(period)
    }
  }
  return kept
}

export interface RetentionInputs {
  readonly findRetention: (sourceKey: string) => Retention
  /** The copies of any sources. */
  readonly copies: readonly Copy[]
  /** Returns a further reason to keep the backup, if there is one. */
  readonly findProtection?: (backup: Backup) => string | undefined
}

/**
 * Takes completed backups of any sources, and maps each to the reasons why it is kept, newest first. A backup without a
 * reason has expired. A set expires entirely or not at all.
 */
export function explainRetention(completed: readonly Backup[], inputs: RetentionInputs): Map<Backup, string[]> {
  const backups = completed.toSorted((a, b) => backupTimeMs(b) - backupTimeMs(a))
  const reasons = new Map<Backup, string[]>(backups.map((backup) => [backup, []]))
  const keptSets = new Set<string | Backup>()
  const isKept = (backup: Backup): boolean => keptSets.has(setIdentity(backup))
  const keep = (backup: Backup, ...added: string[]): void => {
    keptSets.add(setIdentity(backup))
    reasons.set(backup, [...new Set([...(reasons.get(backup) ?? []), ...added])])
  }

  const copiesBySource = groupBy(inputs.copies, ownerKey)
  const goodHistories: Backup[][] = []
  const byTemplate = groupBy(backups, backupTemplateKey)
  for (const [source, owner] of new Map(backups.map((backup) => [backupSourceKey(backup), sourceOf(backup)]))) {
    // The backups of its replicas use up periods, but are kept by the rules of their own claims.
    const shared = backupsOf(byTemplate.get(templateKey(owner)) ?? [], owner)
    const retention = inputs.findRetention(source)
    const empty = findSuddenlyEmpty(shared)
    for (const history of groupBy(shared, isDump).values()) {
      const good = history.filter((backup) => !empty.has(backup))
      goodHistories.push(good)
      // The rules also run without the empty backups, so that those cannot use up the periods.
      const series = [...splitIntoSeries(history), ...splitIntoSeries(good)]
      const keptByRules = series.flatMap((each) => [...applyRules(each, retention, backupTimeMs)])
      const ownKept = keptByRules.filter(([backup]) => backupSourceKey(backup) === source)
      for (const [backup, rules] of ownKept) keep(backup, ...rules)
      for (const [backup, need] of findNeededBackups(history, copiesBySource.get(source) ?? [])) keep(backup, need)
    }
  }
  for (const backup of backups) {
    const protection = inputs.findProtection?.(backup)
    if (protection) keep(backup, protection)
  }
  // A reference keeps the other members of its set, which may need references too.
  for (;;) {
    const references = goodHistories.flatMap((history) => findSizeReferences(history, isKept))
    if (references.length === 0) break
    for (const backup of references) keep(backup, 'size reference for a later backup')
  }
  const keptWithSet = selectExpired(reasons).filter(isKept)
  for (const backup of keptWithSet) keep(backup, 'another backup of its set is kept')
  return reasons
}

/** Takes the result of `explainRetention`. */
export function selectExpired(reasons: ReadonlyMap<Backup, readonly string[]>): Backup[] {
  return [...reasons].filter(([, own]) => own.length === 0).map(([backup]) => backup)
}

/** Why the last backup of the copy must not expire, if the workload may not have the data in it. */
export function describeNeedForBackup(copy: Copy): string | undefined {
  const { role, reason } = copy.status ?? {}
  const { machineName } = copy.spec
  if (role === 'Kept' && (reason === 'LeftBehind' || reason === 'DeletedInUse'))
    return `last backup of the data left on ${machineName}`
  if (role === 'Kept' && reason === 'Replaced') return `last backup of the replaced data on ${machineName}`
  if (role !== 'Current') return undefined
  if (isRolledBack(copy)) return `last backup before the rollback on ${machineName}`
  return isLost(copy) ? `last backup of the data lost on ${machineName}` : undefined
}

function findNeededBackups(history: readonly Backup[], copies: readonly Copy[]): [Backup, string][] {
  return copies.flatMap((copy) => {
    const need = describeNeedForBackup(copy)
    if (need === undefined) return []
    const own = listBackupsOfCopy(copy, history)
    const needed = [own[0], findLastWithData(own)].filter((backup) => backup !== undefined)
    return needed.map((backup): [Backup, string] => [backup, need])
  })
}

/** A backup of release 0.3.0 is a set of its own. */
function setIdentity(backup: Backup): string | Backup {
  return backup.status?.setID ?? backup
}

function splitIntoSeries(history: readonly Backup[]): Iterable<Backup[]> {
  return groupBy(history, (backup) => replicaSeries(backup) ?? backup.status?.series).values()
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
