/** A minimal etcd v2 client, modeled on flanneld's: one request per call, returning the raw JSON. */
import { within } from '../within.ts'

export interface EtcdV2Node {
  readonly key: string
  readonly value?: string
  readonly expiration?: string
  readonly ttl?: number
  readonly modifiedIndex: number
  readonly createdIndex: number
  readonly nodes?: readonly EtcdV2Node[]
}

/** An event or an error. */
export interface EtcdV2Result {
  readonly action?: string
  readonly node?: EtcdV2Node
  readonly errorCode?: number
  readonly cause?: string
  readonly index?: number
}

export type Form = Readonly<Record<string, string | number | boolean>>

export interface EtcdV2Client {
  get(key: string, query?: string): Promise<EtcdV2Result>
  put(key: string, form: Form, query?: string): Promise<EtcdV2Result>
  post(key: string, form: Form): Promise<EtcdV2Result>
  remove(key: string, query?: string): Promise<EtcdV2Result>
  /** The first event after an index. */
  watch(key: string, options: { readonly after: number; readonly recursive?: boolean }): Promise<EtcdV2Result>
  /** X-Etcd-Index, the index of the last event. */
  index(): Promise<number>
}

const TIMEOUT_MS = 8_000

export function etcdV2Client(url: string): EtcdV2Client {
  const request = async (method: string, key: string, query = '', form?: Form): Promise<EtcdV2Result> => {
    const body =
      form && new URLSearchParams(Object.entries(form).map(([name, value]): [string, string] => [name, `${value}`]))
    const init = { method, ...(body && { body }), signal: AbortSignal.timeout(TIMEOUT_MS) }
    const response = await fetch(`${url}/v2/keys${key}?${query}`, init)
    return (await response.json()) as EtcdV2Result
  }
  return {
    get: (key, query) => request('GET', key, query),
    put: (key, form, query) => request('PUT', key, query, form),
    post: (key, form) => request('POST', key, '', form),
    remove: (key, query) => request('DELETE', key, query),
    watch: (key, { after, recursive = false }) =>
      within(
        TIMEOUT_MS,
        request('GET', key, `wait=true&recursive=${recursive}&waitIndex=${after + 1}`),
        `a change of ${key}`,
      ),
    index: async () => {
      const response = await fetch(`${url}/v2/keys/`, { signal: AbortSignal.timeout(TIMEOUT_MS) })
      await response.arrayBuffer()
      return Number(response.headers.get('x-etcd-index'))
    },
  }
}
