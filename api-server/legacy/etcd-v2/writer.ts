/**
 * The write queue, with group commit. Writes that arrive during a transaction are decided together on the resulting
 * tree and committed in the next one. A failed compare of `/v2/index` means that another server wrote first; its
 * changes are applied and the batch is decided again, so no write is based on a stale tree.
 */
import { setImmediate as turn } from 'node:timers/promises'
import type { Logger } from 'pino'
import type { Identity } from '../../../crds/access/identity.ts'
import { errorMessage } from '../../../lib/util/errors.ts'
import {
  InvalidTransactionError,
  type Operation,
  type Revision,
  type Store,
  type Transaction,
} from '../../store/store.ts'
import { bytesOfText } from './bytes.ts'
import { type Failure, failure, isFailure } from './failure.ts'
import { type AppliedWrite, Draft, decide } from './operations.ts'
import { type DecisionContext, ObjectBatch, type Task, type Verdict } from './projection/decision.ts'
import type { Projector } from './projection/projector.ts'
import { encodeHead, encodeLog, INDEX_KEY, logKey } from './records.ts'
import { type Replica, withStoreTimeout } from './replica.ts'

export type WriteOutcome =
  | { readonly ok: true; readonly done: AppliedWrite; readonly index: number }
  | { readonly ok: false; readonly failure: Failure; readonly index: number }

type Settle = (answer: WriteOutcome) => void

interface QueuedWrite {
  readonly write: Task
  readonly settle: Settle
  /** The identity to authorize, or undefined for the server's own writes. */
  readonly identity: Identity | undefined
}

export interface Writer {
  /**
   * `settle` is called once: when the write is durable, has definitely failed, or has an unknown outcome. As in etcd,
   * the failure's cause indicates the last case.
   */
  submit(write: Task, settle: Settle, identity?: Identity): void
  readonly length: number
  /** Resolves when all queued writes have settled. Later writes are rejected. */
  close(): Promise<void>
}

/** Each component may create a directory whose key repeats all earlier components, so the cost is quadratic. */
const MAX_COMPONENTS = 200
/** Counts keys and values. The log may hold a value three times, and etcd limits a request to 1.5 MiB. */
const MAX_BATCH_BYTES = 256 * 1024
/** Bounds batches of many writes to few keys, which need few nodes. */
const MAX_BATCH_WRITES = 500
const MAX_WAITING = 50_000
const CATCH_UP_TIMEOUT_MS = 10_000
const COMMIT_TIMEOUT_MS = 30_000

interface WriterDeps {
  readonly store: Store
  readonly replica: Replica
  readonly log: Logger
  /** Decides writes of projected keys. */
  readonly projector: Projector | undefined
}

export function createWriter(store: Store, replica: Replica, log: Logger, projector?: Projector): Writer {
  const commits: WriterDeps = { store, replica, log, projector }
  const queue: QueuedWrite[] = []
  let running: Promise<void> | undefined
  let closed = false
  /**
   * A single writer commits immediately. Under concurrent load, the queue waits to batch the requests that have
   * arrived.
   */
  let isConcurrent = false
  const run = async () => {
    if (isConcurrent) await turn()
    let settleBatch = NOTHING
    while (queue.length > 0 || settleBatch !== NOTHING) {
      if (queue.length > 0) isConcurrent = queue.length > 1
      const next = queue.length > 0 ? commitNext(commits, queue) : NOTHING
      // Sending a batch's responses takes about as long as a commit on a fast disk. To overlap the two, yield to the
      // event loop so that the next commit starts first.
      if (next !== NOTHING && settleBatch !== NOTHING) await turn()
      settleBatch()
      settleBatch = await next
    }
    running = undefined
  }
  return {
    get length() {
      return queue.length
    },
    submit: (write, settle, identity) => {
      if (closed || queue.length >= MAX_WAITING) {
        settle(refused(replica, closed ? 'the server is stopping' : 'too many writes are waiting'))
        return
      }
      queue.push({ write, settle, identity })
      running ??= run()
    },
    close: async () => {
      closed = true
      await running
    },
  }
}

function refused({ head }: Replica, why: string): WriteOutcome {
  return { ok: false, failure: failure(300, bytesOfText(why)), index: head.index }
}

interface PlannedBatch {
  readonly taken: readonly QueuedWrite[]
  readonly outcomes: readonly (WriteOutcome | undefined)[]
  readonly draft: Draft
  readonly batch: ObjectBatch
}

/** Decides as many writes as fit into one transaction: at least one, and only one if `singleWrite` is set. */
function decideBatch(
  { replica, projector }: WriterDeps,
  queue: readonly QueuedWrite[],
  singleWrite: boolean,
): PlannedBatch {
  const draft = new Draft(replica.tree, replica.head.index)
  const batch = new ObjectBatch()
  const outcomes: (WriteOutcome | undefined)[] = []
  const nowMs = Date.now()
  let bytes = 0
  for (const { write, identity } of queue) {
    bytes += write.key.length + ('value' in write ? write.value.length : 0)
    if (outcomes.length >= MAX_BATCH_WRITES) break
    if (outcomes.length > 0 && (singleWrite || bytes > MAX_BATCH_BYTES)) break
    const answer = answerTo(draft, write, { batch, nowMs, identity, projector })
    if (answer === 'later' && outcomes.length > 0) break
    outcomes.push(answer === 'later' ? refused(replica, 'the write is too large for one transaction') : answer)
  }
  return { taken: queue.slice(0, outcomes.length), outcomes, draft, batch }
}

