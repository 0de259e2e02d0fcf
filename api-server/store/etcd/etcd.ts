/**
 * The highly available store: an etcd v3 cluster (3.4 or newer), shared by any number of servers.
 *
 *     txn ──► etcd ──► live watch ──► hub ──► watchers        get, list ──► etcd, linearizable
 *     watch from the past ──► etcd's history, then hub        readRevision ──► one read of the head, then live watch
 *
 * After a connection failure, reads and guarded writes are retried on the next endpoint, and watches resume
 * there. Rejections by etcd (no space, too large, no leader) become errors that name the next step.
 */
import type { Logger } from 'pino'
import { limiter } from '../../../lib/async/limiter.ts'
import { historyPolicy } from '../history-policy.ts'
import { writeSnapshot } from '../snapshot/file.ts'
import { type SharedStore, type Store, UnavailableError } from '../store.ts'
import { checkTransaction } from '../transaction.ts'
import { type Bounds, createWatchHub, DEFAULT_BOUNDS, type WatchHub } from '../watch-hub.ts'
import { Compaction } from './compaction.ts'
import type { EtcdTls } from './endpoint.ts'
import { DEFAULT_TIMEOUTS, Endpoints, type Timeouts } from './endpoints.ts'
import { createLayout, FORMAT, type Layout } from './layout.ts'
import { findMeta, openMeta, raiseFormat, type StoreMetadata, watchIdentity } from './meta.ts'
import { checkRevisionNotRegressed, EtcdReads } from './reads.ts'
import { Transactions } from './txn.ts'
import { type SharedWatch, startLiveWatch, watchFrom } from './watches.ts'

export const DEFAULT_PREFIX = '/flotilla'
export const DEFAULT_QUOTA_BYTES = 2 * 1024 ** 3
const MAX_CONNECTING_REPLAYS = 4

export interface EtcdOptions {
  /** `https://10.0.0.1:2379`, …; `http://` for tests and unix-local setups only. */
  readonly endpoints: readonly string[]
  readonly tls?: EtcdTls
  /** Registers a callback that receives the members' URLs whenever they change. */
  readonly watchEndpoints?: (use: (urls: readonly string[]) => void) => void
  /** Runs before the store is read for a backup, and prevents that by rejecting. */
  readonly beforeReadAll?: () => Promise<void>
  /** Wraps each compaction request. */
  readonly aroundCompaction?: (compact: () => Promise<void>) => Promise<void>
  /** The prefix of all keys. */
  readonly prefix?: string
  /** No other application writes to this etcd, which allows deletes while it is full. */
  readonly isDedicated?: boolean
  readonly timeouts?: Timeouts
  /** Aborts when the server begins to shut down, which limits the retries during an outage. */
  readonly shutdown?: AbortSignal
  /** As for the embedded store. */
  readonly historyMaxChanges?: number
  readonly historyMaxAgeMs?: number
  /** etcd's space quota; defaults to etcd's own default. Above half of it, little history is kept. */
  readonly quotaBytes?: number | undefined
  readonly watchBounds?: Bounds
  readonly log?: Pick<Logger, 'info' | 'warn'>
  /** Milliseconds since 1970. */
  readonly now?: () => number
}

export interface EtcdStore extends Store {
  /** The store's unique name, generated when it was created. */
  readonly clusterName: string
  /** Runs the periodic compaction now. */
  compactByPolicy(): Promise<void>
}

interface Parts {
  readonly endpoints: Endpoints
  readonly layout: Layout
  readonly metadata: StoreMetadata
  readonly hub: WatchHub
  readonly live: SharedWatch
  readonly compaction: Compaction
  readonly now: () => number
}

/**
 * Opens the store under `prefix`, creating it if needed. Throws `UnavailableError` with each endpoint's failure if none
 * is reachable, and an Error if the existing data is unusable.
 */
export async function openEtcdStore(options: EtcdOptions): Promise<EtcdStore> {
  const { endpoints: urls, tls = {}, timeouts = DEFAULT_TIMEOUTS, log, shutdown } = options
  const layout = createLayout(options.prefix ?? DEFAULT_PREFIX, options.isDedicated)
  const endpoints = new Endpoints({ urls, tls, timeouts, log, shutdown })
  options.watchEndpoints?.((now) => endpoints.update(now))
  try {
    const opened = await openMeta(endpoints, layout, (options.now ?? Date.now)())
    return createStore(assemble(options, endpoints, layout, opened), options)
  } catch (error) {
    endpoints.close()
    throw error
  }
}

