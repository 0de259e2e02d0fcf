/** Judges the backups of one claim or Unit. The diagnosis, `status --production` and `volume list` share it. Pure. */
import type { BackupPolicy } from '../../../crds/backup/backup-policy.ts'
import type { BackupRepository } from '../../../crds/backup/backup-repository.ts'
import type { RestoreTest } from '../../../crds/backup/restore-test.ts'
import {
  type BackupSource,
  backupNamePrefix,
  backupsOf,
  backupTimeMs,
  isFinished,
  sourceKey,
  sourceOf,
  type VolumeBackup,
} from '../../../crds/backup/volume-backup.ts'
import { age } from '../../../crds/kind/age.ts'
import { formatBytes } from '../../util/quantities.ts'
import { type Copy, copiesOf, findCurrent } from '../data-copies/copies.ts'
import { isOfReplacedData, wasRestoredFrom } from './copy-backups.ts'
import { acceptEmptyCommand, describeEmptiness, findSuddenlyEmpty, isDump, isReplaced } from './empty-backups.ts'
import { describeBackoff } from './pause-backoff.ts'
import { findUnresolvedFailure, hasCommand } from './restore-test-history.ts'
import { firstDueMs, MAX_DELAY_MS, nextRunMs } from './schedule.ts'

type Backup = Readonly<VolumeBackup>

export interface BackupFacts {
  /** The backups, copies and tests of other sources are ignored. */
  readonly backups: readonly Backup[]
  readonly copies?: readonly Copy[] | undefined
  readonly restoreTests?: readonly Readonly<RestoreTest>[] | undefined
  /** The source's policy. Without one, no backup is overdue. */
  readonly policy?: Readonly<BackupPolicy> | undefined
  /** While it is suspended or read-only, the repository is reported instead of failed and overdue backups. */
  readonly repository?: Readonly<BackupRepository> | undefined
  /** When the claim or Unit was created. Earlier failures concern a deleted one of the same name. */
  readonly creationTime?: string | null | undefined
  readonly now: Date
}

export interface BackupProblem {
  readonly reason: 'BackupEmpty' | 'BackupFailed' | 'BackupOverdue' | 'RestoreTestFailed'
  /** Replaces the age of the last backup in the headline. */
  readonly summary?: string
  readonly message: string
  /** Alternatives, as `PURPOSE: COMMAND`. */
  readonly remedies?: readonly string[]
  readonly since?: string | undefined
  /** The VolumeBackups or the RestoreTest that show the problem. */
  readonly evidence: readonly (Backup | Readonly<RestoreTest>)[]
}

export interface BackupHealth {
  /** The newest completed backup. */
  readonly latest: Backup | undefined
  /** The newest completed backup that is not of replaced data. */
  readonly latestOfCurrent: Backup | undefined
  /** Most serious first. */
  readonly problems: readonly BackupProblem[]
}

const MAX_DURATION_MS = 86_400_000
const MARGIN_MS = 60_000

export function judgeBackups(source: BackupSource, facts: BackupFacts): BackupHealth {
  const history = backupsOf(facts.backups, source)
  const completed = history.filter(({ status }) => status?.phase === 'Completed')
  const [latest] = completed
  const current = findCurrent(copiesOf(facts.copies ?? [], source))
  const latestOfCurrent = completed.find((backup) => !isOfReplacedData(backup, current))
  const isPaused = facts.repository?.spec.suspend || facts.repository?.spec.readOnly
  const problems = [
    checkEmpty(completed, current),
    isPaused
      ? undefined
      : (checkFailure(history, facts) ?? checkUnfinished(history, facts) ?? checkSchedule(source, history, facts)),
    checkRestoreTest(source, facts.restoreTests ?? []),
  ]
  return { latest, latestOfCurrent, problems: problems.filter((problem) => problem !== undefined) }
}

/** A dump cannot replace the files from which it was taken, so it is restored to a new claim. */
export function formatRestoreCommand(backup: Backup): string {
  const source = sourceOf(backup)
  const target = source.kind === 'Unit' ? `unit/${source.name}` : `pvc/${source.name} -n ${source.namespace}`
  const command = `flotilla volume restore ${target}`
  return isDump(backup) ? `${command} --as ${backupNamePrefix(source)}dump` : command
}

function checkEmpty(completed: readonly Backup[], current: Copy | undefined): BackupProblem | undefined {
  const [latest] = completed
  const empty = findSuddenlyEmpty(completed)
  const lastWithData = latest && empty.get(latest)
  if (latest === undefined || lastWithData === undefined) return undefined
  const isRecovered = isOfReplacedData(latest, current) && hasEarlierData(current, [...empty.keys()], lastWithData)
  return isRecovered ? undefined : describeEmpty(latest, lastWithData)
}

