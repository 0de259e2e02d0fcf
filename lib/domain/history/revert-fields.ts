/** Takes back one change to an object, field by field, and keeps the changes that followed it. Pure. */
import type { ApiObject } from '../../../crds/kind/kind.ts'
import { isRecord } from '../../../crds/kind/record.ts'
import { equalsIgnoringNulls } from '../../encoding/json.ts'

/** An object before and after the change, and now. */
export interface Versions {
  readonly before: ApiObject
  readonly after: ApiObject
  readonly current: ApiObject
}

export type FieldPath = readonly string[]
type Values = readonly [before: unknown, after: unknown, current: unknown]
type Members = ReadonlyMap<string, unknown>

const SERVER_METADATA = ['resourceVersion', 'generation', 'managedFields']

/** `conflicts` are the fields that were changed again. They keep their current values. */
export function revertFields({ before, after, current }: Versions): { object: ApiObject; conflicts: FieldPath[] } {
  const conflicts: FieldPath[] = []
  return { object: revertValue([], [before, after, current], conflicts) as ApiObject, conflicts }
}

function revertValue(path: FieldPath, values: Values, conflicts: FieldPath[], isItem = false): unknown {
  const [before, after, current] = values
  const isServerField = path[0] === 'status' || (path[0] === 'metadata' && SERVER_METADATA.includes(path[1] ?? ''))
  if (isServerField || equalsIgnoringNulls(before, after) || equalsIgnoringNulls(before, current)) return current
  const isMap = values.every((value) => value === undefined || isRecord(value))
  if ((path.length > 1 || !isMap) && equalsIgnoringNulls(after, current)) return before
  const [first, second, third] = values.map((value) => (isMap ? new Map(Object.entries(value ?? {})) : itemsOf(value)))
  // A list item that was added or removed is not valid in part.
  if (!first || !second || !third || (isItem && values.includes(undefined))) {
    conflicts.push(path)
    return current
  }
  const entries = [...new Set([...first.keys(), ...third.keys(), ...second.keys()])].flatMap((key) => {
    const members: Values = [first.get(key), second.get(key), third.get(key)]
    const value = revertValue([...path, key], members, conflicts, !isMap)
    return value === undefined ? [] : [[key, value] as const]
  })
  if (entries.length === 0 && (before === undefined || current === undefined)) return undefined
  return isMap ? Object.fromEntries(entries) : entries.map(([, item]) => item)
}

/** The items of a list by their identity, such as containers by name and taints by key. Undefined if they have none. */
function itemsOf(list: unknown = []): Members | undefined {
  if (!Array.isArray(list) || !list.every(isRecord)) return undefined
  const items = new Map(list.map((item) => [item.name ?? (item.key && [item.key, item.effect].join(':')), item]))
  const isKeyed = items.size === list.length && [...items.keys()].every((key) => typeof key === 'string')
  return isKeyed ? (items as Members) : undefined
}
