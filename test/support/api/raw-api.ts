/** Raw requests to an API server, which no client library normalizes. */
import { once } from 'node:events'
import type { IncomingHttpHeaders, IncomingMessage } from 'node:http'
import { Agent, type RequestOptions, request } from 'node:https'
import { connect, type TLSSocket } from 'node:tls'
import { parseJson, toJson } from '../../../lib/encoding/json.ts'
import type { KeyPair } from '../../../lib/pki/certificates.ts'
import { within } from '../within.ts'

export const UNITS = '/apis/flotilla.dev/v1/units'
export const MACHINES = '/apis/flotilla.dev/v1/machines'
export const NAMESPACES = '/api/v1/namespaces'
export const EVENTS = '/api/v1/namespaces/default/events'
export const LEASES = '/apis/coordination.k8s.io/v1/namespaces/default/leases'

export const MERGE = 'application/merge-patch+json'
export const JSON_PATCH = 'application/json-patch+json'
export const STRATEGIC = 'application/strategic-merge-patch+json'

// biome-ignore lint/suspicious/noExplicitAny: tests inspect arbitrary responses field by field
export type Json = any

export interface ApiResponse {
  readonly code: number
  readonly headers: IncomingHttpHeaders
  readonly text: string
  /** The body, parsed; undefined when it is not JSON. */
  readonly body: Json
}

export interface RawRequestOptions {
  readonly body?: unknown
  readonly type?: string | null
  readonly headers?: Readonly<Record<string, string>>
  readonly as?: Caller
}

export interface Caller {
  readonly agent: Agent
  readonly tls: RequestOptions
}

export interface RawClient {
  /** The default caller. */
  readonly adminCaller: Caller
  readonly anonymous: Caller
  caller(pair: KeyPair | undefined): Caller
  request(method: string, path: string, options?: RawRequestOptions): Promise<ApiResponse>
  /** Resolves with the response headers, before the body arrives. */
  open(path: string, options?: RawRequestOptions): Promise<IncomingMessage>
  /** A TLS connection with the administrator's certificate, for bytes that no HTTP client would send. */
  connect(): Promise<TLSSocket>
}

const RESPONSE_TIMEOUT_MS = 15_000

/** A client of the server on this loopback port. */
export function createRawClient(port: number, ca: string, adminPair: KeyPair): RawClient & { close(): void } {
  const agents: Agent[] = []
  const caller = (pair: KeyPair | undefined): Caller => {
    const tls = { host: '127.0.0.1', port, ca, ...(pair && { cert: pair.certificate, key: pair.key }) }
    const agent = new Agent({ keepAlive: true, ...tls })
    agents.push(agent)
    return { tls, agent }
  }
  const adminCaller = caller(adminPair)
  return {
    adminCaller,
    anonymous: caller(undefined),
    caller,
    open: (path, options = {}) => send(options.as ?? adminCaller, 'GET', path, options),
    request: (method, path, options = {}) => {
      const response = send(options.as ?? adminCaller, method, path, options).then(readResponse)
      return within(RESPONSE_TIMEOUT_MS, response, `a response to ${method} ${path.slice(0, 200)}`)
    },
    connect: async () => {
      const socket = connect({ host: '127.0.0.1', port, ca, cert: adminPair.certificate, key: adminPair.key })
      await once(socket, 'secureConnect')
      return socket
    },
    close: () => {
      for (const agent of agents) agent.destroy()
    },
  }
}

function send(
  { agent, tls }: Caller,
  method: string,
  path: string,
  options: RawRequestOptions,
): Promise<IncomingMessage> {
  const { body, headers = {}, type = 'application/json' } = options
  const bytes = body === undefined ? undefined : Buffer.isBuffer(body) ? body : Buffer.from(textOf(body))
  const length = bytes && { 'content-length': String(bytes.length) }
  const contentType = bytes && type !== null && { 'content-type': type }
  return new Promise((resolve, reject) => {
    const outgoing = request({ ...tls, agent, method, path, headers: { ...length, ...contentType, ...headers } })
    outgoing.on('error', reject)
    outgoing.on('response', resolve)
    outgoing.end(bytes)
  })
}

function textOf(body: unknown): string {
  return typeof body === 'string' ? body : toJson(body)
}

export async function readResponse(incoming: IncomingMessage): Promise<ApiResponse> {
  let text = ''
  for await (const piece of incoming.setEncoding('utf8')) text += piece
  return { code: incoming.statusCode ?? 0, headers: incoming.headers, text, body: parsed(text) }
}

function parsed(text: string): Json {
  try {
    return parseJson(text)
  } catch {
    return undefined // text/plain, or nothing
  }
}

export interface WatchEvent {
  readonly type: string
  readonly object: Json
}

/** Reads a watch's lines as they arrive; `ended` reports whether it closed cleanly. */
export class WatchReader {
  readonly events: WatchEvent[] = []
  readonly response: IncomingMessage
  readonly ended: Promise<'clean' | 'cut'>

  constructor(response: IncomingMessage) {
    this.response = response
    let rest = ''
    response.setEncoding('utf8').on('data', (text: string) => {
      const lines = (rest + text).split('\n')
      rest = lines.pop() ?? ''
      for (const line of lines) this.events.push(parseJson(line) as WatchEvent)
    })
    this.ended = new Promise((resolve) => {
      response.on('end', () => resolve('clean'))
      response.on('error', () => resolve('cut'))
      response.on('close', () => resolve('cut'))
    })
  }

  /** `ADDED a.service`, `BOOKMARK`. */
  get summaries(): string[] {
    return this.events.map(({ type, object }) => `${type} ${object.metadata?.name ?? ''}`.trim())
  }

  close(): void {
    this.response.destroy()
  }
}

export async function openWatch(api: RawClient, path: string, options?: RawRequestOptions): Promise<WatchReader> {
  return new WatchReader(await within(5_000, api.open(path, options), `the head of ${path}`))
}

export function unitBody(name: string, spec: Record<string, unknown> = {}, metadata: Record<string, unknown> = {}) {
  return {
    apiVersion: 'flotilla.dev/v1',
    kind: 'Unit',
    metadata: { name, ...metadata },
    spec: { content: '[Service]\nExecStart=/bin/true\n', ...spec },
  }
}

export const RBAC = '/apis/rbac.authorization.k8s.io/v1'

/** Grants a user a ClusterRole cluster-wide. */
export function bindRole(api: RawClient, name: string, role: string, user: string): Promise<ApiResponse> {
  const body = {
    metadata: { name },
    roleRef: { apiGroup: 'rbac.authorization.k8s.io', kind: 'ClusterRole', name: role },
    subjects: [{ kind: 'User', name: user }],
  }
  return api.request('POST', `${RBAC}/clusterrolebindings`, { body })
}
