/**
 * A loopback mock of the Cloudflare API, written from its API reference: List Zones, and List, Create, Update and
 * Delete DNS Record. It has one zone, whose records it can publish in Knot.
 */
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { createServer, type IncomingMessage } from 'node:http'
import { type AddressInfo, isIPv4 } from 'node:net'
import { text } from 'node:stream/consumers'
import type { Knot } from './knot.ts'

export const TOKEN = 'test-token-of-the-cloudflare-mock'
export const READ_ONLY_TOKEN = 'read-only-token-of-the-cloudflare-mock'
const ZONE_ID = '023e105f4ecef8ad9ca31a8372d0c353'
const RECORDS_PATH = `/zones/${ZONE_ID}/dns_records`

interface NewRecord {
  readonly name: string
  readonly type: string
  readonly content: string
  readonly ttl?: number
  readonly proxied?: boolean
}
type StoredRecord = Required<NewRecord> & { readonly id: string }

export interface Reply {
  readonly status: number
  readonly headers?: Record<string, string>
  readonly body: object | string
}

interface State {
  /** Replaces the reply to a request, which then has no effect. */
  fault: ((method: string, query: URLSearchParams) => Reply | undefined) | undefined
  created: number
  /** How many records the zone may have. */
  quota: number
}

export type Cloudflare = Awaited<ReturnType<typeof startCloudflare>>

export function failure(status: number, code: number, message: string, details: object = {}): Reply {
  return { status, body: { success: false, errors: [{ code, message, ...details }], messages: [], result: null } }
}

export function rateLimited(seconds: number): Reply {
  const reply = failure(429, 971, 'Please wait and consider throttling your request speed')
  return { ...reply, headers: { 'retry-after': String(seconds) } }
}

function success(result: object, details: object = {}): Reply {
  return { status: 200, body: { success: true, errors: [], messages: [], result, ...details } }
}

function authorize({ method, headers }: IncomingMessage): Reply | undefined {
  if (headers.authorization === `Bearer ${TOKEN}`) return undefined
  if (headers.authorization !== `Bearer ${READ_ONLY_TOKEN}`) return failure(403, 9109, 'Invalid access token')
  return method === 'GET' ? undefined : failure(403, 10000, 'Authentication error')
}

function paginate(items: readonly object[], query: URLSearchParams): Reply {
  const page = Number(query.get('page') ?? 1)
  const size = Number(query.get('per_page') ?? 20)
  const result = items.slice((page - 1) * size, page * size)
  const totals = { total_count: items.length, total_pages: Math.ceil(items.length / size) }
  return success(result, { result_info: { page, per_page: size, count: result.length, ...totals } })
}

function validate(record: StoredRecord, all: Iterable<StoredRecord>): Reply | undefined {
  const { id, name, type, content, ttl, proxied } = record
  const invalid = (code: number, message: string): Reply =>
    failure(400, 1004, 'DNS Validation Error', { error_chain: [{ code, message }] })
  if (ttl !== 1 && (ttl < 60 || ttl > 86_400))
    return invalid(9021, 'TTL must be between 60 and 86400 seconds, or 1 for Automatic.')
  if (type === 'A' && !isIPv4(content)) return invalid(9005, 'Content for A record must be a valid IPv4 address.')
  if (type === 'TXT' && proxied) return invalid(9004, 'This record type cannot be proxied.')
  const siblings = [...all].filter((other) => other.name === name && other.id !== id)
  if (siblings.some((other) => other.type === type && other.content === content))
    return failure(400, 81058, 'An identical record already exists.')
  if (type === 'A' && siblings.some((other) => other.type === 'CNAME'))
    return failure(400, 81054, 'A CNAME record with that host already exists.')
  return undefined
}

function withDefaults({ ttl = 1, proxied = false, ...record }: NewRecord): StoredRecord {
  return { id: randomBytes(16).toString('hex'), ...record, proxied, ttl: proxied ? 1 : ttl }
}

export async function startCloudflare(zone: string, knot?: Knot) {
  const records = new Map<string, StoredRecord>()
  const state: State = { fault: undefined, created: 0, quota: 200 }
  const edit = async (...args: string[]): Promise<void> => {
    await knot?.control('zone-begin', zone)
    await knot?.control(...args)
    await knot?.control('zone-commit', zone)
  }
  const save = async (fields: NewRecord): Promise<Reply> => {
    const record = withDefaults(fields)
    const refusal = validate(record, records.values())
    if (refusal) return refusal
    const previous = records.get(record.id)
    if (previous === undefined && records.size >= state.quota) return failure(400, 81045, 'Record quota exceeded.')
    if (previous === undefined) state.created++
    if (knot && previous?.content !== record.content) {
      await edit('zone-set', zone, `${record.name}.`, '60', record.type, record.content)
      if (previous) await edit('zone-unset', zone, `${previous.name}.`, previous.type, previous.content)
    }
    records.set(record.id, record)
    return success(record)
  }
  const handle = async (request: IncomingMessage): Promise<Reply> => {
    const { method = '' } = request
    const { pathname, searchParams: query } = new URL(request.url ?? '', 'http://127.0.0.1')
    const path = pathname.replace('/client/v4', '')
    const matches = (filter: string, value: string): boolean => value === (query.get(filter) ?? value)
    const refusal = state.fault?.(method, query) ?? authorize(request)
    if (refusal) return refusal
    if (method === 'GET' && path === '/zones') {
      const details = { id: ZONE_ID, name: zone, status: 'active', name_servers: knot ? [knot.address] : [] }
      return paginate(matches('name', zone) ? [details] : [], query)
    }
    if (method === 'GET' && path === RECORDS_PATH) {
      const found = [...records.values()].filter(
        ({ name, type }) => matches('name.exact', name) && matches('type', type),
      )
      return paginate(found, query)
    }
    if (method === 'POST' && path === RECORDS_PATH) return await save(JSON.parse(await text(request)))
    return await handleRecord(request, path.replace(`${RECORDS_PATH}/`, ''))
  }
  const handleRecord = async (request: IncomingMessage, id: string): Promise<Reply> => {
    const { method } = request
    const record = records.get(id)
    if (record === undefined) return failure(404, 81044, 'Record does not exist.')
    if (method === 'PATCH') return await save({ ...record, ...JSON.parse(await text(request)) })
    if (method !== 'DELETE') return failure(405, 10405, 'Method not allowed')
    await edit('zone-unset', zone, `${record.name}.`, record.type, record.content)
    records.delete(record.id)
    return success({ id: record.id })
  }
  const server = createServer(async (request, response) => {
    const { status, headers, body } = await handle(request)
    const isHtml = typeof body === 'string'
    response.writeHead(status, { 'content-type': isHtml ? 'text/html' : 'application/json', ...headers })
    response.end(isHtml ? body : JSON.stringify(body))
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}/client/v4`
  return { url, records, state, save, stop: () => server.close().closeAllConnections() }
}
