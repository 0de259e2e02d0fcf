/** `flotilla backup`: writes a snapshot from a running server, a stopped server's files or an etcd cluster. */

import { existsSync } from 'node:fs'
import { dirname, join, resolve } from 'node:path'
import { type BackupSummary, writeBackup } from '../../../api-server/backups/offline/backup.ts'
import { readPki } from '../../../api-server/backups/offline/keys.ts'
import { hasManagedEtcd } from '../../../api-server/backups/offline/managed-etcd.ts'
import {
  openEmbeddedSource,
  openEtcdSource,
  openManagedEtcdSource,
  type Source,
} from '../../../api-server/backups/offline/sources.ts'
import { storeDirectory } from '../../../api-server/store/embedded/directories.ts'
import { receiveSnapshot } from '../../../api-server/store/snapshot/file.ts'
import { isApiError } from '../../../lib/client/api-error.ts'
import { UnreachableError } from '../../../lib/domain/operations/client/failure.ts'
import { BACKUP_PATH } from '../../../lib/domain/server-api/backup.ts'
import { DEFAULT_DATA_DIR } from '../../../lib/os/installation.ts'
import { type Api, openApi, openPinnedApi } from '../../cli/client/api.ts'
import type { KubeconfigChoice } from '../../cli/client/kubeconfig.ts'
import type { CommandContext } from '../../cli/client/session.ts'
import { type EtcdFlags, resolveEtcdFlags } from '../etcd-flags.ts'
import { isDiskFull } from '../full-disk.ts'
import { readBackupKey } from './backup-key.ts'

export interface BackupFlags extends SourceFlags {
  readonly encryptWith?: string
  readonly withPki?: boolean
  readonly output?: string
}

export async function backup(
  file: string,
  flags: BackupFlags,
  { env, signal, print, note }: CommandContext,
): Promise<void> {
  const directory = dirname(resolve(file))
  if (!existsSync(directory)) throw new Error(`cannot write the backup: directory ${directory} does not exist`)
  const secret = await readBackupKey(flags.encryptWith, env)
  const dataDir = flags.dataDir || env.FLOTILLA_DATA_DIR || DEFAULT_DATA_DIR
  const pki = flags.withPki ? { files: await readPki(dataDir), dataDir } : undefined
  const source = await openSource(flags, { env, signal, note, fallbackPath: `${resolve(file)}.etcd-copy` })
  try {
    const summary = await writeBackup(file, source, { pki, secret, signal }).catch((cause: unknown) => {
      if (!isDiskFull(cause)) throw cause
      throw new Error(`cannot write ${resolve(file)} because its disk is full: name a file on another disk`, { cause })
    })
    await print(flags.output === 'json' ? JSON.stringify(summary) : formatBackupSummary(summary))
    const keys = [source.content.hasSecretKeys && 'its Secrets', summary.pki && 'the control plane'].filter(Boolean)
    if (keys.length > 0 && !summary.encrypted)
      note(
        `the backup is not encrypted and contains the keys of ${keys.join(' and of ')}: store it securely, or use --encrypt-with`,
      )
  } finally {
    await source.close()
  }
}

function formatBackupSummary({
  file,
  from,
  revision,
  bytes,
  encrypted,
  pki,
  objects,
  v2Keys,
  v2Index,
}: BackupSummary): string {
  const how = [encrypted ? 'encrypted' : 'not encrypted', pki ? 'with' : 'without'].join(', ')
  const lines = [
    `${file}: ${bytes} bytes, ${how} the keys of the control plane`,
    `from ${from}, revision ${revision}: ${objects} objects, ${v2Keys} etcd v2 keys (index ${v2Index})`,
  ]
  return lines.join('\n')
}

interface SourceFlags extends KubeconfigChoice, EtcdFlags {
  /** Selects the store if the data directory contains both. */
  readonly store?: 'embedded' | 'etcd'
  /** Path to the CA key, for reading a store without its server. */
  readonly keys?: string
  readonly etcdBinary?: string
}

/** The server is silent while it reads a large value or waits for etcd. */
const SILENCE_MS = 60_000

interface Context extends Pick<CommandContext, 'env' | 'signal' | 'note'> {
  /** A path beside the backup, for a temporary copy that does not fit into the data directory. */
  readonly fallbackPath: string
}

/** Prefers a running server, which has the newest data, and falls back to the files on disk. */
async function openSource(flags: SourceFlags, context: Context): Promise<Source> {
  const { env, signal } = context
  if (flags.etcdEndpoints) return fromEtcd(flags, signal)
  const { dataDir } = flags
  if (!dataDir || flags.kubeconfig) return fromServer(openApi(flags, env), signal)
  if (!existsSync(join(dataDir, 'kubeconfig'))) return fromDisk(dataDir, flags, context)
  try {
    return await fromServer(openPinnedApi(flags, env), signal)
  } catch (error) {
    if (isApiError(error, 503, 504))
      throw new Error(`${error.message}. Stop that server and run this again to back up its files in ${dataDir}`)
    if (!(error instanceof UnreachableError)) throw error
    return fromDisk(dataDir, flags, context)
  }
}

/** Refuses to guess if both kinds of store are present, because one of them is stale. */
async function fromDisk(dataDir: string, flags: SourceFlags, context: Context): Promise<Source> {
  const { store } = flags
  const found = { embedded: existsSync(storeDirectory(dataDir)), etcd: hasManagedEtcd(dataDir) }
  if (found.embedded && found.etcd && store === undefined)
    throw new Error(
      `${dataDir} contains both an embedded store and an etcd: choose with --store embedded or --store etcd`,
    )
  const chosen = store ?? (found.etcd ? 'etcd' : 'embedded')
  if (!found[chosen])
    throw new Error(
      `no server is running for ${dataDir} and it contains no store; for an external etcd, pass --etcd-endpoints`,
    )
  const options = { dataDir, keysFile: flags.keys, signal: context.signal }
  if (chosen === 'embedded') return openEmbeddedSource(dataDir, context.note, options)
  const { createLog } = await import('../daemon.ts')
  const member = { dataDir, binary: flags.etcdBinary, log: createLog('error', 'etcd') }
  return openManagedEtcdSource(member, context.fallbackPath, options)
}

async function fromEtcd(flags: SourceFlags, signal: AbortSignal): Promise<Source> {
  const etcd = await resolveEtcdFlags({ ...flags, store: 'etcd' })
  if (etcd === undefined) throw new Error('--store etcd needs --etcd-endpoints https://HOST:2379,…')
  return openEtcdSource(etcd, { dataDir: flags.dataDir, keysFile: flags.keys, signal })
}

async function fromServer(api: Api, signal: AbortSignal): Promise<Source> {
  try {
    const accept = 'application/octet-stream'
    const stream = await api.stream(BACKUP_PATH, { silenceMs: SILENCE_MS, accept, signal })
    return {
      content: await receiveSnapshot(explainInterruption(stream)),
      from: `the server at ${api.server}`,
      close: () => api.close(),
    }
  } catch (error) {
    await api.close()
    throw error
  }
}

/** Distinguishes an interrupted stream from an unreachable server. */
async function* explainInterruption(stream: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
  try {
    yield* stream
  } catch (error) {
    if (!(error instanceof UnreachableError)) throw error
    throw new Error('the backup was interrupted and no file was written: run it again', { cause: error })
  }
}
