/**
 * Validation ratcheting (Kubernetes 1.30, KEP-4008): errors in values that an update leaves unchanged are ignored. Old
 * values are correlated by field name, by key in map lists, and by index in untyped lists. Sets and atomic lists are
 * compared only as a whole.
 */
import { isDeepStrictEqual } from 'node:util'
import { isRecord } from '../../../crds/kind/record.ts'
import { canonicalJson } from '../../../lib/encoding/json.ts'
import { childOf, type SchemaNode } from '../../../lib/structural-schema/node.ts'

/** Undefined if there was no previous value. */
type PreviousValue = unknown

export function previousField(oldValue: PreviousValue, key: string): PreviousValue {
  return isRecord(oldValue) && Object.hasOwn(oldValue, key) ? oldValue[key] : undefined
}

/** Returns a function that finds a list item's previous value. */
export function correlateItems(
  oldValue: PreviousValue,
  node: SchemaNode,
): (item: unknown, index: number) => PreviousValue {
  if (!Array.isArray(oldValue) || node.listType === 'set' || node.listType === 'atomic') return () => undefined
  return node.listType === 'map' ? byKeys(oldValue, node.listMapKeys) : (_, index) => oldValue[index]
}

function byKeys(oldValue: readonly unknown[], names: readonly string[]): (item: unknown) => PreviousValue {
  const keyOf = (item: unknown) => canonicalJson(names.map((name) => previousField(item, name)))
  let items: Map<string, unknown> | undefined
  return (item) => {
    items ??= new Map(oldValue.map((one) => [keyOf(one), one]))
    return items.get(keyOf(item))
  }
}

/** Ignores the order of items in map lists. */
export function isUnchanged(value: unknown, oldValue: PreviousValue, node: SchemaNode | undefined): boolean {
  if (oldValue === undefined) return false
  if (node === undefined || value === null || typeof value !== 'object') return isDeepStrictEqual(value, oldValue)
  if (Array.isArray(value)) return isSameList(value, oldValue, node)
  if (!isRecord(oldValue) || Object.keys(oldValue).length !== Object.keys(value).length) return false
  return Object.entries(value).every(([key, inside]) =>
    isUnchanged(inside, previousField(oldValue, key), childOf(node, key)),
  )
}

function isSameList(list: readonly unknown[], oldValue: PreviousValue, node: SchemaNode): boolean {
  if (!Array.isArray(oldValue) || oldValue.length !== list.length) return false
  const before = node.listType === 'map' ? byKeys(oldValue, node.listMapKeys) : (_: unknown, at: number) => oldValue[at]
  return list.every((item, at) => isUnchanged(item, before(item, at), node.items))
}
