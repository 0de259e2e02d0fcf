/** Paginated lists. Every page reflects the resourceVersion of the first. */
import { setImmediate as nextTurn } from 'node:timers/promises'
import type { Kind } from '../../crds/kind/kind.ts'
import { CompactedError, prefixRange } from '../store/store.ts'
import { compileFilter, type Entry, type Filter, kindPrefix } from './entry.ts'
import { badRequest, expired, tooLargeVersion } from './errors.ts'
import type { KindCache } from './kind-cache.ts'
import type { Registry } from './registry.ts'

export interface ListOptions extends Filter {
  readonly limit?: number | undefined
  readonly continueToken?: string | undefined
  /** The list must be at least (or, with `exact`, precisely) this new. */
  readonly version?: bigint | undefined
  readonly exact?: boolean | undefined
}

export interface List {
  readonly version: bigint
  /** A snapshot: later writes do not affect it. */
  readonly entries: readonly Entry[]
  readonly continueToken?: string
  readonly remaining?: number
}

const FUTURE_WAIT_MS = 3_000
/** Each page is parsed synchronously, so it must be small enough not to block the event loop. */
const STORE_PAGE = 200

interface Token {
  readonly v: 'flotilla.dev/v1'
  readonly rv: string
  readonly start: string
}

export async function list(registry: Registry, kind: Kind, options: ListOptions): Promise<List> {
  const token = options.continueToken ? decodeToken(options.continueToken) : undefined
  if (options.version !== undefined) await waitForRevision(registry, options.version)
  const version = token ? BigInt(token.rv) : options.exact ? options.version : undefined
  if (version !== undefined && version > registry.feed.revision) throw badToken()
  const cache = registry.feed.cache(kind)
  const query = { filter: compileFilter(kind, options), start: token?.start ?? '', prefix: namespacePrefix(options) }
  const wanted = options.limit ? options.limit + 1 : Number.POSITIVE_INFINITY
  // No object of this kind has changed since, so the cache is the state at that version.
  if (version === undefined || cache.since(version)?.length === 0) {
    const newest = version ?? registry.feed.revision
    return toPage(take(cache.entries.from(query.start, query.prefix), query.filter, wanted), newest, options, cache)
  }
  return toPage(await listAtRevision(registry, kind, query, { version, wanted }), version, options)
}

interface Query {
  readonly filter: ((entry: Entry) => boolean) | undefined
  /** The first key, relative to the kind's prefix. */
  readonly start: string
  readonly prefix: string
}

function take(entries: Iterable<Entry>, filter: Query['filter'], wanted: number): Entry[] {
  const taken: Entry[] = []
  for (const entry of entries) {
    if (filter !== undefined && !filter(entry)) continue
    taken.push(entry)
    if (taken.length >= wanted) break
  }
  return taken
}

/** Reads the state at an older version from the store, yielding to the event loop between pages. */
async function listAtRevision(
  { store, feed }: Registry,
  kind: Kind,
  { filter, start, prefix }: Query,
  { version, wanted }: { readonly version: bigint; readonly wanted: number },
): Promise<Entry[]> {
  const cache = feed.cache(kind)
  const root = kindPrefix(kind)
  const { end } = prefixRange(root + prefix)
  const taken: Entry[] = []
  for (let from = root + (start < prefix ? prefix : start); ; ) {
    const { items, more } = await store
      .list({ start: from, end }, { at: version, limit: STORE_PAGE })
      .catch(throwIfCompacted)
    const entries = items.map(({ key, value, modified }) => cache.entry(key.slice(root.length), value, modified))
    taken.push(...take(entries, filter, wanted - taken.length))
    const last = items.at(-1)
    if (!more || last === undefined || taken.length >= wanted) return taken
    from = `${last.key}\0`
    await nextTurn()
  }
}

function throwIfCompacted(error: unknown): never {
  if (!(error instanceof CompactedError)) throw error
  throw expired(
    'The provided continue parameter is too old to display a consistent list result. You can start a new list without the continue parameter.',
  )
}

/** `taken` has one entry more than the limit if another page follows. */
function toPage(taken: readonly Entry[], version: bigint, options: ListOptions, cache?: KindCache): List {
  const { limit, continueToken, namespace, labels, fields } = options
  const next = limit ? taken[limit] : undefined
  if (next === undefined) return { version, entries: taken }
  const entries = taken.slice(0, limit)
  // The remaining count is reported only for the first page of an unfiltered list.
  const countable = cache && !labels?.length && !fields?.length && !namespace && !continueToken
  return {
    version,
    entries,
    continueToken: encodeToken({ v: 'flotilla.dev/v1', rv: String(version), start: next.key }),
    ...(countable && { remaining: cache.entries.size - entries.length }),
  }
}

function namespacePrefix({ namespace }: Filter): string {
  return namespace === undefined ? '' : `${namespace}/`
}

/** A resourceVersion from another API server may be slightly ahead of this server's cache. */
export async function waitForRevision({ feed }: Registry, version: bigint): Promise<void> {
  if (!(await feed.reachedWithin(version, FUTURE_WAIT_MS))) throw tooLargeVersion(version, feed.revision)
}

function encodeToken(token: Token): string {
  return Buffer.from(JSON.stringify(token)).toString('base64url')
}

function decodeToken(text: string): Token {
  try {
    const token = JSON.parse(Buffer.from(text, 'base64url').toString()) as Token
    const { v, rv, start } = token
    if (v === 'flotilla.dev/v1' && typeof rv === 'string' && /^\d{1,19}$/.test(rv) && typeof start === 'string')
      return token
  } catch {
    // All malformed tokens get the same error below.
  }
  throw badToken()
}

const badToken = () => badRequest('continue key is not valid: start a new list without it')
