/**
 * Finds the hosts' addresses in an etcd discovery service. The service is untrusted: an entry counts only if its key is
 * the HMAC of its address, and every host is authenticated again when it is contacted.
 */
import { createHmac } from 'node:crypto'
import * as z from 'zod'
import { type BootstrapUrl, deriveKey, MAX_PEERS } from '../../../lib/domain/join/bootstrap-url.ts'
import { type HttpOptions, httpRequest } from '../../../lib/http/request.ts'
import { scaledTimeout } from '../../../lib/time/timeouts.ts'
import { type Endpoint, parseEndpoints } from '../../cli/etcd-v2/endpoints.ts'

export interface Listing {
  /** The addresses whose hosts may become servers. */
  readonly listed: readonly string[]
  /** Further addresses, whose hosts may know of an existing fleet. */
  readonly others: readonly string[]
  /** Why the list may be incomplete. */
  readonly problem?: string
}

const Entry = z.object({ key: z.string(), value: z.string().optional(), createdIndex: z.number() })
const Directory = z.object({ node: z.object({ nodes: z.array(Entry).default([]) }) })

const TIMEOUT_MS = 10_000
const MAX_RESPONSE_BYTES = 1024 * 1024
/** Entries have etcd's form, NAME=URL. */
const VALUE_PREFIX = 'flotilla=https://'

interface Service extends Endpoint {
  readonly signal: AbortSignal
}

/**
 * Registers `ownAddress` unless the directory is full, and lists the first `size` entries. Later hosts never take the
 * place of an unreachable one, which may already have created the fleet.
 */
export async function discover(
  url: BootstrapUrl,
  discovery: string,
  ownAddress: string,
  signal: AbortSignal,
): Promise<Listing> {
  const [endpoint = { url: discovery, authorization: undefined }] = parseEndpoints(discovery)
  const service = { ...endpoint, signal }
  const secret = deriveKey(url, 'discovery')
  const keyOf = (address: string) => createHmac('sha256', secret).update(address).digest('hex').slice(0, 32)
  try {
    let { addresses, foreign } = await list(service, keyOf)
    // Only the directory's creator writes the size. Without it, the service may have lost the first hosts' entries.
    if ((await send(service, '/_config/size')).status === 404) {
      const problem = `${service.url} has no _config/size, so it was never created or the service lost its data; for a new fleet, run: curl -X PUT ${service.url}/_config/size -d value=${url.size}`
      return { listed: [], others: addresses, problem }
    }
    if (addresses.length < url.size && !addresses.includes(ownAddress)) {
      await send(service, `/${keyOf(ownAddress)}?prevExist=false`, VALUE_PREFIX + ownAddress)
      ;({ addresses, foreign } = await list(service, keyOf))
    }
    const ignored = foreign === 0 ? '' : `, and ${foreign} that this bootstrap URL did not write`
    const problem = `${service.url} has ${addresses.length} of ${url.size} entries${ignored}`
    const isFull = addresses.length >= url.size
    return { listed: addresses.slice(0, url.size), others: addresses.slice(url.size), ...(!isFull && { problem }) }
  } catch (cause) {
    const { message, code } = cause as NodeJS.ErrnoException
    throw new Error(`the discovery service ${service.url} failed: ${message || code}`, { cause })
  }
}

/** Returns the authentic addresses in order of registration, and the number of other entries. */
async function list(service: Service, keyOf: (address: string) => string) {
  const { status, text } = await send(service, '')
  const entries = (status === 404 ? [] : parseDirectory(text)).filter(({ key }) => !key.endsWith('/_config'))
  const authentic = entries
    .toSorted((one, other) => one.createdIndex - other.createdIndex)
    .flatMap(({ key, value = '' }) => {
      const address = value.slice(VALUE_PREFIX.length)
      return key.endsWith(`/${keyOf(address)}`) ? [address] : []
    })
  return { addresses: [...new Set(authentic)].slice(0, MAX_PEERS), foreign: entries.length - authentic.length }
}

function parseDirectory(text: string): z.output<typeof Entry>[] {
  try {
    return Directory.parse(JSON.parse(text)).node.nodes
  } catch (cause) {
    throw new Error('its response is not an etcd v2 directory', { cause })
  }
}

/** A GET, or a PUT of `value`. Rejects unless it succeeds, the key to read is missing, or the key to write exists. */
function send(
  { url, authorization, signal }: Service,
  path: string,
  value?: string,
): Promise<{ status: number; text: string }> {
  const isWrite = value !== undefined
  const options: HttpOptions = {
    method: isWrite ? 'PUT' : 'GET',
    headers: {
      ...(authorization !== undefined && { authorization }),
      ...(isWrite && { 'content-type': 'application/x-www-form-urlencoded' }),
    },
    body: isWrite ? new URLSearchParams({ value }).toString() : undefined,
    timeoutMs: scaledTimeout(TIMEOUT_MS),
    connection: { agent: false },
    signal,
  }
  return httpRequest(url + path, options, async ({ status, read }) => {
    const text = (await read(MAX_RESPONSE_BYTES)).toString()
    if (status >= 300 && status !== (isWrite ? 412 : 404)) throw new Error(`it returned HTTP ${status}`)
    return { status, text }
  })
}
