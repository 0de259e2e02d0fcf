/** Restores a verified backup into the store and the data directory of a stopped server. */
import { existsSync, renameSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { syncDirectory } from '../../../lib/os/durable-file.ts'
import { sleep, systemClock } from '../../../lib/time/clock.ts'
import { migratedStoreDirectory, storeDirectory } from '../../store/embedded/directories.ts'
import { readEmbeddedStore } from '../../store/embedded/embedded.ts'
import { acquireLock } from '../../store/embedded/owner-lock.ts'
import type { RestoreOptions, VerifiedSnapshot } from '../../store/snapshot/file.ts'
import type { KeyValue, StoredFile } from '../../store/store.ts'
import type { DownloadedBackup } from './download.ts'
import { checkPki, createKeyRewrapper, replacesCa, writePki } from './keys.ts'
import { AccessCollector, type RestoredAccess } from './restored-access.ts'
import { Safeguards } from './safeguards.ts'
import type { Target } from './targets.ts'

interface RestoreRequest {
  readonly file: string
  readonly verified: VerifiedSnapshot
  /** Set if the file came from the repository. */
  readonly download: DownloadedBackup | undefined
  readonly target: Target
  /** Receives the control plane's keys. */
  readonly dataDir: string | undefined
  readonly onNotice: (message: string) => void
}

export interface RestoreResult {
  readonly revision: bigint
  readonly keys: number
  /** The data directory had control plane keys before the restore. */
  readonly hadPki: boolean
  /** Its CA differed from that of the backup. */
  readonly isCaReplaced: boolean
  /** Undefined for a migration, which changes no access. */
  readonly access: RestoredAccess | undefined
  /** The backup repository, which the restored fleet only reads. */
  readonly repositoryUrl: string | undefined
  /** The names whose records the restored fleet does not change until it takes them over. */
  readonly dnsNames: readonly string[]
}

export async function restoreBackup(request: RestoreRequest, options: RestoreOptions): Promise<RestoreResult> {
  const { file, verified, download, target, dataDir } = request
  const { storedFiles } = verified
  if (dataDir) await checkPki(storedFiles, dataDir, options.force ?? false)
  const onFiles = async (files: readonly StoredFile[]): Promise<void> => {
    if (dataDir) await writePki(files, dataDir)
  }
  // Checked first, because restoring Secrets creates a CA if there is none.
  const hadPki = dataDir !== undefined && existsSync(join(dataDir, 'pki'))
  const isCaReplaced = dataDir !== undefined && (await replacesCa(storedFiles, dataDir))
  const rewrap = dataDir && verified.hasSecretKeys ? await createKeyRewrapper(dataDir, storedFiles) : undefined
  const safeguards = (await isMigration(request)) ? undefined : new Safeguards(verified, download, new Date())
  const collector = safeguards && new AccessCollector()
  const transform = (item: KeyValue): KeyValue => {
    collector?.add(item)
    const safe = safeguards?.apply(item) ?? item
    return rewrap?.(safe) ?? safe
  }
  try {
    const { revision, keys } = await retireEmbeddedStore(request, () =>
      target.run(file, { ...options, transform, verified, onFiles }),
    )
    await awaitLeaseExpiry(safeguards?.minimumOutageMs ?? 0, request, options)
    const access = collector?.summarize(dataDir ? storedFiles : [])
    const dnsNames = [...(safeguards?.dnsNames ?? [])]
    return { revision, keys, hadPki, isCaReplaced, access, dnsNames, repositoryUrl: safeguards?.repositoryUrl }
  } catch (error) {
    // A new CA would conflict with the keys of the next backup.
    if (dataDir && !hadPki && storedFiles.length === 0) rmSync(join(dataDir, 'pki'), { recursive: true, force: true })
    throw error
  }
}

/** The store is already restored, so an interruption only ends the wait. */
async function awaitLeaseExpiry(
  outageMs: number,
  { onNotice }: RestoreRequest,
  { signal }: RestoreOptions,
): Promise<void> {
  if (outageMs === 0) return
  onNotice(`waiting ${outageMs / 1_000} s for the machines to stop their exclusive Units; start no server until then`)
  await sleep(systemClock, outageMs, signal)
}

/** Whether the backup is the present content of the embedded store that etcd replaces. */
async function isMigration({ verified, download, target, dataDir }: RestoreRequest): Promise<boolean> {
  if (target.store !== 'etcd' || !dataDir || download) return false
  try {
    await using embedded = await readEmbeddedStore(dataDir, () => {})
    const content = await embedded.readAll()
    content.release?.()
    return content.store === verified.store && content.revision === verified.revision
  } catch {
    return false // the store is absent or unreadable
  }
}

/**
 * Runs `restore`. If it restores into etcd, an embedded store is locked meanwhile and renamed afterwards. Otherwise a
 * server started without `--store etcd` would serve stale data, and a backup would treat it as current. Throws if a
 * server has that store open.
 */
async function retireEmbeddedStore<T>(request: RestoreRequest, restore: () => Promise<T>): Promise<T> {
  const { target, dataDir, onNotice } = request
  if (target.store !== 'etcd' || !dataDir) return restore()
  const directory = storeDirectory(dataDir)
  if (!existsSync(directory)) return restore()
  const retiredPath = migratedStoreDirectory(dataDir)
  const release = acquireLock(join(directory, 'owner'))
  try {
    const result = await restore()
    rmSync(retiredPath, { recursive: true, force: true })
    renameSync(directory, retiredPath)
    rmSync(join(retiredPath, 'owner'), { force: true })
    await syncDirectory(dataDir)
    onNotice(`moved the old store in ${dataDir} to ${retiredPath}: delete it once the restore is verified`)
    return result
  } finally {
    release()
  }
}
