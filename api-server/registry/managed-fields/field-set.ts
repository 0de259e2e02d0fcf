/**
 * Sets of field paths in the FieldsV1 form of `managedFields`, so that stored sets need no decoding. A set is a tree of
 * path elements. An empty node is a member; a member that also has children contains ".". Sets are immutable, and an
 * operation that changes nothing returns its first argument, so `===` shows whether an entry must be rewritten.
 *
 * Elements: `f:<name>` a field, `k:{…}` a list element by key, `v:<json>` a set element, `i:<n>` an index.
 */
import { parseJson, toJson } from '../../../lib/encoding/json.ts'

export interface FieldSet {
  readonly [element: string]: FieldSet
}

export interface FieldSetBuilder {
  [element: string]: FieldSetBuilder
}

/** One path, outermost element first. */
export type FieldPath = readonly string[]

const SELF = '.'
export const EMPTY: FieldSet = Object.freeze({})

/** Whether a whole set (not a node of one) holds no path. */
export function isEmpty(set: FieldSet): boolean {
  for (const _ in set) return false
  return true
}

function isMember(node: FieldSet): boolean {
  return node[SELF] !== undefined || isEmpty(node)
}

/** Undefined if the node would contain no path. */
export function nodeOf(member: boolean, children: FieldSet): FieldSet | undefined {
  if (isEmpty(children)) return member ? EMPTY : undefined
  return member ? { [SELF]: EMPTY, ...children } : children
}

/**
 * Tracks non-empty nodes under construction. Testing a node directly makes V8 enumerate all its keys for every path,
 * which takes 30 s for a ConfigMap with 8,000 keys.
 */
const nonEmptyNodes = new WeakSet<FieldSetBuilder>()

/** Adds a path; `path` must not be empty. Below its root, `set` must have been built by this function alone. */
export function insert(set: FieldSetBuilder, path: FieldPath): void {
  let node = set
  for (const [at, element] of path.entries()) {
    const isLast = at === path.length - 1
    const next = node[element]
    if (next === undefined) {
      const built: FieldSetBuilder = {}
      node[element] = built
      nonEmptyNodes.add(node)
      node = built
      continue
    }
    // A member that has children needs the "." marker.
    if (nonEmptyNodes.has(next) === isLast) {
      next[SELF] ??= {}
      nonEmptyNodes.add(next)
    }
    node = next
  }
}

export function union(a: FieldSet, b: FieldSet): FieldSet {
  if (isEmpty(b)) return a
  return isEmpty(a) ? b : unionNodes(a, b)
}

function unionNodes(a: FieldSet, b: FieldSet): FieldSet {
  if (a === b) return a
  const isNewMember = isMember(b) && !isMember(a)
  let joined: FieldSetBuilder | undefined
  for (const element in b) {
    const inA = a[element]
    const inB = b[element]
    if (element === SELF || inB === undefined) continue
    const both = inA === undefined ? inB : unionNodes(inA, inB)
    if (both === inA) continue
    // A leaf that gains children needs the "." marker.
    joined ??= (isEmpty(a) ? { [SELF]: EMPTY } : { ...a }) as FieldSetBuilder
    joined[element] = both as FieldSetBuilder
  }
  if (isNewMember) return { [SELF]: EMPTY, ...(joined ?? a) }
  return joined ?? a
}

/** Paths of `a` that are not in `b`. Removing a path does not remove its descendants. */
export function difference(a: FieldSet, b: FieldSet): FieldSet {
  if (isEmpty(a) || isEmpty(b)) return a
  return subtract(a, b) ?? EMPTY
}

function subtract(a: FieldSet, b: FieldSet): FieldSet | undefined {
  if (a === b) return undefined
  const member = isMember(a) && !isMember(b)
  const children: FieldSetBuilder = {}
  let isSame = member === isMember(a)
  for (const element in a) {
    const inA = a[element]
    const inB = b[element]
    if (element === SELF || inA === undefined) continue
    const left = inB === undefined ? inA : subtract(inA, inB)
    if (left !== inA) isSame = false
    if (left !== undefined) children[element] = left as FieldSetBuilder
  }
  return isSame ? a : nodeOf(member, children)
}

export function intersection(a: FieldSet, b: FieldSet): FieldSet {
  if (isEmpty(a) || isEmpty(b)) return EMPTY
  return intersectNodes(a, b) ?? EMPTY
}

function intersectNodes(a: FieldSet, b: FieldSet): FieldSet | undefined {
  if (a === b) return a
  const children: FieldSetBuilder = {}
  for (const element in a) {
    const inA = a[element]
    const inB = b[element]
    if (element === SELF || inA === undefined || inB === undefined) continue
    const both = intersectNodes(inA, inB)
    if (both !== undefined) children[element] = both as FieldSetBuilder
  }
  return nodeOf(isMember(a) && isMember(b), children)
}

export function has(set: FieldSet, element: string): boolean {
  const node = set[element]
  return node !== undefined && isMember(node)
}

