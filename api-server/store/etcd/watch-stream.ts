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
import type { Endpoints } from './endpoints.ts'
import { fateOf, refusalOf } from './errors.ts'
import type { Layout } from './layout.ts'
import type { EtcdEvent, WatchAnswer } from './messages.ts'
import { readHead } from './meta.ts'

export interface StreamDeps {
  readonly endpoints: Endpoints
  readonly layout: Layout
}

/** Changes between the last seen revision and `compacted` are lost. Both are etcd revisions. */
export class HistoryGoneError extends Error {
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

const PAUSE_MS = 100

/** Returns when `signal` aborts. Throws `HistoryGoneError`, or a permanent etcd error. */
export async function* changesAfter(
  deps: StreamDeps,
  position: Position,
  signal: AbortSignal,
): AsyncGenerator<readonly EtcdEvent[], void, undefined> {
  const { endpoints, layout } = deps
  let { seen, from = seen } = position
  while (!signal.aborted) {
    const endpoint = endpoints.current
    try {
      for await (const events of oneStream(endpoints, endpoint, layout, from > 0n ? from : 1n, signal)) {
        const unseen = events.filter(({ kv }) => BigInt(kv.mod_revision) > seen)
        const last = unseen.at(-1)
        if (last === undefined) continue
        checkPrevious(unseen, seen)
        seen = BigInt(last.kv.mod_revision)
        from = seen
        yield unseen
      }
    } catch (error) {
      if (signal.aborted) return
      if (error instanceof HistoryGoneError) from = await positionAfterCompaction(deps, seen, error, signal)
      else await giveUpOn(endpoints, endpoint, error, signal)
    }
  }
}

/** Another user of this etcd may have compacted it while the store was idle. Then no change was missed. */
async function positionAfterCompaction(
  { endpoints, layout }: StreamDeps,
  seen: bigint,
  error: HistoryGoneError,
  signal: AbortSignal,
): Promise<bigint> {
  const head = await readHead(endpoints, layout, signal)
  if (head.revision > seen) throw error
  return head.readAt + 1n
}

/** etcd omits `prev_kv` once it is compacted, which is treated like a lost event. */
function checkPrevious(events: readonly EtcdEvent[], seen: bigint): void {
  for (const { type, kv, prev_kv } of events) {
    const had = type === 1 || kv.create_revision !== kv.mod_revision
    if (had && prev_kv === null) throw new HistoryGoneError(seen)
  }
}

async function giveUpOn(endpoints: Endpoints, endpoint: Endpoint, error: unknown, signal: AbortSignal): Promise<void> {
  if (!(error instanceof MovedError)) {
    const failure = error as ServiceError
    if (failure.code === undefined) throw error
    if (fateOf(failure) === 'refused') throw refusalOf(failure)
    endpoints.leave(endpoint, failure.details)
  } else if (endpoints.current !== endpoint) return
  await delay(PAUSE_MS, undefined, { signal }).catch(() => undefined)
}

/** The current endpoint changed, or this one did not start the watch in time. */
class MovedError extends Error {}

async function* oneStream(
  endpoints: Endpoints,
  endpoint: Endpoint,
  { all }: Layout,
  from: bigint,
  signal: AbortSignal,
): AsyncGenerator<readonly EtcdEvent[], void, undefined> {
  const { stream, close } = endpoint.watch()
  const end = (error: Error) => stream.destroy(error)
  const cancel = () => end(new MovedError())
  const beginTimeout = setTimeout(() => {
    endpoints.leave(endpoint, 'timed out starting a watch')
    cancel()
  }, endpoints.timeouts.attemptMs)
  const forget = endpoints.onLeft((left) => left === endpoint && cancel())
  signal.addEventListener('abort', cancel, { once: true })
  try {
    stream.write({ create_request: { ...all, start_revision: String(from), prev_kv: true, fragment: true } })
    yield* answersOf(stream, (answer) => {
      clearTimeout(beginTimeout)
      endpoints.check(endpoint, answer)
    })
  } finally {
    clearTimeout(beginTimeout)
    forget()
    signal.removeEventListener('abort', cancel)
    close()
  }
}

async function* answersOf(
  stream: ClientDuplexStream<object, WatchAnswer>,
  began: (answer: WatchAnswer) => void,
): AsyncGenerator<readonly EtcdEvent[], void, undefined> {
  let events: readonly EtcdEvent[] = []
  for await (const answer of stream as AsyncIterable<WatchAnswer>) {
    began(answer)
    if (answer.canceled) throw ended(answer)
    events = events.length === 0 ? answer.events : [...events, ...answer.events]
    if (answer.fragment) continue
    if (events.length > 0) yield events
    events = []
  }
  throw new MovedError()
}

function ended({ compact_revision, cancel_reason }: WatchAnswer): Error {
  if (compact_revision !== '0') return new HistoryGoneError(BigInt(compact_revision))
  return new UnavailableError(`etcd canceled the watch: ${cancel_reason}`)
}
