/**
 * Failover between etcd members. All callers share one current endpoint, and any failed call advances it.
 *
 * A request that may have been sent is retried only if it is idempotent. One that was certainly not processed (no
 * connection, no leader) is always retried on the next endpoint. An election triggers the retries at once.
 *
 * A shutdown waits for many calls in sequence. During one, an outage is therefore waited out for one call timeout in
 * total. After that, each call gets a single attempt, until etcd responds again.
 */

import { setTimeout as delay } from 'node:timers/promises'
import type { ServiceError } from '@grpc/grpc-js'
import type { Logger } from 'pino'
import { scaledTimeout } from '../../../lib/time/timeouts.ts'
import { UnavailableError, UnknownOutcomeError } from '../store.ts'
import { ElectionMonitor, LeaderChangedError, type PendingCall, rejectOnElection } from './elections.ts'
import { type CallLimits, createEndpoint, type Endpoint, type EtcdTls } from './endpoint.ts'
import {
  classifyError,
  type ErrorOutcome,
  extractConnectError,
  isCompacted,
  isFutureRevision,
  toStoreError,
} from './errors.ts'
import type { EtcdResponse, StatusResponse } from './messages.ts'

export interface Timeouts {
  /** Timeout of one attempt on one member. */
  readonly attemptMs: number
  /** Timeout of all attempts of a call. */
  readonly callMs: number
}

export const DEFAULT_TIMEOUTS: Timeouts = { attemptMs: 3_000, callMs: 10_000 }

export interface EndpointsOptions {
  readonly urls: readonly string[]
  readonly tls?: EtcdTls
  readonly timeouts?: Timeouts
  readonly log?: Pick<Logger, 'info' | 'warn'> | undefined
  /** Aborts when the server begins to shut down. */
  readonly shutdown?: AbortSignal | undefined
}

export interface CallOptions {
  /** Whether the request is idempotent. */
  readonly isIdempotent: boolean
  /** The request modifies data, so a missing response must be reported as an unknown outcome. */
  readonly writes?: boolean
  /** Runs before a request that may have been committed is sent again, and cancels the call by rejecting. */
  readonly beforeRetry?: (timeoutMs: number) => Promise<void>
  readonly signal?: AbortSignal | undefined
}

type Method = Parameters<Endpoint['call']>[0]

const RETRY_MS = 50

export class Endpoints {
  readonly timeouts: Timeouts
  readonly #tls: EtcdTls
  #all: readonly Endpoint[]
  readonly #log: EndpointsOptions['log']
  readonly #shutdown: AbortSignal | undefined
  readonly #probes = new Map<Endpoint, Promise<unknown>>()
  /** The last failure of each endpoint. */
  readonly #lastFailures = new Map<Endpoint, string>()
  readonly #failoverListeners = new Set<(left: Endpoint) => void>()
  /** Endpoints whose last response had a different cluster ID than the first response. */
  readonly #inOtherCluster = new Set<Endpoint>()
  readonly #elections: ElectionMonitor
  readonly #onResponse = new Set<() => void>()
  /** When an endpoint first failed. Undefined once any has served a request. */
  #failingSinceMs: number | undefined
  #currentIndex = 0
  #clusterId: string | undefined
  #closed = false

