/** Walks a local directory before and after it is archived. Only the open directories are in memory. */
import { createHash } from 'node:crypto'
import { accessSync, type BigIntStats, constants, lstatSync, opendirSync } from 'node:fs'
import { setImmediate } from 'node:timers/promises'
import { describeLiveDatabase, LIVE_DATABASE_ADVICE } from '../../../../lib/archive/volume-archive.ts'
import { readTextOrEmpty } from '../../../../lib/os/files.ts'

export interface Scan {
  /** Includes the directory itself, and excludes sockets, which tar skips. */
  readonly entries: number
  readonly sockets: number
  /** Without holes, and with the share of each hard link. */
  readonly bytes: number
  /** Differs if any entry was added, removed or changed. */
  readonly fingerprint: string
  readonly lastChangedPath: string
}

interface Entry {
  /** Names need not be valid UTF-8. */
  readonly path: Buffer
  readonly stats: BigIntStats
}

const BLOCK_BYTES = 512
/** The walk is synchronous, which is several times faster, and yields so that Ctrl-C and pings are handled. */
const YIELD_EVERY_ENTRIES = 1_000

/** Rejects if an entry cannot be imported or, unless `allowLive`, belongs to a running database. */
export async function scanDirectory(root: string, allowLive: boolean, signal: AbortSignal): Promise<Scan> {
  const lockedFiles = allowLive ? undefined : listLockedFiles()
  const hash = createHash('sha256')
  const totals = { entries: 0, sockets: 0, bytes: 0 }
  let lastChanged: Entry | undefined
  try {
    for (const entry of walk(Buffer.from(`${root.replace(/\/$/, '')}/`))) {
      const { path, stats } = entry
      if (stats.isSocket()) {
        totals.sockets += 1
        continue
      }
      checkEntry(entry, lockedFiles)
      // FAT and some network file systems have no stable inode numbers, so they are left out.
      hash.update(path).update(`\0${stats.size} ${stats.mtimeNs} ${stats.ctimeNs}\0`)
      if (lastChanged === undefined || stats.ctimeNs >= lastChanged.stats.ctimeNs) lastChanged = entry
      if (stats.isFile())
        totals.bytes += Math.min(Number(stats.size), Number(stats.blocks) * BLOCK_BYTES) / Number(stats.nlink || 1n)
      totals.entries += 1
      if (totals.entries % YIELD_EVERY_ENTRIES === 0) await setImmediate(undefined, { signal })
    }
  } catch (error) {
    throw explainWalkError(error as NodeJS.ErrnoException, root)
  }
  const lastChangedPath = String(lastChanged?.path)
  return { ...totals, bytes: Math.ceil(totals.bytes), fingerprint: hash.digest('hex'), lastChangedPath }
}

export function describeChange(path: string): string {
  return `${JSON.stringify(path)} changed while it was read; stop the programs that write there, and import it again`
}

/** The path of a directory ends with a slash, so a root that is a symbolic link is followed. */
function* walk(directory: Buffer): Generator<Entry> {
  yield { path: directory, stats: lstatSync(directory, { bigint: true }) }
  const listing = opendirSync(directory, { encoding: 'buffer' as BufferEncoding })
  try {
    for (let child = listing.readSync(); child !== null; child = listing.readSync()) {
      const path = Buffer.concat([directory, Buffer.from(child.name)])
      const stats = lstatSync(path, { bigint: true })
      if (stats.isDirectory()) yield* walk(Buffer.concat([path, Buffer.from('/')]))
      else yield { path, stats }
    }
  } finally {
    listing.closeSync()
  }
}

/** Without `lockedFiles`, a running database is accepted. */
function checkEntry({ path, stats }: Entry, lockedFiles: ReadonlySet<string> | undefined): void {
  if (stats.isBlockDevice() || stats.isCharacterDevice())
    throw new Error(`"${path}" is a device node, which cannot be imported; remove it`)
  if (!stats.isFile()) return
  accessSync(path, constants.R_OK)
  if (lockedFiles === undefined) return
  const liveDatabase = describeLiveDatabase(String(path), Number(stats.size))
  if (liveDatabase) throw new Error(liveDatabase)
  if (lockedFiles.has(lockKey(stats))) throw new Error(`a program has locked "${path}"; ${LIVE_DATABASE_ADVICE}`)
}

/** Databases such as InnoDB, SQLite and RocksDB lock their files while they run. Empty on systems other than Linux. */
function listLockedFiles(): Set<string> {
  const fields = readTextOrEmpty('/proc/locks').split(/\s/)
  return new Set(fields.filter((field) => field.split(':').length === 3))
}

/** `MAJOR:MINOR:INODE`, as in /proc/locks. */
function lockKey({ dev, ino }: BigIntStats): string {
  const major = (dev >> 8n) & 0xfffn
  const minor = (dev & 0xffn) | ((dev >> 12n) & 0xfff00n)
  const hex = (value: bigint): string => value.toString(16).padStart(2, '0')
  return `${hex(major)}:${hex(minor)}:${ino}`
}

function explainWalkError(error: NodeJS.ErrnoException, root: string): Error {
  const path = error.path ?? root
  if (error.code === 'ENOENT' || error.code === 'ENOTDIR') return new Error(describeChange(path))
  return error.code === 'EACCES' || error.code === 'EPERM' ? new Error(describeUnreadable(path)) : error
}

export function describeUnreadable(path: string): string {
  const advice = 'run the command as root, or pipe "sudo tar -C DIRECTORY -c ." into it with --from -'
  return `you may not read ${JSON.stringify(path)}; ${advice}`
}
