/** Reads the revisions of one object: those in its log, and the current one. */
import { qualifiedResource } from '../../../crds/kind/kind.ts'
import type { History } from '../../../lib/client/history.ts'
import { isDeleting } from '../deletion.ts'
import { type Entry, type ObjectLocation, objectOf, storeKey } from '../entry.ts'
import { StatusError } from '../errors.ts'
import type { Registry } from '../registry.ts'
import { contentKey, type Stamp } from './records.ts'
import { untrackedReason } from './tracking.ts'

export interface Timeline {
  readonly state: History['state']
  /** Oldest first, never empty. */
  readonly stamps: readonly Stamp[]
  /** The stored object, in the requested version. */
  readonly live: Entry | undefined
  /** The number of the revision that `live` is. */
  readonly current: number | undefined
  /** Whether the earlier revisions belong to a deleted namespace of the same name. */
  readonly isOfFormerNamespace: boolean
  /** The users to whom those revisions no longer grant access. */
  readonly removedUsers: readonly string[]
  /** The object as of a revision, in the requested version. Undefined if its content is not kept. */
  read(revision: number): Promise<Entry | undefined>
}

/** `deployments.apps "shop"` */
export const subjectOf = ({ kind, name }: ObjectLocation): string => `${qualifiedResource(kind)} "${name}"`

/**
 * Throws 404 if there is neither an object nor a log, and 405 for an object that never has a history. Only a caller who
 * `readsAllNamespaces`, for this kind, finds the objects that were deleted with a namespace.
 */
export async function openTimeline(
  registry: Registry,
  place: ObjectLocation,
  readsAllNamespaces = false,
): Promise<Timeline> {
  const { kind, namespace, name } = place
  await registry.cacheSync.ensure()
  const cached = registry.find(place)
  const untracked = untrackedReason(kind, cached && objectOf(cached))
  if (untracked !== undefined)
    throw new StatusError(405, 'MethodNotAllowed', `${subjectOf(place)} has no history: ${untracked}`, {})
  const former = readsAllNamespaces ? registry.history.formerLog(place) : undefined
  const isOfFormerNamespace = former !== undefined
  const earlier = former?.revisions ?? registry.history.storedRevisions(place)
  if (cached === undefined && earlier.length === 0) {
    const details = { name, ...(kind.group !== '' && { group: kind.group }), kind: kind.plural }
    throw new StatusError(404, 'NotFound', `${subjectOf(place)} not found, and no history of it is kept`, details)
  }
  const state = cached === undefined ? 'Deleted' : isDeleting(cached) ? 'Terminating' : 'Present'
  const isLogged = state === 'Terminating' && !isOfFormerNamespace && earlier.at(-1)?.action === 'Deleted'
  const current = cached && !isLogged ? registry.history.current(place, cached, earlier) : undefined
  const live = cached && (await registry.conversion.entry(kind, cached))
  const readEarlier = async (revision: number) => {
    if (!earlier.some((one) => one.revision === revision && one.bytes > 0)) return undefined
    const { kv } = await registry.store.get(contentKey(storeKey(kind, namespace, name), revision))
    if (kv === undefined || kv.value.length === 0) return undefined
    return registry.conversion.entry(kind, registry.feed.cache(kind).entry(`${namespace ?? '-'}/${name}`, kv.value, 0n))
  }
  const reads = new Map<number | undefined, Promise<Entry | undefined>>([[current?.revision, Promise.resolve(live)]])
  return {
    state,
    live,
    isOfFormerNamespace,
    removedUsers: former?.removedUsers ?? [],
    current: current?.revision,
    stamps: [...earlier.map(({ bytes: _bytes, ...stamp }) => stamp), ...(current ? [current] : [])],
    read: (revision) => {
      const read = reads.get(revision) ?? readEarlier(revision)
      reads.set(revision, read)
      return read
    },
  }
}

/** The revision before the last change by a user, or the last one of a deleted object. */
export function defaultTarget({ state, stamps, isOfFormerNamespace }: Timeline): number | undefined {
  // The namespace may have another tenant now, whose object gets the earlier values only if their revision is named.
  if (isOfFormerNamespace && state !== 'Deleted') return undefined
  const undone = state === 'Present' ? stamps.findLastIndex(({ automatic }) => !automatic) : stamps.length
  return stamps.slice(0, Math.max(undone, 0)).findLast(({ action }) => action !== 'Deleted')?.revision
}
