/**
 * The merge topology of a kind: which maps and lists are granular or atomic, and how list elements are keyed. Compiled
 * once per kind from x-kubernetes-list-type, -list-map-keys and -map-type. Without a schema, maps are granular and
 * lists are atomic, as in Kubernetes.
 */

import { fieldSchemas, type JsonSchema, schemaOf } from '../../../crds/kind/json-schema.ts'
import type { Kind } from '../../../crds/kind/kind.ts'
import { ObjectMeta } from '../../../crds/kind/metadata.ts'
import { isRecord } from '../../../crds/kind/record.ts'
import { toJson } from '../../../lib/encoding/json.ts'

/** A scalar, or a map or list that is owned as a whole. */
interface Leaf {
  readonly is: 'leaf'
}

export interface MapType {
  readonly is: 'map'
  readonly fields: ReadonlyMap<string, Field>
  /** The type of undeclared keys; undefined if none are allowed. */
  readonly elements: FieldType | undefined
}

/** A list whose elements are identified by key fields. */
export interface KeyedList {
  readonly is: 'list'
  readonly keys: readonly ListKey[]
  readonly elements: FieldType
}

/** A list of scalars without duplicates. */
interface SetList {
  readonly is: 'set'
}

/** An untyped value, whose topology is deduced from the value. */
interface Untyped {
  readonly is: 'any'
}

export type FieldType = Leaf | MapType | KeyedList | SetList | Untyped

export interface ListKey {
  readonly name: string
  readonly default: unknown
}

/**
 * `ignored`: set by the server and never owned. `kept`: contains owned fields, but is itself never owned or removed.
 * `struct`: always present in a built-in kind, so writing a child does not take ownership of it.
 */
export type FieldMark = 'ignored' | 'kept' | 'struct'

export interface Field {
  readonly type: FieldType
  readonly mark: FieldMark | undefined
  /** Set by `fieldPathElement`. */
  element?: string
}

/** The path element of a field. Those of the schema are cached, because V8 must look up every new property name. */
export function fieldPathElement(name: string, field: Field | undefined): string {
  if (field === undefined) return `f:${name}`
  field.element ??= `f:${name}`
  return field.element
}

export const LEAF: FieldType = { is: 'leaf' }
const SET: FieldType = { is: 'set' }
const ANY: FieldType = { is: 'any' }
const ANY_MAP: MapType = { is: 'map', fields: new Map(), elements: ANY }

const IGNORED = new Set([
  'name',
  'namespace',
  'creationTimestamp',
  'selfLink',
  'uid',
  'generation',
  'managedFields',
  'resourceVersion',
])

const compiled = new WeakMap<Kind, MapType>()

export function objectType(kind: Kind): MapType {
  let type = compiled.get(kind)
  if (type === undefined) {
    type = compileKind(kind)
    compiled.set(kind, type)
  }
  return type
}

function compileKind(kind: Kind): MapType {
  const { structure } = kind
  const isBuiltIn =
    structure === undefined && (kind.group === '' || !kind.group.includes('.') || kind.group.endsWith('.k8s.io'))
  const fields = new Map<string, Field>()
  for (const name of ['apiVersion', 'kind']) fields.set(name, { type: LEAF, mark: 'ignored' })
  fields.set('metadata', { type: metadataType(), mark: 'kept' })
  for (const [name, schema] of Object.entries(fieldSchemas(kind).properties)) {
    const type = typeOf(schema)
    fields.set(name, { type, mark: isBuiltIn && type.is === 'map' && type.fields.size > 0 ? 'struct' : undefined })
  }
  return { is: 'map', fields, elements: structure && isOpen(structure.openApi) ? ANY : undefined }
}

function metadataType(): MapType {
  const fields = new Map<string, Field>()
  for (const [name, schema] of Object.entries(schemaOf({ schema: ObjectMeta }).properties ?? {}))
    fields.set(name, { type: typeOf(schema), mark: IGNORED.has(name) ? 'ignored' : undefined })
  return { is: 'map', fields, elements: undefined }
}

