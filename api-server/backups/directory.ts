/**
 * One server's files in a backup directory, which may also hold other files and the backups of other servers.
 *
 * A backup is named `flotilla-HOST-TIME-TAG.backup`. The tag is a hash of the rest of the name and of a random ID in the
 * data directory. A server therefore recognizes its files by name alone, and a renamed file is no longer one of them.
 */
import { createHash, randomBytes } from 'node:crypto'
import { existsSync } from 'node:fs'
import { lstat, readdir, readFile, rm, statfs } from 'node:fs/promises'
import { hostname } from 'node:os'
import { join } from 'node:path'
import { createDirectory } from '../../lib/os/directory.ts'
import { writeDurable } from '../../lib/os/durable-file.ts'
import { type BackupFile, type Disk, oldestFirst, reservedBytesOf } from './plan.ts'

/** Appended to the name until the file is verified. */
export const UNVERIFIED = '.unverified'

// bounded input: a file name has at most 255 bytes
const NAME = /^(flotilla-[\w.-]+-(\d{8}T\d{6}Z))-([0-9a-f]{8})\.backup(\.unverified(?:\.\d+\.unfinished)?)?$/

const idFile = (dataDir: string) => join(dataDir, 'backup-id')

/** Undefined if this server has never scheduled backups. */
export async function readServerId(dataDir: string): Promise<string | undefined> {
  if (!existsSync(idFile(dataDir))) return undefined
  return /^[0-9a-f]{16}/.exec(await readFile(idFile(dataDir), 'utf8'))?.[0]
}

export async function ensureServerId(dataDir: string): Promise<string> {
  const stored = await readServerId(dataDir)
  if (stored !== undefined) return stored
  const id = randomBytes(8).toString('hex')
  await writeDurable(idFile(dataDir), `${id}\n`, 0o600)
  return id
}

export class BackupDirectory {
  readonly path: string
  readonly #serverId: string

  constructor(path: string, serverId: string) {
    this.path = path
    this.#serverId = serverId
  }

  /** Creates the directory if it is missing, and deletes the files of interrupted backups. */
  async prepare(): Promise<void> {
    await createDirectory(this.path)
    for (const { path, isComplete } of await this.#entries()) if (!isComplete) await rm(path, { force: true })
  }

  /** Names have a resolution of one second. */
  pathFor(takenAtMs: number): string {
    const time = new Date(takenAtMs).toISOString().replace(/[-:]|\.\d{3}/g, '')
    const stem = `flotilla-${hostname().replace(/[^\w.-]/g, '_') || 'server'}-${time}`
    return join(this.path, `${stem}-${this.#tagOf(stem)}.backup`)
  }

  /** This server's backups, oldest first. */
  async list(nowMs: number): Promise<BackupFile[]> {
    const files: BackupFile[] = []
    for (const { path, takenAtMs, isComplete } of await this.#entries()) {
      // Another program may be moving files to another host.
      const found = isComplete ? await lstat(path).catch(() => undefined) : undefined
      if (found?.isFile()) files.push({ path, takenAtMs, bytes: found.size })
    }
    return oldestFirst(files, nowMs)
  }

  async disk(): Promise<Disk> {
    const { bavail, blocks, bsize } = await statfs(this.path)
    return { freeBytes: bavail * bsize, totalBytes: blocks * bsize, reservedBytes: reservedBytesOf(blocks * bsize) }
  }

  async #entries() {
    return (await readdir(this.path)).flatMap((name) => {
      const [, stem, time = '', tag, suffix] = NAME.exec(name) ?? []
      if (stem === undefined || tag !== this.#tagOf(stem)) return []
      const takenAtMs = Date.parse(time.replace(/^(.{4})(..)(.{5})(..)/, '$1-$2-$3:$4:'))
      return [{ path: join(this.path, name), takenAtMs, isComplete: suffix === undefined }]
    })
  }

  #tagOf(stem: string): string {
    return createHash('sha256').update(`${this.#serverId} ${stem}`).digest('hex').slice(0, 8)
  }
}
