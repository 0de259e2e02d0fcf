/**
 * Computes field sets: the difference between two versions of an object, and the fields of an applied configuration.
 */

import { isRecord } from '../../../crds/kind/record.ts'
import { sameJson } from '../../../lib/encoding/same-json.ts'
import {
  EMPTY,
  type FieldSet,
  type FieldSetBuilder,
  formatFieldPath,
  formatPathElement,
  insert,
  isEmpty,
  nodeOf,
} from './field-set.ts'
import {
  elementsOf,
  elementType,
  type FieldMark,
  type FieldType,
  fieldPathElement,
  type GranularList,
  LEAF,
  type MapType,
  shapeOf,
} from './schema.ts'

export interface Comparison {
  /** Fields that were added or have another value. */
  readonly changed: FieldSet
  readonly removed: FieldSet
}

/** Does not modify its arguments. Skips subtrees that are identical by reference. */
export function compare(type: MapType, before: unknown, after: unknown): Comparison {
  if (before === undefined) return { changed: allFields(type, after), removed: EMPTY }
  return compareMaps(type, before, after, 0)
}

export function isEmptyComparison({ changed, removed }: Comparison): boolean {
  return isEmpty(changed) && isEmpty(removed)
}

/** The nodes of one value in the two sets. A node is undefined if it would contain no path. */
interface Difference {
  readonly changed: FieldSet | undefined
  readonly removed: FieldSet | undefined
}

/** The differences of a map's fields or a list's elements. */
interface Children {
  readonly changed: Record<string, FieldSet>
  readonly removed: Record<string, FieldSet>
}

const SAME: Difference = { changed: undefined, removed: undefined }
const CHANGED_LEAF: Difference = { changed: EMPTY, removed: undefined }
const REMOVED_LEAF: Difference = { changed: undefined, removed: EMPTY }

function addChild(children: Children, element: string, { changed, removed }: Difference): void {
  if (changed) children.changed[element] = changed
  if (removed) children.removed[element] = removed
}

function compareValues(type: FieldType, before: unknown, after: unknown, depth: number, mark?: FieldMark): Difference {
  if (before === after) return SAME
  if (before === undefined) return { changed: fieldsAt(type, after, mark), removed: undefined }
  if (differsInJsonType(before, after)) {
    const { removed } = compareValues(type, before, undefined, depth, mark)
    return { changed: fieldsAt(type, after, mark), removed }
  }
  const shape = shapeOf(type, after ?? before)
  if (shape.is === 'leaf' || shape.is === 'any' || (isNullOrEmpty(before) && isNullOrEmpty(after)))
    return compareLeaves(before, after)
  const { changed, removed } =
    shape.is === 'map' ? compareMaps(shape, before, after, depth) : compareLists(shape, before, after, depth)
  return { changed: nodeOf(false, changed), removed: nodeOf(after === undefined && mark !== 'kept', removed) }
}

function compareLeaves(before: unknown, after: unknown): Difference {
  if (after === undefined) return REMOVED_LEAF
  return sameJson(before, after) ? SAME : CHANGED_LEAF
}

const MAX_SHORTCUT_DEPTH = 4
const EMPTY_MAP: Readonly<Record<string, unknown>> = {}

function compareMaps(type: MapType, before: unknown, after: unknown, depth: number): Children {
  const children: Children = { changed: {}, removed: {} }
  const compareField = (key: string, oldValue: unknown, newValue: unknown): void => {
    // Most of an object is unchanged, and this test is far cheaper than the walk. At every depth it would be quadratic.
    if (oldValue === newValue || (depth < MAX_SHORTCUT_DEPTH && sameJson(oldValue, newValue))) return
    const field = type.fields.get(key)
    if (field?.mark === 'ignored') return
    const difference = compareValues(field?.type ?? type.elements ?? LEAF, oldValue, newValue, depth + 1, field?.mark)
    addChild(children, fieldPathElement(key, field), difference)
  }
  const left = isRecord(before) ? before : EMPTY_MAP
  const right = isRecord(after) ? after : EMPTY_MAP
  for (const key in left) compareField(key, left[key], Object.hasOwn(right, key) ? right[key] : undefined)
  for (const key in right) if (!Object.hasOwn(left, key)) compareField(key, undefined, right[key])
  return children
}

function compareLists(type: GranularList, before: unknown, after: unknown, depth: number): Children {
  const children: Children = { changed: {}, removed: {} }
  const left = elementsOf(type, before).byElement
  const right = elementsOf(type, after).byElement
  const inner = elementType(type)
  for (const [element, values] of left)
    addChild(children, element, compareElement(inner, values, right.get(element) ?? [], depth + 1))
  for (const [element, values] of right)
    if (!left.has(element)) addChild(children, element, compareElement(inner, [], values, depth + 1))
  return children
}

