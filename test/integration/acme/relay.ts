/** An HTTPS relay in front of Pebble that records orders and imposes rate limits, which Pebble does not have. */
import { once } from 'node:events'
import { createServer, request } from 'node:https'
import type { AddressInfo } from 'node:net'
import { text } from 'node:stream/consumers'
import type { Pebble } from './pebble.ts'

export interface Relay extends Disposable {
  readonly directory: string
  readonly requests: number[]
  /** The times of the orders for a host. */
  ordersOf(host: string): number[]
  /** Refuses the next order for the host. */
  refuseNext(host: string, status: number, retryAfter: string): void
}

export async function startRelay({ port, ca, serving }: Pebble): Promise<Relay> {
  const orders: { readonly hosts: string; readonly atMs: number }[] = []
  const requests: number[] = []
  const refusals = new Map<string, readonly [number, string]>()
  const server = createServer({ cert: serving.certificate, key: serving.key }, async (incoming, response) => {
    const { url: path, method, headers } = incoming
    requests.push(Date.now())
    const body = await text(incoming).catch(() => '')
    if (path === '/order-plz' && body !== '') {
      const hosts = Buffer.from(JSON.parse(body).payload, 'base64url').toString()
      orders.push({ hosts, atMs: Date.now() })
      for (const [host, [status, retryAfter]] of refusals) {
        if (!hosts.includes(`"${host}"`)) continue
        refusals.delete(host)
        response.writeHead(status, { 'retry-after': retryAfter, 'content-type': 'application/problem+json' })
        response.end(JSON.stringify({ type: 'urn:ietf:params:acme:error:rateLimited', detail: 'too many orders' }))
        return
      }
    }
    request({ host: '127.0.0.1', port, path, method, headers, ca, agent: false }, (answer) =>
      answer.pipe(response.writeHead(answer.statusCode ?? 502, answer.headers)),
    )
      .on('error', () => response.destroy())
      .end(body)
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  return {
    directory: `https://127.0.0.1:${(server.address() as AddressInfo).port}/dir`,
    requests,
    ordersOf: (host) => orders.filter(({ hosts }) => hosts.includes(`"${host}"`)).map(({ atMs }) => atMs),
    refuseNext: (host, status, retryAfter) => void refusals.set(host, [status, retryAfter]),
    [Symbol.dispose]: () => server.close().closeAllConnections(),
  }
}
