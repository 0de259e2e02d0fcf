/** The CLI's view of the shared transport: untyped paths, kubeconfig discovery, and errors worded for a terminal. */

import type WebSocket from 'ws'
import { childController } from '../../../lib/async/abort.ts'
import { ApiError, isAuthenticationFailure, isConnectFailure } from '../../../lib/client/api-error.ts'
import type { ClientConfig } from '../../../lib/client/client-config.ts'
import { Failover, type FailoverCall, type FailoverOptions, FleetMismatchError } from '../../../lib/client/failover.ts'
import type { ServerConnection } from '../../../lib/client/server-connection.ts'
import type { ServerAddress } from '../../../lib/client/server-list.ts'
import type { RequestOptions } from '../../../lib/client/transport.ts'
import { openSocket } from '../../../lib/client/websocket.ts'
import { DIAGNOSIS_PATH } from '../../../lib/domain/diagnosis/report.ts'
import { UnreachableError } from '../../../lib/domain/operations/client/failure.ts'
import type { UserApi } from '../../../lib/domain/operations/client/session.ts'
import { scaledTimeout } from '../../../lib/time/timeouts.ts'
import { type KubeconfigChoice, kubeconfigPaths, ownServerAddresses, readCaBundle } from './kubeconfig.ts'
import { mergeKubeconfigs, readKubeconfigFile } from './kubeconfig-files.ts'
import { loadManagedKubeconfig } from './managed-kubeconfig.ts'

export { lineBatches } from '../../../lib/encoding/lines.ts'

export interface Api extends UserApi {
  /** The URL of the server in use. */
  readonly server: string
  /** In PEM format; undefined if the kubeconfig has none. */
  readonly caCertificate: string | undefined
  /** Fails over if necessary, and updates the kubeconfig. Undefined if the server is too old to list the others. */
  refreshServers(): Promise<ClientConfig | undefined>
  /** As the first call, takes only seconds during an outage. False if no server reaches its store. */
  findReadyServer(signal: AbortSignal): Promise<boolean>
  close(): Promise<void>
}

type Environment = Readonly<Record<string, string | undefined>>
/** Receives the warnings about the kubeconfig, and those of each request that has no `onWarning` of its own. */
type WarningHandler = (text: string) => void

const PONG_TIMEOUT_MS = 15_000
const NO_QUORUM =
  'Unless this computer is cut off, the fleet has no quorum: after a restart, a server answers only once most servers are running.'

/** Reads the kubeconfig, throwing if there is none. The first call connects to any healthy server of its fleet. */
export function openApi(choice: KubeconfigChoice, env: Environment, onWarning?: WarningHandler): Api {
  return createApi(loadManagedKubeconfig(kubeconfigPaths(choice, env), { onWarning }), choice.namespace, onWarning)
}

/** Like `openApi`, but uses only the kubeconfig's server, or `servers` if given, and changes no file. */
export function openPinnedApi(choice: KubeconfigChoice, env: Environment, servers?: readonly ServerAddress[]): Api {
  const paths = kubeconfigPaths(choice, env)
  const kubeconfig = mergeKubeconfigs(paths.map(readKubeconfigFile))
  return createApi({ kubeconfig, servers: servers ?? ownServerAddresses(kubeconfig, paths[0]) })
}

