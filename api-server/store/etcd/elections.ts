/**
 * Detects leader elections while calls are stalled.
 *
 * A member forwards a write to its leader. If that leader is lost, etcd drops the write without an error, and the call
 * hangs until its timeout, even after a new leader is elected. So while any call is slow, all members are polled for
 * their Raft term. A member reports a new term once it has applied an entry of the new leader, and can then serve.
 */
import type { Endpoint } from './endpoint.ts'
import type { EtcdResponse, StatusResponse } from './messages.ts'

const STALLED_MS = 250
const POLL_MS = 100
/** A member that has not answered a poll for this long may be frozen or unreachable. */
const RESPONSIVE_MS = 500

/** The attempt was abandoned because it may have been sent to the previous leader. */
export class LeaderChangedError extends Error {}

export interface PendingCall {
  readonly startedMs: number
  /** Abandons the current attempt. Undefined if that must not be repeated. */
  interrupt?: ((error: LeaderChangedError) => void) | undefined
}

export interface ElectionDeps {
  readonly members: () => readonly Endpoint[]
  readonly pollTimeoutMs: number
  readonly isSameCluster: (response: EtcdResponse) => boolean
  /** Called with the first member that reports a new term, before the pending calls are interrupted. */
  readonly onElected: (member: Endpoint) => void
}

export class ElectionMonitor {
  readonly #deps: ElectionDeps
  /** Oldest first. */
  readonly #pending = new Set<PendingCall>()
  readonly #polling = new Set<Endpoint>()
  readonly #polled = new WeakMap<Endpoint, { readonly term: number; readonly atMs: number }>()
  #timer: NodeJS.Timeout | undefined
  #term = 0

  constructor(deps: ElectionDeps) {
    this.#deps = deps
  }

  /** Registers a call until `end`. */
  begin(): PendingCall {
    const call = { startedMs: performance.now(), interrupt: undefined }
    this.#pending.add(call)
    this.#timer ??= setInterval(() => this.#tick(), POLL_MS).unref()
    return call
  }

  end(call: PendingCall): void {
    this.#pending.delete(call)
    if (this.#pending.size > 0) return
    clearInterval(this.#timer)
    this.#timer = undefined
  }

  /** Takes the term from any response of this cluster. */
  observe(member: Endpoint, response: EtcdResponse): void {
    const [known, term] = [this.#term, termOf(response)]
    if (term <= known) return
    this.#term = term
    if (known === 0) return
    this.#deps.onElected(member)
    const error = new LeaderChangedError()
    for (const call of this.#pending) call.interrupt?.(error)
  }

  /** Whether the member has just answered a poll with the newest term. False for all while no call is stalled. */
  isResponsive(member: Endpoint): boolean {
    const polled = this.#polled.get(member)
    return polled?.term === this.#term && performance.now() - polled.atMs < RESPONSIVE_MS
  }

  #tick(): void {
    const [oldest] = this.#pending
    if (oldest === undefined || performance.now() - oldest.startedMs < STALLED_MS) return
    for (const member of this.#deps.members()) if (!this.#polling.has(member)) void this.#poll(member)
  }

  async #poll(member: Endpoint): Promise<void> {
    this.#polling.add(member)
    const limits = { timeoutMs: this.#deps.pollTimeoutMs, leaderless: true }
    const status = await member.call<StatusResponse>('Maintenance.Status', {}, limits).catch(() => undefined)
    this.#polling.delete(member)
    if (status === undefined || status.isLearner || !this.#deps.isSameCluster(status)) return
    this.#polled.set(member, { term: termOf(status), atMs: performance.now() })
    this.observe(member, status)
  }
}

const termOf = ({ header }: EtcdResponse) => Number(header?.raft_term ?? 0)

/** Settles like `attempt`, or rejects with LeaderChangedError after an election. */
export function rejectOnElection<T>(call: PendingCall, attempt: Promise<T>): Promise<T> {
  return new Promise((resolve, reject) => {
    call.interrupt = reject
    attempt.then(resolve, reject)
  })
}