/** Whether a restore or revert has brought back other data than that of the `empty` backups. */
function hasEarlierData(current: Copy | undefined, empty: readonly Backup[], lastWithData: Backup): boolean {
  const operation = current?.status?.lineage?.operation
  if (operation === 'Restore') return !empty.some((backup) => wasRestoredFrom(backup, current))
  const isOfCurrent = ({ status }: Backup): boolean => status?.copy?.name === current?.metadata.name
  return operation === 'Revert' && isOfCurrent(lastWithData) && !empty.some(isOfCurrent)
}

function describeEmpty(latest: Backup, lastWithData: Backup): BackupProblem {
  const { totalBytes, snapshotTime, snapshotID } = lastWithData.status ?? {}
  const size = formatBytes(latest.status?.totalBytes ?? 0)
  const earlierSize = totalBytes === undefined ? 'is kept' : `has ${formatBytes(totalBytes)}`
  const hasNewFiles = isReplaced(latest, lastWithData)
  const finding = `its backup ${describeEmptiness(latest, lastWithData)} (${size})`
  const message = `${finding}; the last good one, of ${snapshotTime}, ${earlierSize}`
  const remedies = [
    `if data was lost: ${formatRestoreCommand(lastWithData)} --snapshot ${snapshotID}`,
    ...(hasNewFiles ? [] : [`if it is back: flotilla volume backup ${sourceKey(sourceOf(latest))}`]),
    `if the new data is intended: ${acceptEmptyCommand(latest)}`,
  ]
  const summary = `may have lost its data: ${hasNewFiles ? 'its files were replaced' : 'it is suddenly empty'}`
  return { reason: 'BackupEmpty', summary, message, remedies, evidence: [latest, lastWithData] }
}

function checkFailure(
  history: readonly Backup[],
  { policy, creationTime, now }: BackupFacts,
): BackupProblem | undefined {
  const last = history.find(isFinished)
  if (last?.status?.phase !== 'Failed') return undefined
  const { message: cause, completionTime: since } = last.status
  const backoff = policy?.spec.suspend ? undefined : describeBackoff(history, now)
  const isOfPredecessor = Date.parse(last.metadata.creationTimestamp ?? '') < Date.parse(creationTime ?? '')
  // A backoff also delays the backups of the new claim.
  if (isOfPredecessor && !backoff) return undefined
  const message = `the backup failed: ${cause}${backoff ? `; ${backoff}` : ''}`
  return { reason: 'BackupFailed', message, since, evidence: [last] }
}

function checkUnfinished(history: readonly Backup[], { policy, now }: BackupFacts): BackupProblem | undefined {
  const oldest = history.findLast((backup) => !isFinished(backup))
  const since = oldest?.metadata.creationTimestamp
  if (!policy || !since || now.getTime() - Date.parse(since) <= MAX_DURATION_MS) return undefined
  const message = `volumebackup/${oldest.metadata.name} has not finished in ${age(since, now)}`
  return { reason: 'BackupOverdue', message, since, evidence: [oldest] }
}

/** A backup is overdue an hour after its scheduled time, or at the next scheduled time if that is sooner. */
function checkSchedule(
  source: BackupSource,
  history: readonly Backup[],
  facts: BackupFacts,
): BackupProblem | undefined {
  const { policy, now } = facts
  const latest = history.find(({ status }) => status?.phase === 'Completed')
  // The first backups of many sources may be queued at once.
  const isRunning = history.some(
    ({ status }) => status?.phase === 'Running' || (!latest && status?.phase === 'Pending'),
  )
  if (!policy || policy.spec.suspend || isRunning) return undefined
  const current = findCurrent(copiesOf(facts.copies ?? [], source))
  const { schedule, timeZone } = policy.spec
  const dueMs = latest
    ? nextRunMs(schedule, backupTimeMs(latest), timeZone)
    : firstDueMs(policy, current, facts.repository)
  if (now.getTime() < dueMs) return undefined
  const limitMs = latest ? Math.min(nextRunMs(schedule, dueMs, timeZone), dueMs + MAX_DELAY_MS) : dueMs + MAX_DELAY_MS
  if (now.getTime() < limitMs + MARGIN_MS) return undefined
  const advice = `run "flotilla volume backup ${sourceKey(source)}" to see why`
  const message = `the ${latest ? 'next' : 'first'} backup is overdue; ${advice}`
  return { reason: 'BackupOverdue', message, since: new Date(dueMs).toISOString(), evidence: latest ? [latest] : [] }
}

/** The message leaves out the command's output, which may contain data and would be sent to receivers. */
export function checkRestoreTest(
  source: BackupSource,
  tests: readonly Readonly<RestoreTest>[],
): BackupProblem | undefined {
  const failure = findUnresolvedFailure(tests, source)
  if (failure === undefined) return undefined
  const { metadata, status = {} } = failure
  const details = `flotilla get restoretest ${metadata.name} -n ${source.namespace} -o yaml`
  const condition = hasCommand(failure) ? '; only a test with a command clears this' : ''
  const message = `the restore test failed: ${status.message}${condition}; for details, run "${details}"`
  return { reason: 'RestoreTestFailed', message, since: status.completionTime, evidence: [failure] }
}
