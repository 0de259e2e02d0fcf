/** Downloads a snapshot into a scratch directory. */
import { chmod, mkdir, realpath, rm, stat } from 'node:fs/promises'
import { join } from 'node:path'
import { type BackupSource, sourceKey } from '../../../crds/backup/volume-backup.ts'
import { retry } from '../../async/retry.ts'
import { waitFor } from '../../async/wait-for.ts'
import { tryParseObject } from '../../encoding/json.ts'
import { backgroundPrefix } from '../../os/background.ts'
import { runOrThrow } from '../../os/command.ts'
import { syncFileSystem } from '../../os/durable-file.ts'
import { errorMessage } from '../../util/errors.ts'
import { type Repository, redact } from './repository.ts'
import { ResticError, type ResticOptions, restic } from './run.ts'
import { FIRST_PASS, readSnapshot, type Snapshot } from './snapshots.ts'

export interface RestoreOptions extends Pick<ResticOptions, 'signal' | 'onProgress' | 'isBackground'> {
  readonly snapshotID: string
  /** A snapshot of any other source is refused. */
  readonly source: BackupSource
  /** A scratch directory on the destination's file system. It is emptied first, and removed after a failure. */
  readonly staging: string
  /** Defaults to an empty cache in `staging`, so that everything is read from the repository. */
  readonly cacheDir?: string | undefined
  /** If set, files that cannot be restored do not fail the restore, and this receives a description of them. */
  readonly onPartial?: ((description: string) => void) | undefined
  /** Receives a description of the extended attributes that this machine refused. They never fail a restore. */
  readonly onWarning?: (description: string) => void
}

export interface RestoredDirectory {
  /** Comes from the repository, so it must not be trusted as a destination. */
  readonly original: string
  /** Inside `staging`, ready to be renamed. */
  readonly restored: string
}

interface Download extends RestoreOptions {
  readonly repository: Repository
  readonly snapshot: Snapshot
  readonly target: string
  /** restic 0.15 and newer. */
  readonly supportsSparse: boolean
  /** restic 0.17 and newer download only what the target lacks. */
  readonly supportsResume: boolean
}

const DIG_TIMEOUT_MS = 6 * 3_600_000
/** Longer than the retries of restic 0.14, after which it goes on with the other files. */
const STALL_LIMIT_MS = 75_000
const OUTAGE = { timeoutMs: 600_000, everyMs: 5_000, maxCount: 5 }
const MAX_FAILED_PATHS = 10_000
const MAX_NAMED_PATHS = 5
const FILE_ERROR = 'ignoring error for '
const ERROR_COUNT = /^Fatal: There were \d+ errors/
const MAX_ERROR_CHARS = 10_000
const OUTAGE_ERROR = /(?:dial|read|write) tcp|connection (?:lost|reset)|broken pipe|circuit breaker|\(50[234]\)/
const FULL_DISK_ERROR = /no space left|quota exceeded/
/** restic 0.17.1 and newer report these, and go on to set the file's mode and times. Older versions ignore them. */
const ATTRIBUTE_ERROR = /(?:^|: )xattr\.\w+ /
const DESTINATION_ERROR = /: (?:operation not (?:permitted|supported)|read-only file system|file name too long)$/

/** Restores, verifies and syncs a snapshot. */
export async function restoreSnapshot(repository: Repository, options: RestoreOptions): Promise<RestoredDirectory[]> {
  const { snapshotID, source, staging, signal, cacheDir = join(staging, 'cache') } = options
  await rm(staging, { recursive: true, force: true })
  try {
    await mkdir(staging, { recursive: true, mode: 0o700 })
    const snapshot = await readSnapshot(repository, snapshotID, { signal, cacheDir })
    if (snapshot?.source !== sourceKey(source) || snapshot.method === FIRST_PASS)
      throw new Error(`the repository has no snapshot ${snapshotID} of ${sourceKey(source)}; choose another backup`)

    const target = join(await realpath(staging), 'root')
    const help = await restic(repository, ['restore', '--no-lock', '--help'], { signal })
    const features = { supportsSparse: help.includes('--sparse'), supportsResume: help.includes('--overwrite') }
    await downloadThroughOutages({ ...options, ...features, repository, snapshot, cacheDir, target })
    const directories = await findDirectories(snapshot, target)
    if (!features.supportsSparse) await digHoles(target, join(staging, 'times'), options)
    await syncFileSystem(target, signal)
    return directories
  } catch (error) {
    await rm(staging, { recursive: true, force: true })
    throw error
  }
}

