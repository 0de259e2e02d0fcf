/**
 * Who we are towards the API server. client-node's KubeConfig knows every way of saying so (certificates, tokens, exec
 * plug-ins, proxies), but it makes a new connection pool for every request, so a view of it with our pools is used.
 */
import { createSecureContext, type SecureContextOptions } from 'node:tls'
import { type DispatcherOptions, HttpMethod, KubeConfig, RequestContext } from '@kubernetes/client-node'
import { Agent, buildConnector, type Dispatcher } from 'undici'
import { failOver, type ServerList } from './server-list.ts'
import { scaledTimeout } from './timeouts.ts'
import { trimEnd } from './trim.ts'

export interface Access {
  readonly dispatcher: Dispatcher
  readonly headers: Readonly<Record<string, string>>
}

export interface Credentials {
  /** Scheme, host, port and path prefix, without a slash at the end. */
  readonly server: string
  /** What to send requests with; read again from the kubeconfig's files once a minute, unless told otherwise. */
  access(): Promise<Access>
  /** The server did not accept us: read them again with the next call. */
  refused(): void
  /** For a watch: with pools of its own, since every watch keeps a connection; read anew for each. */
  watchAccess(): Promise<Access>
  /** Nothing came back in time from where `dispatcher` is connected: where other servers are known, calls go to them. */
  silent(dispatcher: Dispatcher): void
  /** Open watches end, and whatever comes next connects anew; calls in flight may still be answered. */
  reconnect(): void
  close(): Promise<void>
}

export type CredentialsSource = ({ readonly kubeconfigPath: string } | { readonly kubeconfig: KubeConfig }) & {
  /** Connections for requests, 16 unless given; each open watch has one more of its own. */
  readonly maxConnections?: number
  /** How old what was read from the kubeconfig's files may be; 60 000 unless given. */
  readonly maxAgeMs?: number
  /** Where else the API is; only the kubeconfig's server unless given. */
  readonly servers?: ServerList
  /** For the TCP and TLS handshakes together. Default 3 000, scaled by the lease. */
  readonly connectTimeoutMs?: number
}

const MAX_AGE_MS = 60_000
const MAX_RESPONSE_BYTES = 512 * 1024 * 1024
const CONNECT_TIMEOUT_MS = 3_000
const KEEP_ALIVE_MS = 5_000

export function createCredentials(source: CredentialsSource): Credentials {
  const kubeconfig = 'kubeconfig' in source ? source.kubeconfig : load(source.kubeconfigPath)
  const cluster = kubeconfig.getCurrentCluster()
  if (!cluster) throw new Error('the kubeconfig names no current cluster')
  const server = trimEnd(cluster.server, '/')
  const { servers, maxConnections = 16, maxAgeMs = MAX_AGE_MS } = source
  const dialing = { servers, timeoutMs: source.connectTimeoutMs ?? scaledTimeout(CONNECT_TIMEOUT_MS) }
  const calls = pooled(kubeconfig, { connections: maxConnections, maxResponseSize: MAX_RESPONSE_BYTES }, dialing)
  const watches = pooled(kubeconfig, { bodyTimeout: 0 }, dialing)
  let known: { readonly access: Promise<Access>; readonly readAtMs: number } | undefined
  return {
    server,
    access: () => {
      if (!known || performance.now() - known.readAtMs > maxAgeMs)
        known = { access: readAccess(calls.kubeconfig, server), readAtMs: performance.now() }
      return known.access
    },
    refused: () => {
      known = undefined
    },
    watchAccess: () => readAccess(watches.kubeconfig, server),
    silent: (dispatcher) => {
      const [first, second] = servers?.inOrder() ?? []
      if (first === undefined || second === undefined || !calls.isCurrent(dispatcher)) return
      servers?.failed(first)
      known = undefined
      // Its idle connections would each cost another call its deadline.
      calls
        .leave()
        ?.close()
        .catch(() => {})
    },
    reconnect: () => {
      known = undefined
      // Calls go on to their answer or their deadline; a watch has neither.
      calls
        .leave()
        ?.close()
        .catch(() => {})
      watches
        .leave()
        ?.destroy()
        .catch(() => {})
    },
    close: async () => {
      await Promise.all([calls.destroy(), watches.destroy()])
    },
  }
}

function load(path: string): KubeConfig {
  const kubeconfig = new KubeConfig()
  kubeconfig.loadFromFile(path)
  return kubeconfig
}

async function readAccess(kubeconfig: KubeConfig, server: string): Promise<Access> {
  const context = new RequestContext(server, HttpMethod.GET)
  await kubeconfig.applySecurityAuthentication(context)
  const dispatcher = context.getDispatcher()
  if (!dispatcher) throw new Error('the kubeconfig gave no way to connect')
  return { dispatcher, headers: context.getHeaders() }
}

/** The part of KubeConfig that is replaced; private in its typings only. */
interface Factory {
  createDispatcherOptions(cluster: unknown, tls: object): DispatcherOptions
  createDispatcher(cluster: unknown, tls: object): Dispatcher | undefined
}

interface Dialing {
  readonly servers: ServerList | undefined
  readonly timeoutMs: number
}

/** A view of `kubeconfig`, which stays untouched, that keeps one pool until certificates or proxy change. */
function pooled(kubeconfig: KubeConfig, limits: Agent.Options, dialing: Dialing) {
  const original = kubeconfig as unknown as Factory
  let pool: { readonly key: string; readonly dispatcher: Dispatcher } | undefined
  const createDispatcher: Factory['createDispatcher'] = (cluster, tls) => {
    const options = original.createDispatcherOptions(cluster, tls)
    const key = JSON.stringify(options)
    if (pool?.key === key) return pool.dispatcher
    // What is in flight on the old pool ends there; it closes behind the last one.
    pool?.dispatcher.close().catch(() => {})
    pool = {
      key,
      dispatcher: open(options, limits, dialing) ?? original.createDispatcher(cluster, tls) ?? new Agent(limits),
    }
    return pool.dispatcher
  }
  return {
    kubeconfig: Object.assign(Object.create(kubeconfig), { createDispatcher }) as KubeConfig,
    isCurrent: (dispatcher: Dispatcher) => pool?.dispatcher === dispatcher,
    /** The next use opens another pool; what becomes of this one is the caller's. */
    leave: (): Dispatcher | undefined => {
      const left = pool?.dispatcher
      pool = undefined
      return left
    },
    destroy: async (): Promise<void> => pool?.dispatcher.destroy(),
  }
}

/** Our own pool where the way is direct; undefined for proxies, which client-node builds itself. */
function open(
  options: DispatcherOptions,
  limits: Agent.Options,
  { servers, timeoutMs }: Dialing,
): Dispatcher | undefined {
  if (options.type !== 'agent' && options.type !== 'none') return undefined
  const tls = options.type === 'agent' ? options.connect : {}
  // Made anew for each connection it is most of a handshake's work, and memory that two dozen watches keep.
  const secureContext = createSecureContext(tls as SecureContextOptions)
  const connect = { ...tls, secureContext, timeout: timeoutMs } as buildConnector.BuildOptions
  if (servers === undefined) return new Agent({ ...limits, keepAliveTimeout: 30_000, connect })
  // A watch says nothing by itself: only TCP finds out that its server lost power.
  const dial = buildConnector({ ...connect, keepAliveInitialDelay: KEEP_ALIVE_MS })
  return new Agent({ ...limits, keepAliveTimeout: 30_000, connect: failOver(dial, servers) })
}
