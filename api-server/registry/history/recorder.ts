/**
 * Records object history as part of each write. A create only stamps the object. An edit or a deletion also moves the
 * replaced revision into the object's log, in the same transaction. All other writes keep the stamp as it is.
 */

import { Namespace, PersistentVolumeClaim } from '../../../crds/index.ts'
import type { ApiObject, Kind } from '../../../crds/kind/kind.ts'
import { controllerOf } from '../../../crds/kind/owners.ts'
import { hasSameContent } from '../../../lib/domain/history/content.ts'
import {
  InvalidTransactionError,
  MAX_OPERATIONS,
  type Operation,
  StoreFullError,
  type Transaction,
  type Writes,
} from '../../store/store.ts'
import { isEphemeral } from '../claims-in-use.ts'
import { commitTransaction } from '../commit.ts'
import { isDeleting } from '../deletion.ts'
import { type Entry, managedFieldsOf, type ObjectLocation, objectOf, storedForm, storeKey } from '../entry.ts'
import type { Feed } from '../feed.ts'
import { storedEntries } from '../managed-fields/ownership.ts'
import { type Subresource, timestamp } from '../prepare.ts'
import type { Origin } from '../writes.ts'
import { HISTORY_LIMITS, planArchive, type ReplacedRevision } from './archive.ts'
import { type Log, logKey, MAX_OVERHEAD_BYTES, type Stamp, type StoredRevision } from './records.ts'
import { isDefaultAccount, isKeptWithNamespace, untrackedReason } from './tracking.ts'

/** What a write adds to the history. */
export interface Recording {
  /** The JSON of the stamp to store with the object. */
  readonly stamp: string | undefined
  readonly replaced?: ReplacedRevision | undefined
}

type UpdateTarget = ObjectLocation & { readonly part?: Subresource }

export const NOT_RECORDED: Recording = { stamp: undefined }

/** Below etcd's default request limit of 1.5 MiB. Larger content is written in a transaction of its own. */
const MAX_INLINE_BYTES = 1024 * 1024
const MAX_DEFERRED_ATTEMPTS = 4
const MAX_NAME_LENGTH = 128

export class HistoryRecorder {
  limits = HISTORY_LIMITS
  /** Whether the user is a controller or an agent of the fleet. */
  isComponent = (_user: string): boolean => false
  readonly #store: Writes
  readonly #feed: Feed
  /** The content of the commits in progress, which the logs do not count yet. */
  #pendingBytes = 0

  constructor(store: Writes, feed: Feed) {
    this.#store = store
    this.#feed = feed
  }