export function typeOf(schema: JsonSchema): FieldType {
  if (schema.type === 'array') return listType(schema)
  if (schema['x-kubernetes-int-or-string'] === true) return LEAF
  if (schema.type === 'object' || schema.properties !== undefined) return mapType(schema)
  return schema.type === undefined ? ANY : LEAF
}

function mapType(schema: JsonSchema): FieldType {
  if (schema['x-kubernetes-map-type'] === 'atomic') return LEAF
  const { properties = {}, additionalProperties } = schema
  const fields = new Map(
    Object.entries(properties).map(([name, inner]): [string, Field] => [
      name,
      { type: typeOf(inner), mark: undefined },
    ]),
  )
  if (typeof additionalProperties === 'object') return { is: 'map', fields, elements: typeOf(additionalProperties) }
  return { is: 'map', fields, elements: isOpen(schema) || fields.size === 0 ? ANY : undefined }
}

function isOpen(schema: JsonSchema): boolean {
  return schema.additionalProperties === true || schema['x-kubernetes-preserve-unknown-fields'] === true
}

function listType(schema: JsonSchema): FieldType {
  const { items = {} } = schema
  if (schema['x-kubernetes-list-type'] === 'set') return SET
  const names = schema['x-kubernetes-list-map-keys']
  if (schema['x-kubernetes-list-type'] !== 'map' || !Array.isArray(names)) return LEAF
  const keys = (names as string[])
    .toSorted()
    .map((name): ListKey => ({ name, default: items.properties?.[name]?.default }))
  return { is: 'list', keys, elements: typeOf(items) }
}

/** The effective type of a value. A value that does not match its declared type is atomic. */
export function shapeOf(type: FieldType, value: unknown): FieldType {
  switch (type.is) {
    case 'any':
      return isRecord(value) ? ANY_MAP : LEAF
    case 'map':
      return value === null || isRecord(value) ? type : LEAF
    case 'list':
    case 'set':
      return value === null || Array.isArray(value) ? type : LEAF
    default:
      return type
  }
}

export type GranularList = Extract<FieldType, { readonly is: 'list' | 'set' }>

interface Elements {
  /** By path element, in list order. Duplicates yield several values. */
  readonly byElement: ReadonlyMap<string, readonly unknown[]>
  /** Elements without a valid key; `problems` has the reason for each. */
  readonly unkeyed: readonly unknown[]
  readonly problems: readonly string[]
}

export function elementsOf(type: GranularList, list: unknown): Elements {
  const byElement = new Map<string, unknown[]>()
  const unkeyed: unknown[] = []
  const problems: string[] = []
  for (const [at, item] of (Array.isArray(list) ? list : []).entries()) {
    const element = elementOf(type, item)
    if (typeof element !== 'string') {
      unkeyed.push(item)
      problems.push(`element ${at}: ${element.problem}`)
      continue
    }
    const others = byElement.get(element)
    if (others) others.push(item)
    else byElement.set(element, [item])
  }
  return { byElement, unkeyed, problems }
}

/** The path element of a list's element, or why it has none. */
export function elementOf(type: GranularList, item: unknown): string | Problem {
  return type.is === 'set' ? valueElement(item) : keyedElement(type, item)
}

export function elementType(type: GranularList): FieldType {
  return type.is === 'set' ? LEAF : type.elements
}

type Problem = { readonly problem: string }

function valueElement(item: unknown): string | Problem {
  if (item === null || typeof item === 'object')
    return { problem: 'an element of a set must be a string, a number or a boolean' }
  return `v:${toJson(item)}`
}

function keyedElement({ keys }: KeyedList, item: unknown): string | Problem {
  if (!isRecord(item)) return { problem: 'associative list with keys may not have non-map elements' }
  const parts: string[] = []
  for (const { name, default: fallback } of keys) {
    const value = Object.hasOwn(item, name) ? item[name] : fallback
    if (value === undefined || value === null)
      return {
        problem: `associative list with keys has an element that omits key field ${JSON.stringify(name)} (and doesn't have default value)`,
      }
    if (typeof value === 'object') return { problem: `key field ${JSON.stringify(name)} must be a scalar` }
    parts.push(`${JSON.stringify(name)}:${toJson(value)}`)
  }
  return `k:{${parts.join(',')}}`
}
