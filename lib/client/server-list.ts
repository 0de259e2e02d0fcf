/**
 * Orders API servers for failover: the last one that responded first, recently failed ones last. No server is ever
 * excluded.
 */

import type { Socket } from 'node:net'
import type { buildConnector } from 'undici'
import { type Clock, systemClock } from '../time/clock.ts'

export interface ServerAddress {
  readonly host: string
  readonly port: number
  /** The TLS server name, if different from `host`. */
  readonly serverName?: string
}

export interface ServerList {
  /** A snapshot of at most `MAX_SERVERS` servers, in failover order. */
  inOrder(): readonly ServerAddress[]
  /** Replaces the list and keeps the state of the remaining servers. */
  replace(servers: readonly ServerAddress[]): void
  /** `tookMs` is how long the connection took to open. */
  recordSuccess(server: ServerAddress, tookMs?: number): void
  /** How long to wait for `server` before also trying the next. */
  fallbackDelayMs(server: ServerAddress): number
  /** Records the outcome of an attempt to connect, even if another server has won the race. */
  recordReachability(server: ServerAddress, isReachable: boolean): void
  recordFailure(server: ServerAddress): void
}

/** How long a failed server is tried last. */
const PENALTY_MS = 5_000
const MAX_SERVERS = 16
/**
 * The least is longer than a LAN handshake, but much shorter than a heartbeat. The delay grows while handshakes are
 * slow, because dialing every server would multiply the load that makes them slow. It does not grow for a server
 * that was unreachable, which would use up most of a lease renewal's timeout.
 */
const NEXT_AFTER_MS = { least: 300, most: 2_000 }

type Connector = buildConnector.connector
type Target = buildConnector.Options
type Callback = buildConnector.Callback

export function createServerList(servers: readonly ServerAddress[], clock: Clock = systemClock): ServerList {
  let known = unique(servers)
  let preferred: string | undefined
  let handshakeMs = 0
  const failures = new Map<string, number>()
  const unreachable = new Set<string>()
  const rank = (server: ServerAddress): number => {
    const key = keyOf(server)
    const failedRecently = clock.monotonicMs() - (failures.get(key) ?? Number.NEGATIVE_INFINITY) < PENALTY_MS
    if (failedRecently) return 2
    return key === preferred ? 0 : 1
  }
  return {
    inOrder: () => known.toSorted((one, other) => rank(one) - rank(other)),
    replace: (found) => {
      known = unique(found)
      const kept = new Set(known.map(keyOf))
      for (const key of failures.keys()) if (!kept.has(key)) failures.delete(key)
      for (const key of unreachable) if (!kept.has(key)) unreachable.delete(key)
    },
    fallbackDelayMs: (server) => {
      if (unreachable.has(keyOf(server))) return NEXT_AFTER_MS.least
      return Math.min(Math.max(2 * handshakeMs, NEXT_AFTER_MS.least), NEXT_AFTER_MS.most)
    },
    recordReachability: (server, isReachable) => {
      if (isReachable) unreachable.delete(keyOf(server))
      else unreachable.add(keyOf(server))
    },
    recordSuccess: (server, tookMs = 0) => {
      handshakeMs = tookMs
      preferred = keyOf(server)
      failures.delete(preferred)
    },
    recordFailure: (server) => void failures.set(keyOf(server), clock.monotonicMs()),
  }
}

function keyOf({ host, port }: ServerAddress): string {
  return `${host} ${port}`
}

function unique(servers: readonly ServerAddress[]): ServerAddress[] {
  return [...new Map(servers.map((server) => [keyOf(server), server])).values()].slice(0, MAX_SERVERS)
}

/** Connects to the first reachable server. */
export function failOver(dial: Connector, servers: ServerList): Connector {
  return (target, callback) => {
    const attempt: Attempt<Socket> = (server, onSuccess, onFailure) =>
      dial(at(server, target), (...[error, socket]: Parameters<Callback>) =>
        error ? onFailure(error) : onSuccess(socket),
      )
    new ServerRace(servers, attempt, {
      resolve: (socket) => callback(null, socket),
      reject: (error) => callback(error, null),
      discard: (socket) => socket.on('error', () => undefined).destroy(),
    }).next()
  }
}

/** Resolves with the first attempt that succeeds, or rejects with the last failure. `discard` gets later results. */
export function raceServers<T>(
  servers: ServerList,
  call: (server: ServerAddress) => Promise<T>,
  discard: (result: T) => void = () => {},
): Promise<T> {
  const attempt: Attempt<T> = (server, onSuccess, onFailure) => void call(server).then(onSuccess, onFailure)
  return new Promise((resolve, reject) => new ServerRace(servers, attempt, { resolve, reject, discard }).next())
}

type Attempt<T> = (server: ServerAddress, onSuccess: (result: T) => void, onFailure: (error: Error) => void) => void

interface RaceHandlers<T> {
  resolve(result: T): void
  reject(error: Error): void
  /** Receives the results that come after the first. */
  discard(result: T): void
}

/** Attempts are staggered rather than sequential, because a host that lost power never refuses the connection. */
class ServerRace<T> {
  readonly #servers: ServerList
  readonly #attempt: Attempt<T>
  readonly #handlers: RaceHandlers<T>
  readonly #waiting: ServerAddress[]
  #inFlight = 0
  #isSettled = false
  #timer: NodeJS.Timeout | undefined

  constructor(servers: ServerList, attempt: Attempt<T>, handlers: RaceHandlers<T>) {
    this.#servers = servers
    this.#attempt = attempt
    this.#handlers = handlers
    this.#waiting = [...servers.inOrder()]
  }

  next(): void {
    clearTimeout(this.#timer)
    const server = this.#waiting.shift()
    if (server === undefined) return
    this.#inFlight += 1
    const beganMs = performance.now()
    this.#attempt(
      server,
      (result) => this.#onSuccess(server, result, performance.now() - beganMs),
      (error) => this.#onFailure(server, error),
    )
    if (this.#isSettled || this.#waiting.length === 0) return
    this.#timer = setTimeout(() => this.next(), this.#servers.fallbackDelayMs(server))
  }

  #onFailure(server: ServerAddress, error: Error): void {
    this.#inFlight -= 1
    this.#servers.recordFailure(server)
    this.#servers.recordReachability(server, false)
    if (this.#isSettled) return
    if (this.#waiting.length > 0) this.next()
    else if (this.#inFlight === 0) this.#handlers.reject(error)
  }

  #onSuccess(server: ServerAddress, result: T, tookMs: number): void {
    this.#servers.recordReachability(server, true)
    if (this.#isSettled) {
      this.#handlers.discard(result)
      return
    }
    this.#isSettled = true
    clearTimeout(this.#timer)
    this.#servers.recordSuccess(server, tookMs)
    this.#handlers.resolve(result)
  }
}

/** Overrides the TLS server name only if the address has one. */
function at({ host, port, serverName }: ServerAddress, target: Target): Target {
  return { ...target, hostname: host, port: String(port), ...(serverName !== undefined && { servername: serverName }) }
}
