/** Runs a stopped server's managed etcd for the duration of a backup or restore. */
import { existsSync } from 'node:fs'
import { readdir, stat, statfs } from 'node:fs/promises'
import { join } from 'node:path'
import type { ManagedEtcdOptions } from '../../managed-etcd/start.ts'
import type { OpenOptions } from '../../store/open.ts'

export type MemberOptions = Pick<ManagedEtcdOptions, 'dataDir' | 'binary' | 'log'>

export interface MemberRestoreOptions extends MemberOptions {
  readonly listen: ManagedEtcdOptions['listen']
  readonly isNewCluster: boolean
  /** Allows a new cluster to replace an existing one. */
  readonly force: boolean
}

/** Long enough for a single member to start on a slow disk. */
const START_TIMEOUT_MS = 60_000

export type EtcdConnection = NonNullable<OpenOptions['etcd']>

export interface TemporaryEtcd {
  readonly etcd: EtcdConnection
  stop(): Promise<void>
}

export function hasManagedEtcd(dataDir: string): boolean {
  return existsSync(join(dataDir, 'etcd-member.json'))
}

/** etcd preallocates two write-ahead log files of 64 MB. */
const ETCD_HEADROOM_BYTES = 192 * 1024 * 1024

/**
 * Starts a copy of a stopped server's member, whether or not the other members are reachable. The copy is made in the
 * data directory if it fits there, otherwise at `spare`. Rejects if a server is running.
 */
export async function startEtcdCopy(member: MemberOptions, spare: string, signal: AbortSignal): Promise<TemporaryEtcd> {
  const { startMemberCopy } = await import('../../managed-etcd/offline.ts')
  const { dataDir } = member
  const { bavail, bsize } = await statfs(dataDir)
  const fits = bavail * bsize > (await sizeOf(join(dataDir, 'etcd'))) + ETCD_HEADROOM_BYTES
  const options = { ...member, startTimeoutMs: START_TIMEOUT_MS }
  return startMemberCopy(options, signal, fits ? undefined : spare)
}

async function sizeOf(directory: string): Promise<number> {
  const names = existsSync(directory) ? await readdir(directory, { recursive: true }) : []
  // A running etcd may delete files meanwhile; it is refused afterwards.
  const files = await Promise.all(names.map((name) => stat(join(directory, name)).catch(() => undefined)))
  return files.reduce((sum, file) => sum + (file?.size ?? 0), 0)
}

interface Restoration<T> {
  fill(etcd: EtcdConnection): Promise<T>
  /** Writes the control plane's keys. */
  commit(): Promise<void>
}

/**
 * Restores into a new cluster or, without `isNewCluster`, into the existing one. Returns where the previous member's
 * data was moved. Rejects if a server is running.
 */
export async function restoreManagedEtcd<T>(
  { isNewCluster, force, ...memberOptions }: MemberRestoreOptions,
  restoration: Restoration<T>,
  signal: AbortSignal,
): Promise<{ readonly result: T; readonly aside?: string | undefined }> {
  const { replaceMember } = await import('../../managed-etcd/offline.ts')
  const { dataDir } = memberOptions
  const options = { ...memberOptions, startTimeoutMs: START_TIMEOUT_MS }
  if (isNewCluster && !force && existsSync(join(dataDir, 'etcd/member')))
    throw new Error(`${dataDir} already holds an etcd: pass --force to replace it, or restore into another --data-dir`)
  if (isNewCluster) return replaceMember(options, restoration, signal)
  const { startManagedEtcd } = await import('../../managed-etcd/index.ts')
  const member = await startManagedEtcd(options, signal)
  const result = await restoration.fill(member.etcd).finally(member.stop)
  await restoration.commit()
  return { result }
}