/** Duplicate elements are owned together, under the path that they share. */
function compareElement(
  type: FieldType,
  before: readonly unknown[],
  after: readonly unknown[],
  depth: number,
): Difference {
  if (before.length <= 1 && after.length <= 1) return compareValues(type, before[0], after[0], depth)
  if (before.length > 1 && after.length > 1) return compareLeaves(before, after)
  if (before.length > 1) return { changed: compareValues(type, undefined, after[0], depth).changed, removed: EMPTY }
  return { changed: EMPTY, removed: compareValues(type, before[0], undefined, depth).removed }
}

function isNullOrEmpty(value: unknown): boolean {
  if (value === undefined || value === null) return true
  if (typeof value !== 'object') return false
  for (const _ in value) return false
  return true
}

function differsInJsonType(before: unknown, after: unknown): boolean {
  if (before === undefined || before === null || after === undefined || after === null) return false
  return formOf(before) !== formOf(after)
}

function formOf(value: unknown): 'list' | 'map' | 'scalar' {
  if (Array.isArray(value)) return 'list'
  return typeof value === 'object' ? 'map' : 'scalar'
}

/** All fields of an object, as on create, in the order in which they are stored. */
export function allFields(type: MapType, object: unknown): FieldSet {
  const fields: Record<string, FieldSet> = {}
  if (!isRecord(object)) return fields
  for (const key of Object.keys(object).sort()) {
    const field = type.fields.get(key)
    if (object[key] === undefined || field?.mark === 'ignored') continue
    const node = fieldsAt(field?.type ?? type.elements ?? LEAF, object[key], field?.mark)
    if (node !== undefined) fields[fieldPathElement(key, field)] = node
  }
  return fields
}

function fieldsAt(type: FieldType, value: unknown, mark?: FieldMark): FieldSet | undefined {
  if (typeof value !== 'object') return EMPTY
  const shape = shapeOf(type, value)
  if (shape.is === 'leaf' || shape.is === 'any' || isNullOrEmpty(value)) return EMPTY
  const inside = shape.is === 'map' ? allFields(shape, value) : allElements(shape, value)
  return nodeOf(mark !== 'kept' && mark !== 'struct', inside)
}

function allElements(type: GranularList, list: unknown): FieldSet {
  const elements: Record<string, FieldSet> = {}
  for (const [element, items] of [...elementsOf(type, list).byElement].sort(([a], [b]) => (a < b ? -1 : 1)))
    elements[element] = (items.length === 1 ? fieldsAt(elementType(type), items[0]) : undefined) ?? EMPTY
  return elements
}

interface Fields {
  readonly set: FieldSet
  /** List elements without a unique key: `.spec.env: duplicate entries for key [name="a"]`. */
  readonly problems: readonly string[]
}

interface FieldsWalk {
  readonly path: string[]
  readonly set: FieldSetBuilder
  readonly problems: string[]
}

export function fieldsOf(type: MapType, value: unknown): Fields {
  const walk: FieldsWalk = { path: [], set: {}, problems: [] }
  if (isRecord(value)) walkMap(walk, type, value)
  return walk
}

function walkValue(walk: FieldsWalk, type: FieldType, value: unknown): void {
  const shape = shapeOf(type, value)
  if (shape.is === 'map') walkMap(walk, shape, isRecord(value) ? value : {})
  else if (shape.is === 'list' || shape.is === 'set') walkList(walk, shape, value)
  else insert(walk.set, walk.path)
}

function walkMap(walk: FieldsWalk, type: MapType, value: Readonly<Record<string, unknown>>): void {
  for (const [key, inner] of Object.entries(value)) {
    const field = type.fields.get(key)
    const innerType = field?.type ?? type.elements
    // Unknown fields have no owner; validation rejects or prunes them.
    if (innerType === undefined || field?.mark === 'ignored' || inner === undefined) continue
    walk.path.push(`f:${key}`)
    walkValue(walk, innerType, inner)
    const isBare = inner === null || (isRecord(inner) && Object.keys(inner).length === 0)
    if ((isBare && field?.mark !== 'kept') || field === undefined) insert(walk.set, walk.path)
    walk.path.pop()
  }
}

function walkList(walk: FieldsWalk, type: GranularList, value: unknown): void {
  const { byElement, problems } = elementsOf(type, value)
  const currentPath = formatFieldPath(walk.path)
  for (const problem of problems) walk.problems.push(`${currentPath}: ${problem}`)
  for (const [element, items] of byElement) {
    if (items.length > 1) walk.problems.push(`${currentPath}: duplicate entries for key ${formatPathElement(element)}`)
    walk.path.push(element)
    if (items.length === 1) walkValue(walk, elementType(type), items[0])
    insert(walk.set, walk.path)
    walk.path.pop()
  }
}
