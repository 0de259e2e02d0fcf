/**
 * The local etcd member's on-disk state: its identity, addresses and data directory. etcd itself stores the membership.
 */

import { randomBytes } from 'node:crypto'
import { mkdir, readdir, readFile, rename, rm } from 'node:fs/promises'
import { hostname } from 'node:os'
import { join } from 'node:path'
import * as z from 'zod'
import { writeDurable } from '../../lib/os/durable-file.ts'
import { formatRejoinCommand } from '../../lib/os/server-service.ts'

const address = z.string().regex(/^(?:\[[0-9a-fA-F:]+\]|[^:/[\]\s]+):\d{1,5}$/)

/** `<data-dir>/etcd-member.json`. */
export const MemberFile = z.object({
  /** The etcd member name, which is unique in the cluster. */
  name: z.string().min(1),
  /**
   * `initializing`: the first member of a new cluster, without objects yet. `joining`: the data is a disposable copy.
   * `member`: the data must be kept.
   */
  phase: z.enum(['initializing', 'joining', 'member']),
  /** `HOST:PORT` to bind. */
  clientListen: address,
  peerListen: address,
  /** The advertised `https://HOST:PORT`, also recorded in etcd's data. */
  clientUrl: z.string(),
  peerUrl: z.string(),
  /** The host that the server last advertised. An address at this host moves when it changes. Absent in 0.2.0. */
  advertiseHost: z.string().optional(),
  /** The version of etcd that last served this data. Absent in 0.2.0. */
  etcdVersion: z.string().optional(),
  /** The last known client URLs of all members, including this one. */
  endpoints: z.array(z.string()),
})

export type MemberFile = Readonly<z.output<typeof MemberFile>>

const FILE = 'etcd-member.json'

/** Undefined if the file does not exist. Throws if it is corrupt. */
export async function readMemberFile(dataDir: string): Promise<MemberFile | undefined> {
  const file = join(dataDir, FILE)
  const text = await readFile(file, 'utf8').catch((cause: NodeJS.ErrnoException) => {
    if (cause.code === 'ENOENT') return undefined
    throw new Error(`reading ${file}`, { cause })
  })
  if (text === undefined) return undefined
  try {
    return MemberFile.parse(JSON.parse(text))
  } catch (cause) {
    throw new Error(
      `${file} is damaged: restore a backup with --cluster-init --force, or rejoin the other servers with ${formatRejoinCommand()}`,
      { cause },
    )
  }
}

export async function writeMemberFile(dataDir: string, member: MemberFile): Promise<void> {
  await writeDurable(join(dataDir, FILE), `${JSON.stringify(member, null, 2)}\n`, 0o600)
}

export const removeMemberFile = (dataDir: string): Promise<void> => rm(join(dataDir, FILE), { force: true })

/** Unique, because hosts may share a name and a host that lost its disk returns as a new member. */
export const newMemberName = (): string => `${hostname()}-${randomBytes(3).toString('hex')}`

/** etcd's own data, `<data-dir>/etcd`. */
export interface EtcdDataDir {
  readonly path: string
  /** Whether etcd has created its WAL here. */
  hasData(): Promise<boolean>
  /** Removes the data atomically. */
  wipe(): Promise<void>
}

export function openEtcdDataDir(dataDir: string): EtcdDataDir {
  const path = join(dataDir, 'etcd')
  const trashPath = `${path}.going`
  return {
    path,
    hasData: async () => (await namesIn(join(path, 'member/wal'))).length > 0,
    async wipe() {
      await rm(trashPath, { recursive: true, force: true })
      await mkdir(path, { recursive: true, mode: 0o700 })
      await rename(path, trashPath)
      await rm(trashPath, { recursive: true, force: true })
      await mkdir(path, { recursive: true, mode: 0o700 })
    },
  }
}

async function namesIn(directory: string): Promise<string[]> {
  return readdir(directory).catch((cause: NodeJS.ErrnoException) => {
    if (cause.code === 'ENOENT') return []
    throw new Error(`reading ${directory}`, { cause })
  })
}