function depthOf(key: string): number {
  let depth = 1
  for (let at = key.indexOf('/', 1); at > 0; at = key.indexOf('/', at + 1)) depth += 1
  return depth
}

interface BatchContext extends DecisionContext {
  readonly projector: Projector | undefined
}

function answerTo(draft: Draft, write: Task, context: BatchContext): WriteOutcome | undefined | 'later' {
  if (depthOf(write.key) > MAX_COMPONENTS)
    return { ok: false, failure: failure(209, 'the key has too many components'), index: draft.index }
  const decision = verdictOn(draft, write, context)
  if (decision === 'later') return decision
  if (decision === undefined || decision === 'nothing') return undefined
  return isFailure(decision)
    ? { ok: false, failure: decision, index: draft.index }
    : { ok: true, done: decision, index: draft.index }
}

function verdictOn(draft: Draft, write: Task, context: BatchContext): Verdict | undefined {
  if (context.projector?.handles(write)) return context.projector.decide(draft, write, context)
  return write.do === 'align' ? 'nothing' : decide(draft, write, context.nowMs)
}

async function upToDate({ projector }: WriterDeps): Promise<void> {
  if (projector) await withStoreTimeout(projector.waitForCache(), CATCH_UP_TIMEOUT_MS)
}

/** Dequeues and commits one batch. If the commit fails, its writes are settled here and the result does nothing. */
async function commitNext(commits: WriterDeps, queue: QueuedWrite[]): Promise<SettleBatch> {
  const { replica, log, projector } = commits
  let singleWrite = false
  for (;;) {
    let taken = queue.slice(0, 1)
    try {
      if (queue.slice(0, MAX_BATCH_WRITES).some(({ write }) => projector?.handles(write))) await upToDate(commits)
      const decided = decideBatch(commits, queue, singleWrite)
      taken = [...decided.taken]
      if (!(await commit(commits, decided))) continue
      queue.splice(0, decided.taken.length)
      const { index } = replica.head
      return () => settleAll(log, decided, index)
    } catch (error) {
      // Retry individually, so that one invalid write does not fail the whole batch.
      if (error instanceof InvalidTransactionError && !singleWrite && taken.length > 1) {
        singleWrite = true
        continue
      }
      log.warn({ err: error }, 'etcd v2 writes could not be committed')
      for (const { settle } of queue.splice(0, taken.length)) settle(refused(replica, errorMessage(error)))
      return NOTHING
    }
  }
}

/** A callback that throws must not prevent the others from being called. */
function settleAll(log: Logger, { taken, outcomes }: PlannedBatch, index: number): void {
  for (const [at, { settle }] of taken.entries()) {
    try {
      settle(outcomes[at] ?? { ok: false, failure: failure(100, ''), index })
    } catch (error) {
      log.error({ err: error }, 'failed to send the response for a committed etcd v2 write')
    }
  }
}

/** Returns false if another server wrote first. Its changes have then been applied to the tree. */
async function commit(commits: WriterDeps, { taken, draft, batch }: PlannedBatch): Promise<boolean> {
  const { store, replica } = commits
  if (draft.entries.length === 0 && taken.every(({ write }) => write.do === 'align')) return true
  const puts = draft.puts()
  const { entries } = draft
  const { loggedBytes } = replica.head
  // A shared store may be read by servers of earlier releases.
  const since = store.shared ? undefined : replica.checkpoint.index
  const record = entries.length === 0 ? undefined : encodeLog({ offset: loggedBytes, entries, puts }, since)
  const head = { index: draft.index, loggedBytes: loggedBytes + (record?.byteLength ?? 0) }
  const operations: Operation[] = [...batch.operations]
  if (record) operations.push({ do: 'put', key: logKey(draft.index), value: record })
  if (record) operations.push({ do: 'put', key: INDEX_KEY, value: encodeHead(head) })
  const compare = [{ key: INDEX_KEY, modified: replica.indexRevision }, ...batch.compare]
  const apply = (revision: Revision) => record && replica.apply({ head, revision, entries, puts })
  const conflictRevision = await commitAs(store, replica, { compare, operations }, apply)
  if (conflictRevision !== undefined) await replica.caughtUpTo(conflictRevision, CATCH_UP_TIMEOUT_MS)
  // The commit succeeded, even if the watch cache is slow to catch up.
  else if (batch.operations.length > 0) await upToDate(commits).catch(() => undefined)
  return conflictRevision === undefined
}

/** Returns undefined once the commit is durable and applied, or the revision of the conflicting index write. */
async function commitAs(
  store: Store,
  replica: Replica,
  transaction: Transaction,
  apply: (revision: Revision) => void,
): Promise<Revision | undefined> {
  replica.beginCommit()
  try {
    const result = await withStoreTimeout(store.txn(transaction), COMMIT_TIMEOUT_MS)
    if (result.ok) {
      apply(result.revision)
      return undefined
    }
    const [current] = result.current
    if (current === undefined && replica.indexRevision > 0n) throw new Error('the store has lost its etcd v2 index')
    return current?.modified ?? 0n // the index is unchanged if the conflict was on an object
  } finally {
    replica.endCommit()
  }
}

/** Settles the writes of a batch that is durable and applied. */
type SettleBatch = () => void
const NOTHING: SettleBatch = () => undefined
