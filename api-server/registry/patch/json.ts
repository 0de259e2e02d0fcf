/**
 * JSON patch as a kube-apiserver takes it: RFC 6902 with the liberties of its library (evanphx/json-patch 4), which
 * clients count on. An absent member reads as null, so `replace` sets it, `copy` copies null and `test` finds null;
 * positions below zero count from the end. Single changes are those of the `jsonpatch` package. The target is changed
 * in place: 10 000 operations on a long list must not copy it each time.
 */

import { isDeepStrictEqual } from 'node:util'
import jsonpatch from 'jsonpatch'
import { isRecord } from '../../../crds/core/built-in.ts'
import { toJson } from '../../../lib/json.ts'
import { entityTooLarge, invalidRequest } from '../errors.ts'
import { MANAGED_FIELDS_DEPTH, MAX_DEPTH } from '../json-scan.ts'
import { define, noPatch } from './merge.ts'

const MAX_OPERATIONS = 10_000
/** Copies can double a document with every operation. */
const MAX_COPIED_BYTES = 3 * 1024 * 1024

type Container = Record<string, unknown> | unknown[]

/** Where an operation works: `key` of the object or list that a pointer leads to. */
interface Place {
  readonly parent: Container
  readonly key: string
}

type Operation = Readonly<Record<string, unknown>>

/** What `target` becomes; `target` itself is used up. Throws 400 for what is no patch, 422 for a patch that does not fit `target` (a failed `test` among them). */
export function jsonPatch(target: unknown, patch: unknown): unknown {
  const operations = parse(patch)
  let copiedBytes = 0
  const countCopy = (value: unknown): void => {
    copiedBytes += toJson(value).length
    if (copiedBytes > MAX_COPIED_BYTES)
      throw refused(
        `Unable to complete the copy, the accumulated size increase of copy is ${copiedBytes}, exceeding the limit ${MAX_COPIED_BYTES}`,
      )
  }
  const result = operations.reduce<unknown>((document, operation) => apply(document, operation, countCopy), target)
  if (isDeeperThan(result, MAX_DEPTH)) throw refused(`the result is nested deeper than ${MAX_DEPTH} levels`)
  return result
}

function parse(patch: unknown): readonly Operation[] {
  if (patch === null) return []
  if (!Array.isArray(patch)) throw noPatch(patch, '[]interface {}')
  const stray = patch.find((operation) => operation !== null && !isRecord(operation))
  if (stray !== undefined) throw noPatch(stray, 'jsonpatch.Operation')
  if (patch.length > MAX_OPERATIONS)
    throw entityTooLarge(`The allowed maximum operations in a JSON patch is ${MAX_OPERATIONS}, got ${patch.length}`)
  return patch.map((operation) => operation ?? {})
}

const refused = (why: string) =>
  invalidRequest(`the server rejected our request due to an error in our request: ${why.slice(0, MAX_WHY_LENGTH)}`)

const MAX_WHY_LENGTH = 400

function apply(document: unknown, operation: Operation, countCopy: (value: unknown) => void): unknown {
  const { op } = operation
  // Cloned, because a patch may be applied again after a lost race, and later operations change what earlier ones added.
  const value = structuredClone(operation.value ?? null)
  const at = (field: 'path' | 'from', what = '') => placeOf(document, op, pointer(operation, field), what)
  switch (op) {
    case 'add':
      change(at('path'), 'add', value)
      return document
    case 'remove':
      take(at('path'))
      return document
    case 'replace':
      return replace(document, operation, value)
    case 'move': {
      const moved = take(at('from', 'from '))
      change(at('path', 'destination '), 'add', moved)
      return document
    }
    case 'copy': {
      const copied = structuredClone(read(at('from', 'from ')))
      countCopy(copied)
      change(at('path', 'destination '), 'add', copied)
      return document
    }
    case 'test':
      return test(document, operation, value)
    default:
      throw refused(`Unexpected kind: ${typeof op === 'string' ? op : 'unknown'}`)
  }
}

function pointer({ op, ...operation }: Operation, field: 'path' | 'from'): string {
  const path = operation[field]
  if (typeof path === 'string') return path
  throw refused(`${op} operation failed to decode ${field}: operation missing ${field} field: missing value`)
}

