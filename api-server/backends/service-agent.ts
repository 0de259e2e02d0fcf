/** HTTPS connection pools for the Services that the API server calls: webhooks and aggregated APIs. */
import { once } from 'node:events'
import { Agent } from 'node:https'
import type { Socket } from 'node:net'
import { type ConnectionOptions, connect, type TLSSocket } from 'node:tls'
import { withDeadline } from '../../lib/time/deadline.ts'
import { scaledTimeout } from '../../lib/time/timeouts.ts'
import type { BackendDialer, ServicePort } from './dialer.ts'

export type TlsOptions = Pick<ConnectionOptions, 'ca' | 'cert' | 'key' | 'rejectUnauthorized' | 'servername'>

/** Covers all dial attempts and the handshake. */
const CONNECT_TIMEOUT_MS = 20_000
/** Below the idle timeout of common servers, so that a connection is rarely closed just as it is reused. */
const IDLE_TIMEOUT_MS = 4_000
const MAX_IDLE_CONNECTIONS = 8

/** The name that a Service's certificate must contain. */
export function serviceHost({ namespace, name }: Pick<ServicePort, 'namespace' | 'name'>): string {
  return `${name}.${namespace}.svc`
}

/** Every request through the agent goes to `service`, whatever its URL. Call `destroy` when it is no longer needed. */
export function createServiceAgent(dialer: BackendDialer, service: ServicePort, tls: TlsOptions): Agent {
  const agent = new Agent({ keepAlive: true, maxFreeSockets: MAX_IDLE_CONNECTIONS, timeout: IDLE_TIMEOUT_MS })
  const open = async (signal: AbortSignal): Promise<TLSSocket> =>
    startTls(await dialer.dialService(service, signal), { servername: serviceHost(service), ...tls }, signal)
  return Object.assign(agent, {
    createConnection: (_options: unknown, done: (error: Error | null, socket?: Socket) => void): void => {
      withDeadline(undefined, scaledTimeout(CONNECT_TIMEOUT_MS), open).then((socket) => done(null, socket), done)
    },
  })
}

/** Performs the handshake on a dialed connection, and closes that if it fails. */
export async function startTls(socket: Socket, options: TlsOptions, signal: AbortSignal): Promise<TLSSocket> {
  try {
    const secure = connect({ ...options, socket, minVersion: 'TLSv1.2' })
    secure.on('error', () => secure.destroy()).once('close', () => socket.destroy())
    await once(secure, 'secureConnect', { signal })
    return secure
  } catch (error) {
    socket.destroy()
    throw error
  }
}
