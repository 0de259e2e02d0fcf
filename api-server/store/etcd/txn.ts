/**
 * Maps store transactions to etcd transactions. Every write also puts the head key, whose value holds a unique ID.
 * The live watch reports these IDs, so the outcome is usually known even if the response is lost:
 *
 * - The watch delivers the id: the transaction was committed.
 * - No response, and a compare guards a key that the transaction itself changes: it is sent again, to the next member. If
 *   both arrive the second fails its compare, and the ID shows that the first was committed. A create would succeed
 *   again if its key was deleted meanwhile, so it is repeated only once the watch has caught up without its ID.
 * - No response and no such compare: it is not retried. If its ID is not delivered in time, the caller gets
 *   an UnknownOutcomeError.
 * - "No space": etcd may still have committed it. The ID decides once the watch has caught up.
 *
 * A full etcd accepts deletes, but not the put of the head key. In a dedicated etcd, its own revision replaces
 * the head key. In a shared one, deletes fail like other writes.
 */
import { randomBytes } from 'node:crypto'
import {
  type CallOptions,
  type KeyValue,
  type Revision,
  type Transaction,
  type TransactionResult,
  UnavailableError,
  UnknownOutcomeError,
} from '../store.ts'
import { comparesHold } from '../transaction.ts'
import type { Endpoints, CallOptions as RequestOptions } from './endpoints.ts'
import { NoSpaceError } from './errors.ts'
import { encodeHead, keyValueOf, type Layout, type RevisionMapping } from './layout.ts'
import type { EtcdCompare, RequestOp, TxnResponse } from './messages.ts'
import { firstOf, getOp, headAt, present, putOp, readHead, sameStoreCompare, storeReplacedError } from './meta.ts'
import type { SharedWatch } from './watches.ts'

export interface TxnDeps {
  readonly endpoints: Endpoints
  readonly layout: Layout
  readonly revisions: RevisionMapping
  /** Oldest revision of the store that was opened. */
  readonly firstRevision: Revision
  readonly live: SharedWatch
  readonly now: () => number
}

/** Attempts for a delete-only transaction whose keys change concurrently. */
const MAX_ATTEMPTS = 10
/** How long to wait for the ID of a transaction whose response was lost. */
const DELIVERY_TIMEOUT_MS = 2_000

export class Transactions {
  readonly #deps: TxnDeps
  readonly #writer = randomBytes(6).toString('hex')
  #count = 0
  /** The newest revision that this server wrote and then received from its watch. */
  confirmedRevision: Revision = 0n

  constructor(deps: TxnDeps) {
    this.#deps = deps
  }

  async txn(transaction: Transaction, { signal }: CallOptions = {}): Promise<TransactionResult> {
    signal?.throwIfAborted()
    const known = this.#deps.live.revision
    const result = await this.#perform(transaction, signal)
    const isDelivered = await this.#delivered(result.revision, signal)
    if (isDelivered && result.ok && result.revision > known && alwaysWrites(transaction))
      this.confirmedRevision = result.revision
    return result
  }