async function downloadThroughOutages(download: Download): Promise<void> {
  const { repository, snapshotID, cacheDir, signal } = download
  const probe = () => readSnapshot(repository, snapshotID, { signal, cacheDir }).catch(() => undefined)
  await retry(() => downloadOnce(download), {
    attempts: OUTAGE.maxCount + 1,
    isRetryable: isOutage,
    onRetry: async (error) => {
      await waitFor(probe, { ...OUTAGE, what: errorMessage(error), signal })
      if (!download.supportsResume) await rm(download.target, { recursive: true, force: true })
    },
  })
}

function affectsOneFile({ reason }: ResticError): boolean {
  return reason === 'Damaged' || reason === 'Refused'
}

function isOutage(error: unknown): error is ResticError {
  if (!(error instanceof ResticError) || affectsOneFile(error)) return false
  return error.reason === 'Unreachable' || OUTAGE_ERROR.test(error.message)
}

/** restic goes on after it has failed on a file. That is useful only for a partial restore of damaged data. */
async function downloadOnce(download: Download): Promise<void> {
  const { repository, snapshot, target, cacheDir, signal, onProgress, onPartial, isBackground = false } = download
  const failedPaths = new Set<string>()
  let attributeWarning: string | undefined
  let hasTriedAllFiles = false
  const readError = createErrorReader((text) => {
    const [absolutePath = '', ...causes] = text.split(': ')
    const path = toDisplayPath(absolutePath, snapshot)
    const cause = redact(causes.join(': '), repository)
    if (ATTRIBUTE_ERROR.test(cause)) {
      attributeWarning ??= `this machine refused extended attributes, first those of ${JSON.stringify(path)} (${causes.at(-1)})`
      return
    }
    const error = classifyFileError(path, cause)
    if (!affectsOneFile(error) || !onPartial) throw error
    if (failedPaths.size < MAX_FAILED_PATHS) failedPaths.add(path)
  })
  const onLine = (line: string): void => {
    hasTriedAllFiles ||= ERROR_COUNT.test(line)
    readError(line)
  }
  const sparse = download.supportsSparse ? ['--sparse'] : []
  const args = ['restore', snapshot.id, '--no-lock', '--verify', ...sparse, '--target', target]
  try {
    await restic(repository, args, { signal, cacheDir, isBackground, onProgress, onLine, stallLimitMs: STALL_LIMIT_MS })
  } catch (error) {
    const isFatal = !(error instanceof ResticError) || error instanceof FileError
    const isExplained = hasTriedAllFiles && (failedPaths.size > 0 || attributeWarning !== undefined)
    if (isFatal || !isExplained) throw error
    if (failedPaths.size === 0) await verifyContents(download)
  }
  if (attributeWarning) download.onWarning?.(attributeWarning)
  if (failedPaths.size > 0) onPartial?.(describeFailedPaths([...failedPaths]))
}

/** restic skips --verify after any error. A dry run (0.17 and newer) also hashes each file, and sets no attributes. */
async function verifyContents(download: Download): Promise<void> {
  const { repository, snapshot, target, cacheDir, signal, isBackground = false } = download
  let isIdentical = false
  const onLine = (line: string): void => {
    const message = tryParseObject(line)
    if (message?.message_type === 'summary') isIdentical = !message.bytes_restored
  }
  const args = ['restore', snapshot.id, '--no-lock', '--dry-run', '--overwrite', 'always', '--json', '--target', target]
  await restic(repository, args, { signal, cacheDir, isBackground, onLine, stallLimitMs: STALL_LIMIT_MS })
  if (!isIdentical)
    throw new Error('the restored files differ from the backup; check the disk, or choose another machine')
}

