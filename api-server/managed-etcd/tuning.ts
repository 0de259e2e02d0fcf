/** The etcd options that determine how often a member writes and sends, and how much memory it uses. */
import { DEFAULT_QUOTA_BYTES } from '../store/etcd/etcd.ts'
import { minorOf } from './binary.ts'

/**
 * A follower campaigns after 6 to 11 ticks, the first of which is partial: 0.9 to 2 s after the leader's last message.
 * etcd's defaults (100 and 1,000 ms) have the same minimum and the same mean failover time, with 80% more heartbeats.
 */
export const RAFT_TIMING = { 'heartbeat-interval': '180', 'election-timeout': '1080' }

/**
 * etcd keeps in memory the raft entries since its last snapshot, and 5,000 before it for slow followers. A snapshot is
 * cheap, because it holds only the membership. Before 3.6, the default is 100,000 entries.
 */
export const SNAPSHOT_COUNT = 1_000

/** Lets the heap grow by half between collections. Unlike GOMEMLIMIT, a ratio suits a database of any size. */
export const GO_SETTINGS = { GOGC: '50' }

/**
 * The write-ahead log makes a write durable, so the database file may lag. With etcd's default of 100 ms, each lease
 * renewal gets a commit of its own, which rewrites several pages and flushes twice.
 */
const COMMIT_INTERVAL = '30s'
const BATCH = { minKeys: 10, maxKeys: 1_000, quotaBytesPerKey: 8 * 1024 ** 2 }

/**
 * Both kinds of batch must be small compared with the quota, even with large objects:
 *
 * - Uncommitted writes do not count toward the quota. Reads also copy their buffer.
 * - A compaction copies every page from which it deletes a revision, and can reuse the old pages only in a later batch.
 *   etcd's default of 1,000 keys can double the file, and so exceed the quota from half of it.
 */
export function batchOptions(version: string | undefined, quotaBytes = DEFAULT_QUOTA_BYTES): Record<string, string> {
  const { minKeys, maxKeys, quotaBytesPerKey } = BATCH
  const keys = String(Math.max(minKeys, Math.min(maxKeys, Math.floor(quotaBytes / quotaBytesPerKey))))
  const commits = { 'backend-batch-interval': COMMIT_INTERVAL, 'backend-batch-limit': keys }
  if (version === undefined) return commits
  const compactionFlag = minorOf(version) < 6 ? 'experimental-compaction-batch-limit' : 'compaction-batch-limit'
  return { ...commits, [compactionFlag]: keys }
}
