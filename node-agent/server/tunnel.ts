/** Connects the API server to a port of a pod or of this machine, for proxies, webhooks and aggregated APIs. */
import { once } from 'node:events'
import type { IncomingMessage } from 'node:http'
import { connect, type Socket } from 'node:net'
import { networkInterfaces } from 'node:os'
import type { Duplex } from 'node:stream'
import { parseTunnelQuery, TUNNEL_PROTOCOL, type TunnelTarget } from '../../lib/domain/agent-api/tunnel.ts'
import { splice } from '../../lib/http/splice.ts'
import { findExternalAddress } from '../../lib/os/external-address.ts'
import { withDeadline } from '../../lib/time/deadline.ts'
import { scaledTimeout } from '../../lib/time/timeouts.ts'
import { isRunning, type ObservedPod } from '../pods/observed-pod.ts'
import { refuseUpgrade } from './reply.ts'

/** Shorter than the API server's timeout, so that the cause reaches the user. */
const CONNECT_TIMEOUT_MS = 3_000
const TCP_KEEP_ALIVE_MS = 30_000

/** Settles when the tunnel closes. `machineAddress` applies to a request from a reverse tunnel, which has no local one. */
export async function acceptTunnel(
  request: IncomingMessage,
  socket: Duplex,
  head: Buffer,
  pods: readonly ObservedPod[],
  machineAddress: () => string,
): Promise<void> {
  const target = parseTunnelQuery(new URL(request.url ?? '/', 'https://agent').searchParams)
  if (target === undefined) return refuseUpgrade(socket, 400, 'a tunnel requires a port, and a pod or the machine')
  const host = target.pod ? addressOf(target.pod, pods) : (request.socket.localAddress ?? machineAddress())
  if (host === undefined) return refuseUpgrade(socket, 503, `pod "${target.pod?.name}" is not running on its machine`)
  const backend = await dial(host, target.port)
    .catch((error: Error) => (target.isUnit ? dial('127.0.0.1', target.port) : Promise.reject(error)))
    .catch((error: Error) => error)
  if (backend instanceof Error) return refuseUpgrade(socket, 503, backend.message)
  request.socket.setKeepAlive(true, TCP_KEEP_ALIVE_MS)
  socket.write(`HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: ${TUNNEL_PROTOCOL}\r\n\r\n`)
  backend.write(head)
  await splice(socket, backend)
}

/** The address of the endpoint on this machine's own interfaces. Behind NAT, the advertised one is another host's. */
export function ownAddress({
  host,
  address,
}: {
  readonly host: string
  readonly address?: string | undefined
}): string {
  if (host !== '0.0.0.0' && host !== '::') return host
  const own = Object.values(networkInterfaces()).flatMap((infos = []) => infos)
  return own.find((one) => one.address === address)?.address ?? findExternalAddress() ?? '127.0.0.1'
}

async function dial(host: string, port: number): Promise<Socket> {
  const socket = connect({ host, port, allowHalfOpen: true, noDelay: true })
  socket.on('error', () => socket.destroy())
  try {
    await withDeadline(undefined, scaledTimeout(CONNECT_TIMEOUT_MS), (signal) => once(socket, 'connect', { signal }))
    return socket
  } catch (error) {
    socket.destroy()
    throw error
  }
}

/** The address that Docker assigned to the pod's running sandbox. */
function addressOf(wanted: NonNullable<TunnelTarget['pod']>, pods: readonly ObservedPod[]): string | undefined {
  return pods
    .filter(({ namespace, name }) => namespace === wanted.namespace && name === wanted.name)
    .filter(({ uid }) => wanted.uid === undefined || uid === wanted.uid)
    .flatMap(({ sandboxes }) => sandboxes)
    .find(isRunning)?.address
}
