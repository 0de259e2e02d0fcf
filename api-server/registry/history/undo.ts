/** Restores a revision with an ordinary create or update, so that authorization, admission and validation apply. */
import type { ApiObject } from '../../../crds/kind/kind.ts'
import { recordAt, recordsAt } from '../../../crds/kind/record.ts'
import type { UndoRequest, UndoResult } from '../../../lib/client/history.ts'
import { deletesClaims } from '../../../lib/domain/history/claim-retention.ts'
import type { FindSecret } from '../../../lib/domain/history/compose-inputs.ts'
import { specOf, typeKeyOf } from '../../../lib/domain/history/content.ts'
import {
  hasSameContent,
  restoredObject,
  restoreNotes,
  withSystemAnnotations,
} from '../../../lib/domain/history/restore.ts'
import { revertFields } from '../../../lib/domain/history/revert-fields.ts'
import { cloneJson } from '../../../lib/encoding/clone-json.ts'
import { type Entry, managedFieldsOf, type ObjectLocation, objectOf } from '../entry.ts'
import { conflict, StatusError } from '../errors.ts'
import { type Ownership, sortEntries, storedEntries } from '../managed-fields/ownership.ts'
import { requireNamespace } from '../namespaces.ts'
import type { Registry } from '../registry.ts'
import type { WriteOptions, WriteResult } from '../writes.ts'
import { describeChanges, NO_CHANGES, summarizeService } from './describe.ts'
import { withoutRemovedUsers } from './removed-users.ts'
import { explainResizeUndo } from './resized-pod.ts'
import { defaultTarget, openTimeline, subjectOf, type Timeline } from './timeline.ts'

export interface UndoTarget extends UndoRequest {
  readonly place: ObjectLocation
  /** Throws unless the caller may use the verb. */
  readonly authorize: (verb: 'create' | 'update') => WriteOptions
  readonly findSecret: FindSecret | undefined
  /** Whether the caller may list the kind in all namespaces. */
  readonly readsAllNamespaces: boolean
  /** The next step, if there is nothing to undo. */
  readonly describeAlternative?: (() => string | undefined) | undefined
}

export interface UndoOutcome {
  readonly result: UndoResult
  /** Undefined if the object already had the content. */
  readonly written?: WriteResult
  /** The UID of the deleted object, if it was recreated. */
  readonly formerUid?: string | undefined
}

/** Writes the restored object after passing it through `edit`. */
type Write = (edit: (object: ApiObject) => ApiObject) => Promise<WriteResult>

/** Throws 404 for a revision that is not kept, 409 if the object changes meanwhile, and the errors of the write. */
export async function undo(registry: Registry, request: UndoTarget): Promise<UndoOutcome> {
  const { place } = request
  const timeline = await openTimeline(registry, place, request.readsAllNamespaces)
  const live = timeline.live && objectOf(timeline.live)
  const allowed = request.authorize(live ? 'update' : 'create')
  const { to, entry } = await chooseRevision(timeline, request)
  const merged = live && (await keepLaterChanges(timeline, request, entry, live))
  const notes = [...(merged?.notes ?? [])]
  const chosen = merged?.object ?? (live ? objectOf(entry) : await withFinalState(timeline, objectOf(entry)))
  const earlier = withoutRemovedUsers(chosen, timeline.removedUsers, notes)
  if (live && hasSameContent(live, earlier)) return { result: { action: 'Unchanged', to, ...NO_CHANGES, notes } }
  const ownership = earlierOwnership(entry, merged ? ['status', 'scale'] : ['status'])
  const options = { ...allowed, restored: to, ...(ownership && { ownership }) }
  const write: Write = (edit) => {
    const next = (current: ApiObject | undefined) => edit(restoredObject(cloneJson(earlier), current))
    if (live === undefined) return recreate(registry, place, next(undefined), options)
    const change = (current: ApiObject) => {
      checkUpdate(place, live, current, earlier)
      // Status writes may intervene, so the check above takes the place of the resourceVersion.
      const { resourceVersion: _version, ...metadata } = current.metadata
      return next({ ...current, metadata })
    }
    return registry.update(place, change, undefined, options)
  }
  notes.push(...restoreNotes(earlier, live))
  const written = await (typeKeyOf(earlier) === 'v1 Service' ? writeService(write, notes) : write((object) => object))
  if (live && !merged && timeline.stamps.at(-1)?.automatic)
    notes.push('A controller, such as an autoscaler, made the last change and may make it again.')
  if (timeline.isOfFormerNamespace) notes.push('Its values are those of a deleted namespace of the same name.')
  const changes = live ? await describeChanges(place.kind, live, objectOf(written)) : NO_CHANGES
  const action = live ? 'Updated' : 'Recreated'
  const composeSummary = live && summarizeService(live, objectOf(written), request.findSecret, 'changes')
  const result: UndoResult = { action, to, ...changes, composeSummary, notes: [...notes, ...written.warnings] }
  return { written, result, formerUid: live ? undefined : earlier.metadata.uid }
}

