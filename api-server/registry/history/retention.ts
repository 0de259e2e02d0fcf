/** Removes history that has expired, has lost its namespace, or exceeds the size limit. Every server may do so. */
import type { Logger } from 'pino'
import { Secret } from '../../../crds/index.ts'
import { sleep, systemClock } from '../../../lib/time/clock.ts'
import { batches } from '../../../lib/util/batches.ts'
import { commitTransaction } from '../commit.ts'
import { kindPrefix } from '../entry.ts'
import type { Registry } from '../registry.ts'
import { planRemoval } from './archive.ts'
import { type Log, sizeOfLog } from './records.ts'

const SIZE_CHECK_MS = 2_000
const SWEEP_MS = 60_000
/** Eviction starts below the limit, at which writes are no longer recorded, and frees enough to last a while. */
const EVICT_ABOVE = 0.875
const EVICT_TO = 0.75
const CONCURRENCY = 32
const DELETED_NAMESPACES = 'deleted'

export async function runHistoryRetention(registry: Registry, log: Logger, signal: AbortSignal): Promise<void> {
  let sweptMs = performance.now()
  while (await sleep(systemClock, SIZE_CHECK_MS, signal)) {
    const isFull = registry.feed.logs.totalBytes > EVICT_ABOVE * registry.history.limits.totalBytes
    if (!isFull && performance.now() - sweptMs < SWEEP_MS) continue
    sweptMs = performance.now()
    await sweepHistory(registry, Date.now(), signal).catch((error: unknown) =>
      log.warn({ err: error }, 'failed to remove old object history, will retry'),
    )
  }
}

export async function sweepHistory(registry: Registry, nowMs: number, signal?: AbortSignal): Promise<void> {
  const { store, feed, history } = registry
  // Removed history occupies the store until it is compacted, and new history would be written in addition to it.
  if (await store.shared?.needsCompaction(feed.logs.lastRemoval)) return
  const { deletedMs, totalBytes } = history.limits
  const isInScope = ({ objectKey, scope }: Log): boolean => history.isInScope(objectKey, scope)
  const isObsolete = (log: Log): boolean => {
    const isOld = nowMs - log.changedMs > deletedMs
    return isInScope(log) ? isOld && !feed.has(log.objectKey) : isOld || !log.outlivesNamespace
  }
  await removeLogs(registry, [...feed.logs.values()].filter(isObsolete), signal)
  if (feed.logs.totalBytes <= EVICT_ABOVE * totalBytes) return
  // Deleted namespaces count as one, so that many short-lived ones do not displace the history of the others.
  const logs = [...feed.logs.values()].map((log) => (isInScope(log) ? log : { ...log, scope: DELETED_NAMESPACES }))
  await removeLogs(registry, chooseEvictions(logs, feed.logs.totalBytes - EVICT_TO * totalBytes), signal)
}

/**
 * Frees `excessBytes` from the namespaces that use the most, least recently changed objects first, so that one tenant
 * cannot erase the history of another.
 */
function chooseEvictions(logs: Iterable<Log>, excessBytes: number): Log[] {
  const usedBytes = new Map<string, number>()
  // A log's rank is the size of its namespace at the time when it is the oldest one there.
  const ranked = [...logs]
    .sort((a, b) => b.changedMs - a.changedMs)
    .map((log) => {
      const rank = (usedBytes.get(log.scope) ?? 0) + sizeOfLog(log)
      usedBytes.set(log.scope, rank)
      return { log, rank }
    })
    .sort((a, b) => b.rank - a.rank)
  const chosen: Log[] = []
  let freedBytes = 0
  for (const { log } of ranked) {
    if (freedBytes >= excessBytes) break
    chosen.push(log)
    freedBytes += sizeOfLog(log)
  }
  return chosen
}

/** Removes the earlier revisions of all Secrets, including deleted ones. */
export async function purgeSecretHistory(registry: Registry): Promise<void> {
  const { feed } = registry
  const prefix = kindPrefix(Secret)
  await registry.cacheSync.ensure()
  let logs = [...feed.logs.values()].filter(({ objectKey }) => objectKey.startsWith(prefix))
  while (logs.length > 0) {
    const changed = await removeLogs(registry, logs)
    logs = changed.flatMap(({ objectKey }) => feed.logs.get(objectKey) ?? [])
  }
}

/** Returns the logs that were changed concurrently and therefore kept. */
async function removeLogs({ store, feed }: Registry, logs: readonly Log[], signal?: AbortSignal): Promise<Log[]> {
  const changed: Log[] = []
  const remove = async (log: Log) => {
    if ((await commitTransaction(store, feed, planRemoval(log))) === null) changed.push(log)
  }
  for (const batch of batches(logs, CONCURRENCY)) {
    if (signal?.aborted) break
    await Promise.all(batch.map(remove))
  }
  return changed
}
