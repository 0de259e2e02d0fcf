/** Chooses the limit of a pause, and explains what to change if a pause does not fit. */
import { type BackupPolicy, HIGHEST_MAX_PAUSE_SECONDS, pauseLimitSeconds } from '../../crds/backup/backup-policy.ts'
import type { BackupStatus } from '../../crds/backup/volume-backup.ts'
import { PRIMARY_ANNOTATION } from '../../crds/keys/backups.ts'
import { ETCD_DATABASE, findDataFile } from './database-files.ts'
import { formatMethodPolicies, formatPolicies, type PolicyName } from './policy-names.ts'

/** etcd's default election timeout of 1 s, less one heartbeat interval, one tick and a margin of 0.1 s each. */
const ETCD_PAUSE_SECONDS = 0.7
/** The part of a Unit's WatchdogSec= that a pause may take. Services usually notify after half of the interval. */
export const WATCHDOG_SHARE = 0.4
/** A suggested limit is this multiple of the expected pause, so that it also holds under a higher load. */
const HEADROOM = 3
/** A rehearsal shares the cores and the disk with the application, so it can take this many times as long as the pause. */
const REHEARSAL_SLOWDOWN = 2

interface Limits {
  /** Of each member. The lowest limit applies. */
  readonly policies: readonly { readonly name: PolicyName; readonly maxPauseSeconds: number }[]
  readonly watchdogLimitMs: number
  /** The duration of a rehearsal, or 0 without one. */
  readonly expectedMs: number
}

/** A pause was refused because of its expected length, or has reached its limit. */
export class PauseLimitError extends Error {
  readonly maxPauseSeconds: number
  /** The limit in effect, which a watchdog may have lowered. */
  readonly limitMs: number
  /** The message without the remedies. */
  readonly problem: string
  /** A limit that fits the pause, if it was measured. */
  readonly suggestedSeconds: number | undefined
  /** The policies whose limit is below the suggested one, or else is the lowest. */
  readonly limitingPolicies: string
  /** If true, the pause cannot fit, and must not begin. */
  readonly isRefused: boolean
  /** If true, a rehearsal took less than the limit, so another pause may fit. */
  readonly isUnexpected: boolean

  constructor(limits: Limits) {
    const { policies, watchdogLimitMs, expectedMs } = limits
    const maxPauseSeconds = Math.min(...policies.map((policy) => policy.maxPauseSeconds))
    const limitMs = Math.min(maxPauseSeconds * 1_000, watchdogLimitMs)
    const limit = `the pause limit of ${limitMs / 1_000} s`
    const isRefused = expectedMs > REHEARSAL_SLOWDOWN * limitMs
    const problem = isRefused
      ? `the application was not paused, because copying the changed files takes about ${Math.ceil(expectedMs / 100) / 10} s, more than ${limit}`
      : `copying the changed files did not finish within ${limit}`
    const suggestedSeconds = expectedMs > limitMs ? Math.ceil((HEADROOM * expectedMs) / 1_000) : undefined
    const limiting = policies.filter(
      ({ maxPauseSeconds: own }) => own === maxPauseSeconds || own < (suggestedSeconds ?? 0),
    )
    const limitingPolicies = formatPolicies(limiting.map(({ name }) => name))
    super(`${problem}; ${describeRemedies(limits, limitingPolicies, suggestedSeconds)}`)
    this.limitingPolicies = limitingPolicies
    this.maxPauseSeconds = maxPauseSeconds
    this.limitMs = limitMs
    this.problem = problem
    this.suggestedSeconds = suggestedSeconds
    this.isRefused = isRefused
    this.isUnexpected = expectedMs > 0 && expectedMs <= limitMs
  }
}

function describeRemedies(
  { policies, watchdogLimitMs }: Limits,
  limitingPolicies: string,
  seconds: number | undefined,
): string {
  const dumpPolicies = formatMethodPolicies(policies.map(({ name }) => name))
  const others = `keep the volume on XFS or btrfs, or avoid the pause with dump.command in ${dumpPolicies}`
  if (seconds === undefined) return `raise maxPauseSeconds in ${limitingPolicies} (and any WatchdogSec=), ${others}`
  if (seconds > HIGHEST_MAX_PAUSE_SECONDS) return others
  const settings: string[] = []
  if (policies.some(({ maxPauseSeconds }) => seconds > maxPauseSeconds))
    settings.push(`"maxPauseSeconds: ${seconds}" in ${limitingPolicies}`)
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

export function describePrimaryLimit({ problem, suggestedSeconds, limitingPolicies }: PauseLimitError): string {
  const value = suggestedSeconds === undefined ? '' : ` of at least ${suggestedSeconds}`
  return (
    `${problem} for a member that may be the primary; ` +
    `make sure that the StatefulSet has a healthy standby and the annotation ${PRIMARY_ANNOTATION}, ` +
    'keep the volume on XFS or btrfs, or use a dump command; if the database tolerates a longer pause, ' +
    `allow it with maxPrimaryPauseSeconds and maxPauseSeconds${value} in ${limitingPolicies}`
  )
}
