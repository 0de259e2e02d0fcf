/**
 * Background work: key expiry, checkpoints and log trimming. All servers may run it concurrently, because expiries go
 * through the guarded write queue, checkpoints have their own compare, and deleting a log record is idempotent.
 */
import type { Logger } from 'pino'
import { type KeyValue, MAX_OPERATIONS, type Operation, type Store } from '../../store/store.ts'
import {
  CHECKPOINT_KEY,
  decodeCheckpoint,
  encodeCheckpoint,
  encodeNode,
  type Head,
  LOG,
  nodeKey,
  readLogPosition,
} from './records.ts'
import type { Replica } from './replica.ts'
import type { Writer } from './writer.ts'

export interface LogBounds {
  readonly maxEvents: number
  readonly maxBytes: number
  /** The maximum checkpoint lag. It bounds the replay at startup and how far back an event may refer to a value. */
  readonly maxEventsBehind: number
  readonly maxBytesBehind: number
}

/**
 * Retains 100,000 events or 256 MiB, plus the values that they refer to; etcd retains 1000 events. A client that falls
 * further behind must list again, as with etcd.
 */
export const LOG_BOUNDS: LogBounds = {
  maxEvents: 130_000,
  maxBytes: 288 * 1024 * 1024,
  maxEventsBehind: 30_000,
  maxBytesBehind: 32 * 1024 * 1024,
}

const SWEEP_EVERY_MS = 500
const MAX_DUE = 2_000
const MAX_PER_TRANSACTION = 100

interface Maintenance {
  close(): Promise<void>
}

export function startMaintenance(
  store: Store,
  replica: Replica,
  writer: Writer,
  log: Logger,
  bounds: LogBounds,
): Maintenance {
  let timer: NodeJS.Timeout | undefined
  let isClosed = false
  let runningCleanup: Promise<void> | undefined
  let trimmedAt: string | undefined
  const readPosition = (): string => `${replica.head.index}/${replica.checkpoint.index}`
  const cleanUp = async () => {
    if (isBehind(replica, bounds)) await checkpoint(store, replica)
    // Trimming reads the store, and finds nothing new until one of these has advanced.
    const position = readPosition()
    if (position === trimmedAt) return
    await trimLog(store, replica, bounds)
    trimmedAt = position
  }
  const hasCleanup = (): boolean => isBehind(replica, bounds) || readPosition() !== trimmedAt
  const sweep = (): void => {
    timer = undefined
    expireDue(replica, writer, schedule)
    if (hasCleanup())
      runningCleanup ??= cleanUp()
        .catch((error: unknown) => log.warn({ err: error }, 'failed to checkpoint the etcd v2 nodes'))
        .finally(() => {
          runningCleanup = undefined
        })
    if (replica.expiries.size > 0 || runningCleanup !== undefined) schedule()
  }
  /** No timer runs while nothing changes and no key has a TTL. */
  const schedule = (): void => {
    if (!isClosed) timer ??= setTimeout(sweep, SWEEP_EVERY_MS)
  }
  replica.onChange = schedule
  schedule()
  return {
    close: async () => {
      isClosed = true
      clearTimeout(timer)
      await runningCleanup
    },
  }
}

function expireDue({ expiries, tree }: Replica, writer: Writer, onRequeued: () => void): void {
  const dueBy = Date.now()
  for (const { atMs, key } of expiries.takeDue(dueBy, MAX_DUE)) {
    if (tree.get(key)?.expires !== atMs) continue
    writer.submit({ do: 'expire', key, dueBy }, (answer) => {
      if (answer.ok || answer.failure.code !== 300) return
      expiries.push(atMs, key)
      onRequeued()
    })
  }
  if (expiries.size > 2 * tree.size + 1_000) expiries.sweep(({ atMs, key }) => tree.get(key)?.expires === atMs)
}

