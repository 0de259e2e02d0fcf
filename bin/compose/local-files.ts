/** Reads the files and directories that a project mounts. Reading stops at the size that a Secret can hold. */

import type { Stats } from 'node:fs'
import { opendir, readFile, stat } from 'node:fs/promises'
import { basename, join } from 'node:path'
import { ProjectError } from '../../lib/domain/operations/compose/error.ts'
import { ignoreErrno } from '../../lib/util/errors.ts'
import { describeFileError } from '../cli/terminal/failure.ts'
import type { LocalEntry, LocalFile, LocalPath } from './mapping/input.ts'
import { hasOnlyMarkers } from './mapping/placeholders.ts'
import { MAX_SECRET_BYTES } from './mapping/secrets.ts'
import type { ComposeProject } from './schema.ts'

/** Each file is an item in the pod's spec. The limit also ends a loop of symbolic links. */
const MAX_ENTRIES = 500
/** PostgreSQL, MySQL, MariaDB, MongoDB, Redis, LevelDB, RocksDB, Elasticsearch, SQLite, BoltDB and H2. */
const DATABASE_FILE =
  /^(?:PG_VERSION|ibdata1|aria_log_control|WiredTiger|MANIFEST-\d+|node\.lock)$|\.(?:rdb|aof|db|sqlite3?)$/
const SQLITE_HEADER = 'SQLite format 3\0'
/** Programs refuse such a file or directory if others can read it. */
const KEY_NAME = /key|pass|secret|token|credential|private|cookie|ssh|gnupg|netrc/i

/** The Compose file and its directory show the owner and umask of the checkout. */
interface Checkout {
  readonly file: Stats
  readonly directory: Stats
}

interface Tree {
  readonly checkout: Checkout
  readonly directories: LocalEntry[]
  readonly files: LocalFile[]
  entries: number
  bytes: number
}

/** By absolute path. */
export async function readLocalPaths(project: ComposeProject): Promise<Map<string, LocalPath>> {
  const fileSources = [...Object.values(project.secrets), ...Object.values(project.configs)]
  const paths = new Set([...project.relativeSources.keys(), ...fileSources.flatMap(({ file }) => file ?? [])])
  const [file, directory] = await Promise.all([stat(project.files[0] ?? ''), stat(project.directory)])
  const checkout = { file, directory }
  return new Map(
    await Promise.all([...paths].map(async (path) => [path, await readLocalPath(path, checkout)] as const)),
  )
}

async function readLocalPath(path: string, checkout: Checkout): Promise<LocalPath> {
  // A path that cannot even be inspected is below a database's private directory.
  let isDirectory = true
  try {
    const stats = await stat(path).catch(ignoreErrno('ENOENT'))
    if (stats === undefined) return { type: 'absent' }
    isDirectory = stats.isDirectory()
    const tree: Tree = { checkout, directories: [], files: [], entries: 0, bytes: 0 }
    await readEntry(path, '', stats, tree)
    const files = sortByPath(tree.files)
    if (isDirectory && hasOnlyMarkers(files)) return { type: 'empty' }
    return {
      type: isDirectory ? 'directory' : 'file',
      files,
      directories: sortByPath(tree.directories),
      databaseFile: findDatabaseFile(path, files),
    }
  } catch (error) {
    const problem = error instanceof ProjectError ? error.message : `cannot be read (${describeFileError(error)})`
    return { type: 'unusable', isDirectory, problem }
  }
}

/** Follows symbolic links, because their targets would be missing in the container. */
async function readEntry(root: string, path: string, stats: Stats, tree: Tree): Promise<void> {
  const fullPath = join(root, path)
  tree.entries += 1
  if (tree.entries > MAX_ENTRIES) throw new ProjectError(`has more than ${MAX_ENTRIES} entries, too many to upload`)
  const hasKeyName = KEY_NAME.test(basename(fullPath))
  if (stats.isDirectory()) {
    tree.directories.push(describeEntry(path, stats, tree.checkout, hasKeyName))
    for await (const { name } of await opendir(fullPath))
      await readEntry(root, join(path, name), await stat(join(fullPath, name)), tree)
    return
  }
  if (!stats.isFile()) throw new ProjectError(`${path ? 'contains' : 'is'} a socket, pipe or device`)
  tree.bytes += stats.size
  if (tree.bytes > MAX_SECRET_BYTES) throw new ProjectError('is larger than 1 MiB, too large to upload')
  const content = await readFile(fullPath)
  const isKey = hasKeyName || content.includes('PRIVATE KEY')
  tree.files.push({ ...describeEntry(path, stats, tree.checkout, isKey), content })
}

/** Removes the effect of the checkout's umask, so that it restarts no service. Special bits are dropped too. */
function describeEntry(path: string, stats: Stats, { file, directory }: Checkout, isKey: boolean): LocalEntry {
  const hasCheckoutOwner = stats.uid === file.uid && stats.gid === file.gid
  const hasStrictUmask = ((file.mode | directory.mode) & 0o004) === 0
  const isFromUmask = hasStrictUmask && hasCheckoutOwner && !isKey && (stats.mode & 0o644) === (file.mode & 0o644)
  const usualMode = stats.mode & 0o100 ? 0o755 : 0o644
  const mode = isFromUmask ? usualMode : stats.mode & 0o755
  return { path, mode, ownerId: stats.uid, groupId: stats.gid, hasCheckoutOwner }
}

function sortByPath<Entry extends LocalEntry>(entries: readonly Entry[]): Entry[] {
  return entries.toSorted((first, second) => (first.path < second.path ? -1 : 1))
}

function findDatabaseFile(root: string, files: readonly LocalFile[]): string | undefined {
  const found = files.find(
    ({ path, content }) =>
      DATABASE_FILE.test(basename(path || root)) ||
      content.toString('latin1', 0, SQLITE_HEADER.length) === SQLITE_HEADER,
  )
  return found && (found.path || basename(root))
}
