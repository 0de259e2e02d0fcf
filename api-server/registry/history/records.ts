/**
 * The stored form of object history:
 *
 *     /r/<resource>/<namespace>/<name>            the object, with a stamp that describes its current revision
 *     /r/history/<resource>/<namespace>/<name>    the log, which lists its earlier revisions
 *     /history/<resource>/<namespace>/<name>/<n>  the object as of revision n
 *
 * Logs are under the feed's prefix, so each server sees a log and its object change together. `history` is not a valid
 * API group, so releases without history ignore these keys.
 */
import type { Authorship, Revision } from '../../../lib/client/history.ts'
import type { KeyValue } from '../../store/store.ts'
import { objectsPrefix } from '../entry.ts'

export const LOGS_PREFIX = `${objectsPrefix}history/`

export type Stamp = Authorship & Pick<Revision, 'revision' | 'action'>

export interface StoredRevision extends Stamp {
  /** The size of the stored content; 0 for a deletion, and for an object that is too large to keep. */
  readonly bytes: number
}

export interface LogValue {
  /** The UID of the namespace that the revisions belong to; empty for other cluster-scoped objects. */
  readonly scope: string
  /** When the log was last written, in Unix milliseconds. */
  readonly changedMs: number
  /** Oldest first. */
  readonly revisions: readonly StoredRevision[]
  /** Set for an object that was deleted with its namespace. Its log is kept although its scope has ended. */
  readonly outlivesNamespace?: true | undefined
  /** For such a RoleBinding, the users that have been removed since. */
  readonly removedUsers?: readonly string[] | undefined
}

export interface Log extends LogValue {
  /** The store key of the object. */
  readonly objectKey: string
  readonly modified: bigint
}

export const logKey = (objectKey: string): string => LOGS_PREFIX + objectKey.slice(objectsPrefix.length)

export const contentKey = (objectKey: string, revision: number): string =>
  `/history/${objectKey.slice(objectsPrefix.length)}/${revision}`

/** Charged in addition to the content, so that the size limit also bounds the memory that logs take. */
const LOG_OVERHEAD_BYTES = 2_048
const REVISION_OVERHEAD_BYTES = 512
/** For one write: a new log, the replaced revision and a deletion. */
export const MAX_OVERHEAD_BYTES = LOG_OVERHEAD_BYTES + 2 * REVISION_OVERHEAD_BYTES

export function sizeOfLog({ revisions }: LogValue): number {
  return revisions.reduce((sum, { bytes }) => sum + bytes + REVISION_OVERHEAD_BYTES, LOG_OVERHEAD_BYTES)
}

/** All logs, by the store key of their object. The feed keeps it current. */
export class LogCache {
  readonly #logs = new Map<string, Log>()
  #totalBytes = 0
  #lastRemoval = 0n

  /** The store revision at which any server last removed a log; 0 if none has since the cache was loaded. */
  get lastRemoval(): bigint {
    return this.#lastRemoval
  }

  get totalBytes(): number {
    return this.#totalBytes
  }

  get(objectKey: string): Log | undefined {
    return this.#logs.get(objectKey)
  }

  values(): Iterable<Log> {
    return this.#logs.values()
  }

  /** Takes a key under LOGS_PREFIX. An empty value means that it was deleted. */
  apply({ key, value, modified }: KeyValue): void {
    const objectKey = objectsPrefix + key.slice(LOGS_PREFIX.length)
    const before = this.#logs.get(objectKey)
    if (before) this.#totalBytes -= sizeOfLog(before)
    if (value.length === 0) {
      this.#logs.delete(objectKey)
      this.#lastRemoval = modified
      return
    }
    const log = { objectKey, modified, ...parseLog(value) }
    this.#logs.set(objectKey, log)
    this.#totalBytes += sizeOfLog(log)
  }
}

/** A damaged log counts as empty, because it must not stop the feed or block writes to its object. */
function parseLog(value: Uint8Array): LogValue {
  try {
    const stored = JSON.parse(Buffer.from(value).toString()) as LogValue
    const { scope, changedMs, revisions, outlivesNamespace, removedUsers } = stored
    return { scope, changedMs, outlivesNamespace, removedUsers, revisions: revisions.filter(({ bytes }) => bytes >= 0) }
  } catch {
    return { scope: '', changedMs: 0, revisions: [] }
  }
}
