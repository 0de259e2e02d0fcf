/** Finds the files of a volume that consist of whole database pages, at any depth and among any number of others. */
import { lstat } from 'node:fs/promises'
import { dirname } from 'node:path'
import { runOrThrow } from '../../lib/os/command.ts'
import { groupBy } from '../../lib/util/group-by.ts'
import { type Entry, toEntry } from './top-files.ts'
import { WALK_TIMEOUT_MS } from './walk.ts'

export interface PagedFile extends Entry {
  readonly directory: Entry
}

/** The pages of databases are multiples of this size, which few other files have by chance. */
const PAGE_BYTES = 4_096
const MAX_PER_DIRECTORY = 500
const MAX_FILES = 20_000
const MAX_OUTPUT_BYTES = 1_000_000
/** Prints paths relative to the volume. */
const FIND_PAGED = String.raw`find "$1/" -xdev -type f -size +0 -printf '%s /%P\0' 2>/dev/null | tr '\n\0' '?\n' |
  LC_ALL=C awk '
  $1 % ${PAGE_BYTES} != 0 { next }
  { sub(/^[^ ]+ /, ""); directory = $0; sub(/[^\/]*$/, "", directory) }
  ++listed[directory] > ${MAX_PER_DIRECTORY} { next }
  ++files > ${MAX_FILES} || (output += length($0) + 1) > ${MAX_OUTPUT_BYTES} { exit }
  { print }'`

/** Tolerates concurrent changes, and reads only metadata. */
export async function listPagedFiles(roots: readonly string[], signal: AbortSignal): Promise<PagedFile[]> {
  const files: PagedFile[] = []
  for (const [index, root] of roots.entries()) {
    const output = await runOrThrow('sh', ['-c', FIND_PAGED, 'find-paged', root], {
      timeoutMs: WALK_TIMEOUT_MS,
      signal,
    })
    const readEntry = async (path: string): Promise<Entry | undefined> => {
      // An unreadable file must not fail a backup that has been saved.
      const stats = await lstat(root + path).catch(() => undefined)
      return stats && toEntry(index + path, stats)
    }
    for (const [directoryPath, paths] of groupBy(output.split('\n').filter(Boolean), (path) => dirname(path))) {
      signal.throwIfAborted()
      const directory = await readEntry(directoryPath)
      for (const file of await Promise.all(paths.map(readEntry))) {
        if (directory && file) files.push({ ...file, directory })
      }
    }
  }
  return files
}
