/** The measured operations, implemented for our store backends and for etcd directly. */
import { openEmbeddedStore } from '../../../api-server/store/embedded/embedded.ts'
import { createEndpoint } from '../../../api-server/store/etcd/endpoint.ts'
import { openEtcdStore } from '../../../api-server/store/etcd/etcd.ts'
import type { RangeResponse } from '../../../api-server/store/etcd/messages.ts'
import type { Store } from '../../../api-server/store/store.ts'
import type { Place } from './job.ts'

export interface Contender {
  /** Resolves when it is durable. */
  put(key: string, value: Uint8Array): Promise<unknown>
  get(key: string): Promise<unknown>
  /** Reads all keys with the prefix in one request and returns their count. */
  range(prefix: string): Promise<number>
  revision(): Promise<bigint>
  /** Reads the history after `after` until the given number of events has arrived. */
  replay(after: bigint, events: number): Promise<void>
  close(): Promise<void>
}

export async function openContender(place: Place): Promise<Contender> {
  if (place.kind === 'raw etcd') return openRawEtcd(place.url)
  const open = () =>
    place.kind === 'embedded'
      ? openEmbeddedStore({ dataDir: place.directory })
      : openEtcdStore({ endpoints: [place.url] })
  return throughSeam(await open())
}

function throughSeam(store: Store): Contender {
  return {
    put: (key, value) => store.txn({ compare: [], operations: [{ do: 'put', key, value }] }),
    get: (key) => store.get(key),
    range: async (prefix) => (await store.list({ start: prefix, end: `${prefix}~` })).items.length,
    revision: () => store.readRevision(),
    async replay(after, events) {
      const stop = new AbortController()
      let seen = 0
      for await (const batch of store.watch({ start: '/', end: '0' }, { after, signal: stop.signal })) {
        seen += batch.length
        if (seen >= events) break
      }
    },
    close: async () => store[Symbol.asyncDispose](),
  }
}

const LIMITS = { timeoutMs: 10_000 }

/** etcd directly, through the store's gRPC client: one put per transaction, without compares, head key or watch. */
function openRawEtcd(url: string): Contender {
  const endpoint = createEndpoint(url, {})
  const bytes = (text: string) => Buffer.from(text)
  const range = (request: object) => endpoint.call<RangeResponse>('KV.Range', request, LIMITS)
  return {
    put: (key, value) => endpoint.call('KV.Txn', { success: [{ request_put: { key: bytes(key), value } }] }, LIMITS),
    get: (key) => range({ key: bytes(key) }),
    range: async (prefix) => (await range({ key: bytes(prefix), range_end: bytes(`${prefix}~`) })).kvs.length,
    revision: async () => BigInt((await range({ key: bytes('/') })).header?.revision ?? 0),
    async replay(after, events) {
      const { stream, close } = endpoint.watch()
      const request = { key: bytes('/'), range_end: bytes('0'), start_revision: String(after + 1n) }
      stream.write({ create_request: { ...request, prev_kv: true, fragment: true } })
      let seen = 0
      for await (const response of stream) {
        seen += response.events.length
        if (seen >= events) break
      }
      close()
    },
    close: async () => endpoint.close(),
  }
}
