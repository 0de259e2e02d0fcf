/**
 * Client credentials. client-node's KubeConfig supports every method (certificates, tokens, exec plugins, proxies) but
 * creates a connection pool per request, so it is wrapped to use our pools.
 */
import type { RequestOptions } from 'node:https'
import { createSecureContext, type SecureContextOptions } from 'node:tls'
import { type DispatcherOptions, HttpMethod, type KubeConfig, RequestContext } from '@kubernetes/client-node'
import { Agent, buildConnector, type Dispatcher } from 'undici'
import { limiter } from '../async/limiter.ts'
import { trimEnd } from '../encoding/trim.ts'
import { scaledTimeout } from '../time/timeouts.ts'
import { markConnectFailure } from './api-error.ts'
import { loadKubeconfigFile } from './kubeconfig-file.ts'
import { failOver, type ServerAddress, type ServerList } from './server-list.ts'

export interface Access {
  readonly dispatcher: Dispatcher
  readonly headers: Readonly<Record<string, string>>
}

export interface Credentials {
  /** Scheme, host, port and path prefix, without a slash at the end. */
  readonly server: string
  /** The servers to fail over to. */
  readonly servers: ServerList | undefined
  /** Certificates and headers for a connection outside the pools. Rereads the credentials every time. */
  httpsOptions(): Promise<RequestOptions>
  /** The dispatcher and headers for requests. Credential files are reread after `maxAgeMs`. */
  access(): Promise<Access>
  /** Reports an authentication failure, so that the next call rereads the credentials. */
  invalidate(): void
  /** Uses a separate pool, because each watch holds a connection. Rereads the credentials every time. */
  watchAccess(): Promise<Access>
  /** Uses a separate pool, so that a renewal neither waits for other calls nor loses its connection when they fail. */
  leaseAccess(): Promise<Access>
  /**
   * Runs `open` when few other watches are being opened. Dozens reconnect after an outage, and all their handshakes at
   * once would delay the lease renewals, and each other beyond their timeouts.
   */
  limitWatchOpening<T>(open: () => Promise<T>): Promise<T>
  /** Reports a timeout on `dispatcher`, so that calls fail over to another server if one is known. */
  reportTimeout(dispatcher: Dispatcher): void
  /** Closes open watches and uses new connections for later calls. In-flight calls may complete. */
  reconnect(): void
  close(): Promise<void>
}

export type CredentialsSource = ({ readonly kubeconfigPath: string } | { readonly kubeconfig: KubeConfig }) & {
  /** Connections for requests, not counting watches. Default 16. */
  readonly maxConnections?: number
  /** How long credential files are cached. Default 60 000. */
  readonly maxAgeMs?: number
  /** Servers to fail over to. Defaults to the kubeconfig's server alone. */
  readonly servers?: ServerList
  /** For the TCP and TLS handshakes together. Default 3 000, scaled by the lease. */
  readonly connectTimeoutMs?: number
  /** Destroys every socket. `close` leaves those that are still connecting, which keep the process alive. */
  readonly signal?: AbortSignal
}

export const DEFAULT_CONNECTIONS = 16
const WATCHES_OPENING = 4
const MAX_AGE_MS = 60_000
const MAX_RESPONSE_BYTES = 512 * 1024 * 1024
const CONNECT_TIMEOUT_MS = 3_000
const KEEP_ALIVE_MS = 5_000
/** The disk has failed, which the process must still report, or the key was replaced and its certificate not yet. */
const KEEPS_LAST_CREDENTIALS: ReadonlySet<unknown> = new Set(['EIO', 'ERR_OSSL_X509_KEY_VALUES_MISMATCH'])

export function createCredentials(source: CredentialsSource): Credentials {
  const kubeconfig = 'kubeconfig' in source ? source.kubeconfig : loadKubeconfigFile(source.kubeconfigPath).config
  const cluster = kubeconfig.getCurrentCluster()
  if (!cluster) throw new Error('the kubeconfig names no current cluster')
  const server = trimEnd(cluster.server, '/')
  const { servers, signal, maxConnections = DEFAULT_CONNECTIONS, maxAgeMs = MAX_AGE_MS } = source
  const dialing = { servers, signal, timeoutMs: source.connectTimeoutMs ?? scaledTimeout(CONNECT_TIMEOUT_MS) }
  const limits = { connections: maxConnections, maxResponseSize: MAX_RESPONSE_BYTES }
  const [calls, leases] = [pooled(kubeconfig, limits, dialing), pooled(kubeconfig, limits, dialing)]
  const watches = pooled(kubeconfig, { bodyTimeout: 0 }, dialing)
  const known = new Map<Pool, { readonly access: Promise<Access>; readonly readAtMs: number }>()
  const accessTo = (pool: Pool): Promise<Access> => {
    const cached = known.get(pool)
    if (cached && performance.now() - cached.readAtMs <= maxAgeMs) return cached.access
    const access = pool.readAccess(server)
    known.set(pool, { access, readAtMs: performance.now() })
    return access
  }
  /** The calls in flight end by response or deadline. */
  const leave = (pool: Pool): void => {
    known.delete(pool)
    pool
      .leave()
      ?.close()
      .catch(() => {})
  }
  return {
    server,
    servers,
    httpsOptions: async () => {
      const options: RequestOptions = {}
      await kubeconfig.applyToHTTPSOptions(options)
      return options
    },
    access: () => accessTo(calls),
    leaseAccess: () => accessTo(leases),
    invalidate: () => known.clear(),
    watchAccess: () => watches.readAccess(server),
    limitWatchOpening: limiter(WATCHES_OPENING),
    reportTimeout: (dispatcher) => {
      const [first, second] = servers?.inOrder() ?? []
      const pool = [calls, leases].find((each) => each.isCurrent(dispatcher))
      if (first === undefined || second === undefined || pool === undefined) return
      servers?.recordFailure(pool.connectedTo() ?? first)
      // Each idle connection would otherwise time out another call.
      leave(calls)
      if (pool === leases) leave(leases)
    },
    reconnect: () => {
      leave(calls)
      watches
        .leave()
        ?.destroy()
        .catch(() => {})
    },
    close: async () => {
      await Promise.all([calls, leases, watches].map((pool) => pool.destroy()))
    },
  }
}

