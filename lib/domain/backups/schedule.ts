/** When backups are scheduled, and for which Units. Pure. */
import type { BackupPolicy } from '../../../crds/backup/backup-policy.ts'
import type { BackupRepository } from '../../../crds/backup/backup-repository.ts'
import { parseSchedule } from '../../../crds/kubernetes/cron-schedule.ts'
import type { Unit } from '../../../crds/unit/unit.ts'
import type { Copy } from '../data-copies/copies.ts'
import { stateDirectories } from './state-directories.ts'

/** How long a backup may be due without starting, before that is a problem. */
export const MAX_DELAY_MS = 3_600_000

/** In Unix milliseconds; infinity if the schedule is invalid or never runs again. */
export function nextRunMs(schedule: string, afterMs: number, timeZone?: string): number {
  const parsed = parseSchedule(schedule, timeZone, { runsSkippedTimes: true })
  return (typeof parsed === 'string' ? undefined : parsed.next(afterMs)) ?? Number.POSITIVE_INFINITY
}

/** Whether the Unit has state that should have scheduled backups. `policy` is the one that selects it, if any. */
export function expectsBackups(unit: Readonly<Unit>, policy: Readonly<BackupPolicy> | undefined): boolean {
  const { spec, status } = unit
  if (stateDirectories(unit).length === 0) return false
  if (spec.disposableState && !selectsUnitsByLabel(policy)) return false
  // A dump needs the service, whereas files can also be read while the Unit is unloaded.
  const hasReadableFiles = status?.state?.machineName !== undefined && !policy?.spec.dump
  return Boolean(status?.machineName) || hasReadableFiles
}

function selectsUnitsByLabel(policy: Readonly<BackupPolicy> | undefined): boolean {
  const { matchLabels = {}, matchExpressions = [] } = policy?.spec.units?.selector ?? {}
  return Object.keys(matchLabels).length + matchExpressions.length > 0
}

/** When a source without a backup has had data, a policy and a repository. Infinity if no data is recorded. */
export function firstDueMs(
  policy: Readonly<BackupPolicy>,
  current: Copy | undefined,
  repository?: Readonly<BackupRepository>,
): number {
  const originTime = current?.status?.origin?.time
  if (originTime === undefined) return Number.POSITIVE_INFINITY
  const times = [originTime, policy.metadata.creationTimestamp, repository?.metadata.creationTimestamp]
  return Math.max(...times.map((time) => Date.parse(time ?? '') || 0))
}