/** A revision of a deleted object, with the system's annotations as of the deletion. */
async function withFinalState(timeline: Timeline, earlier: ApiObject): Promise<ApiObject> {
  const last = defaultTarget(timeline)
  const entry = last === undefined ? undefined : await timeline.read(last)
  return entry ? withSystemAnnotations(earlier, objectOf(entry)) : earlier
}

/** The state without one change: by default, the last by a user. Undefined if `target` is to be restored exactly. */
async function keepLaterChanges(
  { stamps, read }: Timeline,
  { to, keepLater }: UndoRequest,
  target: Entry,
  current: ApiObject,
): Promise<{ readonly object: ApiObject; readonly notes: string[] } | undefined> {
  if (to !== undefined && !keepLater) return undefined
  const change = stamps.findLast(({ automatic, revision }) => (to === undefined ? !automatic : revision === to + 1))
  if (change === undefined || change === stamps.at(-1)) return undefined
  const after = await read(change.revision)
  if (after === undefined)
    throw new StatusError(404, 'NotFound', `revision ${change.revision} was not kept; choose a revision to restore`, {})
  const { object, conflicts } = revertFields({ before: objectOf(target), after: objectOf(after), current })
  const kept = 'Later changes by a controller, such as an autoscaler, are kept'
  const overlap = conflicts.length > 0 ? ', also where they have replaced the change that is undone' : ''
  if (to !== undefined) return { object, notes: [`Later changes, such as scaling, are kept${overlap}.`] }
  return { object, notes: [`${kept}${overlap}. To discard them, name the revision to restore.`] }
}

async function chooseRevision(timeline: Timeline, request: UndoTarget): Promise<{ to: number; entry: Entry }> {
  const { place, from, to = defaultTarget(timeline) } = request
  const newest = timeline.stamps.at(-1)?.revision
  if (timeline.state === 'Terminating') throw beingDeleted(place)
  if (from !== undefined && from !== newest)
    throw conflict(place.kind, place.name, `its newest revision is ${newest}, not ${from}; review its history again`)
  if (to === undefined) {
    const refusal = `the history of ${subjectOf(place)} has no earlier change by a user to undo`
    const alternative = request.describeAlternative?.()
    throw new StatusError(404, 'NotFound', alternative ? `${refusal}\n${alternative}` : refusal, {})
  }
  const entry = await timeline.read(to)
  if (entry === undefined) throw revisionNotKept(place, timeline, to)
  return { to, entry }
}

function beingDeleted({ kind, namespace, name }: ObjectLocation): StatusError {
  const advice = 'it is being deleted; wait until it is gone, then undo the deletion'
  const isClaim = kind.apiVersion === 'v1' && kind.kind === 'PersistentVolumeClaim'
  const caution = `. That does not bring back its data; to keep the data, first run "flotilla why pvc/${namespace}/${name}"`
  return conflict(kind, name, isClaim ? advice + caution : advice)
}

export function revisionNotKept(place: ObjectLocation, { stamps }: Timeline, revision: number): StatusError {
  const action = stamps.find((stamp) => stamp.revision === revision)?.action
  const [oldest, newest] = [stamps[0]?.revision, stamps.at(-1)?.revision]
  const why =
    action === undefined
      ? `is not in its history, which has ${oldest === newest ? `revision ${newest}` : `revisions ${oldest} to ${newest}`}`
      : `${action === 'Deleted' ? 'is its deletion' : 'was not kept'}; choose another revision`
  return new StatusError(404, 'NotFound', `revision ${revision} of ${subjectOf(place)} ${why}`, {})
}