/** The paths below `element`, without it; empty when there are none. */
export function childSet(set: FieldSet, element: string): FieldSet {
  const node = set[element]
  if (node === undefined || node[SELF] === undefined) return node ?? EMPTY
  const { [SELF]: _self, ...children } = node
  return children
}

/** Yields every path; at each level, members precede deeper paths. */
export function* pathsOf(set: FieldSet, prefix: FieldPath = []): Generator<FieldPath> {
  const elements = Object.keys(set).filter((element) => element !== SELF)
  elements.sort()
  for (const element of elements) if (has(set, element)) yield [...prefix, element]
  for (const element of elements) yield* pathsOf(set[element] ?? EMPTY, [...prefix, element])
}

/** Sorts the elements, as they are stored and served. */
export function sortFieldSet(set: FieldSet): FieldSet {
  if (isInOrder(set)) return set
  const ordered: Record<string, FieldSet> = {}
  for (const element of Object.keys(set).sort()) ordered[element] = sortFieldSet(set[element] ?? EMPTY)
  return ordered
}

function isInOrder(set: FieldSet): boolean {
  let before = ''
  for (const element in set) {
    if (element < before || !isInOrder(set[element] ?? EMPTY)) return false
    before = element
  }
  return true
}

/** Formats a path for messages: `.spec.env[name="a"].value`. */
export function formatFieldPath(path: FieldPath): string {
  return path.map(formatPathElement).join('')
}

export function formatPathElement(element: string): string {
  const rest = element.slice(2)
  switch (element.slice(0, 2)) {
    case 'f:':
      return `.${rest}`
    case 'k:':
      return `[${Object.entries(parseJson(rest) as object)
        .map(([key, value]) => `${key}=${toJson(value)}`)
        .join(',')}]`
    case 'v:':
      return `[=${rest}]`
    default:
      return `[${rest}]`
  }
}

/** Deeper than any valid object. */
const MAX_FIELDS_DEPTH = 128
/** Limit on the paths in all entries of one request. */
export const MAX_FIELDS = 20_000
const MAX_ELEMENT_LENGTH = 4_096

/** Invalid FieldsV1. As in Kubernetes, such managedFields are ignored and the stored ones are kept. */
export class MalformedFieldsError extends Error {}
export class OversizedFieldsError extends Error {}

/** Shared by all sets of one request. */
export interface Budget {
  fields: number
}

/** Throws MalformedFieldsError or OversizedFieldsError. The result shares nothing with `value`. */
export function parseFieldSet(value: unknown, budget: Budget): FieldSet {
  const set = parseNode(value, budget, 0)
  // The root cannot be owned.
  delete set['.']
  return set
}

function parseNode(value: unknown, budget: Budget, depth: number): FieldSetBuilder {
  if (value === null || typeof value !== 'object' || Array.isArray(value))
    throw new MalformedFieldsError('fieldsV1 must be an object of objects')
  if (depth > MAX_FIELDS_DEPTH) throw new OversizedFieldsError(`must not be deeper than ${MAX_FIELDS_DEPTH} levels`)
  const node: FieldSetBuilder = {}
  let isPath = false
  for (const [element, inner] of Object.entries(value)) {
    if (--budget.fields < 0) throw new OversizedFieldsError(`must not name more than ${MAX_FIELDS} fields`)
    if (element === '.') isPath = true
    else node[canonical(element)] = parseNode(inner, budget, depth + 1)
  }
  // A node without children is a member without the "." marker.
  return isPath && Object.keys(node).length > 0 ? { '.': {}, ...node } : node
}

function canonical(element: string): string {
  if (element.length > MAX_ELEMENT_LENGTH)
    throw new OversizedFieldsError(`must not have an element longer than ${MAX_ELEMENT_LENGTH} characters`)
  const rest = element.slice(2)
  switch (element.slice(0, 2)) {
    case 'f:':
      return element
    case 'v:':
      return `v:${toJson(scalar(json(rest)))}`
    case 'k:':
      return keyElement(json(rest))
    case 'i:':
      if (/^\d{1,9}$/.test(rest)) return element
  }
  throw new MalformedFieldsError(`${JSON.stringify(element)} is not a valid path element`)
}

function keyElement(keys: unknown): string {
  if (keys === null || typeof keys !== 'object' || Array.isArray(keys) || Object.keys(keys).length === 0)
    throw new MalformedFieldsError('the keys of a list element must be an object')
  const sorted = Object.entries(keys).sort(([a], [b]) => (a < b ? -1 : 1))
  return `k:{${sorted.map(([key, value]) => `${JSON.stringify(key)}:${toJson(scalar(value))}`).join(',')}}`
}

function json(text: string): unknown {
  try {
    return parseJson(text)
  } catch (cause) {
    throw new MalformedFieldsError(`${JSON.stringify(text)} is not valid JSON`, { cause })
  }
}

function scalar(value: unknown): unknown {
  if (value !== null && typeof value === 'object') throw new MalformedFieldsError('a key or value must be a scalar')
  return value
}
