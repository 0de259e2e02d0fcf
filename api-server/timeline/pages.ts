/**
 * Stores the timeline in compressed pages, `/timeline/<section>/<scope>`, which the watch cache does not load. A section
 * is the UTC day on which its entries ended, or `OPEN`. A scope is `<namespace>/<its UID>`, or `FLEET_SCOPE`.
 */
import { deflateSync, inflateSync } from 'node:zlib'
import { Namespace } from '../../crds/index.ts'
import { formatRef, type ObjectRef } from '../../lib/domain/diagnosis/report.ts'
import type { TimelineEntry } from '../../lib/domain/timeline/api.ts'
import { withStoreTimeout } from '../notifications/storage.ts'
import { objectOf } from '../registry/entry.ts'
import type { Registry } from '../registry/registry.ts'
import { type KeyValue, prefixRange, type Store } from '../store/store.ts'
import type { Description } from './source.ts'

export interface StoredDescription extends Description {
  /** Set if the text comes from the diagnosis: the kind of the object that the cause quotes. */
  readonly quotes?: Pick<ObjectRef, 'kind' | 'group'> | undefined
  /** The machines that a cause without a `machine` concerns, such as those of unreachable etcd members. */
  readonly relatedMachines?: string | undefined
}

export interface StoredEntry extends TimelineEntry, StoredDescription {
  readonly id: string
  readonly forTenants?: StoredDescription | undefined
  readonly secretCause?: string | undefined
  /** When an object that was down began to serve again, although its problem lasts. */
  readonly servingSince?: string | undefined
  /** Set if the entry also covers other machines than its description names. */
  readonly hasSpread?: true | undefined
}

export interface Page {
  readonly section: string
  readonly scope: string
  /** Undefined for a new page. */
  readonly stored?: KeyValue | undefined
}

const PREFIX = '/timeline/'
/** Like `OPEN`, it sorts after all days. */
const START_KEY = `${PREFIX}start`
/** The problems that last, or that ended so recently that a recurrence continues them. */
export const OPEN = 'open'
export const FLEET_SCOPE = '-/'
export const DAY_MS = 86_400_000
const MAX_TEXT_LENGTH = 500
/** Small enough for Node's buffer pool, because a query inflates hundreds of pages. */
const ZLIB_OPTIONS = { chunkSize: 2_048, info: true }

export const toTime = (timeMs: number): string => new Date(timeMs).toISOString()
export const dayOf = (timeMs: number): string => toTime(timeMs).slice(0, 10)
export const identify = ({ object, id }: StoredEntry): string => `${formatRef(object)} ${id}`

export function namespaceOf(scope: string): string | undefined {
  return scope === FLEET_SCOPE ? undefined : scope.slice(0, scope.indexOf('/'))
}

/** The scope of the namespace that has this name now. No tenant can read that of a missing namespace. */
export function findScope(registry: Registry, namespace: string | undefined): string {
  if (namespace === undefined) return FLEET_SCOPE
  const entry = registry.find({ kind: Namespace, namespace: undefined, name: namespace })
  return `${namespace}/${entry ? objectOf(entry).metadata.uid : ''}`
}

export async function listPages(store: Store, section: string, scopePrefix = ''): Promise<Page[]> {
  const prefix = `${PREFIX}${section}/`
  const { items } = await withStoreTimeout((signal) => store.list(prefixRange(prefix + scopePrefix), { signal }))
  return items.map((stored) => ({ section, scope: stored.key.slice(prefix.length), stored }))
}

export async function getPage(store: Store, section: string, scope: string): Promise<Page> {
  const { kv } = await withStoreTimeout((signal) => store.get(`${PREFIX}${section}/${scope}`, { signal }))
  return { section, scope, stored: kv }
}

/** Undefined if the page is damaged, which its checksum shows. */
export function decodePage({ stored }: Page): StoredEntry[] | undefined {
  try {
    return stored ? JSON.parse(inflate(stored.value)) : []
  } catch {
    return undefined
  }
}

function inflate(bytes: Uint8Array): string {
  const { buffer, engine } = inflateSync(bytes, ZLIB_OPTIONS) as unknown as { buffer: Buffer; engine: object }
  // Only a full collection frees the engine, which would retain its output until then.
  Object.assign(engine, { _outBuffer: undefined })
  return buffer.toString()
}

/** Messages can come from containers and machines, at any length. */
function shorten(_key: string, value: unknown): unknown {
  const isLong = typeof value === 'string' && value.length > MAX_TEXT_LENGTH
  return isLong ? `${value.slice(0, MAX_TEXT_LENGTH - 1)}…` : value
}

/** Writes only if the content differs. Resolves to false if another server has changed the page since it was read. */
export async function writePage(store: Store, page: Page, entries: readonly StoredEntry[]): Promise<boolean> {
  const text = JSON.stringify(entries, shorten)
  if (text === JSON.stringify(decodePage(page))) return true
  const key = `${PREFIX}${page.section}/${page.scope}`
  return await swap(store, key, page.stored, entries.length > 0 ? deflateSync(text) : undefined)
}

async function swap(store: Store, key: string, old: KeyValue | undefined, value?: Uint8Array): Promise<boolean> {
  const compare = [{ key, modified: old?.modified ?? 0n }]
  const operation = value ? ({ do: 'put', key, value } as const) : ({ do: 'delete', key } as const)
  const { ok } = await withStoreTimeout((signal) => store.txn({ compare, operations: [operation] }, { signal }))
  return ok
}

export async function deletePagesBefore(store: Store, day: string): Promise<void> {
  const { items } = await withStoreTimeout((signal) => store.list({ start: PREFIX, end: PREFIX + day }, { signal }))
  for (const stored of items) await swap(store, stored.key, stored)
}

/** When the fleet began to record. */
export async function readStartMs(store: Store): Promise<number | undefined> {
  const { kv } = await withStoreTimeout((signal) => store.get(START_KEY, { signal }))
  return parseStartMs(kv)
}

function parseStartMs(stored: KeyValue | undefined): number | undefined {
  return Date.parse(Buffer.from(stored?.value ?? []).toString()) || undefined
}

/** Keeps a stored start, unless it is damaged or a wrong clock has put it in the future. */
export async function markStart(store: Store, timeMs: number): Promise<void> {
  const { kv } = await withStoreTimeout((signal) => store.get(START_KEY, { signal }))
  const startMs = parseStartMs(kv)
  if (startMs === undefined || startMs > timeMs + DAY_MS) await swap(store, START_KEY, kv, Buffer.from(toTime(timeMs)))
}
