/** Distinguishes a server's first start from a start without its data, which would create a second, empty fleet. */
import { existsSync, statSync } from 'node:fs'
import { rm } from 'node:fs/promises'
import { join, resolve } from 'node:path'
import { writeDurable } from '../lib/os/durable-file.ts'
import { CONFIG_DIR, DATA_DIR } from '../lib/os/installation.ts'
import {
  enablementLink,
  formatRejoinCommand,
  INITIALIZED_RECORD,
  JOIN_REQUEST_FILE,
  SERVER_RECORD_DIR,
} from '../lib/os/server-service.ts'
import { readMemberFile } from './managed-etcd/member.ts'
import { migratedStoreDirectory, restoringDirectory, storeDirectory } from './store/embedded/directories.ts'

export interface StoreFlags {
  readonly dataDir: string
  readonly store: 'embedded' | 'etcd' | 'memory'
  readonly etcdEndpoints?: string
  readonly join?: string
  readonly discovery?: string
}

/** In a data directory that only the memory store has used. */
const MEMORY_ONLY = 'memory-only'
/** bin/install/files/remote/check-data-disk.sh reads it. */
const SEPARATE_DISK = join(SERVER_RECORD_DIR, 'separate-disk')

/** Throws if the server has served before, and its data is gone. Writes nothing. */
export async function rejectMissingData(
  flags: StoreFlags,
  isInitializedHost = hasHostServed(flags.dataDir),
): Promise<void> {
  const { dataDir, store, etcdEndpoints } = flags
  // A join creates no fleet, but from saved settings it would replace the member whose disk is only unmounted.
  const mayJoin = !isInitializedHost || existsSync(join(dataDir, JOIN_REQUEST_FILE))
  if (mayJoin && (flags.join ?? flags.discovery) !== undefined) return
  const hasStoredData = existsSync(join(dataDir, 'controllers.kubeconfig')) && !existsSync(join(dataDir, MEMORY_ONLY))
  const hasServed = isInitializedHost || hasStoredData
  const missing = hasServed ? await findMissingPath(flags) : undefined
  if (missing === undefined) return

  const restore = 'restore a backup with "flotilla restore"'
  const isManagedEtcd = store === 'etcd' && etcdEndpoints === undefined
  const recovery = isManagedEtcd ? `rejoin the other servers with ${formatRejoinCommand()}, or ${restore}` : restore
  const reset = `${isInitializedHost ? 'run "flotilla uninstall" and ' : ''}move ${dataDir} away`
  throw new Error(
    `this server has run before, but its data is missing (${missing}): mount the disk that holds it. If the data is lost, ${recovery}. To create a new fleet instead, first ${reset}`,
  )
}

function hasHostServed(dataDir: string): boolean {
  if (resolve(dataDir) !== DATA_DIR) return false
  // 0.4.0 kept no record, but it enabled the controllers only after the server had started.
  const isServerOfFleet =
    existsSync(enablementLink('flotilla-controllers')) && existsSync(join(CONFIG_DIR, 'kubeconfig'))
  return existsSync(INITIALIZED_RECORD) || isServerOfFleet
}

/** Undefined also if the store itself refuses to open, because its error is more specific. */
async function findMissingPath({ dataDir, store, etcdEndpoints }: StoreFlags): Promise<string | undefined> {
  if (store === 'memory') return undefined
  if (store === 'embedded') return findMissingEmbeddedStore(dataDir)
  const pki = join(dataDir, 'pki')
  const missingPki = hasContent(join(pki, 'ca.key')) ? undefined : pki
  if (etcdEndpoints !== undefined) return missingPki

  const member = await readMemberFile(dataDir)
  if (member === undefined) return existsSync(join(dataDir, 'etcd/member/wal')) ? undefined : join(dataDir, 'etcd')
  // A single server creates a CA after the restore of a backup without keys.
  return member.endpoints.some((url) => url !== member.clientUrl) ? missingPki : undefined
}

function findMissingEmbeddedStore(dataDir: string): string | undefined {
  const directory = storeDirectory(dataDir)
  const etcdTraces = [migratedStoreDirectory(dataDir), join(dataDir, 'etcd-member.json')]
  const usesEtcd = !existsSync(directory) && etcdTraces.some((path) => existsSync(path))
  if (usesEtcd || existsSync(restoringDirectory(dataDir))) return undefined
  const database = join(directory, 'data.mdb')
  return hasContent(database) ? undefined : database
}

/** Throws on an I/O error, which does not mean that the file is missing. */
function hasContent(file: string): boolean {
  return (statSync(file, { throwIfNoEntry: false })?.size ?? 0) > 0
}

/** Records outside the data directory that the installed server has data. `flotilla uninstall` deletes the record. */
export async function recordInitialized(): Promise<void> {
  await rm(join(DATA_DIR, JOIN_REQUEST_FILE), { force: true })
  await createRecord(INITIALIZED_RECORD, `The server does not start without its data in ${DATA_DIR}.`)
  if (statSync(DATA_DIR).dev === statSync('/').dev) await rm(SEPARATE_DISK, { force: true })
  else await createRecord(SEPARATE_DISK, `${DATA_DIR} is not on the root file system.`)
}

/** Call before the server first writes its credentials, which otherwise prove that it has had data. */
export async function recordStoreType({ dataDir, store }: StoreFlags): Promise<void> {
  const marker = join(dataDir, MEMORY_ONLY)
  if (store !== 'memory') await rm(marker, { force: true })
  else if (!existsSync(join(dataDir, 'controllers.kubeconfig'))) await createRecord(marker, 'No data was stored here.')
}

async function createRecord(file: string, explanation: string): Promise<void> {
  if (!existsSync(file)) await writeDurable(file, `${explanation}\n`, 0o644)
}
