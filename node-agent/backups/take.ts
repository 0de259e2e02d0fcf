/** Takes one backup with restic, by one of three methods. docs/design/backup.md explains the passes of `Freeze`. */
import { lstatSync } from 'node:fs'
import { join } from 'node:path'
import { type BackupPolicy, DEFAULT_MAX_PAUSE_SECONDS } from '../../crds/backup/backup-policy.ts'
import type { BackupStatus } from '../../crds/backup/volume-backup.ts'
import { run } from '../../lib/os/command.ts'
import type { Repository } from '../../lib/restic/repository.ts'
import { lowPriority, ResticError, type ResticOptions, restic } from '../../lib/restic/run.ts'
import { DUMP_FILE, FIRST_PASS, type SnapshotTags, tagOptions } from '../../lib/restic/snapshots.ts'
import { DeadlineError, withDeadline } from '../../lib/time/deadline.ts'
import { pauseProbes } from '../pods/probes/pauses.ts'
import { freeze, isFrozen } from './freezer.ts'
import type { Host, Target } from './target.ts'

export interface Job {
  readonly host: Pick<Host, 'name' | 'dataDir' | 'driver'>
  readonly repository: Repository
  readonly target: Target
  readonly policy: Partial<BackupPolicy['spec']>
  readonly tags: SnapshotTags
  /** When the last backup of these directories was taken. */
  readonly previousMs: number | undefined
  /** Receives the ID of each snapshot that restic saved, except first passes. Only the one in the result is valid. */
  readonly onSnapshot: (id: string) => void
  readonly onProgress: (message: string) => void
  readonly signal: AbortSignal
}

/** Less than this is copied about as quickly as restic starts, so a first pass would not shorten the pause. */
const SMALL_CHANGE_KIB = 32 * 1024
/** File timestamps lag behind the clock by up to one kernel tick. */
const TICK_MS = 20
const WALK_TIMEOUT_MS = 3_600_000

export const frozenRecord = (dataDir: string) => join(dataDir, 'agent', 'frozen-cgroups')

export async function takeBackup(job: Job): Promise<BackupStatus> {
  const { dump, freeze: shouldFreeze = true } = job.policy
  if (!dump) return shouldFreeze ? await backUpFrozen(job) : await runPass(job, 'Live', 'copying')
  const feed: ResticOptions['feed'] = (input, signal) =>
    withDeadline(signal, dump.timeoutSeconds * 1_000, (stop) => job.target.dump(dump, input, stop)).catch((error) => {
      if (!(error instanceof DeadlineError)) throw error
      throw new Error(`the dump command did not finish within ${dump.timeoutSeconds} s; raise dump.timeoutSeconds`)
    })
  return await runPass(job, 'Dump', 'running the dump command', { feed })
}

async function backUpFrozen(job: Job): Promise<BackupStatus> {
  let needsFirstPass = job.previousMs === undefined || !(await isChangeSmall(job, job.previousMs))
  for (let attempt = 1; ; attempt++) {
    const startMs = Date.now() - TICK_MS
    // A write through mmap updates the timestamps only if the page was clean. After this sync, files that change therefore
    // have a newer ctime, and touching them after a pass makes the next one read them again.
    const thenTouch = async <T>(pass: Promise<T>): Promise<T> => {
      await Promise.allSettled([pass])
      await findChanged(job, startMs, ['-type', 'f', '-execdir', 'touch', '-ach', '{}', '+'])
      return await pass
    }
    const synced = run('sync', ['-f', ...job.target.directories], { timeoutMs: WALK_TIMEOUT_MS, signal: job.signal })
    synced.catch(() => {}) // awaited when restic is ready
    const onOpen = async () => void (await synced)
    if (needsFirstPass) await thenTouch(runPass(job, FIRST_PASS, 'copying', { onOpen }))
    const result = await thenTouch(runFinalPass(job, onOpen))
    if (typeof result !== 'string') return result
    if (attempt === 2) throw new Error(result)
    needsFirstPass = true
  }
}