function replace(document: unknown, operation: Operation, value: unknown): unknown {
  const path = pointer(operation, 'path')
  if (path !== '') {
    const place = placeOf(document, operation.op, path)
    read(place)
    change(place, 'replace', value)
    return document
  }
  if (Array.isArray(value) || isRecord(value)) return value
  throw refused('replace operation value must be object or array')
}

function test(document: unknown, operation: Operation, value: unknown): unknown {
  const path = pointer(operation, 'path')
  const found = path === '' ? document : read(placeOf(document, operation.op, path))
  if (!isDeepStrictEqual(found, value)) throw refused(`testing value ${path} failed: test failed`)
  return document
}

function placeOf(document: unknown, op: unknown, path: string, what = ''): Place {
  const missing = () => refused(`${op} operation does not apply: doc is missing ${what}path: ${path}: missing value`)
  const segments = path.split('/').map((segment) => segment.replaceAll('~1', '/').replaceAll('~0', '~'))
  const key = segments.at(-1) ?? ''
  if (segments.length < 2) throw missing()
  let parent = document
  for (const segment of segments.slice(1, -1)) parent = isContainer(parent) ? member(parent, segment) : undefined
  if (!isContainer(parent)) throw missing()
  return { parent, key }
}

function isContainer(value: unknown): value is Container {
  return Array.isArray(value) || isRecord(value)
}

/** Undefined where a list has no such position: on the way to a place that is the same as nothing. */
function member(parent: Container, key: string): unknown {
  if (!Array.isArray(parent)) return Object.hasOwn(parent, key) ? parent[key] : null
  const at = INTEGER.test(key) ? Number(key) : Number.NaN
  return parent[at < 0 ? at + parent.length : at]
}

const INTEGER = /^[-+]?\d{1,15}$/

/** What is there; null for an absent member. */
function read({ parent, key }: Place): unknown {
  return Array.isArray(parent) ? parent[position(parent.length, key)] : member(parent, key)
}

/** The index that `key` means among `length` places. */
function position(length: number, key: string): number {
  if (!INTEGER.test(key)) throw refused(`value was not a proper array index: '${key}'`)
  const at = Number(key) < 0 ? Number(key) + length : Number(key)
  if (at < 0 || at >= length) throw refused(`Unable to access invalid index: ${Number(key)}: invalid index referenced`)
  return at
}

function take(place: Place): unknown {
  const { parent, key } = place
  if (!Array.isArray(parent) && !Object.hasOwn(parent, key))
    throw refused(`Unable to remove nonexistent key: ${key}: missing value`)
  const value = read(place)
  change(place, 'remove')
  return value
}

/** What the package's pointers do; its typings leave out that `mutate` makes them change the document itself. */
interface Pointer {
  add(document: unknown, value: unknown, mutate: boolean): unknown
  replace(document: unknown, value: unknown, mutate: boolean): unknown
  remove(document: unknown, mutate: boolean): unknown
}

const { JSONPointer } = jsonpatch as unknown as { JSONPointer: new (path: string) => Pointer }

function change({ parent, key }: Place, how: keyof Pointer, value?: unknown): void {
  let at = key
  if (!Array.isArray(parent)) {
    // The package cannot replace what is not there, and what it assigns to `__proto__` would be no member.
    if (how !== 'remove') define(parent, key, null)
  } else if (how !== 'add') at = String(position(parent.length, key))
  // There is one place more to add at than there are elements.
  else if (key !== '-') at = String(position(parent.length + 1, key))
  const pointer = new JSONPointer(`/${at.replaceAll('~', '~0').replaceAll('/', '~1')}`)
  if (how === 'remove') pointer.remove(parent, true)
  else pointer[how](parent, value, true)
}

function isDeeperThan(value: unknown, levels: number): boolean {
  if (value === null || typeof value !== 'object') return false
  const left = (key: string) =>
    levels - 1 + (key === 'managedFields' && levels === MAX_DEPTH - 1 ? MANAGED_FIELDS_DEPTH : 0)
  return levels === 0 || Object.entries(value).some(([key, inner]) => isDeeperThan(inner, left(key)))
}
