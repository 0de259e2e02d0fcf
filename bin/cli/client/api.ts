/** The CLI's view of the shared transport: untyped paths, kubeconfig discovery, and errors worded for a terminal. */
import { readFileSync } from 'node:fs'
import { KubeConfig } from '@kubernetes/client-node'
import { ApiError, type Cause, explainUnreachable } from '../../../lib/client/api-error.ts'
import { createCredentials } from '../../../lib/client/credentials.ts'
import { createServerList, type ServerAddress } from '../../../lib/client/server-list.ts'
import { createTransport, type RequestOptions, type Requests, type Transport } from '../../../lib/client/transport.ts'
import { openSocket, type Sockets } from '../../../lib/client/websocket.ts'
import { parseJson, toJson } from '../../../lib/encoding/json.ts'
import { isInstalled } from '../../../lib/os/installation.ts'
import { COMMAND_TIMEOUT_MS, scaledTimeout } from '../../../lib/time/timeouts.ts'
import { errorMessage } from '../../../lib/util/errors.ts'
import { agentServerAddresses, type KubeconfigChoice, kubeconfigPaths, ownServerAddresses } from './kubeconfig.ts'

export { lineBatches } from '../../../lib/encoding/lines.ts'

/** Calls reject with `ApiError`, `UnreachableError` or the signal's reason. */
export interface Api extends Requests, Sockets, Pick<Transport, 'stream'> {
  readonly server: string
  /** The namespace of the kubeconfig's context. */
  readonly namespace: string
  /** In PEM format; undefined if the kubeconfig has none. */
  readonly caCertificate: string | undefined
  close(): Promise<void>
}

/** Reads the kubeconfig, throwing if there is none. Connects on the first call, to `servers` if given. */
export function openApi(
  choice: KubeconfigChoice,
  env: Readonly<Record<string, string | undefined>>,
  servers?: readonly ServerAddress[],
): Api {
  const paths = kubeconfigPaths(choice, env)
  const kubeconfig = readKubeconfigs(paths)
  const addresses = servers ?? agentServerAddresses(kubeconfig, paths[0]) ?? ownServerAddresses(kubeconfig, paths[0])
  const timeoutMs = scaledTimeout(COMMAND_TIMEOUT_MS)
  const credentials = createCredentials({
    kubeconfig,
    connectTimeoutMs: timeoutMs,
    ...(addresses && { servers: createServerList(addresses) }),
  })
  const transport = createTransport(credentials, 'flotilla-cli', {
    timeoutMs,
    // Commands reconnect their own streams.
    silenceMs: Number.POSITIVE_INFINITY,
    // Preserves 64-bit integers in users' objects.
    json: { parse: parseJson, stringify: toJson },
  })
  const failure =
    (signal: AbortSignal | undefined) =>
    (error: unknown): never => {
      throw error instanceof ApiError || signal?.aborted ? error : new UnreachableError(credentials.server, error)
    }
  const { namespace } = kubeconfig.getContextObject(kubeconfig.getCurrentContext()) ?? {}
  return {
    server: credentials.server,
    namespace: namespace || 'default',
    caCertificate: caOf(kubeconfig),
    request: (method, path, options = {}) =>
      transport.exchange(method, path, omitEmptyParameters(options)).catch(failure(options.signal)),
    stream: async (path, options) => {
      const fail = failure(options.signal)
      return catchStreamError(await transport.stream(path, omitEmptyParameters(options)).catch(fail), fail)
    },
    openSocket: (path, signal) => openSocket(credentials, path, signal).catch(failure(signal)),
    close: () => credentials.close(),
  }
}

function caOf(kubeconfig: KubeConfig): string | undefined {
  const { caData, caFile } = kubeconfig.getCurrentCluster() ?? {}
  if (caData) return Buffer.from(caData, 'base64').toString()
  return caFile ? readFileSync(caFile, 'utf8') : undefined
}

/** Merges kubeconfig files. Throws if one is unreadable. */
export function readKubeconfigs([first, ...others]: readonly [string, ...string[]]): KubeConfig {
  const read = (path: string): KubeConfig => {
    const kubeconfig = new KubeConfig()
    try {
      kubeconfig.loadFromFile(path)
    } catch (cause) {
      throw new Error(`cannot read the kubeconfig ${path}: ${errorMessage(cause)}`, { cause })
    }
    return kubeconfig
  }
  const kubeconfig = read(first)
  // The first file that names a current context wins, as with kubectl.
  for (const path of others) kubeconfig.mergeConfig(read(path), kubeconfig.getCurrentContext() !== undefined)
  return kubeconfig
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

/** The server is down, has no route, or is not the one that the kubeconfig trusts. */
export class UnreachableError extends Error {
  constructor(server: string, cause: unknown) {
    const isLocalFleet = /^https?:\/\/(?:127\.|localhost|\[::1\])/.test(server) && !isInstalled()
    super(explainUnreachable(server, cause, isLocalFleet ? 'Is "flotilla up" running?' : undefined), { cause })
    this.name = 'UnreachableError'
  }
}

interface StatusLike {
  readonly details?: { readonly name?: string; readonly kind?: string; readonly causes?: readonly Cause[] }
}

/** Formats an error for a terminal, in kubectl's format if it came from the server. */
export function describeFailure(error: unknown): string {
  if (error instanceof ApiError) return describeRefusal(error)
  if (error instanceof UnreachableError) return error.message
  return `error: ${errorMessage(error)}`
}

function describeRefusal(error: ApiError): string {
  if (error.code === 401)
    return 'error: the server rejected this kubeconfig (Unauthorized); use the one in its data directory'
  const { details } = (error.status ?? {}) as StatusLike
  const causes = details?.causes ?? []
  if (error.reason === 'Invalid' && details?.kind && causes.length > 0) {
    const lines = causes.map(({ field, message }) => `* ${field ? `${field}: ` : ''}${message ?? ''}`)
    return [`The ${details.kind} "${details.name ?? ''}" is invalid:`, ...lines].join('\n')
  }
  return `Error from server${error.reason ? ` (${error.reason})` : ''}: ${error.message}`
}