async function readAccess(kubeconfig: KubeConfig, server: string): Promise<Access> {
  const context = new RequestContext(server, HttpMethod.GET)
  await kubeconfig.applySecurityAuthentication(context)
  const dispatcher = context.getDispatcher()
  if (!dispatcher) throw new Error('the kubeconfig does not specify how to connect')
  return { dispatcher, headers: context.getHeaders() }
}

/** The part of KubeConfig that is replaced; private in its typings only. */
interface Factory {
  createDispatcherOptions(cluster: unknown, tls: object): DispatcherOptions
  createDispatcher(cluster: unknown, tls: object): Dispatcher | undefined
}

interface DialOptions {
  readonly servers: ServerList | undefined
  readonly signal: AbortSignal | undefined
  readonly timeoutMs: number
}

type Pool = ReturnType<typeof pooled>

/** A view of `kubeconfig`, which stays untouched, that keeps one pool until certificates or proxy change. */
function pooled(kubeconfig: KubeConfig, limits: Agent.Options, dialing: DialOptions) {
  const original = kubeconfig as unknown as Factory
  let pool: { readonly key: string; readonly dispatcher: Dispatcher } | undefined
  let connectedTo: ServerAddress | undefined
  const onConnected = (server: ServerAddress): void => {
    connectedTo = server
  }
  let lastTls: object = {}
  let lastHeaders: Access['headers'] | undefined
  const createDispatcher = (cluster: unknown, tls: object): Dispatcher => {
    const options = original.createDispatcherOptions(cluster, tls)
    const key = JSON.stringify(options)
    if (pool?.key === key) return pool.dispatcher
    const direct = open(options, limits, dialing, onConnected)
    // The old pool closes after its in-flight requests finish.
    pool?.dispatcher.close().catch(() => {})
    connectedTo = undefined
    lastTls = tls
    pool = { key, dispatcher: direct ?? original.createDispatcher(cluster, tls) ?? new Agent(limits) }
    return pool.dispatcher
  }
  const view = Object.assign(Object.create(kubeconfig), { createDispatcher }) as KubeConfig
  return {
    readAccess: async (server: string): Promise<Access> => {
      try {
        const access = await readAccess(view, server)
        lastHeaders = access.headers
        return access
      } catch (error) {
        if (lastHeaders === undefined || !KEEPS_LAST_CREDENTIALS.has((error as NodeJS.ErrnoException).code)) throw error
        return { dispatcher: createDispatcher(kubeconfig.getCurrentCluster(), lastTls), headers: lastHeaders }
      }
    },
    isCurrent: (dispatcher: Dispatcher) => pool?.dispatcher === dispatcher,
    /** The server of the newest connection. */
    connectedTo: () => connectedTo,
    /** Detaches the pool, which the caller must close. The next use opens a new one. */
    leave: (): Dispatcher | undefined => {
      const left = pool?.dispatcher
      pool = undefined
      return left
    },
    destroy: async (): Promise<void> => pool?.dispatcher.destroy(),
  }
}

/** Creates the pool for direct connections. Undefined for proxies, which client-node handles. */
function open(
  options: DispatcherOptions,
  limits: Agent.Options,
  { servers, signal, timeoutMs }: DialOptions,
  onConnected: (server: ServerAddress) => void,
): Dispatcher | undefined {
  if (options.type !== 'agent' && options.type !== 'none') return undefined
  const tls = options.type === 'agent' ? options.connect : {}
  // Shared, because a context per connection dominates the handshake cost and the memory of each watch.
  const secureContext = createSecureContext(tls as SecureContextOptions)
  const connect = { ...tls, secureContext, signal, timeout: timeoutMs } as buildConnector.BuildOptions
  if (servers === undefined)
    return new Agent({ ...limits, keepAliveTimeout: 30_000, connect: createConnector(connect) })
  // A watch sends nothing, so only TCP keepalive detects a server that lost power.
  const dial = createConnector({ ...connect, keepAliveInitialDelay: KEEP_ALIVE_MS })
  const recordSuccess: ServerList['recordSuccess'] = (server, tookMs) => {
    onConnected(server)
    servers.recordSuccess(server, tookMs)
  }
  return new Agent({ ...limits, keepAliveTimeout: 30_000, connect: failOver(dial, { ...servers, recordSuccess }) })
}

function createConnector(options: buildConnector.BuildOptions): buildConnector.connector {
  const dial = buildConnector(options)
  return (target, callback) =>
    dial(target, (...result: Parameters<buildConnector.Callback>) => {
      const [error] = result
      if (error) markConnectFailure(error)
      callback(...result)
    })
}
