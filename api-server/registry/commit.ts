import { setImmediate as nextTurn } from 'node:timers/promises'
import { MAX_OPERATIONS, type Transaction, type Writes } from '../store/store.ts'
import { unavailable } from './errors.ts'
import type { Feed } from './feed.ts'

/** Returns the new revision, or null if a compare failed. In both cases, waits until the caches reflect the outcome. */
export async function commitTransaction(store: Writes, feed: Feed, transaction: Transaction): Promise<bigint | null> {
  const { compare, operations } = transaction
  if (operations.length > MAX_OPERATIONS)
    throw unavailable(`a write of ${operations.length} operations is more than one transaction holds`)
  const result = await store.txn(transaction)
  if (result.ok) {
    try {
      await feed.waitForRevision(result.revision)
    } catch {
      // The write is committed even if the server stops before its caches reflect it.
    }
    return result.revision
  }
  const revisions = result.current.flatMap((current) => current?.modified ?? [])
  for (const revision of revisions) await feed.waitForRevision(revision)
  // The key was deleted concurrently; the feed applies that within this event loop iteration.
  if (revisions.length < compare.length) await nextTurn()
  return null
}
