/**
 * A backup that has reached its pause limit would stall the application again, so scheduled backups wait for 6, 12 and
 * then 24 hours. The functions take the backups of one source, newest first. Pure.
 */
import { backupSourceKey, backupTimeMs, type VolumeBackup } from '../../../crds/backup/volume-backup.ts'
import { formatTime } from '../../time/format.ts'

type History = readonly Readonly<VolumeBackup>[]

const HOUR_MS = 3_600_000
/** A shorter pause, such as etcd's, can fail by chance and is harmless to repeat. */
const MIN_STALL_SECONDS = 1

/** The earliest time of a scheduled backup with this limit, or 0 if it need not wait. */
export function backoffEndMs(history: History, limitSeconds: number): number {
  const [last] = history
  const stallSeconds = Math.max(limitSeconds, MIN_STALL_SECONDS)
  const stalls = [...history, undefined].findIndex((one) => (one?.status?.exceededPauseSeconds ?? 0) < stallSeconds)
  if (last === undefined || stalls === 0) return 0
  return backupTimeMs(last) + Math.min(6 * 2 ** (stalls - 1), 24) * HOUR_MS
}

/** Undefined if nothing waits. It does not need the policy, which tenants cannot read. */
export function describeBackoff(history: History, now: Date): string | undefined {
  const [last] = history
  const { exceededPauseSeconds, policyName } = last?.status ?? {}
  if (last === undefined || exceededPauseSeconds === undefined || policyName === undefined) return undefined
  const endMs = backoffEndMs(history, exceededPauseSeconds)
  if (endMs <= now.getTime()) return undefined
  const endTime = formatTime(new Date(endMs))
  const command = `flotilla volume backup ${backupSourceKey(last)}`
  return `scheduled backups with this pause limit wait until ${endTime}, but "${command}" tries at once`
}
