/**
 * Serves the etcd v2 API over plain HTTP, as on CoreOS hosts, and forwards requests to the API servers over TLS with the
 * machine's certificate. The socket for fleetctl forwards in the same way.
 */

import { once } from 'node:events'
import type { IncomingMessage, Server, ServerResponse } from 'node:http'
import { Agent } from 'node:https'
import type { AddressInfo, Socket } from 'node:net'
import { posix } from 'node:path'
import type { ServerList } from '../../lib/client/server-list.ts'
import {
  LENIENT_PARSER_OPTIONS,
  manageConnections,
  serializeRequests,
} from '../../lib/http/legacy-parser/connections.ts'
import { createPlaintextServer } from '../../lib/http/serve.ts'
import type { MachineTls } from '../machine/certificate.ts'
import { type RelayLimits, refuseCaller, relay, sendNotFound, sendUnavailable, type Upstreams } from './relay.ts'

export interface Upstream {
  readonly servers: ServerList
  /** PEM: the machine's certificate and key, and the CA for verifying servers. */
  readonly tls: MachineTls
  readonly limits?: Partial<ForwardLimits>
  /** The latest renewal of `tls`, if any. */
  readonly renewedTls?: () => MachineTls | undefined
}

/**
 * Called with the address of each new connection; undefined closes it. The returned function is called for each
 * request, and resolves with the reason to deny it, if any.
 */
export type Guard = (address: string) => (() => Promise<string | undefined>) | undefined

export interface ForwardOptions extends Upstream {
  readonly host: string
  /** 0 is any free port. */
  readonly port: number
  /** Additional host names that local clients may use. */
  readonly allowedHosts?: readonly string[]
  readonly guard?: Guard | undefined
}

export interface ForwardLimits extends RelayLimits {
  /** Further connections are closed unless an idle one can be evicted. Each uses at most one upstream connection. */
  readonly connections: number
}

export interface Forward {
  readonly port: number
  /** Closes all connections, including long polls. */
  close(): Promise<void>
}

/** The paths and error formats of a legacy API. */
export interface RelayedApi extends Pick<Upstreams['api'], 'name' | 'isRootOnly' | 'sendUnavailable'> {
  /** Whether a raw request target (path and query) may be forwarded. */
  isForwarded(target: string): boolean
  refuse(response: ServerResponse, cause: string): void
  sendNotFound(response: ServerResponse): void
}

export const ETCD_V2: RelayedApi = { name: 'etcd-v2', isForwarded, refuse: refuseCaller, sendNotFound, sendUnavailable }

const LIMITS: ForwardLimits = { connections: 1_024, connectMs: 2_000, headMs: 15_000 }
/** Shorter than the servers' idle timeout, so that a server does not close a connection that is about to be reused. */
const IDLE_UPSTREAM_MS = 4_000
const MAX_IDLE_UPSTREAM = 32

/** Resolves once listening. Rejects with the system error if the address is unavailable. */
export async function forwardEtcdV2(options: ForwardOptions): Promise<Forward> {
  const { host, port, allowedHosts = [] } = options
  const { server, close } = createRelayServer(ETCD_V2, { ...options, allowedHosts: [host, ...allowedHosts] })
  await once(server.listen({ host, port }), 'listening')
  return { port: (server.address() as AddressInfo).port, close }
}

interface RelayOptions extends Upstream, Pick<ForwardOptions, 'guard'> {
  readonly allowedHosts: readonly string[] | 'any'
}

/** The server is not listening yet, and can listen again after `close`. */
export function createRelayServer(api: RelayedApi, options: RelayOptions): { server: Server; close(): Promise<void> } {
  const { servers, tls, allowedHosts, guard } = options
  const { connections, ...limits } = { ...LIMITS, ...options.limits }
  const agent = new Agent({
    ...tls,
    keepAlive: true,
    timeout: IDLE_UPSTREAM_MS,
    maxFreeSockets: MAX_IDLE_UPSTREAM,
    // No TLS session resumption: every connection must present the current certificate.
    maxCachedSessions: 0,
  })
  const checks = new WeakMap<Socket, ReturnType<Guard>>()
  const serve = async (request: IncomingMessage, response: ServerResponse): Promise<void> => {
    const denial = guard && (await checks.get(request.socket)?.().catch(cannotCheck))
    if (!denial && api.isForwarded(request.url ?? '')) {
      Object.assign(agent.options, options.renewedTls?.())
      return relay(request, response, { servers, agent, limits, api })
    }
    request.resume()
    if (denial) api.refuse(response, denial)
    else api.sendNotFound(response)
  }
  const server = createPlaintextServer(LENIENT_PARSER_OPTIONS, {
    allowedHosts,
    // Node may refuse to send a request that the parser accepted.
    serve: serializeRequests((request, response) => void serve(request, response).catch(() => response.destroy())),
    refuse: api.refuse,
  })
  const open = manageConnections(server, { max: connections })
  if (guard)
    server.on('connection', (socket: Socket) => {
      const check = guard(socket.remoteAddress ?? '')
      if (check) checks.set(socket, check)
      else socket.destroy()
    })
  const close = async (): Promise<void> => {
    const closed = new Promise((resolve) => server.close(resolve))
    open.destroy()
    await closed
    agent.destroy()
  }
  return { server, close }
}

const cannotCheck = ({ message }: Error): string => `cannot check the client's permission: ${message}`

/** The allowed etcd paths outside /v2. The others concern the etcd process, not the keys. */
const PROBES: ReadonlySet<string> = new Set(['/version', '/health'])

/** The discovery service: new tokens and the keys below a token. These paths need no decoding. */
const DISCOVERY = /^\/(?:new|[0-9a-f]{32}(?:\/\w+)*\/?)$/

/** The FleetLock reboot protocol. */
const FLEET_LOCK: ReadonlySet<string> = new Set(['/fleetlock/v1/pre-reboot', '/fleetlock/v1/steady-state'])

/**
 * Whether a raw request target (path and query) may be forwarded.
 *
 * The allowlist covers only the paths that legacy etcd clients use. The agent's certificate grants more than callers of
 * this unauthenticated listener may access, so a path must be allowed however an upstream server might interpret it.
 */
export function isForwarded(target: string): boolean {
  const [raw = ''] = target.split('?', 1)
  if (PROBES.has(raw) || FLEET_LOCK.has(raw) || DISCOVERY.test(raw)) return true
  return isBelow('/v2', raw)
}

/** Whether the path of `target` is below `base`, and stays there after decoding and normalization. */
export function isBelow(base: string, target: string): boolean {
  const [raw = ''] = target.split('?', 1)
  const isInside = (path: string) => path === base || path.startsWith(`${base}/`)
  const decoded = decode(raw)
  return isInside(raw) && (decoded === undefined || isInside(posix.normalize(decoded)))
}

/** Undefined for an invalid escape, which the server rejects with etcd's error. */
function decode(raw: string): string | undefined {
  if (/%(?![0-9a-fA-F]{2})/.test(raw)) return undefined
  return raw.replace(/%[0-9a-fA-F]{2}/g, (hex) => String.fromCharCode(Number.parseInt(hex.slice(1), 16)))
}
