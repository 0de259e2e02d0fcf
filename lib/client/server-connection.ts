/** A command's connections to one API server. */
import { setMaxListeners } from 'node:events'
import type { Cluster, KubeConfig } from '@kubernetes/client-node'
import { parseJson, toJson } from '../encoding/json.ts'
import { sameJson } from '../encoding/same-json.ts'
import { COMMAND_TIMEOUT_MS, scaledTimeout } from '../time/timeouts.ts'
import { isApiError } from './api-error.ts'
import { CLIENT_CONFIG_PATH, type ClientConfig, COMMAND_USER_AGENT } from './client-config.ts'
import { type Credentials, createCredentials } from './credentials.ts'
import { formatServerUrl, serverOf } from './server-addresses.ts'
import type { ServerAddress } from './server-list.ts'
import { createTransport, type Transport } from './transport.ts'

export interface ProbeResult {
  readonly connection: ServerConnection
  readonly isReady: boolean
  /** Undefined if the server responded with an error. */
  readonly config?: ClientConfig
}

export class ServerConnection {
  readonly address: ServerAddress
  readonly credentials: Credentials
  readonly transport: Transport
  readonly #closed = new AbortController()
  readonly #abandonListeners = new Set<() => void>()

  constructor(kubeconfig: KubeConfig, address: ServerAddress) {
    const timeoutMs = scaledTimeout(COMMAND_TIMEOUT_MS)
    const { signal } = this.#closed
    setMaxListeners(0, signal)
    this.address = address
    this.credentials = createCredentials({
      kubeconfig: withServer(kubeconfig, address),
      connectTimeoutMs: timeoutMs,
      signal,
    })
    this.transport = createTransport(this.credentials, COMMAND_USER_AGENT, {
      timeoutMs,
      // Commands reconnect their own streams.
      silenceMs: Number.POSITIVE_INFINITY,
      // Preserves 64-bit integers in users' objects.
      json: { parse: parseJson, stringify: toJson },
    })
  }

  get url(): string {
    return this.credentials.server
  }

  /** Rejects if the server does not respond. */
  async probe(options: { readonly timeoutMs: number; readonly signal: AbortSignal }): Promise<ProbeResult> {
    try {
      const config = await this.transport.request<ClientConfig>('GET', CLIENT_CONFIG_PATH, options)
      return { connection: this, isReady: config.isReady, config }
    } catch (error) {
      if (!isApiError(error)) throw error
      // Releases up to 0.3.0 lack the path.
      return { connection: this, isReady: isApiError(error, 403, 404) }
    }
  }

  /** Returns a function that removes the listener. */
  onAbandon(listener: () => void): () => void {
    this.#abandonListeners.add(listener)
    return () => this.#abandonListeners.delete(listener)
  }

  /** Interrupts the streams, because another server has taken over. */
  abandon(): void {
    this.credentials.reconnect()
    for (const listener of this.#abandonListeners) listener()
  }

  async close(): Promise<void> {
    await this.credentials.close()
    this.#closed.abort()
  }
}

/** A view of `kubeconfig` with the same credentials and proxy. */
function withServer(kubeconfig: KubeConfig, address: ServerAddress): KubeConfig {
  if (sameJson(address, serverOf(kubeconfig))) return kubeconfig
  const override = { server: formatServerUrl(address), tlsServerName: address.serverName }
  const getCurrentCluster = (): Cluster => ({ ...kubeconfig.getCurrentCluster(), ...override }) as Cluster
  // client-node caches its agents, with their TLS server names, by the name of the cluster.
  return Object.assign(Object.create(kubeconfig), { getCurrentCluster, agentCache: new Map() })
}
