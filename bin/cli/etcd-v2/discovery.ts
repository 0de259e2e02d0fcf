/**
 * Creates a directory for etcd's discovery protocol and records the cluster size. Members register under it (etcd
 * documentation, "Discovery service protocol").
 */
import { randomBytes } from 'node:crypto'
import { scaledTimeout } from '../../../lib/time/timeouts.ts'
import { parseEndpoints } from './endpoints.ts'
import { createKeysClient, pathOf, UnavailableError } from './keys-client.ts'

export interface DiscoveryRequest {
  readonly size: string
  /** Comma-separated; the first reachable one is used in the URL. */
  readonly endpoints: string
}

const REGISTRY = '/_etcd/registry'
const TIMEOUT_MS = 5_000
/** A sanity limit; etcd recommends at most seven members. */
const MAX_SIZE = 1_000

/** Returns the URL for `etcd --discovery`. */
export async function newDiscoveryUrl({ size, endpoints }: DiscoveryRequest): Promise<string> {
  if (!/^[1-9]\d{0,3}$/.test(size) || Number(size) > MAX_SIZE)
    throw new Error(`--size ${size}: expected a whole number from 1 to ${MAX_SIZE}`)
  const directory = `${REGISTRY}/${randomBytes(16).toString('hex')}`
  const { signal } = new AbortController()
  let lastError: unknown
  for (const endpoint of parseEndpoints(endpoints)) {
    const keys = createKeysClient([endpoint])
    try {
      await keys.create(`${directory}/_config/size`, size, { signal, timeoutMs: scaledTimeout(TIMEOUT_MS) })
      return `${endpoint.url}${pathOf(directory)}`
    } catch (error) {
      if (!(error instanceof UnavailableError)) throw error
      lastError = error
    } finally {
      await keys.close()
    }
  }
  throw lastError ?? new Error('--endpoint is empty: expected a URL such as http://10.0.0.1:4001')
}