async function trimLog(store: Store, replica: Replica, { maxEvents, maxBytes }: LogBounds): Promise<void> {
  for (;;) {
    const { index, loggedBytes } = replica.head
    const known = replica.checkpoint.index
    const isOld = (record: KeyValue) => {
      const at = readLogPosition(record)
      return at.index <= known && (at.index <= index - maxEvents || at.loggedBytes < loggedBytes - maxBytes)
    }
    const [oldest] = (await store.list(LOG, { limit: 1 })).items
    if (oldest === undefined || !isOld(oldest)) return
    const old = (await store.list(LOG, { limit: MAX_PER_TRANSACTION })).items.filter(isOld)
    if (old.length === 0) return
    await store.txn({ compare: [], operations: old.map(({ key }) => ({ do: 'delete', key })) })
    if (old.length < MAX_PER_TRANSACTION) return
  }
}

const MAX_NODES = MAX_OPERATIONS - 1
/** Stays below etcd's request limit of 1.5 MiB. A single node may exceed this size. */
const MAX_BYTES = 512 * 1024

function isBehind({ head, checkpoint }: Replica, { maxEventsBehind, maxBytesBehind }: LogBounds): boolean {
  return head.index - checkpoint.index >= maxEventsBehind || head.loggedBytes - checkpoint.loggedBytes >= maxBytesBehind
}

/**
 * Writes the nodes up to the current index. Stops early if another server is checkpointing.
 *
 * A write commits only a log record; the checkpoint stores the latest version of each changed node. Servers serialize
 * checkpoints by comparing `/v2/checkpoint`. A crash midway leaves nodes that are newer than the checkpoint, which is
 * safe: replaying the log over them yields the same tree.
 */
async function checkpoint(store: Store, replica: Replica): Promise<void> {
  const upTo = replica.head
  const keys = [...replica.dirty.keys()]
  do {
    const chunk = takeChunk(replica, keys)
    if (!(await write(store, replica, chunk, keys.length === 0 ? upTo : replica.checkpoint))) return
  } while (keys.length > 0)
}

interface Chunk {
  readonly operations: readonly Operation[]
  readonly taken: readonly (readonly [key: string, index: number])[]
}

/** Clears the dirty marks of the returned keys. A later change sets them again. */
function takeChunk({ tree, dirty }: Replica, keys: string[]): Chunk {
  const operations: Operation[] = []
  const taken: [string, number][] = []
  let bytes = 0
  while (keys.length > 0 && operations.length < MAX_NODES && bytes < MAX_BYTES) {
    const key = keys.pop() ?? ''
    const index = dirty.get(key)
    if (index === undefined) continue
    dirty.delete(key)
    taken.push([key, index])
    const node = tree.get(key)
    const value = node && encodeNode(node)
    bytes += value?.byteLength ?? 0
    operations.push(value ? { do: 'put', key: nodeKey(key), value } : { do: 'delete', key: nodeKey(key) })
  }
  return { operations, taken }
}

async function write(store: Store, replica: Replica, { operations, taken }: Chunk, upTo: Head): Promise<boolean> {
  const { revision } = replica.checkpoint
  const { index, loggedBytes } = upTo
  const mark: Operation = { do: 'put', key: CHECKPOINT_KEY, value: encodeCheckpoint(index) }
  try {
    const compare = [{ key: CHECKPOINT_KEY, modified: revision }]
    const result = await store.txn({ compare, operations: [...operations, mark] })
    if (result.ok) {
      replica.checkpoint = { index, loggedBytes, revision: result.revision }
      return true
    }
    restore(replica, taken)
    const [current] = result.current
    // The other server's nodes may be newer than this tree, and must not be overwritten before the watch catches up.
    if (current && current.modified <= replica.applied)
      replica.setCheckpoint(decodeCheckpoint(current.value), current.modified)
    return false
  } catch (error) {
    restore(replica, taken)
    throw error
  }
}

function restore({ dirty }: Replica, taken: Chunk['taken']): void {
  for (const [key, index] of taken) if (!dirty.has(key)) dirty.set(key, index)
}