/** Takes restic's lines, and reports each `PATH: CAUSE`. If a path has line breaks, its error lasts until the next one. */
function createErrorReader(onError: (text: string) => void): (line: string) => void {
  let unfinished: string | undefined
  return (line) => {
    const startsError = line.startsWith(FILE_ERROR)
    if (unfinished !== undefined) {
      if (!startsError && !ERROR_COUNT.test(line)) {
        unfinished = `${unfinished}\n${line}`.slice(0, MAX_ERROR_CHARS)
        return
      }
      onError(unfinished)
      unfinished = undefined
    }
    if (!startsError) return
    const text = line.slice(FILE_ERROR.length)
    if (text.includes(': ')) onError(text)
    else unfinished = text
  }
}

class FileError extends ResticError {}

function classifyFileError(path: string, cause: string): FileError {
  if (FULL_DISK_ERROR.test(cause))
    return new FileError('Full', 'the disk is full; free space there, or choose another machine')
  if (OUTAGE_ERROR.test(cause)) return new FileError('Unreachable', `the repository is not reachable (${cause})`)
  const isRefused = DESTINATION_ERROR.test(cause)
  const advice = `choose another ${isRefused ? 'machine' : 'backup'}, or get the other files with "flotilla volume restore --allow-partial"`
  return new FileError(
    isRefused ? 'Refused' : 'Damaged',
    `cannot restore ${JSON.stringify(path)} (${cause}); ${advice}`,
  )
}

/** Relative to the volume, unless the snapshot has several directories. */
function toDisplayPath(path: string, { paths }: Snapshot): string {
  const prefix = `${paths[0]}/`
  return paths.length === 1 && path.startsWith(prefix) ? path.slice(prefix.length) : path
}

function describeFailedPaths(paths: readonly string[]): string {
  const named = paths.slice(0, MAX_NAMED_PATHS).map((path) => JSON.stringify(path))
  const rest = paths.length > named.length ? ` and at least ${paths.length - named.length} more` : ''
  return `the restore is partial; missing or damaged: ${named.join(', ')}${rest}`
}

async function findDirectories(snapshot: Snapshot, target: string): Promise<RestoredDirectory[]> {
  if (snapshot.method === 'Dump') {
    await chmod(target, 0o777)
    return [{ original: '/', restored: target }]
  }
  const directories = snapshot.paths.map((original) => ({ original, restored: join(target, original) }))
  for (const { original, restored } of directories) {
    const real = await realpath(restored)
    const isConfined = join(real, '/') === join(restored, '/') && real.startsWith(target)
    if (!isConfined || !(await stat(real)).isDirectory())
      throw new Error(`${original} is not a directory in snapshot ${snapshot.id}; choose another backup`)
  }
  return directories
}

/**
 * Turns runs of zeros back into holes, where the file system supports that. `timesFile` carries each file's times across
 * the change. Programs are skipped, because the change would drop their capabilities.
 */
async function digHoles(target: string, timesFile: string, { signal, isBackground }: RestoreOptions): Promise<void> {
  const script =
    'for file; do touch -r "$file" "$0"; fallocate -d "$file" 2>/dev/null || :; touch -r "$0" "$file"; done'
  const largeFiles = ['-type', 'f', '-size', '+4M', '!', '-perm', '/6111']
  const args = [target, ...largeFiles, '-exec', 'sh', '-ec', script, timesFile, '{}', '+']
  const prefix = isBackground ? await backgroundPrefix(signal) : []
  const [program = '', ...rest] = [...prefix, 'find', ...args]
  await runOrThrow(program, rest, { timeoutMs: DIG_TIMEOUT_MS, signal })
}