  constructor({ urls, tls = {}, timeouts = DEFAULT_TIMEOUTS, log, shutdown }: EndpointsOptions) {
    if (urls.length === 0) throw new Error('no etcd endpoint was given')
    this.#tls = tls
    this.#all = urls.map((url) => createEndpoint(url, tls))
    this.timeouts = { attemptMs: scaledTimeout(timeouts.attemptMs), callMs: scaledTimeout(timeouts.callMs) }
    this.#log = log
    this.#shutdown = shutdown
    this.#elections = new ElectionMonitor({
      members: () => (this.#closed ? [] : this.#all),
      pollTimeoutMs: this.timeouts.attemptMs,
      isSameCluster: ({ header }) => header?.cluster_id === this.#clusterId,
      onElected: (member) => this.#switchTo(member, 'etcd has elected a new leader'),
    })
  }

  get current(): Endpoint {
    return this.#all[this.#currentIndex] as Endpoint
  }

  /** Calls `listener` on every failover, until the returned function is called. */
  onFailover(listener: (left: Endpoint) => void): () => void {
    this.#failoverListeners.add(listener)
    return () => this.#failoverListeners.delete(listener)
  }

  /** Replaces the endpoint list. Keeps the current endpoint if it is listed, and lets calls in flight finish. */
  update(urls: readonly string[]): void {
    if (this.#closed || urls.length === 0) return
    const { current } = this
    const known = new Map(this.#all.map((each) => [each.url, each]))
    const removed = this.#all.filter(({ url }) => !urls.includes(url))
    this.#all = urls.map((url) => known.get(url) ?? createEndpoint(url, this.#tls))
    this.#currentIndex = Math.max(0, this.#all.indexOf(current))
    for (const endpoint of removed) {
      this.#lastFailures.delete(endpoint)
      setTimeout(() => endpoint.close(), this.timeouts.callMs).unref()
    }
    if (this.current !== current) for (const listener of this.#failoverListeners) listener(current)
  }

  /** Records a failure of `endpoint` and, if it is current, fails over to the next one, preferably a responsive one. */
  failOver(endpoint: Endpoint, why: string): void {
    this.#lastFailures.set(endpoint, why)
    if (endpoint !== this.current) return
    const others = [...this.#all.slice(this.#currentIndex + 1), ...this.#all.slice(0, this.#currentIndex)]
    const responsive = others.find((other) => this.#elections.isResponsive(other))
    // On a busy host, no poll may be recent. The polls still connect to every member that is reachable.
    const connected = others.find((other) => other.connected)
    this.#switchTo(responsive ?? connected ?? others[0] ?? endpoint, why)
    this.#failingSinceMs ??= performance.now()
  }

  /** During an outage, waits until a request succeeds, for at most `timeoutMs`. */
  async recovered(timeoutMs: number): Promise<void> {
    if (this.#failingSinceMs === undefined || this.#closed) return
    await new Promise<void>((resolve) => {
      const done = () => {
        clearTimeout(timer)
        this.#onResponse.delete(done)
        resolve()
      }
      const timer = setTimeout(done, timeoutMs)
      this.#onResponse.add(done)
    })
  }

  #switchTo(endpoint: Endpoint, why: string): void {
    const [left, at] = [this.current, this.#all.indexOf(endpoint)]
    if (endpoint === left || at < 0) return
    this.#currentIndex = at
    // Without a quorum, calls cycle through the endpoints. Only the first failover is logged.
    if (this.#failingSinceMs === undefined)
      this.#log?.warn({ left: left.url, now: endpoint.url, why }, 'failing over to the next etcd endpoint')
    for (const listener of this.#failoverListeners) listener(left)
  }

  /** True if every endpoint has a new cluster ID, which means that the cluster was recreated at the same addresses. */
  get isClusterReplaced(): boolean {
    return this.#all.every((endpoint) => this.#inOtherCluster.has(endpoint))
  }

  /** Throws UnavailableError if a response has a different cluster ID than the first response. */
  check(endpoint: Endpoint, response: EtcdResponse): void {
    const id = response.header?.cluster_id
    if (id === undefined || id === '0') return
    this.#clusterId ??= id
    this.#inOtherCluster.delete(endpoint)
    if (id === this.#clusterId) {
      this.#elections.observe(endpoint, response)
      this.#failingSinceMs = undefined
      for (const listener of this.#onResponse) listener()
      return
    }
    this.#inOtherCluster.add(endpoint)
    const why = `it belongs to another etcd cluster (id ${id}) than the other endpoints (id ${this.#clusterId})`
    this.failOver(endpoint, why)
    throw new UnavailableError(`${endpoint.url}: ${why}`)
  }

  /**
   * Rejects with `UnavailableError` (`UnknownOutcomeError` or `NoSpaceError` if the request may have been committed),
   * `InvalidTransactionError`, the signal's reason, or grpc-js' own error for a compacted or future revision.
   */
  async call<T extends EtcdResponse>(method: Method, request: object, options: CallOptions): Promise<T> {
    const call = this.#elections.begin()
    try {
      return await this.#retry<T>(call, method, request, options)
    } finally {
      this.#elections.end(call)
    }
  }

  async #retry<T extends EtcdResponse>(
    call: PendingCall,
    method: Method,
    request: object,
    options: CallOptions,
  ): Promise<T> {
    const { signal, writes, isIdempotent, beforeRetry } = options
    const leftMs = () => call.startedMs + this.timeouts.callMs - performance.now()
    let sent = false
    for (let tries = 1; ; tries++) {
      if (sent) await beforeRetry?.(leftMs())
      if (this.#closed) throw asUnknownOutcome(new UnavailableError('the store is closed'), sent && writes)
      signal?.throwIfAborted()
      const endpoint = this.current
      const timeoutMs = Math.min(this.timeouts.attemptMs, leftMs())
      if (timeoutMs <= 0) throw asUnknownOutcome(new UnavailableError(this.#unreachableMessage()), sent && writes)
      try {
        const answer = await this.#attempt<T>(call, endpoint, method, request, { timeoutMs, signal, isIdempotent })
        if (answer !== undefined) return answer
      } catch (error) {
        sent = this.#classifyFailure(endpoint, error, options, sent) === 'unknown' || sent
      }
      if (!this.#mayRetry()) throw asUnknownOutcome(new UnavailableError(this.#unreachableMessage()), sent && writes)
      if (tries % this.#all.length === 0) await delay(RETRY_MS)
    }
  }

  #mayRetry(): boolean {
    if (!this.#shutdown?.aborted || this.#failingSinceMs === undefined) return true
    const outageMs = performance.now() - this.#failingSinceMs
    return outageMs < this.timeouts.callMs
  }

  close(): void {
    this.#closed = true
    for (const listener of this.#onResponse) listener()
    for (const endpoint of this.#all) endpoint.close()
  }

  /** Returns undefined if an election came before the request was sent, so that any call may start over. */
  async #attempt<T extends EtcdResponse>(
    call: PendingCall,
    endpoint: Endpoint,
    method: Method,
    request: object,
    limits: CallLimits & Pick<CallOptions, 'isIdempotent'>,
  ): Promise<T | undefined> {
    try {
      if (!endpoint.connected) await rejectOnElection(call, abortable(this.#connect(endpoint), limits.signal))
    } catch (error) {
      if (error instanceof LeaderChangedError) return undefined
      throw error
    }
    const attempt = endpoint.call<T>(method, request, limits)
    const answer = await (limits.isIdempotent ? rejectOnElection(call, attempt) : attempt)
    this.check(endpoint, answer)
    return answer
  }

  /** Returns if the call may be retried; otherwise throws the error for the caller. */
  #classifyFailure(
    endpoint: Endpoint,
    error: unknown,
    { isIdempotent, writes, signal }: CallOptions,
    sent: boolean,
  ): ErrorOutcome {
    if (error instanceof LeaderChangedError) return 'unknown'
    if (signal?.aborted || isCompacted(error) || isFutureRevision(error)) throw error
    if (error instanceof UnavailableError) throw asUnknownOutcome(error, sent && writes)
    const failure = error as ServiceError
    if (failure.code === undefined) throw error
    const outcome = (failure as { fate?: ErrorOutcome }).fate ?? classifyError(failure)
    if (outcome === 'refused' || outcome === 'decided') throw asUnknownOutcome(toStoreError(failure), sent && writes)
    this.failOver(endpoint, failure.details)
    if (outcome === 'unknown' && !isIdempotent)
      throw asUnknownOutcome(
        new UnavailableError(`${endpoint.url} is not responding: ${extractConnectError(failure.details)}`),
        writes,
      )
    return outcome
  }

  /** Connects with a shared probe first, so that a connection failure is known to precede the real request. */
  async #connect(endpoint: Endpoint): Promise<void> {
    let probe = this.#probes.get(endpoint)
    if (probe === undefined) {
      probe = endpoint.call<StatusResponse>('Maintenance.Status', {}, { timeoutMs: this.timeouts.attemptMs })
      this.#probes.set(endpoint, probe)
      probe.catch(() => undefined).finally(() => this.#probes.delete(endpoint))
    }
    await probe.catch((error: ServiceError) => {
      // A rejection proves that the member is reachable.
      if (classifyError(error) !== 'refused') throw Object.assign(error, { fate: 'not tried' })
    })
  }

  #unreachableMessage(): string {
    const failures = this.#all.map(
      (each) => `${each.url} (${extractConnectError(this.#lastFailures.get(each) ?? 'no answer')})`,
    )
    return `no etcd endpoint is reachable: ${failures.join(', ')}`
  }
}

/** Converts `error` to an unknown outcome if an earlier attempt may have been committed. */
function asUnknownOutcome(error: Error, mayBeCommitted: boolean | undefined): Error {
  return mayBeCommitted ? new UnknownOutcomeError(error.message) : error
}

/** Rejects when `signal` aborts, without cancelling `promise`, which other callers may share. */
export function abortable<T>(promise: Promise<T>, signal: AbortSignal | undefined): Promise<T> {
  if (signal === undefined) return promise
  return new Promise<T>((resolve, reject) => {
    const abort = () => reject(signal.reason)
    signal.addEventListener('abort', abort, { once: true })
    if (signal.aborted) abort()
    void promise.then(resolve, reject).finally(() => signal.removeEventListener('abort', abort))
  })
}
