/**
 * Failover for commands and the console. Agents race connections and retry in their control loops. A command has no such
 * loop, so it races a health check before its first request, and repeats the check while it runs.
 */
import { setMaxListeners } from 'node:events'
import { setImmediate } from 'node:timers/promises'
import type { KubeConfig } from '@kubernetes/client-node'
import { childController } from '../async/abort.ts'
import { retry } from '../async/retry.ts'
import { sameJson } from '../encoding/same-json.ts'
import { withDeadline } from '../time/deadline.ts'
import { COMMAND_TIMEOUT_MS, scaledTimeout } from '../time/timeouts.ts'
import { isApiError, isConnectFailure } from './api-error.ts'
import type { ClientConfig } from './client-config.ts'
import { formatServerUrl, parseServerUrl, serverOf } from './server-addresses.ts'
import { type ProbeResult, ServerConnection } from './server-connection.ts'
import { createServerList, raceServers, type ServerAddress } from './server-list.ts'

export interface FailoverOptions {
  readonly kubeconfig: KubeConfig
  /** In order of preference. Defaults to the kubeconfig's server. */
  readonly servers?: readonly ServerAddress[] | undefined
  /** The fleet that these servers belonged to. */
  readonly fleetID?: string | undefined
  /** Enables learning further servers. Called whenever the server or its response changes. Must not reject. */
  readonly onConfig?: (config: ClientConfig, connection: ServerConnection) => Promise<void>
}

export interface FailoverCall {
  /** Other calls go to a second server only if they cannot have reached the first. */
  readonly isRepeatable: boolean
  /** Limits the wait for a server. */
  readonly timeoutMs?: number | undefined
  readonly signal?: AbortSignal | undefined
}

interface RaceLimits {
  readonly timeoutMs: number
  readonly graceMs?: number
}

/** The known addresses lead to a fleet and to a restored copy of it, or to a copy alone. */
export class FleetMismatchError extends Error {
  constructor(url: string) {
    super(
      `the server at ${url} belongs to another fleet with the same CA, such as a restored copy, so the request was not sent. If it replaces the original, stop the original's servers and run "kubectl config set-cluster flotilla --server ${url}", or copy the kubeconfig from its data directory; otherwise select another server with "kubectl config use-context"`,
    )
    this.name = 'FleetMismatchError'
  }
}

const CHECK_INTERVAL_MS = 2_000
/** With a single server, a check can only learn of new ones. */
const DISCOVERY_INTERVAL_MS = 30_000
const CHECK_TIMEOUT_MS = 4_000
/** How long to wait for a ready server once an unready one has responded. */
const READY_GRACE_MS = 3_000
/** Not scaled by the lease, so that an outage is reported within 10 s. */
const QUICK_CHECK: RaceLimits = { timeoutMs: 7_000, graceMs: 2_000 }

export class Failover {
  readonly #options: FailoverOptions
  readonly #connections = new Map<string, ServerConnection>()
  readonly #closed = new AbortController()
  readonly #configured: ServerConnection
  #current: ServerConnection
  #saved: readonly ServerAddress[]
  #fleetID: string | undefined
  #config: ClientConfig | undefined
  #hasSelected: boolean
  #isReady = true
  #checking: Promise<void> | undefined
  #timer: NodeJS.Timeout | undefined

  /** Connects on the first call. */
  constructor(options: FailoverOptions) {
    this.#options = options
    this.#saved = options.servers ?? []
    this.#fleetID = options.fleetID
    this.#configured = this.#connect(this.#saved[0] ?? serverOf(options.kubeconfig))
    this.#current = this.#configured
    this.#hasSelected = options.onConfig === undefined && this.urls.length === 1
  }

  /** The URL of the server in use. */
  get server(): string {
    return this.#current.url
  }

  /** Every known address, starting with the one in use. */
  get urls(): string[] {
    return this.#listCandidates().map(formatServerUrl)
  }