  created(place: ObjectLocation, object: ApiObject, origin: Origin): Recording {
    if (this.#isAutomatic(origin, object) || untrackedReason(place.kind, object) !== undefined) return NOT_RECORDED
    const last = place.kind.key === Namespace.key ? undefined : this.storedRevisions(place).at(-1)
    return { stamp: JSON.stringify(newStamp((last?.revision ?? 0) + 1, 'Created', origin, false)) }
  }

  /** `entry` is as cached, and `before` is its object in the version of `after`. */
  updated(place: UpdateTarget, entry: Entry, before: ApiObject, after: ApiObject, origin: Origin): Recording {
    if (place.part === 'status') return { stamp: entry.stamp }
    const isAutomatic = this.#isAutomatic(origin, before) || isExternalAutoscaler(origin)
    if (!isRecorded(place.kind, entry, before, isAutomatic) || hasSameContent(before, after))
      return { stamp: entry.stamp }
    const stamp = this.current(place, entry)
    // An autoscaler would otherwise push every edit out of the history.
    if (isAutomatic && stamp.automatic)
      return { stamp: JSON.stringify(newStamp(stamp.revision, 'Edited', origin, true)) }
    return {
      stamp: JSON.stringify(newStamp(stamp.revision + 1, 'Edited', origin, isAutomatic)),
      replaced: this.#replaced(place, entry, stamp, undefined),
    }
  }

  /** A deletion is recorded when it is requested, not when the last finalizer is removed. */
  deleted(place: ObjectLocation, entry: Entry, before: ApiObject, origin: Origin): Recording {
    const isAutomatic = this.#isAutomatic(origin, before)
    const needsStamp = isAutomatic && !this.#isNeededForRecovery(place, before)
    if (!isRecorded(place.kind, entry, before, needsStamp)) return { stamp: entry.stamp }
    const stamp = this.current(place, entry)
    const deletion = newStamp(stamp.revision + 1, 'Deleted', origin, isAutomatic)
    return { stamp: entry.stamp, replaced: this.#replaced(place, entry, stamp, deletion) }
  }

  /** The revisions in the object's log, oldest first. */
  storedRevisions(place: ObjectLocation): readonly StoredRevision[] {
    const log = this.#feed.logs.get(storeKey(place.kind, place.namespace, place.name))
    return log && this.isInScope(log.objectKey, log.scope) ? log.revisions : []
  }

  /** The log of an object that was deleted with an earlier namespace of the same name. */
  formerLog(place: ObjectLocation): Log | undefined {
    const log = this.#feed.logs.get(storeKey(place.kind, place.namespace, place.name))
    return log?.outlivesNamespace && !this.isInScope(log.objectKey, log.scope) ? log : undefined
  }

  /** The revision of a stored object. It has no stamp if a controller created it or an earlier release wrote it. */
  current(place: ObjectLocation, entry: Entry, earlier = this.storedRevisions(place)): Stamp {
    const last = earlier.at(-1)
    const stamp = entry.stamp === undefined ? inferStamp(entry, last) : (JSON.parse(entry.stamp) as Stamp)
    const next = (last?.revision ?? 0) + 1
    return stamp.revision >= next ? stamp : { ...stamp, revision: next }
  }

  /** False if the log was written in a namespace that has since been deleted or recreated. */
  isInScope(objectKey: string, scope: string): boolean {
    if (scope === '') return true
    const namespace = this.#namespaceOf(objectKey)
    // A deleted Namespace keeps its own history until the name is used again.
    return namespace === undefined ? objectKey.startsWith(NAMESPACES_PREFIX) : uidOf(namespace) === scope
  }

  /** The operations for a caller that commits the write itself. */
  operationsFor({ replaced }: Recording): Transaction | undefined {
    return replaced && planArchive(this.#feed.logs.get(replaced.objectKey), replaced, true, this.limits)
  }

  /** Commits `write` together with the replaced revision, or alone if the store would reject it only for that reason. */
  async commit(write: Transaction, replaced: ReplacedRevision): Promise<bigint | null> {
    if (!this.#hasRoom(replaced.content.length)) return commitTransaction(this.#store, this.#feed, write)
    const bytes = write.operations.reduce((sum, each) => sum + (each.do === 'put' ? each.value.length : 0), 0)
    const isInline = bytes + replaced.content.length <= MAX_INLINE_BYTES
    const archive = planArchive(this.#feed.logs.get(replaced.objectKey), replaced, isInline, this.limits)
    const compare = [...write.compare, ...archive.compare]
    const operations = [...write.operations, ...archive.operations]
    this.#pendingBytes += replaced.content.length
    try {
      if (operations.length > MAX_OPERATIONS) throw new InvalidTransactionError('too many operations')
      const version = await commitTransaction(this.#store, this.#feed, { compare, operations })
      if (version !== null && archive.deferred) await this.#putContent(replaced, archive.deferred)
      return version
    } catch (error) {
      if (!(error instanceof StoreFullError || error instanceof InvalidTransactionError)) throw error
      this.#feed.log.warn({ err: error, key: replaced.objectKey }, 'failed to record a revision, writing without it')
      return commitTransaction(this.#store, this.#feed, write)
    } finally {
      this.#pendingBytes -= replaced.content.length
    }
  }

  #hasRoom(bytes: number): boolean {
    return this.#feed.logs.totalBytes + this.#pendingBytes + bytes + MAX_OVERHEAD_BYTES <= this.limits.totalBytes
  }

  /** Writes only while the log lists the revision, so that no content is orphaned. Never rejects. */
  async #putContent({ objectKey, stamp, scope }: ReplacedRevision, put: Operation): Promise<void> {
    try {
      for (let left = MAX_DEFERRED_ATTEMPTS; left > 0; left--) {
        const log = this.#feed.logs.get(objectKey)
        if (log?.scope !== scope || !log.revisions.some(({ revision }) => revision === stamp.revision)) return
        const compare = [{ key: logKey(objectKey), modified: log.modified }]
        const result = await this.#store.txn({ compare, operations: [put] })
        if (result.ok) return
        await this.#feed.waitForRevision(result.current[0]?.modified ?? 0n)
      }
    } catch (error) {
      this.#feed.log.warn({ err: error, key: objectKey }, 'failed to store the content of a revision')
    }
  }

  /** Undefined if the history is at its size limit, or is about to be removed with the namespace. */
  #replaced(
    place: ObjectLocation,
    entry: Entry,
    stamp: Stamp,
    deletion: Stamp | undefined,
  ): ReplacedRevision | undefined {
    const objectKey = storeKey(place.kind, place.namespace, place.name)
    const namespace = this.#namespaceOf(objectKey)
    const isScopeEnding = place.namespace !== undefined && (namespace === undefined || isDeleting(namespace))
    const outlivesNamespace = (deletion !== undefined && this.#outlivesNamespace(place)) || undefined
    if (isScopeEnding && !outlivesNamespace) return undefined
    if (!this.#hasRoom(entry.bytes.length)) return undefined
    const scope = namespace === undefined ? '' : uidOf(namespace)
    const content = storedForm(place.kind, entry)
    return { objectKey, scope, changedMs: Date.now(), stamp, deletion, content, outlivesNamespace }
  }

  /** Whether the deletion is recorded although no user has written the object, such as a generated key or claim. */
  #isNeededForRecovery(place: ObjectLocation, { metadata }: ApiObject): boolean {
    if (place.kind.key === PersistentVolumeClaim.key) return !isEphemeral(metadata)
    return this.#outlivesNamespace(place) && !isDefaultAccount(place.kind, place.name)
  }

  /** Whether the object's namespace is being deleted, and the object is needed to bring it back. */
  #outlivesNamespace({ kind, namespace: name }: ObjectLocation): boolean {
    if (!isKeptWithNamespace(kind)) return false
    const namespace = this.#feed.cache(Namespace).entries.get(`-/${name}`)
    return namespace !== undefined && isDeleting(namespace)
  }

  /** The Namespace that contains the object, or that is the object. */
  #namespaceOf(objectKey: string): Entry | undefined {
    const name = objectKey.split('/').at(objectKey.startsWith(NAMESPACES_PREFIX) ? -1 : -2)
    return this.#feed.cache(Namespace).entries.get(`-/${name}`)
  }

  /** A ServiceAccount is an ordinary user, such as a deployment pipeline, unless it writes an operator's own object. */
  #isAutomatic({ author }: Origin, object: ApiObject): boolean {
    if (author === undefined || this.isComponent(author.user)) return true
    return author.user.startsWith('system:serviceaccount:') && controllerOf(object.metadata) !== undefined
  }
}

const NAMESPACES_PREFIX = storeKey(Namespace as Kind, undefined, '')

/** An autoscaler such as KEDA writes `scale` as a ServiceAccount. A pipeline does so with kubectl. */
function isExternalAutoscaler({ author, viaSubresource, client = '' }: Origin): boolean {
  return (
    viaSubresource === 'scale' &&
    author?.user.startsWith('system:serviceaccount:') === true &&
    !client.startsWith('kubectl')
  )
}

/** `needsStamp`: the write is recorded only for an object that a user has written, as is the rule for controllers. */
function isRecorded(kind: Kind, entry: Entry, before: ApiObject, needsStamp: boolean): boolean {
  if (needsStamp && entry.stamp === undefined) return false
  return before.metadata.deletionTimestamp === undefined && untrackedReason(kind, before) === undefined
}

function newStamp(revision: number, action: Stamp['action'], origin: Origin, isAutomatic: boolean): Stamp {
  const { author, client, restored } = origin
  return {
    revision,
    action,
    time: timestamp(new Date()),
    user: (author?.user ?? 'flotilla:api-server').slice(0, MAX_NAME_LENGTH),
    impersonatedBy: author?.impersonatedBy?.slice(0, MAX_NAME_LENGTH),
    client: client?.slice(0, MAX_NAME_LENGTH),
    automatic: isAutomatic || undefined,
    restored,
  }
}

const COMPONENT_MANAGERS: ReadonlySet<string | undefined> = new Set([
  'flotilla-controllers',
  'flotilla-agent',
  'flotilla-server',
])

/** managedFields has the time of the last write, and shows whether a controller made it. The user is unknown. */
function inferStamp(entry: Entry, last: Stamp | undefined): Stamp {
  const created = objectOf(entry).metadata.creationTimestamp ?? ''
  const writes = storedEntries(managedFieldsOf(entry)).filter(({ subresource }) => subresource !== 'status')
  const time = writes.reduce((newest, { time = '' }) => (time > newest ? time : newest), created)
  const managers = writes.filter((write) => write.time === time).map(({ manager }) => manager)
  const isAutomatic = managers.length > 0 && managers.every((manager) => COMPONENT_MANAGERS.has(manager))
  const isNew = time === created && (last === undefined || last.action === 'Deleted')
  return {
    revision: 1,
    action: isNew ? 'Created' : 'Edited',
    time,
    ...(isAutomatic && { client: managers[0], automatic: true }),
  }
}

const uids = new WeakMap<Entry, string>()

function uidOf(entry: Entry): string {
  const uid = uids.get(entry) ?? objectOf(entry).metadata.uid ?? ''
  uids.set(entry, uid)
  return uid
}
