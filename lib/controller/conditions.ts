import type { Condition } from '../../crds/kind/metadata.ts'
import { formatTime } from '../time/format.ts'

export type NewCondition = Omit<Condition, 'lastTransitionTime'>

/** Adds or replaces the condition of this type. `lastTransitionTime` changes only with the status. */
export function setCondition(list: readonly Condition[] | undefined, condition: NewCondition, now: Date): Condition[] {
  const before = findCondition(list, condition.type)
  const lastTransitionTime = before?.status === condition.status ? before.lastTransitionTime : formatTime(now)
  const after: Condition = { ...condition, lastTransitionTime }
  return before ? (list ?? []).map((c) => (c === before ? after : c)) : [...(list ?? []), after]
}

export function findCondition(list: readonly Condition[] | undefined, type: string): Condition | undefined {
  return list?.find((condition) => condition.type === type)
}

/** True if setting `condition` would not change its status, reason or message. */
export function hasSameCondition(list: readonly Condition[] | undefined, condition: NewCondition): boolean {
  const before = findCondition(list, condition.type)
  return (
    before?.status === condition.status && before.reason === condition.reason && before.message === condition.message
  )
}
