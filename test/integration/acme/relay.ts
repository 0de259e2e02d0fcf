/**
 * An HTTPS relay in front of Pebble that records requests and injects faults. It also provides rate limits and renewal
 * information, which Debian 12's Pebble does not have.
 */
import { once } from 'node:events'
import { createServer, request } from 'node:https'
import type { AddressInfo } from 'node:net'
import { text } from 'node:stream/consumers'
import type { Pebble } from './pebble.ts'

interface Fault {
  /** The beginning of the path, or a host in a new order. */
  readonly match: string
  /** Without a status, the connection is reset. */
  readonly status?: number
  readonly retryAfter?: string
  readonly problem?: object
  /** Pebble executes the request, and only its response is lost. */
  readonly isExecuted?: boolean
}

export type Relay = Awaited<ReturnType<typeof startRelay>>

export async function startRelay({ port, ca, serving }: Pebble) {
  const orders = new Set<{ readonly payload: string; readonly atMs: number }>()
  const paths: string[] = []
  const faults: Fault[] = []
  const renewal: { window?: (id: string) => { start: Date; end: Date } } = {}
  const server = createServer({ cert: serving.certificate, key: serving.key }, async (incoming, response) => {
    const { url: path = '', method, headers } = incoming
    paths.push(path)
    const body = await text(incoming).catch(() => '')
    const payload = path === '/order-plz' && body ? Buffer.from(JSON.parse(body).payload, 'base64url').toString() : ''
    const order = { payload, atMs: Date.now() }
    if (payload) orders.add(order)
    const index = faults.findIndex(({ match }) => path.startsWith(match) || payload.includes(`"${match}"`))
    const [fault] = index < 0 ? [] : faults.splice(index, 1)
    const send = (status: number, content: object, extra = {}) =>
      response.writeHead(status, { 'content-type': 'application/json', ...extra }).end(JSON.stringify(content))
    const fail = ({ status, retryAfter, problem = { detail: 'injected fault' } }: Fault) =>
      status ? send(status, problem, retryAfter && { 'retry-after': retryAfter }) : response.destroy()
    if (fault && !fault.isExecuted) return void fail(fault)
    if (path.startsWith('/renewal/')) return void send(200, { suggestedWindow: renewal.window?.(path.slice(9)) })
    request({ host: '127.0.0.1', port, path, method, headers, ca, agent: false }, async (reply) => {
      const content = await text(reply)
      // Pebble rejects 5% of valid nonces, and the client then repeats the same order.
      if (content.includes('urn:ietf:params:acme:error:badNonce')) orders.delete(order)
      const renewalInfo = renewal.window && `https://${headers.host}/renewal`
      if (fault) fail(fault)
      else if (path === '/dir') send(200, { ...JSON.parse(content), renewalInfo })
      else response.writeHead(reply.statusCode ?? 502, reply.headers).end(content)
    })
      .on('error', () => response.destroy())
      .end(body)
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  return {
    directory: `https://127.0.0.1:${(server.address() as AddressInfo).port}/dir`,
    paths,
    /** Each applies to the next matching request. */
    faults,
    /** Setting `window` enables renewal information. */
    renewal,
    ordersOf: (host: string) =>
      [...orders]
        .filter(({ payload }) => payload.includes(`"${host}"`))
        .map(({ payload, atMs }) => ({ atMs, replaces: JSON.parse(payload).replaces as string | undefined })),
    [Symbol.dispose]: () => server.close().closeAllConnections(),
  }
}
