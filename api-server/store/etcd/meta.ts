/** The store's metadata keys: created by the first server, and rechecked while a server runs. */
import { randomUUID } from 'node:crypto'
import { ReplacedError, type Revision } from '../store.ts'
import type { WatchHub } from '../watch-hub.ts'
import type { Endpoints } from './endpoints.ts'
import {
  decodeHead,
  encodeHead,
  FORMAT,
  type Head,
  type Layout,
  OLDEST_FORMAT,
  type RevisionMapping,
  revisionMapping,
} from './layout.ts'
import type { EtcdCompare, EtcdKeyValue, RangeResponse, RequestOp, TxnResponse } from './messages.ts'

export interface StoreMetadata {
  /** The format at the time the store was opened. */
  readonly format: number
  readonly revisions: RevisionMapping
  /** Oldest revision of the store that can be read. */
  readonly firstRevision: bigint
  readonly clusterName: string
  readonly head: HeadAt
}

/** The store's newest transaction, with the last value written to the head key. */
export interface HeadAt extends Head {
  /**
   * The transaction's etcd revision, and etcd's revision at the time of the read. The store did not change in between.
   */
  readonly revision: bigint
  readonly readAt: bigint
}

export const absent = (key: Uint8Array): EtcdCompare => ({ result: 0, target: 0, key, version: 0 })
export const present = (key: Uint8Array): EtcdCompare => ({ result: 1, target: 0, key, version: 0 })
export const getOp = (key: Uint8Array): RequestOp => ({ request_range: { key } })
export const putOp = (key: Uint8Array, value: Uint8Array): RequestOp => ({ request_put: { key, value } })

/** Reads the metadata keys, creating them if needed. Throws if they are unusable. */
export async function openMeta(endpoints: Endpoints, layout: Layout, nowMs: number): Promise<StoreMetadata> {
  const { format, offset, cluster, head, restoring } = layout
  const first: Head = { timeMs: nowMs, id: 'begin' }
  const reads = [format, offset, cluster, head, restoring].map(getOp)
  // Idempotent, because a repeated request finds the format key.
  const options = { isIdempotent: true }
  const readKeys = () => endpoints.call<TxnResponse>('KV.Txn', { compare: [], success: reads, failure: [] }, options)
  // Read first: a full etcd rejects any transaction that could write, but an existing store must stay readable.
  const found = await readKeys()
  if (found.responses.some((each) => firstOf(each) !== undefined)) return read(layout, found)
  const compare = [absent(format), absent(restoring)]
  const begin = { compare, success: initialMetadataOps(layout, 0n, first), failure: [] }
  await endpoints.call<TxnResponse>('KV.Txn', begin, options)
  const answer = await readKeys()
  return read(layout, answer)
}

/** Like `openMeta`, but returns undefined if the store does not exist. */
export async function findMeta(
  endpoints: Endpoints,
  layout: Layout,
  signal?: AbortSignal,
): Promise<{ readonly opened: StoreMetadata; readonly revision: Revision } | undefined> {
  const { format, offset, cluster, head } = layout
  // An interrupted restore leaves no format key.
  const success = [format, offset, cluster, head].map(getOp)
  const answer = await endpoints.call<TxnResponse>(
    'KV.Txn',
    { compare: [present(format)], success, failure: [] },
    { isIdempotent: true, signal },
  )
  if (!answer.succeeded) return undefined
  const opened = read(layout, answer)
  return { opened, revision: opened.revisions.toStore(opened.head.revision) }
}

export function initialMetadataOps({ format, offset, cluster, head }: Layout, count: bigint, first: Head): RequestOp[] {
  return [
    putOp(format, Buffer.from(String(FORMAT))),
    putOp(offset, Buffer.from(String(count))),
    putOp(cluster, Buffer.from(randomUUID())),
    putOp(head, encodeHead(first)),
  ]
}

function read(layout: Layout, answer: TxnResponse): StoreMetadata {
  const [format, offset, cluster, head, restoring] = answer.responses.map(firstOf)
  if (restoring !== undefined)
    throw new Error('a restore into this etcd did not finish: run it again, or choose another prefix')
  if (!format || !offset || !head) throw new Error('the keys of the store in etcd are damaged: restore a snapshot')
  const revisions = revisionMapping(BigInt(offset.value.toString()))
  return {
    format: checkedFormat(format.value),
    revisions,
    firstRevision: revisions.toStore(format.create_revision),
    clusterName: cluster?.value.toString() ?? '',
    head: headAt(layout, head, answer),
  }
}

