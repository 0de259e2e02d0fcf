/** Decides how to take back one write without overwriting later edits or destroying volume data. Pure. */
import type { ApiObject } from '../../../../crds/kind/kind.ts'
import { recordAt } from '../../../../crds/kind/record.ts'
import { equalsIgnoringNulls } from '../../../encoding/json.ts'
import { deletesClaims, RETENTION } from '../../history/claim-retention.ts'
import { assignedFields, hasSameContent, isSystemAnnotation, specOf, typeKeyOf } from '../../history/content.ts'
import { revertFields, type Versions } from '../../history/revert-fields.ts'

/** Whether an autoscaler controls the replicas, and whether that autoscaler outlasts the revert. */
export type Autoscaling = 'none' | 'kept' | 'removed'

export type RevertPlan =
  | { readonly do: 'nothing' }
  | { readonly do: 'keep'; readonly reason: string }
  /** `object` carries the current resource version. */
  | { readonly do: 'update'; readonly object: ApiObject; readonly notes: readonly string[] }

const MAX_FIELDS_SHOWN = 3

/**
 * Restores the fields that the write changed and keeps all others. If another client has since changed one of the same
 * fields, the whole object is left to that client. Messages name fields, never values.
 */
export function planRestore(versions: Versions, autoscaling: Autoscaling): RevertPlan {
  const { current } = versions
  if (current.metadata.uid !== versions.after.metadata.uid)
    return { do: 'keep', reason: 'another client has deleted and recreated it' }
  if (current.metadata.deletionTimestamp) return { do: 'keep', reason: 'another client is deleting it' }
  const before = autoscaling === 'kept' ? withReplicasOf(current, versions.before) : versions.before
  const after = autoscaling === 'none' ? versions.after : withReplicasOf(current, versions.after)
  const { object: reverted, conflicts: paths } = revertFields({ before, after, current })
  const conflicts = paths.filter((path) => !isSystemField(current, path)).map((path) => path.join('.'))
  if (conflicts.length > 0)
    return { do: 'keep', reason: `another client has since changed ${conflicts.slice(0, MAX_FIELDS_SHOWN).join(', ')}` }
  const { object, notes } = protectData(reverted, current)
  if (equalsIgnoringNulls(object, current)) return notes[0] ? { do: 'keep', reason: notes[0] } : { do: 'nothing' }
  const kept = hasSameContent(reverted, before) ? [] : ['later changes to other fields are kept']
  return { do: 'update', object, notes: [...kept, ...notes] }
}

/** Controllers write these fields, so a new value is not somebody's edit. */
function isSystemField(object: ApiObject, [section, field = '', key = '']: readonly string[]): boolean {
  if (section === 'spec') return assignedFields(object).includes(field)
  if (section === 'rules') return object.aggregationRule !== undefined
  return (
    section === 'metadata' && (field === 'finalizers' || (field === 'annotations' && isSystemAnnotation(object, key)))
  )
}

function withSpec(object: ApiObject, fields: Readonly<Record<string, unknown>>): ApiObject {
  return { ...object, spec: { ...specOf(object), ...fields } }
}

function withReplicasOf(source: ApiObject, object: ApiObject): ApiObject {
  return withSpec(object, { replicas: specOf(source).replicas })
}

function protectData(reverted: ApiObject, current: ApiObject): { object: ApiObject; notes: string[] } {
  if (deletesClaims(current, reverted))
    return {
      object: withSpec(reverted, { [RETENTION]: { ...recordAt(reverted.spec, RETENTION), whenScaled: 'Retain' } }),
      notes: [`spec.${RETENTION}.whenScaled is now Retain, so that the claims of the removed pods keep their data`],
    }
  const policy = specOf(current).persistentVolumeReclaimPolicy
  const isReleased = typeKeyOf(current) === 'v1 PersistentVolume' && recordAt(current, 'status')?.phase === 'Released'
  if (isReleased && policy !== specOf(reverted).persistentVolumeReclaimPolicy)
    return {
      object: withSpec(reverted, { persistentVolumeReclaimPolicy: policy }),
      notes: ['its reclaim policy is kept, because the volume is released and may hold data'],
    }
  return { object: reverted, notes: [] }
}

/** Why an object that the apply created must not be deleted, as far as the object itself shows. */
export function reasonToKeep(after: ApiObject, current: ApiObject, autoscaling: Autoscaling): string | undefined {
  const spec = specOf(current)
  const type = typeKeyOf(current)
  if (type === 'v1 PersistentVolumeClaim' && spec.volumeName) return 'its volume may hold data'
  if (type === 'v1 PersistentVolume' && (spec.claimRef || spec.persistentVolumeReclaimPolicy !== 'Retain'))
    return 'it may hold data'
  const scaled = autoscaling === 'none' ? after : withReplicasOf(current, after)
  const expected = current.aggregationRule === undefined ? scaled : { ...scaled, rules: current.rules }
  return hasSameContent(expected, current) ? undefined : 'another client has since changed it'
}
