/** Verifies the repository's structure and one part of its data, so that successive runs read all data. */
import { type BackupRepository, findDamage } from '../../../crds/backup/backup-repository.ts'
import { nextRunMs } from '../../../lib/domain/backups/schedule.ts'
import { redact } from '../../../lib/domain/restic/repository.ts'
import { restic } from '../../../lib/domain/restic/run.ts'
import type { Session } from './context.ts'

const OUTAGE_RETRY_MS = 3_600_000
/** Each attempt downloads data and holds up backups, and damage rarely goes away by itself. */
const DAMAGE_RETRY_MS = 86_400_000
const MAX_MESSAGE_CHARS = 300
/** restic ends with "repository contains errors" after failed downloads too, so only these findings count as damage. */
const DAMAGE_PATTERNS = [
  /ID does not match|unexpected pack id|ciphertext verification failed|invalid data returned/,
  /^pack \w{8,64}(?:: does not exist|: unexpected file size| contains \d{1,9} errors)/,
  /not found in (?:index|repository)/,
]

/** restic assigns a file to one of N subsets by its ID, so the cycle starts over if N changes. */
export function nextSubset(percent: number, lastSubset = ''): string | undefined {
  if (percent === 0) return undefined
  const count = Math.floor(100 / percent)
  const [last = 0, lastCount] = lastSubset.split('/').map(Number)
  return `${lastCount === count ? (last % count) + 1 : 1}/${count}`
}

export function verificationDueMs(object: Readonly<BackupRepository>): number {
  // A new URL may be another address of the same storage, so only a verification clears damage.
  if (hasMoved(object)) return 0
  const { error, lastAttemptTime = object.metadata.creationTimestamp } = object.status?.verification ?? {}
  const lastMs = Date.parse(lastAttemptTime ?? '')
  const scheduledMs = nextRunMs(object.spec.verifySchedule, lastMs)
  if (!error) return scheduledMs
  return Math.min(scheduledMs, lastMs + (findDamage(object) ? DAMAGE_RETRY_MS : OUTAGE_RETRY_MS))
}

function hasMoved({ spec, status }: Readonly<BackupRepository>): boolean {
  return (status?.verification?.url ?? spec.url) !== spec.url
}

class DamageError extends Error {}

/** While there is damage, every run reads the part in which it was found. */
function chooseSubset(object: Readonly<BackupRepository>): string | undefined {
  const lastSubset = object.status?.verification?.lastSubset
  return findDamage(object)?.subset ?? nextSubset(object.spec.verifyDataPercent, lastSubset)
}

/** restic creates an empty cache inside `cacheDir` for each check, so a cached copy cannot hide damage. */
export async function verify(
  object: Readonly<BackupRepository>,
  { repository, cacheDir, signal }: Session,
): Promise<void> {
  let finding: string | undefined
  const onLine = (line: string): void => {
    if (DAMAGE_PATTERNS.some((pattern) => pattern.test(line))) finding ??= line.trim()
  }
  const subset = chooseSubset(object)
  const args = subset ? ['check', `--read-data-subset=${subset}`] : ['check']
  try {
    await restic(repository, args, { cacheDir, isBackground: true, onLine, signal })
  } catch (error) {
    if (finding === undefined) throw error
    throw new DamageError(redact(finding, repository).slice(0, MAX_MESSAGE_CHARS), { cause: error })
  }
}

/** The fields that the result of `verify` has besides those of every task. `cause` is undefined after a success. */
export function describeVerification(object: Readonly<BackupRepository>, cause: unknown): object {
  const { url } = object.spec
  const subset = chooseSubset(object)
  if (cause === undefined) return { url, lastSubset: subset, damage: null }
  const known = findDamage(object)
  if (!(cause instanceof DamageError)) return { url, damage: known }
  return { url, damage: { message: cause.message, subset, sinceTime: known?.sinceTime ?? new Date().toISOString() } }
}
