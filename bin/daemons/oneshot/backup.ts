/** `flotilla backup`: writes a snapshot from a running server, a stopped server's files or an etcd cluster. */

import { X509Certificate } from 'node:crypto'
import { existsSync } from 'node:fs'
import { stat } from 'node:fs/promises'
import { dirname, join, resolve } from 'node:path'
import { extractCaKeys } from '../../../api-server/backups/key-files.ts'
import { readBackupKey, readPki, readStoreContent } from '../../../api-server/backups/offline/keys.ts'
import { hasManagedEtcd, startEtcdCopy } from '../../../api-server/backups/offline/managed-etcd.ts'
import { BACKUP_PATH } from '../../../api-server/http/routes/backup.ts'
import { isRemoval } from '../../../api-server/legacy/etcd-v2/events.ts'
import {
  CHECKPOINT_KEY,
  decodeCheckpoint,
  decodeHead,
  decodeLog,
  decodeNode,
  INDEX_KEY,
  LOG,
  NODES,
} from '../../../api-server/legacy/etcd-v2/records.ts'
import { parentOf } from '../../../api-server/legacy/etcd-v2/tree.ts'
import { LOGS_PREFIX } from '../../../api-server/registry/history/records.ts'
import { readEmbeddedStore, storeDirectory } from '../../../api-server/store/embedded/embedded.ts'
import { caFingerprint, KEY_RECORD } from '../../../api-server/store/encryption/record.ts'
import { openExistingEtcdStore } from '../../../api-server/store/etcd/etcd.ts'
import { receiveSnapshot, writeSnapshot } from '../../../api-server/store/snapshot/file.ts'
import type { KeyValue, SnapshotContent, SnapshotSource, StoredFile } from '../../../api-server/store/store.ts'
import { isApiError } from '../../../lib/client/api-error.ts'
import { DEFAULT_DATA_DIR } from '../../../lib/os/installation.ts'
import { keyHash, splitPemCertificates } from '../../../lib/pki/certificates.ts'
import { openApi, UnreachableError } from '../../cli/client/api.ts'
import type { KubeconfigChoice } from '../../cli/client/kubeconfig.ts'
import type { CommandContext } from '../../cli/client/session.ts'
import { type EtcdFlags, resolveEtcdFlags } from '../etcd-flags.ts'
import { isDiskFull } from '../full-disk.ts'

export interface BackupFlags extends SourceFlags {
  readonly encryptWith?: string
  readonly withPki?: boolean
  readonly output?: string
}

