/**
 * Streams all changes under the prefix after a revision, across reconnects, as whole transactions without gaps or
 * repeats. HTTP/2 flow control provides backpressure.
 *
 * A stream resumes at the last seen revision, not after it, and drops the repeats. That way etcd reports a compaction,
 * whereas a watch that starts exactly at the compacted revision silently misses that revision's deletes.
 */
import { setTimeout as delay } from 'node:timers/promises'
import type { ClientDuplexStream, ServiceError } from '@grpc/grpc-js'
import { UnavailableError } from '../store.ts'
import type { Endpoint } from './endpoint.ts'
import { abortable, type Endpoints } from './endpoints.ts'
import { classifyError, toStoreError } from './errors.ts'
import type { Layout } from './layout.ts'
import type { EtcdEvent, WatchResponse } from './messages.ts'
import { readHead } from './meta.ts'

export interface StreamDeps {
  readonly endpoints: Endpoints
  readonly layout: Layout
  /**
   * Set for replays of history, which arrive by the hundred after a server restarts. They queue here to connect, and
   * one that is slow to start causes no failover, which would restart all the others and the live watch.
   */
  readonly replayQueue?: (start: () => Promise<void>) => Promise<void>
}

/** Changes between the last seen revision and `compacted` are lost. Both are etcd revisions. */
export class HistoryCompactedError extends Error {
  readonly compacted: bigint
  constructor(compacted: bigint) {
    super(`etcd has compacted its history up to revision ${compacted}`)
    this.compacted = compacted
  }
}

/** `seen` is the last processed revision. `from` is a later start revision, if no changes lie in between. */
export interface Position {
  readonly seen: bigint
  readonly from?: bigint
}

/**
 * Every write waits for its event, so this window limits the writes that complete per event loop iteration. Replays
 * keep the small default, because hundreds may be open.
 */
const LIVE_WINDOW_BYTES = 1024 * 1024

const RETRY_MS = 100
/** Each attempt costs a TLS handshake, so during an outage the watch waits this long for another call to succeed. */
const OUTAGE_RETRY_MS = 1_000

/** Returns when `signal` aborts. Throws `HistoryCompactedError`, or a permanent etcd error. */
export async function* watchChangesAfter(
  deps: StreamDeps,
  position: Position,
  signal: AbortSignal,
): AsyncGenerator<readonly EtcdEvent[], void, undefined> {
  const { endpoints } = deps
  let { seen, from = seen } = position
  const start = { timeoutMs: endpoints.timeouts.attemptMs }
  while (!signal.aborted) {
    const onStarted = await waitForTurn(deps)
    const endpoint = endpoints.current
    try {
      signal.throwIfAborted()
      for await (const events of readStream(deps, endpoint, from > 0n ? from : 1n, { start, onStarted, signal })) {
        const unseen = events.filter(({ kv }) => BigInt(kv.mod_revision) > seen)
        const last = unseen.at(-1)
        if (last === undefined) continue
        checkPrevious(unseen, seen)
        seen = BigInt(last.kv.mod_revision)
        from = seen
        yield unseen
      }
    } catch (error) {
      onStarted()
      if (signal.aborted) return
      if (error instanceof HistoryCompactedError) from = await positionAfterCompaction(deps, seen, error, signal)
      else await failOver(endpoints, endpoint, error, signal)
    }
  }
}

/** Resolves with the function that lets the next replay in the queue connect. */
async function waitForTurn({ replayQueue }: StreamDeps): Promise<() => void> {
  if (replayQueue === undefined) return () => undefined
  return new Promise((grant) => void replayQueue(() => new Promise((release) => grant(release))))
}

/** Another user of this etcd may have compacted it while the store was idle. Then no change was missed. */
async function positionAfterCompaction(
  { endpoints, layout }: StreamDeps,
  seen: bigint,
  error: HistoryCompactedError,
  signal: AbortSignal,
): Promise<bigint> {
  const head = await readHead(endpoints, layout, signal)
  if (head.revision > seen) throw error
  return head.readAt + 1n
}

