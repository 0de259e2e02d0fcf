/** `flotilla restore`: restores a backup into the store of a stopped server. */
import { existsSync } from 'node:fs'
import { resolve } from 'node:path'
import { type DownloadedBackup, downloadServerBackup } from '../../../api-server/backups/offline/download.ts'
import { hasManagedEtcd } from '../../../api-server/backups/offline/managed-etcd.ts'
import { type RestoreResult, restoreBackup } from '../../../api-server/backups/offline/restore.ts'
import type { RestoredAccess } from '../../../api-server/backups/offline/restored-access.ts'
import {
  embeddedTarget,
  etcdTarget,
  managedEtcdTarget,
  type Target,
} from '../../../api-server/backups/offline/targets.ts'
import { KeyRequiredError, WrongKeyError } from '../../../api-server/store/snapshot/blocks.ts'
import {
  type Progress,
  type RestoreOptions,
  type VerifiedSnapshot,
  verifySnapshot,
} from '../../../api-server/store/snapshot/file.ts'
import { withScratchDirectory } from '../../../lib/domain/restic/repository.ts'
import { DATA_DIR, isInstalled } from '../../../lib/os/installation.ts'
import type { CommandContext } from '../../cli/client/session.ts'
import { type RepositoryFlags, readRepositoryFlags } from '../../cli/volumes/credentials.ts'
import { type EtcdFlags, resolveEtcdFlags } from '../etcd-flags.ts'
import { PASSPHRASE_VARIABLE, readBackupKey } from './backup-key.ts'

interface ManagedEtcdFlags {
  /** Start a new cluster. */
  readonly clusterInit?: true
  /** Replace an existing cluster. */
  readonly force?: boolean
  readonly advertiseHost?: string
  readonly etcdListenClient?: string
  readonly etcdListenPeer?: string
  readonly etcdBinary?: string
}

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
  if (!key) throw new Error('--repository needs --decrypt-with FILE, with the key that "backups enable" printed')
  await withScratchDirectory(async (directory) => {
    const request = { location, key: Buffer.from(key), snapshotID: file, directory, onNotice: context.note }
    const download = await downloadServerBackup(request, context.signal)
    await restoreFile(download.file, flags, context, download)
  })
}

async function restoreFile(
  file: string,
  flags: RestoreFlags,
  { env, signal, print, note }: CommandContext,
  download?: DownloadedBackup,
): Promise<void> {
  const target = await resolveTarget(flags, note)
  if (!existsSync(file)) throw new Error(`there is no file ${file}`)
  const secret = download?.secret ?? (await readBackupKey(flags.decryptWith, env))
  const { dataDir, force = false } = flags
  const options = { signal, force, ...(secret && { secret }) }
  const verified = await verify(file, options)
  const { storedFiles, isEncrypted } = verified
  if (!dataDir && storedFiles.length > 0)
    note('the control plane keys in the backup are not restored: pass --data-dir to restore them')
  const request = { file, verified, download, target, dataDir, onNotice: note }
  const onProgress = createProgressReporter(note)
  const result = await restoreBackup(request, { ...options, onProgress })
  const { revision, keys, access, repositoryUrl, dnsNames } = result
  const pki = storedFiles.length > 0 && dataDir !== undefined
  const summary = { into: target.into, revision: String(revision), keys, encrypted: isEncrypted, pki, access }
  await print(flags.output === 'json' ? JSON.stringify(summary) : formatRestoreSummary(summary, flags, result))
  if (repositoryUrl)
    note(
      `backups are read-only: this fleet can restore from ${repositoryUrl}, but writes nothing there\n` +
        'once it has replaced the original fleet and has its volumes, run "flotilla backups enable"',
    )
  const quotedNames = dnsNames.map((name) => `'${name}'`).join(' ')
  if (dnsNames.length > 0)
    note(
      'DNS records are not maintained: they keep the addresses of the original fleet\n' +
        `once this fleet has replaced it, run "flotilla ingress dns add ${quotedNames} --take-over"`,
    )
}

