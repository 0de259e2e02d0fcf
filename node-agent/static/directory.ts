/** Reads and watches the static manifest directory. */
import type { Stats } from 'node:fs'
import { access, readFile, stat } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { watch } from 'chokidar'
import type { Logger } from 'pino'
import { decodeText } from '../../lib/encoding/text-encoding.ts'
import { listIfExists } from '../../lib/os/files.ts'
import { sleep, systemClock } from '../../lib/time/clock.ts'

export type ManifestFile =
  | { readonly text: string }
  /** The file is unusable. */
  | { readonly error: string }
  /** The file may still be being written. */
  | { readonly isBeingWritten: true }

/** Excludes hidden files and editor backups. */
const MANIFEST = /^[^.].*\.(?:ya?ml|json)$/i
const MAX_FILES = 250
const MAX_FILE_BYTES = 1024 * 1024
/** A file that is written in place is assumed complete after this long without a change. */
export const WRITE_SETTLE_MS = 150
/** The fallback when file watches are unavailable. */
const POLL_INTERVAL_MS = 20_000

/** Returns the files sorted by name, or none if the directory is missing. Rejects if it is unreadable. */
export async function readManifestDirectory(directory: string): Promise<ReadonlyMap<string, ManifestFile>> {
  const names = await listIfExists(directory)
  const files = new Map<string, ManifestFile>()
  for (const name of names.filter((one) => MANIFEST.test(one)).toSorted()) {
    const found =
      files.size < MAX_FILES ? await readOne(join(directory, name)) : { error: `more than ${MAX_FILES} files` }
    if (found !== undefined) files.set(name, found)
  }
  return files
}

/** Undefined for a directory or a file that has been removed. */
async function readOne(path: string): Promise<ManifestFile | undefined> {
  try {
    const file = await stat(path)
    if (file.isDirectory()) return undefined
    const why = whyUnusable(file)
    if (why !== undefined) return { error: why }
    const ageMs = Date.now() - file.mtimeMs
    if (ageMs >= 0 && ageMs < WRITE_SETTLE_MS) return { isBeingWritten: true }
    return { text: decodeText(await readFile(path)) }
  } catch (error) {
    return (error as NodeJS.ErrnoException).code === 'ENOENT' ? undefined : { error: (error as Error).message }
  }
}

function whyUnusable(file: Stats): string | undefined {
  if (!file.isFile()) return 'not a regular file'
  // A full disk leaves empty files. To stop the objects, the user removes the file.
  if (file.size === 0) return 'the file is empty'
  return file.size > MAX_FILE_BYTES ? `the file is larger than ${MAX_FILE_BYTES / 1024} KiB` : undefined
}

/**
 * Calls `onChange` once the watch is ready and after every change, until `signal` aborts. chokidar misses a directory
 * that is created later or recreated, so the nearest existing ancestor is watched until then.
 */
export async function watchManifestDirectory(
  directory: string,
  onChange: () => void,
  { log, signal }: { readonly log: Logger; readonly signal: AbortSignal },
): Promise<void> {
  while (!signal.aborted) {
    const place = await nearestExistingDirectory(directory)
    const error = await watchDirectory(place, directory, onChange, signal)
    if (error === undefined) continue
    log.warn({ err: error, folder: directory }, 'cannot watch the manifest directory; falling back to polling')
    await sleep(systemClock, POLL_INTERVAL_MS, signal)
  }
}

/** Resolves when a different directory must be watched, with the error if there was one. */
async function watchDirectory(
  place: string,
  directory: string,
  onChange: () => void,
  signal: AbortSignal,
): Promise<unknown> {
  // chokidar reopens a closed watcher if it is still handling a removed file. Ignoring every path prevents that leak.
  let isClosed = false
  const watcher = watch(place, { depth: 0, ignoreInitial: true, ignorePermissionErrors: true, ignored: () => isClosed })
  let end = (): void => {}
  const over = new Promise<unknown>((resolve) => {
    end = () => resolve(undefined)
    const poll = async (): Promise<void> => {
      onChange()
      if ((await nearestExistingDirectory(directory)) !== place) end()
    }
    watcher.on('ready', poll).on('error', resolve)
    // A recreated directory needs a new watch.
    watcher.on('all', (event, path) => (event === 'unlinkDir' && path === place ? end() : void poll()))
  })
  signal.addEventListener('abort', end)
  if (signal.aborted) end()
  const error = await over
  signal.removeEventListener('abort', end)
  isClosed = true
  await watcher.close()
  return error
}

async function nearestExistingDirectory(directory: string): Promise<string> {
  const isThere = await access(directory).then(
    () => true,
    () => directory === dirname(directory),
  )
  return isThere ? directory : nearestExistingDirectory(dirname(directory))
}
