import type { IncomingMessage, ServerResponse } from 'node:http'
import { Agent } from 'node:https'
import type { AddressInfo } from 'node:net'
import { posix } from 'node:path'
import type { Logger } from 'pino'
import type { ServerList } from '../../lib/client/server-list.ts'
import type { Runnable } from '../../lib/controller/runnable.ts'
import { LENIENT, manageConnections, serializeRequests } from '../../lib/http/lenient/connections.ts'
import { createPlainServer } from '../../lib/http/serve.ts'
import { aborted, sleep, systemClock } from '../../lib/time/clock.ts'
import type { OwnTls, Renewal } from '../machine/certificate.ts'
import { listen } from '../serve/listen.ts'
import { type RelayLimits, refuseCaller, relay, sendNotFound, type Upstreams } from './relay.ts'

/** The agent's etcd v2 listeners. An address in use does not prevent the agent from running. */

export interface EtcdV2Settings extends Pick<ForwardOptions, 'allowedHosts' | 'tls' | 'followTls'> {
  /** The addresses for local clients. Several are needed to serve containers as well. */
  readonly listen: readonly { readonly host: string; readonly port: number }[]
  readonly servers: ServerList
}

interface EtcdV2Options extends EtcdV2Settings {
  readonly log: Logger
  /** Delay before retrying an unavailable address. Defaults to 10,000. */
  readonly retryMs?: number
}

const RETRY_MS = 10_000

export function etcdV2Forwards(options: EtcdV2Options): Runnable[] {
  const { listen, log, retryMs = RETRY_MS, ...shared } = options
  return listen.map((address) => listener({ ...address, ...shared }, log, retryMs))
}

function listener(options: ForwardOptions, log: Logger, retryMs: number): Runnable {
  const { host, port } = options
  return {
    name: `etcd v2 on ${host}:${port}`,
    start: async (signal) => {
      const forward = await openWithRetries(options, { log, retryMs, signal })
      await aborted(signal)
      await forward?.close()
    },
  }
}

interface Retrying {
  readonly log: Logger
  readonly retryMs: number
  readonly signal: AbortSignal
}

/** The address may be in use, or its bridge may come up later. Returns undefined if `signal` aborts first. */
async function openWithRetries(
  options: ForwardOptions,
  { log, retryMs, signal }: Retrying,
): Promise<Forward | undefined> {
  const { host, port } = options
  let lastLogged = ''
  while (!signal.aborted) {
    try {
      const forward = await forwardEtcdV2(options)
      log.info({ host, port: forward.port }, 'serving etcd v2')
      return forward
    } catch (error) {
      const why = (error as NodeJS.ErrnoException).code ?? String(error)
      if (why !== lastLogged) log.warn({ host, port, err: error }, 'cannot listen for etcd v2 clients; retrying')
      lastLogged = why
    }
    await sleep(systemClock, retryMs, signal)
  }
  return undefined
}

/**
 * Serves the etcd v2 API over plain HTTP on 127.0.0.1:4001, as on CoreOS hosts, and forwards requests to the API
 * servers over TLS with the machine's certificate.
 */

interface ForwardOptions {
  readonly host: string
  /** 0 is any free port. */
  readonly port: number
  readonly servers: ServerList
  /** PEM: the machine's certificate and key, and the CA for verifying servers. */
  readonly tls: OwnTls
  /** Subscribes to renewals of `tls`. */
  readonly followTls?: Renewal['follow']
  readonly limits?: Partial<ForwardLimits>
  /** Additional host names that local clients may use. */
  readonly allowedHosts?: readonly string[]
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

const LIMITS: ForwardLimits = { connections: 1_024, connectMs: 2_000, headMs: 15_000 }
/** Shorter than the servers' idle timeout, so that a server does not close a connection that is about to be reused. */
const IDLE_UPSTREAM_MS = 4_000
const MAX_IDLE_UPSTREAM = 32
/** Resolves once listening. Rejects with the system error if the address is unavailable. */
export async function forwardEtcdV2(options: ForwardOptions): Promise<Forward> {
  const { host, port, servers, tls, allowedHosts = [] } = options
  const { connections, ...limits } = { ...LIMITS, ...options.limits }
  const agent = new Agent({
    ...tls,
    keepAlive: true,
    timeout: IDLE_UPSTREAM_MS,
    maxFreeSockets: MAX_IDLE_UPSTREAM,
    // No TLS session resumption: every connection must present the current certificate.
    maxCachedSessions: 0,
  })
  options.followTls?.((renewed) => Object.assign(agent.options, renewed))
  const server = createPlainServer(LENIENT, {
    allowedHosts: [host, ...allowedHosts],
    serve: serializeRequests((request, response) => void serve(request, response, { servers, agent, limits })),
    refuse: refuseCaller,
  })
  const open = manageConnections(server, { max: connections })
  await listen(server, host, port)
  return {
    port: (server.address() as AddressInfo).port,
    close: async () => {
      const closed = new Promise((resolve) => server.close(resolve))
      open.destroy()
      await closed
      agent.destroy()
    },
  }
}

/** Never rejects. */
async function serve(request: IncomingMessage, response: ServerResponse, upstreams: Upstreams): Promise<void> {
  if (isForwarded(request.url ?? '')) {
    // Node may refuse to send a request that the parser accepted.
    await relay(request, response, upstreams).catch(() => response.destroy())
    return
  }
  request.resume()
  sendNotFound(response)
}

/**
 * The allowlist covers only the paths that legacy etcd clients use. The agent's certificate grants more than callers of
 * this unauthenticated listener may access, so a path must be allowed however an upstream server might interpret it.
 */

/** The allowed etcd paths outside /v2. The others concern the etcd process, not the keys. */
const PROBES: ReadonlySet<string> = new Set(['/version', '/health'])

/** The discovery service: new tokens and the keys below a token. These paths need no decoding. */
const DISCOVERY = /^\/(?:new|[0-9a-f]{32}(?:\/\w+)*\/?)$/

/** The FleetLock reboot protocol. */
const FLEET_LOCK: ReadonlySet<string> = new Set(['/fleetlock/v1/pre-reboot', '/fleetlock/v1/steady-state'])

/** Whether a raw request target (path and query) may be forwarded. */
export function isForwarded(target: string): boolean {
  const [raw = ''] = target.split('?', 1)
  if (PROBES.has(raw) || FLEET_LOCK.has(raw) || DISCOVERY.test(raw)) return true
  if (!isBelowV2(raw)) return false
  const decoded = decode(raw)
  // Reject paths that leave /v2 after decoding or normalization.
  return decoded === undefined || isBelowV2(posix.normalize(decoded))
}

function isBelowV2(path: string): boolean {
  return path === '/v2' || path.startsWith('/v2/')
}

/** Undefined for an invalid escape, which the server rejects with etcd's error. */
function decode(raw: string): string | undefined {
  if (/%(?![0-9a-fA-F]{2})/.test(raw)) return undefined
  return raw.replace(/%[0-9a-fA-F]{2}/g, (hex) => String.fromCharCode(Number.parseInt(hex.slice(1), 16)))
}