function recreate(registry: Registry, place: ObjectLocation, object: ApiObject, options: WriteOptions) {
  const { kind, namespace, name } = place
  if (namespace !== undefined) requireNamespace(registry, kind, namespace, name)
  return registry.create(kind, namespace, object, options)
}

/** `seen` is the state on which the choice of the revision was based. */
function checkUpdate(place: ObjectLocation, seen: ApiObject, current: ApiObject, earlier: ApiObject): void {
  const { kind, name } = place
  if (current.metadata.deletionTimestamp !== undefined) throw beingDeleted(place)
  if (current.metadata.uid !== seen.metadata.uid || !hasSameContent(current, seen))
    throw conflict(kind, name, 'it was changed during the undo; review its history again')
  if (deletesClaims(current, earlier))
    throw conflict(kind, name, 'scaling it down deletes claims (whenScaled: Delete); run "kubectl scale" first')
  const resize = typeKeyOf(current) === 'v1 Pod' ? explainResizeUndo(current, earlier) : undefined
  if (resize) throw conflict(kind, name, resize)
  const erases = (volume: ApiObject) => specOf(volume).persistentVolumeReclaimPolicy === 'Delete'
  const isReleased = typeKeyOf(current) === 'v1 PersistentVolume' && recordAt(current, 'status')?.phase === 'Released'
  if (isReleased && erases(earlier) && !erases(current))
    throw conflict(kind, name, 'the volume is released, so the earlier reclaim policy Delete would erase its data')
}

/**
 * Restores field ownership with the values, so that the next server-side apply does not conflict with the undo. Writers
 * of the `kept` subresources keep theirs.
 */
function earlierOwnership(entry: Entry, kept: readonly string[]): Ownership | undefined {
  const isKept = ({ subresource = '' }: { readonly subresource?: string | undefined }) => kept.includes(subresource)
  const earlier = storedEntries(managedFieldsOf(entry)).filter((each) => !isKept(each))
  if (earlier.length === 0) return undefined
  return ({ storedFields }) => sortEntries([...earlier, ...storedEntries(storedFields()).filter(isKept)])
}

/** Gives up the addresses and ports that are rejected, and notes them. Each retry has at least one more. */
async function writeService(write: Write, notes: string[], givenUp: readonly string[] = []): Promise<WriteResult> {
  try {
    return await write((service) => withoutAllocations(service, givenUp))
  } catch (error) {
    const fields = unavailableFields(error).filter((field) => !givenUp.includes(field))
    if (fields.length === 0) throw error
    notes.push(`The earlier value of ${fields.join(', ')} is no longer available, so the Service has a different one.`)
    return writeService(write, notes, [...givenUp, ...fields])
  }
}

const ALLOCATED_FIELD = /^spec\.(?:clusterIP|healthCheckNodePort|ports\[\d+\]\.nodePort)/

/** The address and port fields that a Service was rejected for. */
function unavailableFields(error: unknown): string[] {
  const causes = (error instanceof StatusError && error.status.code === 422 && error.status.details?.causes) || []
  return [...new Set(causes.flatMap(({ field = '' }) => ALLOCATED_FIELD.exec(field)?.[0] ?? []))]
}

/** Omitted values are kept from the current Service, or allocated. */
function withoutAllocations(service: ApiObject, fields: readonly string[]): ApiObject {
  const spec = recordAt(service, 'spec') ?? {}
  if (fields.includes('spec.clusterIP') && spec.clusterIP !== 'None') {
    delete spec.clusterIP
    delete spec.clusterIPs
  }
  if (fields.includes('spec.healthCheckNodePort')) delete spec.healthCheckNodePort
  for (const [at, port] of recordsAt(spec, 'ports').entries())
    if (fields.includes(`spec.ports[${at}].nodePort`)) delete port.nodePort
  return service
}