async function verify(file: string, options: RestoreOptions): Promise<VerifiedSnapshot> {
  try {
    return await verifySnapshot(file, options)
  } catch (error) {
    if (!(error instanceof Error)) throw error
    const scheduled = "A scheduled backup needs your copy of the server's pki/backup.key, or of its --backup-key-file"
    const hint = `pass --decrypt-with KEYFILE, or set the passphrase in ${PASSPHRASE_VARIABLE}`
    if (error instanceof KeyRequiredError) throw new Error(`${error.message}: ${hint}. ${scheduled}`, { cause: error })
    if (error instanceof WrongKeyError) throw new Error(`${error.message}. ${scheduled}`, { cause: error })
    throw error
  }
}

async function resolveTarget(flags: RestoreFlags, note: CommandContext['note']): Promise<Target> {
  if (flags.store === 'etcd' && flags.dataDir && !flags.etcdEndpoints)
    return resolveManagedEtcd(flags.dataDir, flags, note)
  const etcd = await resolveEtcdFlags(flags)
  if (etcd) return etcdTarget(etcd)
  const { dataDir } = flags
  if (!dataDir) throw new Error('specify the target: --data-dir DIR, or --store etcd --etcd-endpoints URL,…')
  return embeddedTarget(dataDir)
}

async function resolveManagedEtcd(dataDir: string, flags: RestoreFlags, note: CommandContext['note']): Promise<Target> {
  if (!flags.clusterInit && !hasManagedEtcd(dataDir))
    throw new Error(
      'specify the etcd: --etcd-endpoints URL,… for a running one, or --cluster-init to create one in the --data-dir',
    )
  const { createLog } = await import('../daemon.ts')
  const member = {
    dataDir,
    listen: { client: flags.etcdListenClient, peer: flags.etcdListenPeer, advertise: flags.advertiseHost },
    binary: flags.etcdBinary,
    log: createLog('error', 'etcd'),
    isNewCluster: flags.clusterInit ?? false,
    force: flags.force ?? false,
  }
  return managedEtcdTarget(member, note)
}

function formatRestoreSummary(
  { into, revision, keys, pki }: { into: string; revision: string; keys: number; pki: boolean },
  { store, dataDir, etcdEndpoints }: RestoreFlags,
  result: RestoreResult,
): string {
  const server =
    store === 'etcd'
      ? `flotilla server --store etcd${etcdEndpoints ? ` --etcd-endpoints ${etcdEndpoints}` : ''}${dataDir ? ` --data-dir ${dataDir}` : ''}`
      : `flotilla server --data-dir ${dataDir}`
  const install = `flotilla install server${store === 'etcd' ? ' --store etcd' : ''}`
  const next = isInstalled() && dataDir && resolve(dataDir) === DATA_DIR && !etcdEndpoints ? install : server
  return [
    `restored ${keys} keys into ${into}; the store resumes at revision ${revision}`,
    describeCertificates(pki, result),
    ...(result.access ? describeAccess(result.access) : []),
    `next: ${next}`,
  ].join('\n')
}

function describeCertificates(hasRestoredPki: boolean, { hadPki, isCaReplaced }: RestoreResult): string {
  if (isCaReplaced)
    return "the backup's CA has replaced a different one: machines and kubeconfigs from that CA need new credentials"
  if (hasRestoredPki || hadPki) return 'existing machines and kubeconfigs remain valid'
  return 'the backup contains no control plane keys: a server without keys creates new ones, and machines and users then need new credentials'
}

function describeAccess(access: RestoredAccess): string[] {
  const groups = [
    { title: 'users', names: access.users, remedy: 'flotilla user remove, or flotilla user rotate' },
    { title: 'join tokens', names: access.joinTokens, remedy: 'flotilla token delete' },
    { title: 'ServiceAccount tokens', names: access.serviceAccountTokens, remedy: 'flotilla delete secret' },
    { title: 'CA', names: access.certificateAuthorities, remedy: 'flotilla ca rotate' },
  ].filter(({ names }) => names.length > 0)
  if (groups.length === 0) return []
  return [
    'the backup brings back its role bindings, its machines and these credentials; repeat any later revocation:',
    ...groups.map(({ title, names, remedy }) => `  ${title}: ${names.join(', ')} (${remedy})`),
  ]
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