interface Summary extends BackupCounts {
  readonly file: string
  readonly from: string
  /** The store's identifier, assigned when it was created. */
  readonly store?: string | undefined
  /** The store revision, in decimal. */
  readonly revision: string
  readonly bytes: number
  readonly encrypted: boolean
  readonly pki: boolean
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
  const files = flags.withPki ? await readPki(dataDir) : []
  const source = await openSource(flags, { env, signal, note, fallbackPath: `${resolve(file)}.etcd-copy` })
  try {
    const origin = { files, dataDir, from: source.from, isSameDirectory: source.isInDataDir === true }
    const checked = flags.withPki ? verifyKeysMatch(source.content.items, origin) : source.content.items
    const { items, tally } = countItems(checked)
    const content = { ...source.content, items, files }
    await writeSnapshot(file, content, { signal, ...(secret && { secret }) }).catch((cause: unknown) => {
      if (!isDiskFull(cause)) throw cause
      throw new Error(`cannot write ${resolve(file)} because its disk is full: name a file on another disk`, { cause })
    })
    const { size } = await stat(file)
    const facts = { file: resolve(file), from: source.from, revision: String(content.revision), bytes: size }
    const { store } = source.content
    const summary: Summary = { ...facts, ...tally(), store, encrypted: secret !== undefined, pki: files.length > 0 }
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
}: Summary): string {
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

interface Source {
  readonly content: SnapshotContent
  /** A description for messages, such as "the server at https://…". */
  readonly from: string
  /** Read from the files in `--data-dir`. */
  readonly isInDataDir?: boolean
  close(): Promise<void>
}

/** The server is silent while it reads a large value or waits for etcd. */
const SILENCE_MS = 60_000

type Environment = Readonly<Record<string, string | undefined>>

interface Context extends Pick<CommandContext, 'env' | 'signal' | 'note'> {
  /** A path beside the backup, for a temporary copy that does not fit into the data directory. */
  readonly fallbackPath: string
}

/** Prefers a running server, which has the newest data, and falls back to the files on disk. */
async function openSource(flags: SourceFlags, context: Context): Promise<Source> {
  const { env, signal } = context
  if (flags.etcdEndpoints) return fromEtcd(flags, signal)
  const { dataDir } = flags
  if (!dataDir || flags.kubeconfig) return fromServer(flags, env, signal)
  if (!existsSync(join(dataDir, 'kubeconfig'))) return fromDisk(dataDir, flags, context)
  try {
    return await fromServer(flags, env, signal)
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
  const source =
    chosen === 'etcd'
      ? await fromManagedEtcd(dataDir, flags, context)
      : await contentOf(
          await readEmbeddedStore(dataDir, context.note),
          `the files in ${dataDir}`,
          flags,
          context.signal,
        )
  return { ...source, isInDataDir: true }
}

async function fromManagedEtcd(
  dataDir: string,
  flags: SourceFlags,
  { fallbackPath, signal }: Context,
): Promise<Source> {
  const own = await startEtcdCopy({ dataDir, binary: flags.etcdBinary }, fallbackPath, signal)
  try {
    const source = await contentOf(await openExistingEtcdStore(own.etcd), `the etcd in ${dataDir}`, flags, signal)
    return { ...source, close: () => source.close().finally(() => own.stop()) }
  } catch (error) {
    await own.stop()
    throw error
  }
}

async function fromEtcd(flags: SourceFlags, signal: AbortSignal): Promise<Source> {
  const etcd = await resolveEtcdFlags({ ...flags, store: 'etcd' })
  if (etcd === undefined) throw new Error('--store etcd needs --etcd-endpoints https://HOST:2379,…')
  return contentOf(await openExistingEtcdStore(etcd), `the etcd at ${etcd.endpoints.join(', ')}`, flags, signal)
}

async function contentOf(
  store: SnapshotSource,
  from: string,
  flags: SourceFlags,
  signal: AbortSignal,
): Promise<Source> {
  const close = async () => store[Symbol.asyncDispose]()
  try {
    return { content: await readStoreContent(store, flags, signal), from, close }
  } catch (error) {
    await close()
    throw error
  }
}

async function fromServer(flags: KubeconfigChoice, env: Environment, signal: AbortSignal): Promise<Source> {
  const api = openApi(flags, env)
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

/** The summary counts objects and v2 keys, which mean more to users than store keys. */
interface BackupCounts {
  /** Kubernetes and Flotilla objects. */
  readonly objects: number
  /** Keys of the etcd v2 API that have a value. */
  readonly v2Keys: number
  /** X-Etcd-Index; 0 where that API was never written to. */
  readonly v2Index: number
}

/** Counts items as they pass through. Call `tally` after the last one. */
function countItems(items: Iterable<KeyValue> | AsyncIterable<KeyValue>): {
  readonly items: AsyncIterable<KeyValue>
  tally(): BackupCounts
} {
  let objects = 0
  const v2 = new V2Keys()
  async function* passing() {
    for await (const item of items) {
      if (item.key.startsWith('/r/')) objects += Number(item.key !== KEY_RECORD && !item.key.startsWith(LOGS_PREFIX))
      else v2.note(item)
      yield item
    }
  }
  return { items: passing(), tally: () => ({ objects, v2Keys: v2.count, v2Index: v2.index }) }
}

/**
 * Counts etcd v2 keys. Stored nodes lag behind the log, so newer log records take precedence. The key order
 * (checkpoint, index, log, nodes) makes one pass sufficient.
 */
class V2Keys {
  index = 0
  #checkpoint = 0
  #count = 0
  /** Keys changed since the checkpoint, and whether each has a value. */
  readonly #newer = new Map<string, boolean>()
  readonly #removed = new Set<string>()

  get count(): number {
    return this.#count + [...this.#newer.values()].filter((hasValue) => hasValue).length
  }

  note({ key, value }: KeyValue): void {
    if (key === CHECKPOINT_KEY) this.#checkpoint = decodeCheckpoint(value)
    else if (key === INDEX_KEY) this.index = decodeHead(value).index
    else if (key.startsWith(LOG.start)) this.#noteLog(value)
    else if (key.startsWith(NODES.start)) this.#noteNode(value)
  }

  #noteLog(value: Uint8Array): void {
    const { entries, puts } = decodeLog(value)
    if ((entries.at(-1)?.index ?? 0) <= this.#checkpoint) return
    for (const entry of entries) if (isRemoval(entry)) this.#remove(entry.key)
    for (const node of puts) this.#newer.set(node.key, node.value !== undefined)
  }

  #remove(key: string): void {
    this.#removed.add(key)
    for (const other of [...this.#newer.keys()]) if (other === key || isWithin(other, key)) this.#newer.delete(other)
  }

  #noteNode(value: Uint8Array): void {
    const { key, value: content } = decodeNode(value)
    if (content === undefined || this.#newer.has(key)) return
    for (let at = key; at !== '/'; at = parentOf(at)) if (this.#removed.has(at)) return
    this.#count++
  }
}

function isWithin(key: string, directory: string): boolean {
  return key.startsWith(`${directory}/`)
}

/** Servers publish their CA in every namespace. Tenants cannot write to this one. */
const PUBLISHED_CA = '/r/core/configmaps/kube-system/kube-root-ca.crt'

interface KeyOrigin {
  readonly files: readonly StoredFile[]
  readonly dataDir: string
  /** The source of the objects, for messages. */
  readonly from: string
  /** The objects are read from the files in `dataDir`. */
  readonly isSameDirectory: boolean
}

/**
 * `backup --with-pki` reads keys from a directory and objects from a server or store. Both must be of one fleet. Passes
 * the items through, and throws before their end unless the keys belong to the fleet's CA.
 */
async function* verifyKeysMatch(items: SnapshotContent['items'], origin: KeyOrigin): AsyncGenerator<KeyValue> {
  const { files, dataDir, from, isSameDirectory } = origin
  // While the CA is being replaced, either side may have two.
  const own = extractCaKeys(files).map(caFingerprint)
  const keys = `the keys in ${join(dataDir, 'pki')}`
  let isVerified = false
  for await (const item of items) {
    const published = item.key === PUBLISHED_CA ? publishedAuthorities(item.value) : []
    if (published.length > 0 && !published.some((hash) => own.includes(hash)))
      throw new Error(
        `${keys} belong to another fleet: their CA is ${own[0]}, but ${from} uses ${published[0]}. No backup was written. Run this on a server of that fleet with its --data-dir, or omit --with-pki`,
      )
    isVerified ||= published.length > 0
    yield item
  }
  // A store that only older releases have served has no such ConfigMap.
  if (!isVerified && !isSameDirectory)
    throw new Error(
      `cannot verify that ${keys} belong to ${from}: ConfigMap kube-system/kube-root-ca.crt has no certificate. No backup was written. Start the server so that it publishes its CA, or omit --with-pki`,
    )
}

function publishedAuthorities(configMap: Uint8Array): string[] {
  const { data } = JSON.parse(Buffer.from(configMap).toString()) as { data?: Record<string, string> }
  return splitPemCertificates(data?.['ca.crt'] ?? '').map((pem) => keyHash(new X509Certificate(pem).publicKey))
}