/** etcd omits `prev_kv` once it is compacted, which is treated like a lost event. */
function checkPrevious(events: readonly EtcdEvent[], seen: bigint): void {
  for (const { type, kv, prev_kv } of events) {
    const existed = type === 1 || kv.create_revision !== kv.mod_revision
    if (existed && prev_kv === null) throw new HistoryCompactedError(seen)
  }
}

async function failOver(endpoints: Endpoints, endpoint: Endpoint, error: unknown, signal: AbortSignal): Promise<void> {
  const isMoved = error instanceof EndpointChangedError && endpoints.current !== endpoint
  if (!(error instanceof EndpointChangedError)) {
    const failure = error as ServiceError
    if (failure.code === undefined) throw error
    if (classifyError(failure) === 'refused') throw toStoreError(failure)
    endpoints.failOver(endpoint, failure.details)
  }
  const pause = isMoved ? undefined : delay(RETRY_MS, undefined, { signal })
  await abortable(Promise.all([pause, endpoints.recovered(OUTAGE_RETRY_MS)]), signal).catch(() => undefined)
}

/** The current endpoint changed, or this one did not start the watch in time. */
class EndpointChangedError extends Error {}

interface Attempt {
  readonly start: { timeoutMs: number }
  readonly onStarted: () => void
  readonly signal: AbortSignal
}

/**
 * Every attempt needs a new connection and TLS handshake, which an overloaded host may never finish within a fixed time.
 * `start.timeoutMs` therefore doubles with each timeout, until a watch starts.
 */
async function* readStream(
  { endpoints, layout: { all }, replayQueue }: StreamDeps,
  endpoint: Endpoint,
  from: bigint,
  { start, onStarted, signal }: Attempt,
): AsyncGenerator<readonly EtcdEvent[], void, undefined> {
  const { stream, close } = endpoint.watch(replayQueue === undefined ? LIVE_WINDOW_BYTES : undefined)
  const end = (error: Error) => stream.destroy(error)
  const cancel = () => end(new EndpointChangedError())
  const beginTimeout = setTimeout(() => {
    start.timeoutMs = Math.min(2 * start.timeoutMs, endpoints.timeouts.callMs)
    if (replayQueue === undefined) endpoints.failOver(endpoint, 'timed out starting a watch')
    cancel()
  }, start.timeoutMs)
  const forget = endpoints.onFailover((left) => left === endpoint && cancel())
  signal.addEventListener('abort', cancel, { once: true })
  try {
    stream.write({ create_request: { ...all, start_revision: String(from), prev_kv: true, fragment: true } })
    yield* joinFragments(stream, (answer) => {
      clearTimeout(beginTimeout)
      onStarted()
      start.timeoutMs = endpoints.timeouts.attemptMs
      endpoints.check(endpoint, answer)
    })
  } finally {
    clearTimeout(beginTimeout)
    forget()
    signal.removeEventListener('abort', cancel)
    close()
  }
}

async function* joinFragments(
  stream: ClientDuplexStream<object, WatchResponse>,
  onCreated: (answer: WatchResponse) => void,
): AsyncGenerator<readonly EtcdEvent[], void, undefined> {
  let events: readonly EtcdEvent[] = []
  for await (const answer of stream as AsyncIterable<WatchResponse>) {
    onCreated(answer)
    if (answer.canceled) throw watchCanceledError(answer)
    events = events.length === 0 ? answer.events : [...events, ...answer.events]
    if (answer.fragment) continue
    if (events.length > 0) yield events
    events = []
  }
  throw new EndpointChangedError()
}

function watchCanceledError({ compact_revision, cancel_reason }: WatchResponse): Error {
  if (compact_revision !== '0') return new HistoryCompactedError(BigInt(compact_revision))
  return new UnavailableError(`etcd canceled the watch: ${cancel_reason}`)
}
