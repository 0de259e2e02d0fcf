/** Opens a backend by the name that `--store` takes, and times its transactions. */
import type { EmbeddedOptions } from './embedded/embedded.ts'
import type { EtcdOptions } from './etcd/etcd.ts'
import { openMemoryStore } from './memory.ts'
import type { Store } from './store.ts'

export interface OpenOptions extends EmbeddedOptions {
  /** Receives the duration of each transaction. */
  readonly onTransaction?: (seconds: number) => void
  /** Connection options for the etcd backend. */
  readonly etcd?: Pick<
    EtcdOptions,
    | 'endpoints'
    | 'tls'
    | 'prefix'
    | 'timeouts'
    | 'shutdown'
    | 'watchEndpoints'
    | 'beforeReadAll'
    | 'aroundCompaction'
    | 'isDedicated'
    | 'quotaBytes'
  >
}

const OPENERS: Readonly<Record<string, (options: OpenOptions) => Promise<Store>>> = {
  embedded: openEmbedded,
  etcd: openEtcd,
  memory: async ({ watchBounds, historyMaxChanges }) =>
    openMemoryStore({ ...(watchBounds && { watchBounds }), ...(historyMaxChanges && { historyMaxChanges }) }),
}

/** lmdb is imported lazily, because its addon and buffers take memory. */
async function openEmbedded(options: OpenOptions): Promise<Store> {
  const { openEmbeddedStore } = await import('./embedded/embedded.ts')
  return openEmbeddedStore(options)
}

/** gRPC is imported lazily, because it slows down startup. */
async function openEtcd({ etcd, dataDir: _, mapSizeBytes: __, ...rest }: OpenOptions): Promise<Store> {
  if (etcd === undefined) throw new Error('the etcd store requires endpoints')
  const { openEtcdStore } = await import('./etcd/etcd.ts')
  return openEtcdStore({ ...rest, ...etcd })
}

/** Throws for an unknown backend name. */
export async function openStore(name: string, options: OpenOptions): Promise<Store> {
  const open = Object.hasOwn(OPENERS, name) ? OPENERS[name] : undefined
  if (open === undefined) throw new Error(`unknown store ${name}; supported stores: ${Object.keys(OPENERS).join(', ')}`)
  const store = await open(options)
  return options.onTransaction ? timedStore(store, options.onTransaction) : store
}

export function timedStore(store: Store, observe: (seconds: number) => void): Store {
  return {
    get revision() {
      return store.revision
    },
    get: (key, options) => store.get(key, options),
    list: (range, options) => store.list(range, options),
    readRevision: (options) => store.readRevision(options),
    watch: (range, options) => store.watch(range, options),
    compact: (before, options) => store.compact(before, options),
    readAll: (options) => store.readAll(options),
    snapshot: (file, options) => store.snapshot(file, options),
    ...(store.shared && { shared: store.shared }),
    [Symbol.asyncDispose]: () => store[Symbol.asyncDispose](),
    txn: async (transaction, options) => {
      const startedMs = performance.now()
      const result = await store.txn(transaction, options)
      observe((performance.now() - startedMs) / 1_000)
      return result
    },
  }
}