/** Runs at normal priority, because the application waits for it. Returns the reason if the snapshot is inconsistent. */
async function runFinalPass(job: Job, prepare: () => Promise<void>): Promise<BackupStatus | string> {
  let limitMs = (job.policy.maxPauseSeconds ?? DEFAULT_MAX_PAUSE_SECONDS) * 1_000
  let [thaw, resumeProbes] = [async () => true, () => {}]
  let frozenAtMs = 0
  let hasWriters = false
  const onOpen = async (readerPid: number): Promise<void> => {
    await prepare()
    const { freezerFiles, probeTargets, maxPauseMs } = await job.target.findWriters()
    // What an operator has frozen must stay frozen.
    const files = freezerFiles.filter((file) => !isFrozen(file))
    limitMs = Math.min(limitMs, maxPauseMs)
    hasWriters = files.length > 0
    resumeProbes = pauseProbes(probeTargets)
    const where = { recordFile: frozenRecord(job.host.dataDir), hasSystemd: job.host.driver.kind === 'system' }
    if (hasWriters) thaw = await freeze({ files, limitMs, readerPid, ...where })
    frozenAtMs = Date.now() + 1
  }
  const [outcome] = await Promise.allSettled([
    runPass(job, 'Freeze', 'final pass', { onOpen, prefix: [] }).then(async (status) => {
      const notFuture = ['!', '-newerct', `@${Date.now() / 1_000 + 60}`]
      return { status, changed: (await findChanged(job, frozenAtMs, [...notFuture, '-print', '-quit'])).stdout }
    }),
  ])
  const wasInTime = await thaw().finally(resumeProbes)
  if (!wasInTime)
    return `the final pass did not finish within the pause limit of ${limitMs / 1_000} s; raise maxPauseSeconds in the BackupPolicy (and any WatchdogSec=), or use a dump command`
  if (outcome.status === 'rejected') throw outcome.reason
  const { status, changed } = outcome.value
  if (changed)
    return `${JSON.stringify(changed.trim())} was changed during the final pass by a process outside the workload; stop that process, or set "freeze: false" in the BackupPolicy`
  return { ...status, pauseSeconds: hasWriters ? (Date.now() - frozenAtMs) / 1_000 : 0 }
}

function findChanged({ target, signal }: Job, sinceMs: number, action: readonly string[]) {
  const args = [...target.directories, '-xdev', '-newerct', `@${sinceMs / 1_000}`, ...action]
  return run('find', args, { timeoutMs: WALK_TIMEOUT_MS, maxOutputBytes: 64 * 1024, signal })
}

async function isChangeSmall(job: Job, sinceMs: number): Promise<boolean> {
  // Too many files exceed the output limit.
  const found = await findChanged(job, sinceMs, ['-printf', '%s\\n']).catch(() => undefined)
  return (
    found !== undefined &&
    found.stdout.split('\n').reduce((sum, size) => sum + Number(size), 0) < SMALL_CHANGE_KIB * 1024
  )
}

async function runPass(
  job: Job,
  method: string,
  step: string,
  hooks: Partial<ResticOptions> = {},
): Promise<BackupStatus> {
  const { host, signal } = job
  const snapshotTime = new Date().toISOString().replace(/\.\d+Z$/, 'Z')
  const input = hooks.feed
    ? ['--stdin', '--stdin-filename', DUMP_FILE]
    : ['--one-file-system', ...job.target.directories]
  let saved: BackupStatus | undefined
  let hasLostFile = false
  const onLine = (line: string): void => {
    const message = parseMessage(line)
    if (message.message_type === 'status')
      job.onProgress(`${step}: ${Math.floor((message.bytes_done ?? 0) / 2 ** 20)} MiB read`)
    if (message.message_type === 'error') hasLostFile ||= !hasVanished(message.item)
    if (message.snapshot_id === undefined) return
    saved = { snapshotID: message.snapshot_id.slice(0, 8), snapshotTime, totalBytes: message.total_bytes_processed }
    if (method !== FIRST_PASS) job.onSnapshot(message.snapshot_id.slice(0, 8))
  }
  job.onProgress(step)
  const args = ['backup', '--json', '--host', host.name, ...tagOptions({ ...job.tags, method }), ...input]
  const defaults = {
    cacheDir: join(host.dataDir, 'agent', 'restic-cache'),
    prefix: lowPriority(host.driver.kind === 'system'),
  }
  await restic(job.repository, args, { ...defaults, onLine, signal, ...hooks }).catch((error: unknown) => {
    // A running application deletes files between restic's listing and reading them.
    const isExpected = method === FIRST_PASS || (method === 'Live' && !hasLostFile)
    if (!(saved && isExpected && error instanceof ResticError)) throw error
  })
  if (saved === undefined) throw new Error('restic did not confirm a snapshot; retry the backup')
  return { ...saved, method: method as BackupStatus['method'] }
}

type Message = Partial<Record<'message_type' | 'item' | 'snapshot_id', string>> &
  Partial<Record<'bytes_done' | 'total_bytes_processed', number>>

function parseMessage(line: string): Message {
  try {
    return JSON.parse(line.slice(line.indexOf('{'))) ?? {}
  } catch {
    return {} // restic also prints plain text
  }
}

function hasVanished(path = '/'): boolean {
  try {
    return lstatSync(path, { throwIfNoEntry: false }) === undefined
  } catch {
    return false
  }
}
