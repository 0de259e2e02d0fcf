/** Plans the store operations that add revisions to a log or remove it. Pure. */
import type { Operation, Transaction } from '../../store/store.ts'
import { contentKey, type Log, type LogValue, logKey, type Stamp, type StoredRevision } from './records.ts'

export interface HistoryLimits {
  /** Earlier revisions per object. */
  readonly revisions: number
  /** Content per object. */
  readonly objectBytes: number
  readonly totalBytes: number
  /** How long a deleted object is kept. */
  readonly deletedMs: number
}

export const HISTORY_LIMITS: HistoryLimits = {
  revisions: 20,
  objectBytes: 4 * 1024 * 1024,
  totalBytes: 256 * 1024 * 1024,
  deletedMs: 7 * 24 * 3_600_000,
}

const MAX_QUOTA_SHARE = 1 / 8

/** A deletion copies the object into the history, so without a bound, making room would fill a small store. */
export function fitHistoryToQuota(quotaBytes = Number.POSITIVE_INFINITY): HistoryLimits {
  return { ...HISTORY_LIMITS, totalBytes: Math.min(HISTORY_LIMITS.totalBytes, quotaBytes * MAX_QUOTA_SHARE) }
}

/** The revision that a write replaces. */
export interface ReplacedRevision extends Pick<LogValue, 'scope' | 'changedMs' | 'outlivesNamespace'> {
  readonly objectKey: string
  readonly stamp: Stamp
  readonly content: Buffer
  /** Set if the write deletes the object. */
  readonly deletion?: Stamp | undefined
}

export interface Archive extends Transaction {
  /** The put of the replaced content, if it is not among the operations. */
  readonly deferred?: Operation
}

/** `isInline`: the transaction has room for the content. `log` may belong to an earlier namespace of the same name. */
export function planArchive(
  log: Log | undefined,
  { objectKey, scope, changedMs, stamp, content, deletion, outlivesNamespace }: ReplacedRevision,
  isInline: boolean,
  limits: HistoryLimits,
): Archive {
  const bytes = content.length <= limits.objectBytes ? content.length : 0
  const earlier = log?.scope === scope ? log.revisions : []
  const added = [{ ...stamp, bytes }, ...(deletion ? [{ ...deletion, bytes: 0 }] : [])]
  const revisions = newestWithin([...earlier, ...added], limits)
  const put: Operation = { do: 'put', key: contentKey(objectKey, stamp.revision), value: content }
  const hasPut = bytes > 0 && isInline
  const dropped = (log?.revisions ?? []).filter((one) => !revisions.includes(one))
  const value: LogValue = { scope, changedMs, revisions, outlivesNamespace }
  return {
    compare: [{ key: logKey(objectKey), modified: log?.modified ?? 0n }],
    operations: [
      { do: 'put', key: logKey(objectKey), value: Buffer.from(JSON.stringify(value)) },
      ...(hasPut ? [put] : []),
      ...deleteContent(objectKey, dropped).filter(({ key }) => !hasPut || key !== put.key),
    ],
    ...(bytes > 0 && !isInline && { deferred: put }),
  }
}

function newestWithin(revisions: readonly StoredRevision[], limits: HistoryLimits): StoredRevision[] {
  const kept = revisions.slice(-limits.revisions)
  let bytes = kept.reduce((sum, revision) => sum + revision.bytes, 0)
  while (bytes > limits.objectBytes) bytes -= kept.shift()?.bytes ?? bytes
  return kept
}

export function planUserRemoval({ objectKey, modified, ...stored }: Log, user: string): Transaction {
  const key = logKey(objectKey)
  const value: LogValue = { ...stored, removedUsers: [...(stored.removedUsers ?? []), user] }
  return { compare: [{ key, modified }], operations: [{ do: 'put', key, value: Buffer.from(JSON.stringify(value)) }] }
}

export function planRemoval({ objectKey, modified, revisions }: Log): Transaction {
  const key = logKey(objectKey)
  return { compare: [{ key, modified }], operations: [{ do: 'delete', key }, ...deleteContent(objectKey, revisions)] }
}

function deleteContent(objectKey: string, revisions: readonly StoredRevision[]): Operation[] {
  return revisions
    .filter(({ bytes }) => bytes > 0)
    .map(({ revision }) => ({ do: 'delete', key: contentKey(objectKey, revision) }))
}
