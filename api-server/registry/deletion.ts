/** Deletion rules: preconditions, finalizers, grace periods and deletion timestamps. */
import type { ApiObject, Kind, Metadata } from '../../crds/kind/kind.ts'
import { type Entry, objectOf } from './entry.ts'
import { conflict } from './errors.ts'
import { timestamp } from './prepare.ts'

export interface Preconditions {
  readonly uid?: string
  readonly resourceVersion?: string
}

/** Whether dependents are deleted after the object, deleted before it, or orphaned. */
export type Propagation = 'Background' | 'Foreground' | 'Orphan'

/** Blocks removal until the garbage collector has deleted every dependent with blockOwnerDeletion. */
export const FOREGROUND = 'foregroundDeletion'
/** Blocks removal until the garbage collector has removed the owner references from the dependents. */
export const ORPHAN = 'orphan'

export function hasFinalizers(object: ApiObject): boolean {
  return (object.metadata.finalizers?.length ?? 0) > 0 || hasContentFinalizers(object)
}

/** Only a Namespace also has `spec.finalizers`. */
function hasContentFinalizers({ apiVersion, kind, spec }: ApiObject): boolean {
  if (kind !== 'Namespace' || apiVersion !== 'v1') return false
  return ((spec as { finalizers?: string[] } | undefined)?.finalizers?.length ?? 0) > 0
}

/** Whether a terminating object has no finalizers and no grace period left. */
export function isReadyForRemoval(object: ApiObject): boolean {
  const { deletionTimestamp, deletionGracePeriodSeconds = 0 } = object.metadata
  return deletionTimestamp !== undefined && deletionGracePeriodSeconds === 0 && !hasFinalizers(object)
}

/** The grace period in seconds. That of a terminating object is shortened only on request. */
export function resolveGracePeriod(kind: Kind, object: ApiObject, requested: number | undefined): number {
  const { deletionTimestamp, deletionGracePeriodSeconds = 0 } = object.metadata
  const seconds = kind.graceSeconds?.(object, requested) ?? 0
  if (deletionTimestamp === undefined) return seconds
  // Unbound and finished pods get 0 regardless of the request, because there is nothing to wait for.
  return requested === undefined && seconds > 0
    ? deletionGracePeriodSeconds
    : Math.min(seconds, deletionGracePeriodSeconds)
}

/**
 * The finalizers after a delete request. `propagation`, if set, selects the garbage collector's finalizer and overrides
 * that of an earlier request. Events are exempt, because their dependents are not tracked.
 */
export function finalizersFor(kind: Kind, object: ApiObject, propagation: Propagation | undefined): readonly string[] {
  const before = object.metadata.finalizers ?? []
  if (kind.kind === 'Event') return before
  const own: readonly string[] = before.filter((one) => one === FOREGROUND || one === ORPHAN)
  const wanted: readonly string[] =
    propagation === undefined ? own.slice(0, 1) : (PROPAGATION_FINALIZERS.get(propagation) ?? [])
  if (own.length === wanted.length && wanted.every((one) => own.includes(one))) return before
  return [...before.filter((one) => !own.includes(one)), ...wanted]
}

const PROPAGATION_FINALIZERS: ReadonlyMap<Propagation, readonly string[]> = new Map([
  ['Foreground', [FOREGROUND]],
  ['Orphan', [ORPHAN]],
])

/** The resolved options of a delete request: see `resolveGracePeriod` and `finalizersFor`. */
export interface Deletion {
  readonly graceSeconds: number
  readonly finalizers: readonly string[]
  readonly now: Date
}

/** The object marked as terminating; undefined if that changes nothing. */
export function markForDeletion(kind: Kind, object: ApiObject, deletion: Deletion): ApiObject | undefined {
  const { finalizers: before = [], ...metadata } = object.metadata
  const sameFinalizers =
    before.length === deletion.finalizers.length && before.every((one, at) => one === deletion.finalizers[at])
  const finalizers = sameFinalizers ? before : deletion.finalizers
  const times = deletionTimes(object.metadata, deletion)
  if (times === undefined && sameFinalizers) return undefined
  const next = { ...metadata, ...(finalizers.length > 0 && { finalizers: [...finalizers] }), ...times }
  return { ...object, metadata: next, ...(times && terminatingStatus(kind, object)) }
}

/** Undefined if the object is already terminating and its deadline does not move forward. */
function deletionTimes(metadata: Metadata, { graceSeconds, now }: Deletion): Partial<Metadata> | undefined {
  const { deletionTimestamp, deletionGracePeriodSeconds: before = 0, generation } = metadata
  if (deletionTimestamp !== undefined && before <= graceSeconds) return undefined
  const requestedAtMs = deletionTimestamp === undefined ? now.getTime() : Date.parse(deletionTimestamp) - before * 1000
  return {
    deletionTimestamp: timestamp(new Date(requestedAtMs + graceSeconds * 1000)),
    deletionGracePeriodSeconds: graceSeconds,
    ...(deletionTimestamp === undefined && generation !== undefined && { generation: generation + 1 }),
  }
}

/** Cached per entry, because every write checks its namespace and its CRD. */
const deletingCache = new WeakMap<Entry, boolean>()

export function isDeleting(entry: Entry): boolean {
  let answer = deletingCache.get(entry)
  if (answer === undefined) {
    answer = objectOf(entry).metadata.deletionTimestamp !== undefined
    deletingCache.set(entry, answer)
  }
  return answer
}

/** Only a Namespace reports termination in its status. */
function terminatingStatus(kind: Kind, object: ApiObject): Record<string, unknown> {
  return kind.kind === 'Namespace' && kind.group === ''
    ? { status: { ...(object.status as object | undefined), phase: 'Terminating' } }
    : {}
}

/** Throws 409 if a precondition fails. As in Kubernetes, the message names the kind, not the resource. */
export function checkPreconditions(kind: Kind, object: ApiObject, preconditions: Preconditions | undefined): void {
  const { name, uid, resourceVersion } = object.metadata
  const differs = (what: string, requested: string, is: string | undefined, hint: string) =>
    hasOwnDeletion(kind)
      ? conflict(
          kind,
          name,
          `Precondition failed: ${what} in precondition: ${requested}, ${what} in object meta: ${is}`,
        )
      : conflict(
          { group: kind.group, plural: kind.kind },
          name,
          `the ${what} in the precondition (${requested}) does not match the ${what} in record (${is}). The object might have been ${hint}`,
        )
  if (preconditions?.uid && preconditions.uid !== uid)
    throw differs('UID', preconditions.uid, uid, 'deleted and then recreated')
  if (preconditions?.resourceVersion && preconditions.resourceVersion !== resourceVersion)
    throw differs('ResourceVersion', preconditions.resourceVersion, resourceVersion, 'modified')
}

/** Kubernetes has separate deletion code, with different messages, for Namespaces and CRDs. */
function hasOwnDeletion({ kind, group }: Kind): boolean {
  return (kind === 'Namespace' && group === '') || group === 'apiextensions.k8s.io'
}
