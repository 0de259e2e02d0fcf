/** `flotilla restore`: restores a backup into the store of a stopped server. */
import { existsSync, renameSync, rmSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { type DownloadedBackup, downloadServerBackup } from '../../../api-server/backups/offline/download.ts'
import {
  checkPki,
  createKeyRewrapper,
  PASSPHRASE_VARIABLE,
  readBackupKey,
  writePki,
} from '../../../api-server/backups/offline/keys.ts'
import {
  hasManagedEtcd,
  type ManagedEtcdFlags,
  restoreManagedEtcd,
} from '../../../api-server/backups/offline/managed-etcd.ts'
import { Safeguards } from '../../../api-server/backups/offline/safeguards.ts'
import {
  migratedStoreDirectory,
  readEmbeddedStore,
  storeDirectory,
} from '../../../api-server/store/embedded/embedded.ts'
import { acquireLock } from '../../../api-server/store/embedded/owner-lock.ts'
import { restoreSnapshot } from '../../../api-server/store/embedded/restore.ts'
import { restoreIntoEtcd } from '../../../api-server/store/etcd/restore.ts'
import { WrongKeyError } from '../../../api-server/store/snapshot/blocks.ts'
import {
  type Progress,
  type RestoreOptions,
  type VerifiedSnapshot,
  verifySnapshot,
} from '../../../api-server/store/snapshot/file.ts'
import type { KeyValue, StoredFile } from '../../../api-server/store/store.ts'
import { DATA_DIR, isInstalled } from '../../../lib/os/installation.ts'
import { withScratchDirectory } from '../../../lib/restic/repository.ts'
import type { CommandContext } from '../../cli/client/session.ts'
import { type RepositoryFlags, readRepositoryFlags } from '../../cli/volumes/credentials.ts'
import { type EtcdFlags, resolveEtcdFlags } from '../etcd-flags.ts'

export interface RestoreFlags extends EtcdFlags, ManagedEtcdFlags, RepositoryFlags {
  readonly store: 'embedded' | 'etcd'
  readonly dataDir?: string
  readonly decryptWith?: string
  readonly force?: boolean
  readonly output?: string
}

export async function restore(file: string, flags: RestoreFlags, context: CommandContext): Promise<void> {
  const location = await readRepositoryFlags(flags, context)
  if (location === undefined) return await restoreFile(file, flags, context)
  const key = await readBackupKey(flags.decryptWith, context.env)
  if (!key) throw new Error('--repository needs --decrypt-with FILE, with the key that "volume enable-backups" printed')
  await withScratchDirectory(async (directory) => {
    const request = { location, key: Buffer.from(key), snapshotID: file, directory }
    const download = await downloadServerBackup(request, context)
    await restoreFile(download.file, flags, context, download)
  })
}

async function restoreFile(
  file: string,
  flags: RestoreFlags,
  { env, signal, print, note }: CommandContext,
  download?: DownloadedBackup,
): Promise<void> {
  const target = await targetOf(flags, note)
  if (!existsSync(file)) throw new Error(`there is no file ${file}`)
  const secret = download?.secret ?? (await readBackupKey(flags.decryptWith, env))
  const { dataDir, force = false } = flags
  const options = { signal, force, ...(secret && { secret }) }
  const verified = await verify(file, options)
  const { storedFiles, isEncrypted } = verified
  if (dataDir) await checkPki(storedFiles, dataDir, force)
  else if (storedFiles.length > 0)
    note('the control plane keys in the backup are not restored: pass --data-dir to restore them')
  const onFiles = async (files: readonly StoredFile[]) => {
    if (dataDir) await writePki(files, dataDir)
  }
  // Checked first, because restoring Secrets creates a CA if there is none.
  const hadPki = dataDir !== undefined && existsSync(join(dataDir, 'pki'))
  const rewrap = dataDir && verified.hasSecretKeys ? await createKeyRewrapper(dataDir, storedFiles) : undefined
  const safeguards = (await isMigration(verified, flags)) ? undefined : new Safeguards(verified, download, new Date())
  const transform = (item: KeyValue): KeyValue => {
    const safe = safeguards?.apply(item) ?? item
    return rewrap?.(safe) ?? safe
  }
  const done = await inPlace(flags, note, () =>
    target.run(file, { ...options, transform, verified, onFiles, onProgress: createProgressReporter(note) }),
  ).catch((error: unknown) => {
    // A new CA would conflict with the keys of the next backup.
    if (dataDir && !hadPki && storedFiles.length === 0) rmSync(join(dataDir, 'pki'), { recursive: true, force: true })
    throw error
  })
  const pki = storedFiles.length > 0 && dataDir !== undefined
  const summary = { into: target.into, revision: String(done.revision), keys: done.keys, encrypted: isEncrypted, pki }
  await print(flags.output === 'json' ? JSON.stringify(summary) : formatRestoreSummary(summary, flags, hadPki))
  if (safeguards?.repositoryUrl)
    note(
      `backups are read-only: this fleet can restore from ${safeguards.repositoryUrl}, but writes nothing there\n` +
        'once it has replaced the original fleet and has its volumes, run "flotilla volume enable-backups"',
    )
}

/** Whether the backup is the present content of the embedded store that etcd replaces. */
async function isMigration(backup: VerifiedSnapshot, { store, dataDir, repository }: RestoreFlags): Promise<boolean> {
  if (store !== 'etcd' || !dataDir || repository) return false
  try {
    await using embedded = await readEmbeddedStore(dataDir, () => {})
    const content = await embedded.readAll()
    content.release?.()
    return content.store === backup.store && content.revision === backup.revision
  } catch {
    return false // the store is absent or unreadable
  }
}

/** When restoring into etcd, moves any embedded store aside. */
async function inPlace<T>(
  { store, dataDir }: RestoreFlags,
  note: (text: string) => void,
  run: () => Promise<T>,
): Promise<T> {
  if (store !== 'etcd' || !dataDir) return run()
  const { done, previousStorePath } = await moveStoreAside(dataDir, run)
  if (previousStorePath)
    note(`moved the old store in ${dataDir} to ${previousStorePath}: delete it once the restore is verified`)
  return done
}

async function verify(file: string, options: RestoreOptions) {
  try {
    return await verifySnapshot(file, options)
  } catch (error) {
    if (!(error instanceof Error)) throw error
    const scheduled = "A scheduled backup needs your copy of the server's pki/backup.key, or of its --backup-key-file"
    const hint = `pass --decrypt-with KEYFILE, or set the passphrase in ${PASSPHRASE_VARIABLE}`
    if (error.message.includes('is encrypted'))
      throw new Error(`${error.message}: ${hint}. ${scheduled}`, { cause: error })
    if (error instanceof WrongKeyError) throw new Error(`${error.message}. ${scheduled}`, { cause: error })
    throw error
  }
}

interface Target {
  /** A description for messages. */
  readonly into: string
  run(file: string, options: RestoreOptions): Promise<{ readonly revision: bigint; readonly keys: number }>
}

async function targetOf(flags: RestoreFlags, note: CommandContext['note']): Promise<Target> {
  if (flags.store === 'etcd' && flags.dataDir && !flags.etcdEndpoints)
    return managedEtcdTarget(flags.dataDir, flags, note)
  const etcd = await resolveEtcdFlags(flags)
  if (etcd)
    return {
      into: `the etcd at ${etcd.endpoints.join(', ')}`,
      run: (file, options) => restoreIntoEtcd(file, etcd, options),
    }
  const { dataDir } = flags
  if (!dataDir) throw new Error('specify the target: --data-dir DIR, or --store etcd --etcd-endpoints URL,…')
  return { into: dataDir, run: (file, options) => restoreSnapshot(file, dataDir, options) }
}

function managedEtcdTarget(dataDir: string, flags: RestoreFlags, note: CommandContext['note']): Target {
  if (!flags.clusterInit && !hasManagedEtcd(dataDir))
    throw new Error(
      'specify the etcd: --etcd-endpoints URL,… for a running one, or --cluster-init to create one in the --data-dir',
    )
  return {
    into: `the etcd in ${dataDir}`,
    async run(file, { onFiles, ...options }) {
      const { result, aside } = await restoreManagedEtcd(
        dataDir,
        flags,
        {
          fill: (etcd) => restoreIntoEtcd(file, etcd, options),
          commit: async () => onFiles?.(options.verified?.storedFiles ?? []),
        },
        options.signal ?? new AbortController().signal,
      )
      if (aside) note(`moved the previous etcd data to ${aside}: delete it once the cluster is healthy`)
      return result
    },
  }
}

function formatRestoreSummary(
  { into, revision, keys, pki }: { into: string; revision: string; keys: number; pki: boolean },
  { store, dataDir, etcdEndpoints }: RestoreFlags,
  hadPki: boolean,
): string {
  const server =
    store === 'etcd'
      ? `flotilla server --store etcd${etcdEndpoints ? ` --etcd-endpoints ${etcdEndpoints}` : ''}${dataDir ? ` --data-dir ${dataDir}` : ''}`
      : `flotilla server --data-dir ${dataDir}`
  const identity =
    pki || hadPki
      ? 'existing machines and kubeconfigs remain valid'
      : 'the backup contains no control plane keys: a server without keys creates new ones, and machines and users then need new credentials'
  const install = `flotilla install server${store === 'etcd' ? ' --store etcd' : ''}`
  const next = isInstalled() && dataDir && resolve(dataDir) === DATA_DIR && !etcdEndpoints ? install : server
  return `restored ${keys} keys into ${into}; the store resumes at revision ${revision}\n${identity}\nnext: ${next}`
}

interface RestoreOutcome<T> {
  readonly done: T
  /** The new location of the previous store, if there was one. */
  readonly previousStorePath?: string
}

/**
 * Runs `move` while no server can open the store in `dataDir`. Throws where one has it open.
 *
 * After a move to etcd, the embedded store is renamed. Otherwise a server started without `--store etcd` would serve
 * stale data, and a backup would treat it as current.
 */
async function moveStoreAside<T>(dataDir: string, move: () => Promise<T>): Promise<RestoreOutcome<T>> {
  const directory = storeDirectory(dataDir)
  if (!existsSync(directory)) return { done: await move() }
  const previousStorePath = migratedStoreDirectory(dataDir)
  const release = acquireLock(join(directory, 'owner'))
  try {
    const done = await move()
    rmSync(previousStorePath, { recursive: true, force: true })
    renameSync(directory, previousStorePath)
    rmSync(join(previousStorePath, 'owner'), { force: true })
    return { done, previousStorePath }
  } finally {
    release()
  }
}

const SILENT_MS = 2_000

function createProgressReporter(note: (text: string) => void): (progress: Progress) => void {
  let reportedMs = performance.now()
  return ({ written, keys }) => {
    if (performance.now() - reportedMs < SILENT_MS || written >= keys) return
    reportedMs = performance.now()
    note(`restored ${written} of ${keys} keys`)
  }
}
