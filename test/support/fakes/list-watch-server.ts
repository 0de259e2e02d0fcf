/**
 * A plain HTTP list and watch server for one kind, with per-request fault injection. It simulates the failures of an
 * API server.
 */
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http'
import type { AddressInfo } from 'node:net'
import { KubeConfig } from '@kubernetes/client-node'
import type { ApiObject } from '../../../crds/kind/kind.ts'

export interface OpenWatch {
  /** The resourceVersion in the request. */
  readonly from: string
  readonly url: URL
  send(type: string, object: unknown): void
  /** Ends the watch cleanly, as on server shutdown. */
  end(): void
  /** Cuts the connection. */
  cut(): void
}

export interface ListWatchServer {
  readonly kubeconfig: KubeConfig
  /** Items that list requests return. */
  items: ApiObject[]
  resourceVersion: string
  /** HTTP codes for the next requests of each type. 0 drops the connection, and -1 never responds. */
  readonly fail: { list: number[]; watch: number[] }
  /** Watches from before this version are answered 410. */
  keptFrom: number
  readonly seen: { lists: number; watches: OpenWatch[] }
  /** The newest watch. */
  readonly watch: OpenWatch | undefined
  close(): Promise<void>
}

export async function startListWatchServer(): Promise<ListWatchServer> {
  const http = createServer((request, response) => respond(state, request, response))
  await new Promise<void>((resolve) => http.listen(0, '127.0.0.1', resolve))
  const { port } = http.address() as AddressInfo
  const state: ListWatchServer = {
    kubeconfig: kubeconfigOf(port),
    items: [],
    resourceVersion: '1',
    fail: { list: [], watch: [] },
    keptFrom: 0,
    seen: { lists: 0, watches: [] },
    get watch() {
      return state.seen.watches.at(-1)
    },
    close: async () => {
      const closed = new Promise((resolve) => http.close(resolve))
      http.closeAllConnections()
      await closed
    },
  }
  return state
}

function respond(state: ListWatchServer, request: IncomingMessage, response: ServerResponse): void {
  const url = new URL(request.url ?? '/', 'http://test')
  const isWatch = url.searchParams.get('watch') === 'true'
  if (!isWatch) state.seen.lists++
  const isExpired = isWatch && Number(url.searchParams.get('resourceVersion')) < state.keptFrom
  const failure = isExpired ? 410 : state.fail[isWatch ? 'watch' : 'list'].shift()
  if (failure === -1) return
  if (failure === 0) return void request.socket.destroy()
  response.setHeader('content-type', 'application/json')
  if (failure !== undefined) {
    response.writeHead(failure).end(JSON.stringify({ kind: 'Status', code: failure, reason: 'Chosen', message: 'no' }))
  } else if (isWatch) openWatch(state, url, response)
  else response.end(JSON.stringify({ metadata: { resourceVersion: state.resourceVersion }, items: state.items }))
}

function openWatch(state: ListWatchServer, url: URL, response: ServerResponse): void {
  response.writeHead(200)
  response.flushHeaders()
  state.seen.watches.push({
    from: url.searchParams.get('resourceVersion') ?? '',
    url,
    send: (type, object) => void response.write(`${JSON.stringify({ type, object })}\n`),
    end: () => void response.end(),
    cut: () => void response.destroy(),
  })
}

function kubeconfigOf(port: number): KubeConfig {
  const kubeconfig = new KubeConfig()
  const server = `http://127.0.0.1:${port}`
  // client-node refuses plain HTTP unless verification is off.
  kubeconfig.loadFromClusterAndUser({ name: 'test', server, skipTLSVerify: true }, { name: 'test' })
  return kubeconfig
}
