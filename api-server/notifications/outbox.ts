/** Delivers a receiver's queue: in order, with backoff, and past a message that the receiver rejects. */
import type { Logger } from 'pino'
import { backoffMs } from '../../lib/async/backoff.ts'
import { listAlerts, type Message } from './message.ts'
import { REMINDER_INTERVAL_MS } from './repeats.ts'
import type { Outcome } from './responses.ts'
import type { State } from './state.ts'

type Post = (messages: readonly Message[]) => Promise<Outcome>

const BACKOFF = { firstMs: 1_000, maxMs: 60_000, jitter: 0 }
const MAX_WAIT_MS = 3_600_000
/** After this many failures in a row, another message shows whether the first one is at fault. */
const FAILURES_BEFORE_BYPASS = 3
const MAX_RETAINED = 100
/** Long enough for the reminder of a rejected problem to replace it. */
const REJECTION_RETENTION_MS = REMINDER_INTERVAL_MS + 3_600_000
const ALERT_INTERVAL_MS = 60_000
/** Alertmanager expects its clients to repeat a resolved alert for this long. */
const RESOLUTION_RETENTION_MS = 5 * 60_000

export class Outbox {
  readonly #state: State
  readonly #post: Post
  readonly #log: Logger
  #failures = 0
  /** Monotonic times. */
  #nextAttemptMs = 0
  #nextAlertsMs = 0

  constructor(state: State, post: Post, log: Logger) {
    this.#state = state
    this.#post = post
    this.#log = log
  }

  get isDue(): boolean {
    return !this.#state.isUrlRevoked && performance.now() >= this.#nextAttemptMs
  }

  /** Forgets all failures and queues the rejected messages again, because the receiver may have been repaired. */
  reset(): void {
    const state = this.#state
    state.queue.unshift(...state.rejected.map(({ message }) => message))
    state.rejected = []
    state.isUrlRevoked = false
    this.#failures = 0
    this.#nextAttemptMs = 0
    this.#nextAlertsMs = 0
  }

  /** Ignores the queue and the backoff. */
  async sendTest(message: Message): Promise<void> {
    const { result } = await this.#send([message])
    if (result === 'accepted') this.reset()
  }

  /** Returns the messages that were accepted. */
  async deliverNext(): Promise<Message[]> {
    const [first] = this.#state.queue
    if (first === undefined) return []
    const { result } = await this.#deliver(first)
    if (result === 'accepted') return [first]
    if (result !== 'failed' || this.#failures < FAILURES_BEFORE_BYPASS) return []
    const other = this.#chooseBypass()
    if (other === undefined || (await this.#deliver(other)).result !== 'accepted') return []
    // The receiver may have recovered just now.
    const retry = await this.#deliver(first)
    if (retry.result === 'failed') this.#setAside(first, retry.error)
    return retry.result === 'accepted' ? [other, first] : [other]
  }

  expireRejections(): void {
    const state = this.#state
    // While nothing is delivered, the owner cannot have learned of them.
    if (state.deliveryError) return
    state.rejected = state.rejected.filter(({ atMs }) => Date.now() - atMs < REJECTION_RETENTION_MS)
  }

  /** For Alertmanager: repeats the firing alerts and the recently resolved ones, including those just delivered. */
  async repeatAlerts(delivered: readonly Message[]): Promise<void> {
    const state = this.#state
    const firing = Object.values(state.incidents).flatMap(({ message }) => message ?? [])
    const firingKeys = new Set(firing.flatMap(listAlertKeys))
    state.resolutions = [...state.resolutions, ...delivered.filter(({ type }) => type === 'resolved')]
      .filter((resolution) => !listAlertKeys(resolution).some((key) => firingKeys.has(key)))
      .slice(-MAX_RETAINED)
    if (state.queue.length > 0 || !this.isDue || performance.now() < this.#nextAlertsMs) return
    const rejectedIds = new Set(state.rejected.map(({ message }) => message.id))
    const alerts = [...state.resolutions, ...firing].filter(({ id }) => !rejectedIds.has(id))
    if (alerts.length > 0 && (await this.#send(alerts)).result !== 'accepted') return
    this.#nextAlertsMs = performance.now() + ALERT_INTERVAL_MS
    const cutoffMs = Date.now() + ALERT_INTERVAL_MS - RESOLUTION_RETENTION_MS
    state.resolutions = state.resolutions.filter(({ time }) => Date.parse(time) > cutoffMs)
  }

  /** Keeps the order of each object's messages. The choice is random, because several messages may be at fault. */
  #chooseBypass(): Message | undefined {
    const { queue } = this.#state
    const [, ...candidates] = queue.filter((each) => each === queue.find(({ object }) => object === each.object))
    return candidates[Math.floor(Math.random() * candidates.length)]
  }

  async #deliver(message: Message): Promise<Outcome> {
    const outcome = await this.#send([message])
    if (outcome.result === 'accepted') this.#dequeue(message)
    if (outcome.result === 'rejected') this.#setAside(message, outcome.error)
    return outcome
  }

  /** A message replaces a rejected one about the same problem. */
  #dequeue(message: Message): void {
    const state = this.#state
    state.queue.splice(state.queue.indexOf(message), 1)
    state.rejected = state.rejected.filter((rejection) => rejection.message.id !== message.id)
  }

  #setAside(message: Message, error: string): void {
    const { type, object, reason } = message
    this.#log.warn({ type, object, reason, error }, 'the receiver rejected a message')
    this.#dequeue(message)
    this.#state.rejected = [...this.#state.rejected, { message, error, atMs: Date.now() }].slice(-MAX_RETAINED)
    // The next message does not inherit this one's backoff.
    this.#failures = 0
  }

  async #send(messages: readonly Message[]): Promise<Outcome> {
    const outcome = await this.#post(messages)
    const { result, error, retryAfterMs = 0 } = outcome
    this.#state.deliveryError = error
    if (result === 'revoked') this.#state.isUrlRevoked = true
    if (result === 'accepted') {
      this.#failures = 0
      this.#nextAttemptMs = 0
      return outcome
    }
    const delayMs = backoffMs(result === 'missing' ? { ...BACKOFF, maxMs: MAX_WAIT_MS } : BACKOFF, this.#failures++)
    this.#nextAttemptMs = performance.now() + Math.max(delayMs, Math.min(retryAfterMs, MAX_WAIT_MS))
    return outcome
  }
}

function listAlertKeys(message: Message): string[] {
  return listAlerts(message).map(({ alertname }) => `${message.object} ${alertname}`)
}