  async #perform(transaction: Transaction, signal: AbortSignal | undefined): Promise<TransactionResult> {
    if (alwaysWrites(transaction)) return this.#write(transaction, [], signal)
    for (let attempts = 0; attempts < MAX_ATTEMPTS; attempts++) {
      const { result, existing } = await this.#probe(transaction, signal)
      if (existing === undefined) return result
      const written = await this.#write(transaction, [present(this.#deps.layout.physical(existing))], signal)
      if (written.ok || !holdsIn(transaction, written.current)) return written
    }
    throw new UnavailableError('the keys to delete keep being deleted and recreated concurrently: nothing was written')
  }

  /** Evaluates the compares and finds an existing key among those to delete. Writes nothing. */
  async #probe(transaction: Transaction, signal: AbortSignal | undefined): Promise<DeleteProbe> {
    const { endpoints, layout, revisions } = this.#deps
    const targets = transaction.operations.map(({ key }) => key)
    const existence = targets.map((key) => ({ request_range: { key: layout.physical(key), keys_only: true } }))
    const request = {
      compare: this.#compares(transaction),
      success: [getOp(layout.head), ...existence],
      failure: this.#lookups(transaction),
    }
    const answer = await endpoints.call<TxnResponse>('KV.Txn', request, { isIdempotent: true, signal })
    if (!answer.succeeded) return { result: this.#compareFailure(transaction, answer) }
    const [head, ...found] = answer.responses.map(firstOf)
    return {
      result: { ok: true, revision: revisions.toStore(headAt(layout, head, answer).revision) },
      existing: targets.find((_, i) => found[i] !== undefined),
    }
  }

  /** The transaction, written if its compares and `further` hold. */
  async #write(
    transaction: Transaction,
    further: readonly EtcdCompare[],
    signal: AbortSignal | undefined,
  ): Promise<TransactionResult> {
    const { layout, live, now } = this.#deps
    const id = `${this.#writer}.${++this.#count}`
    const request = {
      compare: [sameStoreCompare(layout, this.#deps), ...this.#compares(transaction), ...further],
      success: this.#operations(transaction),
      failure: this.#lookups(transaction),
    }
    const marked = { ...request, success: [...request.success, putOp(layout.head, encodeHead({ timeMs: now(), id }))] }
    const committed = live.committed(id)
    const byId = committed.revision.then((revision): TransactionResult => ({ ok: true, revision }))
    try {
      return await Promise.race([byId, this.#resultFromResponse(transaction, marked, byId, signal)])
    } catch (error) {
      const onlyDeletes = transaction.operations.every((operation) => operation.do === 'delete')
      if (!(error instanceof NoSpaceError && onlyDeletes && layout.isDedicated)) throw error
      // Without an ID the outcome of a retry would be ambiguous, so the request is sent once.
      return this.#send(transaction, request, { isIdempotent: false, signal })
    } finally {
      committed.forget()
    }
  }

  async #send(transaction: Transaction, request: object, options: RequestOptions): Promise<TransactionResult> {
    const { endpoints, revisions } = this.#deps
    const answer = await endpoints.call<TxnResponse>('KV.Txn', request, { ...options, writes: true })
    if (answer.succeeded) return { ok: true, revision: revisions.toStore(answer.header?.revision ?? 0n) }
    return this.#compareFailure(transaction, answer)
  }

  async #resultFromResponse(
    transaction: Transaction,
    request: object,
    byId: Promise<TransactionResult>,
    signal: AbortSignal | undefined,
  ): Promise<TransactionResult> {
    const isIdempotent = isSafeToRetry(transaction)
    let isRepeated = false
    const beforeRetry = async (timeoutMs: number): Promise<void> => {
      isRepeated = true
      if (hasLastingGuard(transaction)) return
      const caughtUp = this.#allDelivered('etcd', signal).then(() => 'not committed')
      // If the ID has arrived, the caller already has its result and ignores this error.
      if ((await within(timeoutMs, Promise.race([byId, caughtUp]))) !== 'not committed')
        throw new UnknownOutcomeError('etcd is not responding')
    }
    try {
      const result = await this.#send(transaction, request, { isIdempotent, signal, beforeRetry })
      if (result.ok) return result
      // If an earlier attempt was committed, its ID arrives before the watch reaches the failed compare's revision.
      const isDelivered = await this.#delivered(result.revision, signal)
      if (isIdempotent && !isDelivered) throw new UnknownOutcomeError('timed out waiting for the etcd watch')
      if (isRepeated && mayCommitLater(transaction, result.current))
        throw new UnknownOutcomeError('etcd did not respond to the first attempt')
      return result
    } catch (error) {
      if (error instanceof NoSpaceError) await this.#allDelivered('etcd is out of space and', signal)
      else if (!(error instanceof UnknownOutcomeError)) throw error
      const outcome = await within(error instanceof NoSpaceError ? 0 : DELIVERY_TIMEOUT_MS, byId)
      if (outcome === undefined) throw error
      return outcome
    }
  }

  /** Resolves once the watch has delivered all transactions committed so far. */
  async #allDelivered(subject: string, signal: AbortSignal | undefined): Promise<void> {
    const { endpoints, layout, revisions } = this.#deps
    const { revision } = await readHead(endpoints, layout, signal).catch((error: unknown) => {
      throw signal?.aborted ? error : new UnknownOutcomeError(`${subject} is not responding`)
    })
    if (!(await this.#delivered(revisions.toStore(revision), signal)))
      throw new UnknownOutcomeError(`${subject} does not deliver its changes in time`)
  }

  /**
   * Waits until watchers have received `revision`. Returns false after the call timeout, so that a broken watch does
   * not turn a committed write into a failure.
   */
  async #delivered(revision: Revision, signal: AbortSignal | undefined): Promise<boolean> {
    const { live, endpoints } = this.#deps
    if (live.revision < revision) await within(endpoints.timeouts.callMs, live.waitForRevision(revision, signal))
    return live.revision >= revision
  }

  /** Converts the compares. A revision from before the store's creation matches no key. */
  #compares({ compare }: Transaction): EtcdCompare[] {
    const { layout, revisions } = this.#deps
    return compare.map(({ key, modified }) => {
      const revision = modified === 0n ? 0n : modified > revisions.offset ? modified - revisions.offset : -1n
      return { result: 0, target: 2, key: layout.physical(key), mod_revision: String(revision) }
    })
  }

  /** The reads for the failure branch. */
  #lookups({ compare }: Transaction): RequestOp[] {
    const { layout } = this.#deps
    return [getOp(layout.head), getOp(layout.format), ...compare.map(({ key }) => getOp(layout.physical(key)))]
  }

  #operations({ operations }: Transaction): RequestOp[] {
    return operations.map((each) => {
      const key = this.#deps.layout.physical(each.key)
      return each.do === 'put' ? putOp(key, each.value) : { request_delete_range: { key } }
    })
  }

  #compareFailure({ compare }: Transaction, answer: TxnResponse): TransactionResult & { ok: false } {
    const { layout, revisions, firstRevision } = this.#deps
    const [head, format, ...found] = answer.responses.map(firstOf)
    if (format === undefined || revisions.toStore(format.create_revision) !== firstRevision) throw storeReplacedError()
    const current = compare.map(({ key }, i): KeyValue | undefined => {
      const kv = found[i]
      return kv && keyValueOf(key, kv, revisions)
    })
    return { ok: false, revision: revisions.toStore(headAt(layout, head, answer).revision), current }
  }
}

