/** Detects a change to a StatefulSet that deletes claims, and so cannot be reverted. Pure. */
import type { ApiObject } from '../../../crds/kind/kind.ts'
import { recordAt } from '../../../crds/kind/record.ts'
import { specOf, typeKeyOf } from './content.ts'

export const STATEFUL_SET = 'apps/v1 StatefulSet'
export const RETENTION = 'persistentVolumeClaimRetentionPolicy'

/** Whether changing a StatefulSet from `from` to `to` makes its controller delete claims. */
export function deletesClaims(from: ApiObject, to: ApiObject): boolean {
  if (typeKeyOf(to) !== STATEFUL_SET || recordAt(to.spec, RETENTION)?.whenScaled !== 'Delete') return false
  const [before, after] = [ordinalsOf(from), ordinalsOf(to)]
  return before.end > before.start && (after.start > before.start || after.end < before.end)
}

function ordinalsOf(set: ApiObject): { readonly start: number; readonly end: number } {
  const start = Number(recordAt(set.spec, 'ordinals')?.start ?? 0)
  return { start, end: start + Number(specOf(set).replicas ?? 1) }
}