function checkedFormat(value: Buffer): number {
  const format = Number(value.toString())
  if (format >= OLDEST_FORMAT && format <= FORMAT) return format
  throw new Error(
    format > FORMAT
      ? `the store in etcd was written by a newer Flotilla (format ${format}, this one knows up to ${FORMAT}): start the newer version, or restore a snapshot below another prefix`
      : `the store in etcd has format ${value}, which this Flotilla (format ${FORMAT}) cannot read`,
  )
}

/**
 * Upgrades the store to the current format while servers run. Servers that support it continue. Older servers exit when
 * the key changes, and refuse to start again.
 */
export async function raiseFormat(
  endpoints: Endpoints,
  layout: Layout,
  opened: StoreMetadata,
  nowMs: number,
): Promise<void> {
  const success = [
    putOp(layout.format, Buffer.from(String(FORMAT))),
    putOp(layout.head, encodeHead({ timeMs: nowMs, id: 'format' })),
  ]
  const request = { compare: [sameStoreCompare(layout, opened)], success, failure: [] }
  const { succeeded } = await endpoints.call<TxnResponse>('KV.Txn', request, { isIdempotent: true })
  if (!succeeded) throw storeReplacedError()
}

/** A compare that fails once a restore has replaced the store that was opened. */
export function sameStoreCompare(
  { format }: Layout,
  { revisions, firstRevision }: Pick<StoreMetadata, 'revisions' | 'firstRevision'>,
): EtcdCompare {
  return { result: 0, target: 1, key: format, create_revision: String(revisions.toEtcd(firstRevision)) }
}

export function storeReplacedError(): ReplacedError {
  return new ReplacedError('the store in etcd was deleted or restored meanwhile: restart this server')
}

export function firstOf({ response_range }: { readonly response_range?: RangeResponse }): EtcdKeyValue | undefined {
  return response_range?.kvs[0]
}

/** `kv` is the head key from the response. Throws UnavailableError if it is missing, because the prefix was wiped. */
export function headAt(
  { isDedicated }: Layout,
  kv: EtcdKeyValue | undefined,
  { header }: Pick<RangeResponse, 'header'>,
): HeadAt {
  if (kv === undefined) throw storeReplacedError()
  const readAt = BigInt(header?.revision ?? 0)
  return { ...decodeHead(kv.value), revision: isDedicated ? readAt : BigInt(kv.mod_revision), readAt }
}

/** One linearizable read of the head. */
export async function readHead(endpoints: Endpoints, layout: Layout, signal?: AbortSignal): Promise<HeadAt> {
  const answer = await endpoints.call<RangeResponse>('KV.Range', { key: layout.head }, { isIdempotent: true, signal })
  return headAt(layout, answer.kvs[0], answer)
}

export interface IdentityDeps {
  readonly endpoints: Endpoints
  readonly layout: Layout
  readonly metadata: Pick<StoreMetadata, 'clusterName'>
  readonly hub: Pick<WatchHub, 'close'>
  /** The newest revision delivered to watchers. */
  readonly revision: () => Revision
  /** Advances with each write that came back on the watch, which proves as much as a poll. */
  readonly confirmedRevision: () => Revision
}

const IDENTITY_POLL_MS = 3_000

/**
 * Fails every watcher with `ReplacedError` once the store has been restored or recreated. A watch cannot detect that:
 * if etcd's revision went back, it silently waits for a future revision. Returns a function that stops the polling.
 */
export function watchIdentity(deps: IdentityDeps): () => void {
  let isChecking = false
  let confirmed = deps.confirmedRevision()
  const timer = setInterval(async () => {
    const previous = confirmed
    confirmed = deps.confirmedRevision()
    if (isChecking || confirmed > previous) return
    isChecking = true
    if (!(await isSameStore(deps))) deps.hub.close(storeReplacedError())
    isChecking = false
  }, IDENTITY_POLL_MS).unref()
  return () => clearInterval(timer)
}

/** An unreachable etcd counts as unchanged. */
async function isSameStore({ endpoints, layout, metadata, revision }: IdentityDeps): Promise<boolean> {
  const known = revision()
  try {
    const found = await findMeta(endpoints, layout)
    return found !== undefined && found.opened.clusterName === metadata.clusterName && found.revision >= known
  } catch {
    return !endpoints.isClusterReplaced
  }
}