interface DeleteProbe {
  /** The outcome, unless there is something to delete. */
  readonly result: TransactionResult
  readonly existing?: string | undefined
}

/**
 * Resolves with undefined on timeout. Uses a plain timer, because aborting one would create an Error on every write.
 */
async function within<T>(timeoutMs: number, promise: Promise<T>): Promise<T | undefined> {
  let timer: NodeJS.Timeout | undefined
  const late = new Promise<undefined>((resolve) => {
    timer = setTimeout(resolve, timeoutMs, undefined).unref()
  })
  try {
    return await Promise.race([promise, late])
  } finally {
    clearTimeout(timer)
  }
}

/** Whether a retry is safe, because committing the transaction invalidates its own compares. */
export function isSafeToRetry({ compare, operations }: Transaction): boolean {
  const guarded = new Map(compare.map(({ key, modified }) => [key, modified]))
  return operations.some(({ do: verb, key }) => {
    const modified = guarded.get(key)
    return modified !== undefined && (verb === 'put' || modified !== 0n)
  })
}

/** Whether it changes a key whose revision it compares. Unlike a key's absence, that can never hold again. */
function hasLastingGuard({ compare, operations }: Transaction): boolean {
  return compare.some(({ key, modified }) => modified !== 0n && operations.some((each) => each.key === key))
}

/**
 * Whether a delayed attempt could still change other keys, after a retry has failed only because a key exists. That key
 * may be deleted, whereas an outdated revision never matches again.
 */
export function mayCommitLater(
  { compare, operations }: Transaction,
  current: readonly (KeyValue | undefined)[],
): boolean {
  return (
    operations.length > 1 && compare.every(({ modified }, i) => modified === 0n || modified === current[i]?.modified)
  )
}

/** Whether the transaction writes if its compares hold: it has a put, or deletes a key that is known to exist. */
export function alwaysWrites({ compare, operations }: Transaction): boolean {
  const known = new Set(compare.filter(({ modified }) => modified !== 0n).map(({ key }) => key))
  return operations.some(({ do: verb, key }) => verb === 'put' || known.has(key))
}

function holdsIn(transaction: Transaction, current: readonly (KeyValue | undefined)[]): boolean {
  const found = new Map(transaction.compare.map(({ key }, i) => [key, current[i]]))
  return comparesHold(transaction, (key) => found.get(key))
}
