/** Runs a stopped server's managed etcd for the duration of a backup or restore. */
import { existsSync } from 'node:fs'
import { readdir, stat, statfs } from 'node:fs/promises'
import { join } from 'node:path'
import type { OpenOptions } from '../../store/open.ts'

export interface ManagedEtcdFlags {
  /** Start a new cluster. */
  readonly clusterInit?: true
  /** Replace an existing cluster. */
  readonly force?: boolean
  readonly advertiseHost?: string
  readonly etcdListenClient?: string
  readonly etcdListenPeer?: string
  readonly etcdBinary?: string
}

/** Long enough for a single member to start on a slow disk. */
const START_TIMEOUT_MS = 60_000

export interface TemporaryEtcd {
  readonly etcd: NonNullable<OpenOptions['etcd']>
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
export async function startEtcdCopy(
  { dataDir, binary }: { readonly dataDir: string; readonly binary: string | undefined },
  spare: string,
  signal: AbortSignal,
): Promise<TemporaryEtcd> {
  const [{ startMemberCopy }, { createLog }] = await modules()
  const { bavail, bsize } = await statfs(dataDir)
  const fits = bavail * bsize > (await sizeOf(join(dataDir, 'etcd'))) + ETCD_HEADROOM_BYTES
  const options = { dataDir, binary, startTimeoutMs: START_TIMEOUT_MS, log: createLog('error', 'etcd') }
  return startMemberCopy(options, signal, fits ? undefined : spare)
}

async function sizeOf(directory: string): Promise<number> {
  const names = existsSync(directory) ? await readdir(directory, { recursive: true }) : []
  // A running etcd may delete files meanwhile; it is refused afterwards.
  const files = await Promise.all(names.map((name) => stat(join(directory, name)).catch(() => undefined)))
  return files.reduce((sum, file) => sum + (file?.size ?? 0), 0)
}

const modules = () => Promise.all([import('../../managed-etcd/offline.ts'), import('../../../bin/daemons/daemon.ts')])

interface Restoration<T> {
  fill(etcd: TemporaryEtcd['etcd']): Promise<T>
  /** Writes the control plane's keys. */
  commit(): Promise<void>
}

/**
 * Restores into a new cluster or, without `clusterInit`, into the existing one. Returns where the previous member's
 * data was moved. Rejects if a server is running.
 */
export async function restoreManagedEtcd<T>(
  dataDir: string,
  flags: ManagedEtcdFlags,
  restoration: Restoration<T>,
  signal: AbortSignal,
): Promise<{ readonly result: T; readonly aside?: string | undefined }> {
  const [{ replaceMember }, { createLog }] = await modules()
  const { etcdListenClient: client, etcdListenPeer: peer, advertiseHost: advertise, etcdBinary: binary } = flags
  const listen = { client, peer, advertise }
  const options = { dataDir, listen, binary, startTimeoutMs: START_TIMEOUT_MS, log: createLog('error', 'etcd') }
  if (flags.clusterInit && !flags.force && existsSync(join(dataDir, 'etcd/member')))
    throw new Error(`${dataDir} already holds an etcd: pass --force to replace it, or restore into another --data-dir`)
  if (flags.clusterInit) return replaceMember(options, restoration, signal)
  const { startManagedEtcd } = await import('../../managed-etcd/index.ts')
  const member = await startManagedEtcd(options, signal)
  const result = await restoration.fill(member.etcd).finally(member.stop)
  await restoration.commit()
  return { result }
}
