/** Chooses the limit of a pause, and explains what to change if a pause does not fit. */
import { type BackupPolicy, HIGHEST_MAX_PAUSE_SECONDS, pauseLimitSeconds } from '../../crds/backup/backup-policy.ts'
import type { BackupStatus } from '../../crds/backup/volume-backup.ts'
import { PRIMARY_ANNOTATION } from '../../crds/kubernetes/replicated-claims.ts'
import { ETCD_DATABASE, findDataFile } from './database-files.ts'

/** etcd's default election timeout of 1 s, less one heartbeat interval, one tick and a margin of 0.1 s each. */
const ETCD_PAUSE_SECONDS = 0.7
/** The part of a Unit's WatchdogSec= that a pause may take. Services usually notify after half of the interval. */
export const WATCHDOG_SHARE = 0.4
/** A suggested limit is this multiple of the expected pause, so that it also holds under a higher load. */
const HEADROOM = 3
/** A rehearsal shares the cores and the disk with the application, so it can take this many times as long as the pause. */
const REHEARSAL_SLOWDOWN = 2

interface Limits {
  /** The lowest limit among the members' policies. */
  readonly maxPauseSeconds: number
  readonly watchdogLimitMs: number
  /** The duration of a rehearsal, or 0 without one. */
  readonly expectedMs: number
}

/** A pause was refused because of its expected length, or has reached its limit. */
export class PauseLimitError extends Error {
  readonly maxPauseSeconds: number
  /** The message without the remedies. */
  readonly problem: string
  /** A limit that fits the pause, if it was measured. */
  readonly suggestedSeconds: number | undefined
  /** If true, the pause cannot fit, and must not begin. */
  readonly isRefused: boolean
  /** If true, a rehearsal took less than the limit, so another pause may fit. */
  readonly isUnexpected: boolean

  constructor(limits: Limits) {
    const { maxPauseSeconds, watchdogLimitMs, expectedMs } = limits
    const limitMs = Math.min(maxPauseSeconds * 1_000, watchdogLimitMs)
    const limit = `the pause limit of ${limitMs / 1_000} s`
    const isRefused = expectedMs > REHEARSAL_SLOWDOWN * limitMs
    const problem = isRefused
      ? `the application was not paused, because copying the changed files takes about ${Math.ceil(expectedMs / 100) / 10} s, more than ${limit}`
      : `copying the changed files did not finish within ${limit}`
    const suggestedSeconds = expectedMs > limitMs ? Math.ceil((HEADROOM * expectedMs) / 1_000) : undefined
    super(`${problem}; ${describeRemedies(limits, suggestedSeconds)}`)
    this.maxPauseSeconds = maxPauseSeconds
    this.problem = problem
    this.suggestedSeconds = suggestedSeconds
    this.isRefused = isRefused
    this.isUnexpected = expectedMs > 0 && expectedMs <= limitMs
  }
}

function describeRemedies({ maxPauseSeconds, watchdogLimitMs }: Limits, seconds: number | undefined): string {
  const others = 'keep the volume on XFS or btrfs, or set dump.command in the BackupPolicy, which needs no pause'
  if (seconds === undefined) return `raise maxPauseSeconds in the BackupPolicy (and any WatchdogSec=), ${others}`
  if (seconds > HIGHEST_MAX_PAUSE_SECONDS) return others
  const settings: string[] = []
  if (seconds > maxPauseSeconds) settings.push(`"maxPauseSeconds: ${seconds}" in the BackupPolicy`)
  if (seconds * 1_000 > watchdogLimitMs) settings.push(`WatchdogSec=${Math.ceil(seconds / WATCHDOG_SHARE)} in the Unit`)
  return `set ${settings.join(' and ')}, ${others}`
}

/** Keeps the pause of a replica that may be the primary too short to cause a failover. */
export async function choosePauseLimit(
  policy: Partial<BackupPolicy['spec']> | undefined,
  status: BackupStatus | undefined,
  directories: readonly string[],
): Promise<number> {
  const limit = pauseLimitSeconds(policy, status)
  if (status?.maxPauseSeconds === undefined || policy?.maxPrimaryPauseSeconds !== undefined) return limit
  const etcdFiles = await Promise.all(directories.map((directory) => findDataFile(directory, ETCD_DATABASE)))
  return etcdFiles.some((file) => file !== undefined) ? ETCD_PAUSE_SECONDS : limit
}

export function describePrimaryLimit({ problem, suggestedSeconds }: PauseLimitError): string {
  const value = suggestedSeconds === undefined ? '' : ` of at least ${suggestedSeconds}`
  return (
    `${problem} for a member that may be the primary; ` +
    `make sure that the StatefulSet has a healthy standby and the annotation ${PRIMARY_ANNOTATION}, ` +
    'keep the volume on XFS or btrfs, or use a dump command; if the database tolerates a longer pause, ' +
    `allow it with maxPrimaryPauseSeconds and maxPauseSeconds${value} in the BackupPolicy`
  )
}