export function createApi(source: FailoverOptions, chosenNamespace?: string, onWarning?: WarningHandler): Api {
  const { kubeconfig } = source
  const failover = new Failover(source)
  const { namespace } = kubeconfig.getContextObject(kubeconfig.getCurrentContext()) ?? {}
  return {
    get server() {
      return failover.server
    },
    namespace: chosenNamespace || namespace || 'default',
    get caCertificate() {
      return readCaBundle(kubeconfig)
    },
    request: (method, path, options = {}) => {
      const isRepeatable = method === 'GET' || path === DIAGNOSIS_PATH
      const send = (connection: ServerConnection): ReturnType<Api['request']> => {
        const stop = options.signal ? childController(options.signal) : new AbortController()
        // A write keeps waiting, because only this server can report its outcome.
        const unsubscribe = isRepeatable ? connection.onAbandon(() => stop.abort()) : undefined
        const request = { onWarning, ...omitEmptyParameters(options), signal: stop.signal }
        return connection.transport.exchange(method, path, request).finally(() => {
          unsubscribe?.()
          stop.abort()
        })
      }
      return callServer(failover, send, { ...options, isRepeatable })
    },
    stream: (path, options) => {
      const open = async ({ transport, url }: ServerConnection): ReturnType<Api['stream']> =>
        catchStreamError(await transport.stream(path, { onWarning, ...omitEmptyParameters(options) }), (error) => {
          throw options.signal?.aborted ? error : new UnreachableError(url, error)
        })
      return callServer(failover, open, { ...options, isRepeatable: true })
    },
    // The handshake already starts the command.
    openSocket: (path, signal) =>
      callServer(failover, (connection) => openSession(connection, path, signal), { signal, isRepeatable: false }),
    refreshServers: () => callServer(failover, () => failover.check(), { isRepeatable: true }),
    findReadyServer: (signal) => findReadyServer(failover, signal),
    close: () => failover.close(),
  }
}

async function findReadyServer(failover: Failover, signal: AbortSignal): Promise<boolean> {
  try {
    return await failover.findReadyServer(signal)
  } catch (error) {
    if (error instanceof FleetMismatchError || signal.aborted) throw error
    const others = failover.urls.slice(1)
    if (others.length === 0) throw new UnreachableError(failover.server, error)
    const quorum = isAuthenticationFailure(error) ? '' : ` ${NO_QUORUM}`
    throw new UnreachableError(failover.server, error, ` Also tried ${others.join(', ')}.${quorum}`)
  }
}

/** Converts a connection's failure to `UnreachableError`. */
async function callServer<T>(
  failover: Failover,
  call: (connection: ServerConnection) => Promise<T>,
  options: FailoverCall,
): Promise<T> {
  let usedUrl: string | undefined
  try {
    return await failover.run((connection) => {
      usedUrl = connection.url
      return call(connection)
    }, options)
  } catch (error) {
    if (error instanceof ApiError || error instanceof FleetMismatchError || options.signal?.aborted) throw error
    const wasSent = usedUrl !== undefined && !isConnectFailure(error) && !isAuthenticationFailure(error)
    const others = failover.urls.slice(1)
    let detail = ''
    if (wasSent && !options.isRepeatable) detail = ' The request may have been applied, so it was not repeated.'
    else if (usedUrl === undefined && others.length > 0) detail = ` Also tried ${others.join(', ')}.`
    throw new UnreachableError(usedUrl ?? failover.server, error, detail)
  }
}

/** A session cannot move to another server. After a failover, it continues only if its own still relays it. */
async function openSession(connection: ServerConnection, path: string, signal: AbortSignal): Promise<WebSocket> {
  const socket = await openSocket(connection.credentials, path, signal)
  const unsubscribe = connection.onAbandon(() => {
    const timer = setTimeout(() => socket.terminate(), scaledTimeout(PONG_TIMEOUT_MS)).unref()
    socket.once('pong', () => clearTimeout(timer)).ping()
  })
  return socket.once('close', unsubscribe)
}

/** An empty flag, such as `-l ""`, means that the parameter is not set. */
function omitEmptyParameters<T extends RequestOptions>(options: T): T {
  return { ...options, query: Object.fromEntries(Object.entries(options.query ?? {}).filter(([, value]) => value)) }
}

async function* catchStreamError<T>(body: AsyncIterable<T>, fail: (error: unknown) => never): AsyncGenerator<T> {
  try {
    yield* body
  } catch (error) {
    fail(error)
  }
}
