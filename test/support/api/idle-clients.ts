/** Opens many idle connections and watches, and measures their cost to the server. */
import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { request } from 'node:https'
import { type ConnectionOptions, connect, createSecureContext, type SecureContext, type TLSSocket } from 'node:tls'
import { KubeConfig } from '@kubernetes/client-node'
import { within } from '../within.ts'

export interface Endpoint {
  readonly host: string
  readonly port: number
  /** Shared, because parsing keys and certificates costs more than a handshake. */
  readonly secureContext: SecureContext
  /** Resumed by later connections, because full handshakes would measure the client's signing speed. */
  session?: Buffer
}

/** Reads the server address and admin credentials from a kubeconfig. */
export function loadEndpoint(kubeconfigPath: string): Endpoint {
  const kubeconfig = new KubeConfig()
  kubeconfig.loadFromFile(kubeconfigPath)
  const [cluster, user] = [kubeconfig.getCurrentCluster(), kubeconfig.getCurrentUser()]
  const bytes = (data: string | undefined, file: string | undefined) =>
    data ? Buffer.from(data, 'base64') : readFileSync(file ?? '')
  const { hostname, port } = new URL(cluster?.server ?? '')
  const secureContext = createSecureContext({
    ca: bytes(cluster?.caData, cluster?.caFile),
    cert: bytes(user?.certData, user?.certFile),
    key: bytes(user?.keyData, user?.keyFile),
  })
  return { host: hostname, port: Number(port), secureContext }
}

const AT_ONCE = 64
const OPEN_TIMEOUT_MS = 20_000

/** One source address has only about 28,000 ports, so connections are spread over several. */
const sourceOf = (at: number) => `127.0.1.${1 + (at % 8)}`

/** Opens `count` TLS connections and completes one request on each. */
export async function openIdleConnections(endpoint: Endpoint, count: number): Promise<TLSSocket[]> {
  return inBatches(count, async (at) => {
    const options: ConnectionOptions & { readonly localAddress: string } = { ...endpoint, localAddress: sourceOf(at) }
    const socket = connect(options)
    socket.on('error', () => undefined)
    socket.once('session', (session: Buffer) => {
      endpoint.session ??= session
    })
    await once(socket, 'secureConnect')
    const request = () => socket.write('GET /livez HTTP/1.1\r\nhost: x\r\n\r\n')
    request()
    await once(socket, 'data')
    // The server closes a connection after 75 idle seconds, and a busy host takes longer than that to open them all.
    socket.setTimeout(45_000).on('timeout', request)
    return socket.resume()
  })
}

/** Opens `count` watches on separate connections. The returned function drops them abruptly. */
export async function openWatches(endpoint: Endpoint, path: string, count: number): Promise<() => void> {
  const requests = await inBatches(count, async (at) => {
    const outgoing = request({ ...endpoint, path, agent: false, localAddress: sourceOf(at) })
    outgoing.on('error', () => undefined).end()
    const [incoming] = await once(outgoing, 'response')
    incoming.on('error', () => undefined).resume()
    return outgoing
  })
  return () => {
    for (const outgoing of requests) outgoing.destroy()
  }
}

async function inBatches<T>(count: number, open: (at: number) => Promise<T>): Promise<T[]> {
  const opened: T[] = []
  while (opened.length < count) {
    const size = Math.min(AT_ONCE, count - opened.length)
    const batch = Array.from({ length: size }, (_, at) => open(opened.length + at))
    opened.push(...(await within(OPEN_TIMEOUT_MS, Promise.all(batch), `${size} more than ${opened.length} to open`)))
  }
  return opened
}

/** Measures request latency, excluding connection setup. */
export async function measureLatenciesMs(endpoint: Endpoint, count: number): Promise<number[]> {
  const [socket] = await openIdleConnections(endpoint, 1)
  const times: number[] = []
  for (let at = 0; at < count && socket; at++) {
    const startMs = performance.now()
    socket.write('GET /version HTTP/1.1\r\nhost: x\r\n\r\n')
    await within(OPEN_TIMEOUT_MS, once(socket, 'data'), 'an answer')
    times.push(performance.now() - startMs)
  }
  socket?.destroy()
  return times.sort((a, b) => a - b)
}

/** Reads a metric from /metrics, summed over its labels. */
export async function readMetric(endpoint: Endpoint, name: string): Promise<number> {
  const outgoing = request({ ...endpoint, path: '/metrics', agent: false })
  outgoing.end()
  const [incoming] = await once(outgoing, 'response')
  let text = ''
  for await (const piece of incoming.setEncoding('utf8')) text += piece
  const lines = text.split('\n').filter((line) => line.startsWith(`${name} `) || line.startsWith(`${name}{`))
  return lines.reduce((sum, line) => sum + Number(line.slice(line.lastIndexOf(' ') + 1)), 0)
}