/** Like `openEtcdStore`, but throws if the store does not exist. */
export async function openExistingEtcdStore(options: EtcdOptions): Promise<EtcdStore> {
  const { endpoints: urls, tls = {}, timeouts, prefix = DEFAULT_PREFIX } = options
  const endpoints = new Endpoints({ urls, tls, ...(timeouts && { timeouts }) })
  try {
    if ((await findMeta(endpoints, createLayout(prefix))) === undefined)
      throw new Error(`no store found under ${prefix} in this etcd: check --etcd-prefix`)
  } finally {
    endpoints.close()
  }
  return openEtcdStore(options)
}

function assemble(options: EtcdOptions, endpoints: Endpoints, layout: Layout, metadata: StoreMetadata): Parts {
  const { log, now = Date.now, quotaBytes = DEFAULT_QUOTA_BYTES } = options
  const { revisions, firstRevision, head } = metadata
  const hub = createWatchHub(options.watchBounds ?? DEFAULT_BOUNDS)
  const revision = () => live.revision
  const compaction = new Compaction({
    endpoints,
    metadata,
    policy: historyPolicy(options),
    around: options.aroundCompaction ?? ((compact) => compact()),
    quotaBytes,
    log,
    now,
    revision,
  })
  const onHead = compaction.noteHead.bind(compaction)
  const live = startLiveWatch({ endpoints, layout, revisions, firstRevision, hub, log, onHead }, head)
  return { endpoints, layout, metadata, hub, live, compaction, now }
}

function createStore(
  { endpoints, layout, metadata, hub, live, compaction, now }: Parts,
  { beforeReadAll }: EtcdOptions,
): EtcdStore {
  const { revisions, clusterName, firstRevision } = metadata
  const span = () => ({ compacted: compaction.compacted, revision: live.revision })
  const reads = new EtcdReads({ endpoints, layout, revisions, span })
  const writes = new Transactions({ endpoints, layout, revisions, firstRevision, live, now })
  const progress = { revision: () => live.revision, confirmedRevision: () => writes.confirmedRevision }
  const stopIdentityWatch = watchIdentity({ endpoints, layout, metadata, hub, ...progress })
  const replays = { endpoints, layout, revisions, hub, live, span, replayQueue: limiter(MAX_CONNECTING_REPLAYS) }
  const readAll: Store['readAll'] = async ({ signal } = {}) => {
    await beforeReadAll?.()
    return reads.readAll(clusterName, signal)
  }
  let closing: Promise<void> | undefined

  async function close(): Promise<void> {
    compaction.stop()
    stopIdentityWatch()
    hub.close(new UnavailableError('the store is closed'))
    endpoints.close()
    await live.close()
  }
  return {
    clusterName,
    shared: createSharedControl({ endpoints, layout, metadata, compaction, now }),
    get revision() {
      return live.revision
    },
    get: (key, options) => reads.get(key, options),
    list: (range, options) => reads.list(range, options),
    async readRevision({ signal } = {}) {
      signal?.throwIfAborted()
      const known = live.revision
      const revision = checkRevisionNotRegressed(await reads.newest(signal), known)
      await live.waitForRevision(revision, signal)
      return revision
    },
    async txn(transaction, options) {
      checkTransaction(transaction)
      return writes.txn(transaction, options)
    },
    watch: (range, options) => watchFrom(replays, range, options),
    compact: (before, options) => compaction.compact(before, options),
    readAll,
    snapshot: async (file, options = {}) => writeSnapshot(file, await readAll(options), options),
    compactByPolicy: () => compaction.compactByPolicy(),
    [Symbol.asyncDispose]: () => {
      closing ??= close()
      return closing
    },
  }
}

function createSharedControl({
  endpoints,
  layout,
  metadata,
  compaction,
  now,
}: Pick<Parts, 'endpoints' | 'layout' | 'metadata' | 'compaction' | 'now'>): SharedStore {
  let { format } = metadata
  return {
    storeID: metadata.clusterName,
    get allowsOlderReleases() {
      return format < FORMAT
    },
    needsCompaction: (revision) => compaction.isNeededFor(revision),
    async lockOutOlderReleases() {
      if (format < FORMAT) await raiseFormat(endpoints, layout, metadata, now())
      format = FORMAT
    },
  }
}
