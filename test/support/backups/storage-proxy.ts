/** An HTTP proxy in front of a REST repository, which counts requests and can refuse, delay or stub them. */
import { once } from 'node:events'
import { createServer, request } from 'node:http'
import type { AddressInfo } from 'node:net'
import type { Storage } from './backup-repository.ts'

export interface Traffic {
  requests: number
  isUnavailable(path: string): boolean
  /** The request waits for the result. */
  hold(path: string): Promise<unknown> | undefined
  /** A listing to return instead of forwarding the request. */
  stubListing(path: string): readonly object[] | undefined
}

export interface StorageProxy extends Disposable {
  readonly url: string
  readonly traffic: Traffic
}

export async function startStorageProxy(storage: Storage): Promise<StorageProxy> {
  const { hostname: host, port } = new URL(storage.url.replace('rest:', ''))
  const traffic: Traffic = {
    requests: 0,
    isUnavailable: () => false,
    hold: () => undefined,
    stubListing: () => undefined,
  }
  const proxy = createServer(async (incoming, response) => {
    const { url: path = '', method, headers } = incoming
    traffic.requests++
    if (traffic.isUnavailable(path)) return void response.writeHead(503).end()
    const listing = traffic.stubListing(path)
    if (listing) return void response.setHeader('content-type', headers.accept ?? '').end(JSON.stringify(listing))
    await traffic.hold(path)
    if (incoming.socket.destroyed) return
    const forwarded = request({ host, port, path, method, headers, agent: false }, (reply) =>
      reply.pipe(response.writeHead(reply.statusCode ?? 502, reply.headers)),
    )
    response.once('close', () => forwarded.destroy())
    incoming.pipe(forwarded.on('error', () => response.destroy()))
  })
  await once(proxy.listen(0, host), 'listening')
  return {
    url: storage.url.replace(`:${port}/`, `:${(proxy.address() as AddressInfo).port}/`),
    traffic,
    [Symbol.dispose]: () => proxy.close().closeAllConnections(),
  }
}
