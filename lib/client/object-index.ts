/** A secondary index over cached objects, for example by owner. */
import type { ApiObject } from '../../crds/kind/kind.ts'

/** Returns undefined for an object that is not indexed. */
export type GroupOf = (object: ApiObject) => string | undefined

export interface ObjectIndex {
  keysIn(group: string): Iterable<string>
  /** Updates the index for one key; undefined means absent. */
  change(key: string, before: ApiObject | undefined, now: ApiObject | undefined): void
}

export function createObjectIndex(groupOf: GroupOf, objects: Iterable<readonly [string, ApiObject]>): ObjectIndex {
  const groups = new Map<string, Set<string>>()
  const change: ObjectIndex['change'] = (key, before, now) => {
    const [left, joined] = [before && groupOf(before), now && groupOf(now)]
    if (left === joined) return
    const others = left === undefined ? undefined : groups.get(left)
    others?.delete(key)
    if (left !== undefined && others?.size === 0) groups.delete(left)
    if (joined !== undefined) groups.set(joined, (groups.get(joined) ?? new Set()).add(key))
  }
  for (const [key, object] of objects) change(key, undefined, object)
  return { keysIn: (group) => groups.get(group) ?? [], change }
}
