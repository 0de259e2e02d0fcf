/** Computes the write that returns an object to an earlier state, and what that write cannot restore. Pure. */

import { UPDATE_UNDO } from '../../../crds/keys/machines.ts'
import type { ApiObject, Metadata } from '../../../crds/kind/kind.ts'
import { drainTaint, withoutDrain } from '../../../crds/machine/drain.ts'
import type { Machine } from '../../../crds/machine/machine.ts'
import { sameJson } from '../../encoding/same-json.ts'
import {
  assignedFields,
  editableContent,
  filterKeys,
  isSystemAnnotation,
  STATE_ANNOTATIONS,
  specOf,
  typeKeyOf,
} from './content.ts'

export { editableContent, hasSameContent } from './content.ts'

/**
 * The body of a PUT that is conditional on `current`, or of a POST if the object no longer exists. Shares values with
 * its arguments.
 */
export function restoredObject(earlier: ApiObject, current: ApiObject | undefined): ApiObject {
  const content = editableContent(earlier)
  // last-applied-configuration is restored too, so that the next `kubectl apply` merges against the right base.
  const annotations = current
    ? withSystemAnnotations(earlier, current).metadata.annotations
    : filterKeys(earlier.metadata.annotations, (key) => !STATE_ANNOTATIONS.has(key))
  const { labels: _labels, annotations: _annotations, managedFields: _fields, ...kept } = current?.metadata ?? {}
  const metadata: Metadata = {
    ...kept,
    ...content.metadata,
    ...(annotations && { annotations }),
  }
  const restored = { ...content, metadata }
  if (current === undefined) return RECREATE.get(typeKeyOf(earlier))?.(restored, earlier) ?? restored
  const assigned = filterKeys(specOf(current), (field) => assignedFields(current).includes(field))
  const merged = [earlier, current].some(isDrainedForUpdate) ? withDrainOf(current, restored) : restored
  return { ...withSpec(merged, assigned), ...(current.status !== undefined && { status: current.status }) }
}

/** `earlier`, with the annotations that the system maintains taken from `later`. */
export function withSystemAnnotations(earlier: ApiObject, later: ApiObject): ApiObject {
  const { annotations: own, ...metadata } = earlier.metadata
  const annotations = {
    ...filterKeys(own, (key) => !isSystemAnnotation(earlier, key)),
    ...filterKeys(later.metadata.annotations, (key) => isSystemAnnotation(later, key)),
  }
  return { ...earlier, metadata: { ...metadata, ...(Object.keys(annotations).length > 0 && { annotations }) } }
}

/** The update controller has drained this Machine or Node, and only it ends that drain. */
function isDrainedForUpdate(object: ApiObject): boolean {
  const isMachine = ['flotilla.dev/v1 Machine', 'v1 Node'].includes(typeKeyOf(object))
  return isMachine && object.metadata.annotations?.[UPDATE_UNDO] !== undefined
}

function withDrainOf(current: ApiObject, machine: ApiObject): ApiObject {
  const { unschedulable } = specOf(current)
  const taints = [withoutDrain(machine as Machine), drainTaint(current as Machine) ?? []].flat()
  const others = filterKeys(specOf(machine), (field) => field !== 'unschedulable' && field !== 'taints')
  const drain = { ...(unschedulable !== undefined && { unschedulable }), ...(taints.length > 0 && { taints }) }
  return { ...machine, spec: { ...others, ...drain } }
}

function withSpec(object: ApiObject, fields: Readonly<Record<string, unknown>> | undefined): ApiObject {
  return fields === undefined ? object : { ...object, spec: { ...specOf(object), ...fields } }
}

/** Kinds whose new object needs more, or less, than the content of the deleted one. */
const RECREATE: ReadonlyMap<string, (restored: ApiObject, earlier: ApiObject) => ApiObject> = new Map([
  ['batch/v1 Job', withoutJobSelector],
  ['v1 PersistentVolume', reservedForClaim],
  ['v1 PersistentVolumeClaim', withClassAndVolume],
])

/** The generated selector and labels contain the UID of the deleted Job. */
function withoutJobSelector(job: ApiObject): ApiObject {
  const { selector: _selector, ...spec } = specOf(job)
  if (spec.manualSelector === true) return job
  const withoutUid = <T extends Partial<Metadata>>({ labels, ...rest }: T) => {
    const own = filterKeys(labels, (key) => key !== 'controller-uid' && key !== 'batch.kubernetes.io/controller-uid')
    return { ...rest, ...(own && { labels: own }) }
  }
  const template = spec.template as { readonly metadata?: Partial<Metadata> }
  return {
    ...job,
    metadata: withoutUid(job.metadata),
    spec: { ...spec, template: { ...template, metadata: withoutUid(template.metadata ?? {}) } },
  }
}

/** With the UID of a deleted claim, the volume would be released at once, and possibly erased. */
function reservedForClaim(volume: ApiObject, earlier: ApiObject): ApiObject {
  const reference = specOf(earlier).claimRef as Record<string, unknown> | undefined
  const claimRef = filterKeys(reference, (field) => field !== 'uid' && field !== 'resourceVersion')
  return withSpec(volume, claimRef && { claimRef })
}