  /** Runs `call` on a healthy server, or on any that responds if none is healthy. */
  async run<T>(call: (connection: ServerConnection) => Promise<T>, options: FailoverCall): Promise<T> {
    const { isRepeatable, signal, timeoutMs = scaledTimeout(COMMAND_TIMEOUT_MS) } = options
    const check = (): Promise<unknown> => withDeadline(signal, timeoutMs, () => this.check())
    if (!this.#hasSelected) await check()
    // undici releases a connection one iteration of the event loop after its response, and would open another until then.
    await setImmediate()
    let used = this.#current
    const attempt = (): Promise<T> => {
      used = this.#current
      return call(used)
    }
    const isRetryable = async (error: unknown): Promise<boolean> => {
      const isRefusal = isApiError(error) && error.code < 500
      if (isRefusal || this.urls.length === 1) return false
      const wasNotSent = isConnectFailure(error)
      // A server that is shutting down closes its listener first, and would pass the check on an open connection.
      if (wasNotSent) used.credentials.reconnect()
      try {
        if (used === this.#current) await check()
      } catch {
        // No server responds, so the call's own error is reported.
        return false
      }
      return wasNotSent || (isRepeatable && used !== this.#current)
    }
    return retry(attempt, { attempts: this.urls.length, isRetryable, signal })
  }

  /** Checks the server in use, and selects another if it fails. Rejects if none responds. */
  async check(limits?: RaceLimits): Promise<ClientConfig | undefined> {
    this.#checking ??= this.#select(limits).finally(() => {
      this.#checking = undefined
      this.#scheduleCheck()
    })
    await this.#checking
    return this.#config
  }

  /** Selects the first server without waiting out an outage. False if no server reaches its store. */
  async findReadyServer(signal: AbortSignal): Promise<boolean> {
    const limits = this.urls.length > 1 ? QUICK_CHECK : undefined
    if (!this.#hasSelected) await withDeadline(signal, scaledTimeout(COMMAND_TIMEOUT_MS), () => this.check(limits))
    return this.#isReady
  }

  async close(): Promise<void> {
    this.#closed.abort()
    clearTimeout(this.#timer)
    await Promise.all([...this.#connections.values()].map((connection) => connection.close()))
    // `onConfig` may be writing a file.
    await this.#checking?.catch(() => undefined)
  }

  /** A stream cannot distinguish a hung or isolated server from a quiet fleet. */
  #scheduleCheck(): void {
    clearTimeout(this.#timer)
    const hasAlternatives = this.urls.length > 1
    if (this.#closed.signal.aborted || (!hasAlternatives && this.#config === undefined)) return
    const intervalMs = hasAlternatives ? CHECK_INTERVAL_MS : DISCOVERY_INTERVAL_MS
    // The calls report an outage.
    this.#timer = setTimeout(() => void this.check().catch(() => undefined), intervalMs).unref()
  }

  async #select(limits: RaceLimits | undefined): Promise<void> {
    const { connection, config, isReady } = await (limits ? this.#race(limits) : this.#findServer())
    this.#isReady = isReady
    const previous = this.#current
    this.#current = connection
    if (connection !== previous) previous.abandon()
    const hasChanged = connection !== previous || !sameJson(config, this.#config)
    if (config && isReady && hasChanged && this.#options.onConfig) {
      if (this.#isOtherFleet(config)) this.#saved = []
      this.#fleetID = config.fleetID
      this.#config = config
      await this.#options.onConfig(config, connection)
    }
    this.#hasSelected = true
  }

  /** The server in use must fail its check and then lose a race, so that one lost packet interrupts no stream. */
  async #findServer(): Promise<ProbeResult> {
    if (!this.#hasSelected) return this.#race({ timeoutMs: scaledTimeout(COMMAND_TIMEOUT_MS) })
    const timeoutMs = scaledTimeout(CHECK_TIMEOUT_MS)
    const result = await this.#current.probe({ timeoutMs, signal: this.#closed.signal }).catch(() => undefined)
    return result && this.#isUsable(result) ? result : this.#race({ timeoutMs })
  }

  async #race({ timeoutMs, graceMs = scaledTimeout(READY_GRACE_MS) }: RaceLimits): Promise<ProbeResult> {
    const stop = childController(this.#closed.signal)
    setMaxListeners(0, stop.signal)
    const results: ProbeResult[] = []
    let failure: unknown
    let grace: NodeJS.Timeout | undefined
    const attempt = async (address: ServerAddress): Promise<void> => {
      const connection = this.#connect(address)
      const result = await connection.probe({ timeoutMs, signal: stop.signal }).catch((error: unknown) => {
        if (connection === this.#current) failure = error
        throw error
      })
      results.push(result)
      if (this.#isUsable(result)) return
      grace ??= setTimeout(() => stop.abort(), graceMs)
      throw new Error(`${connection.url} is not ready`)
    }
    // Without a winner, `results` has the servers that responded.
    await raceServers(createServerList(this.#listCandidates()), attempt).catch(() => undefined)
    clearTimeout(grace)
    stop.abort()
    if (results.length === 0) throw failure
    return this.#choose(results)
  }

  /** A restored fleet is accepted only at the configured address, and only if the original does not respond. */
  #choose(results: readonly ProbeResult[]): ProbeResult {
    const copies = results.filter(({ config }) => this.#isOtherFleet(config))
    const originals = results.filter((result) => !copies.includes(result))
    const restored = copies.find(({ connection }) => connection === this.#configured)
    if (restored && originals.length > 0) throw new FleetMismatchError(restored.connection.url)
    const ready = originals.find(({ isReady }) => isReady)
    const current = originals.find(({ connection }) => connection === this.#current)
    const chosen = ready ?? current ?? originals[0] ?? restored
    if (chosen === undefined) throw new FleetMismatchError(copies[0]?.connection.url ?? this.server)
    return chosen
  }

  #isUsable({ isReady, config }: ProbeResult): boolean {
    return isReady && !this.#isOtherFleet(config)
  }

  #isOtherFleet(config: ClientConfig | undefined): boolean {
    return config !== undefined && this.#fleetID !== undefined && config.fleetID !== this.#fleetID
  }

  #listCandidates(): ServerAddress[] {
    const learned = this.#config?.servers.map(({ url }) => parseServerUrl(url)) ?? []
    const all = [this.#current.address, this.#configured.address, ...this.#saved, ...learned]
    return [...createServerList(all).inOrder()]
  }

  #connect(address: ServerAddress): ServerConnection {
    const url = formatServerUrl(address)
    const connection = this.#connections.get(url) ?? new ServerConnection(this.#options.kubeconfig, address)
    this.#connections.set(url, connection)
    return connection
  }
}