/** A provisioned volume is normally deleted with its claim, and the new claim would wait for it forever. */
function withClassAndVolume(claim: ApiObject, earlier: ApiObject): ApiObject {
  const isKept = (field: string) => field === 'storageClassName' || (field === 'volumeName' && !isProvisioned(earlier))
  return withSpec(claim, filterKeys(specOf(earlier), isKept))
}

const isProvisioned = (claim: ApiObject): boolean => specOf(claim).volumeName === `pvc-${claim.metadata.uid}`

/** Sentences that tell the user what `restoredObject` does not bring back. */
export function restoreNotes(earlier: ApiObject, current: ApiObject | undefined): string[] {
  const notes = current === undefined ? recreationNotes(earlier) : updateNotes(earlier, current)
  const claims = claimsOf(earlier)
  if (claims.length > 0) notes.push(`The data in volumes is not restored: ${claims.join(', ')}.`)
  return notes
}

function updateNotes(earlier: ApiObject, current: ApiObject): string[] {
  const [then, now] = [specOf(earlier), specOf(current)]
  const notes = assignedFields(earlier)
    .filter((field) => then[field] !== undefined && !sameJson(then[field], now[field]))
    .map((field) => `spec.${field} keeps its current value, because the system assigns it.`)
  if ([earlier, current].some(isDrainedForUpdate))
    notes.push('The cordon and the drain keep their current state, because an OS update set them.')
  if (['v1 ConfigMap', 'v1 Secret'].includes(typeKeyOf(earlier)))
    notes.push('Containers that read it through environment variables keep their values until they restart.')
  return notes
}

const RECREATION_NOTES: ReadonlyMap<string, string> = new Map([
  ['apiextensions.k8s.io/v1 CustomResourceDefinition', 'Its objects are not restored; undo the deletion of each one.'],
  ['batch/v1 Job', 'The Job runs again from the start.'],
  ['flotilla.dev/v1 Machine', 'Its credentials are not restored; join the machine again.'],
  ['flotilla.dev/v1 Unit', 'The unit is scheduled again, and its files on the previous machine do not move with it.'],
  [
    'v1 Namespace',
    'Its workloads and other objects are not restored; only a backup has them. "flotilla volume revert" brings back its claims.',
  ],
  ['v1 Node', 'Its credentials are not restored; join the machine again.'],
  ['v1 PersistentVolume', 'Volume data is not restored if it was erased with the volume.'],
  ['v1 Pod', 'The pod is scheduled again. Its logs, container files and emptyDir volumes are not restored.'],
  ['v1 ServiceAccount', 'Tokens that were issued for the deleted account stay invalid.'],
])

function recreationNotes(earlier: ApiObject): string[] {
  const { ownerReferences = [] } = earlier.metadata
  const owners = ownerReferences.map(({ kind, name }) => `${kind} ${name}`).join(', ')
  const isClaim = typeKeyOf(earlier) === 'v1 PersistentVolumeClaim'
  return [
    'The object has a new UID. Its status, its finalizers and the objects that it owned are not restored.',
    owners && `It is no longer owned by ${owners}.`,
    ...(isClaim ? [claimNote(earlier), backupNote(earlier)] : [RECREATION_NOTES.get(typeKeyOf(earlier))]),
  ].flatMap((note) => note || [])
}

function backupNote({ metadata }: ApiObject): string {
  const claim = `pvc/${metadata.name} -n ${metadata.namespace}`
  return `If the claim has backups, "flotilla volume list ${claim}" lists them, and "flotilla volume restore ${claim}" restores its data.`
}

function claimNote(claim: ApiObject): string {
  const { volumeName } = specOf(claim)
  if (volumeName === undefined) return 'Volume data is not restored.'
  return isProvisioned(claim)
    ? `Volume data is not restored: the claim gets an empty volume. If volume ${volumeName} was retained, it still has the data. "flotilla volume revert" can bring the data back within seven days of the deletion.`
    : `Volume data is not restored. If volume ${volumeName} was retained, remove its spec.claimRef so that the claim can bind it. If the claim was deleted while in use, "flotilla volume revert" does that.`
}

interface PodSpec {
  readonly volumes?: readonly { readonly persistentVolumeClaim?: { readonly claimName: string } }[]
}

interface WorkloadSpec extends PodSpec {
  readonly template?: { readonly spec?: PodSpec }
  readonly jobTemplate?: { readonly spec?: WorkloadSpec }
  readonly volumeClaimTemplates?: readonly { readonly metadata?: { readonly name?: string } }[]
}

/** The names of the claims and claim templates of a built-in workload. */
function claimsOf(object: ApiObject): string[] {
  if (!['v1', 'apps/v1', 'batch/v1'].includes(object.apiVersion)) return []
  const spec: WorkloadSpec = specOf(object)
  const { volumes = [] } = (spec.jobTemplate?.spec ?? spec).template?.spec ?? spec
  return [
    ...volumes.flatMap((volume) => volume.persistentVolumeClaim?.claimName ?? []),
    ...(spec.volumeClaimTemplates ?? []).flatMap(({ metadata }) => metadata?.name ?? []),
  ]
}
