/**
 * Maps a schema to CEL types, and JSON values to CEL values: integers to int (BigInt), numbers to double, dates to
 * timestamps, objects to messages. A rule that uses an undeclared field is therefore rejected when the CRD is written.
 */
import { isDeepStrictEqual } from 'node:util'
import { type Environment, Optional } from '@marcbachmann/cel-js'
import { Duration } from '@marcbachmann/cel-js/evaluator'
import { canonicalJson, isInteger } from '../../../../lib/encoding/json.ts'
import type { SchemaNode } from '../../../../lib/structural-schema/node.ts'
import { durationNanos } from '../formats.ts'

export interface CelType {
  /** As cel-js writes types: `list<Object3>`. */
  readonly type: string
  readonly convert: (value: unknown) => unknown
}

type Fields = ReadonlyMap<string, { readonly name: string; readonly declared: CelType }>

const EMPTY_NODE: SchemaNode = {
  source: {},
  type: '',
  format: '',
  nullable: false,
  intOrString: false,
  preserve: false,
  embedded: false,
  properties: new Map(),
  items: undefined,
  additional: undefined,
  defaultValue: undefined,
  listType: '',
  listMapKeys: [],
  atomicMap: false,
  rules: [],
}
const METADATA = { properties: new Map([textField('name'), textField('generateName')]) }

/** Registers one type in `environment` per object schema. */
export class CelTypeRegistry {
  readonly #environment: Environment
  readonly #root: SchemaNode
  readonly #known = new Map<SchemaNode, CelType | undefined>()
  /** Each object is converted once, however many rules read it. */
  #converted = new WeakMap<object, unknown>()
  #objectTypes = 0

  constructor(environment: Environment, root: SchemaNode) {
    this.#environment = environment
    this.#root = root
  }

  /** The CEL type of a node; undefined if it is not accessible from CEL. */
  of(node: SchemaNode): CelType | undefined {
    if (!this.#known.has(node)) this.#known.set(node, nullable(node, this.#declare(node)))
    return this.#known.get(node)
  }

  /** Clears the conversion cache; call before each object. */
  reset(): void {
    this.#converted = new WeakMap()
  }

  #declare(node: SchemaNode): CelType | undefined {
    const { type, format, additional } = node
    if (node.intOrString) return { type: 'dyn', convert: scalar }
    if (type === 'object') return additional && additional !== true ? this.#map(additional) : this.#message(node)
    if (type === 'array') return this.#list(node)
    return SCALARS.get(type === 'string' ? `string ${FORMATS.get(format) ?? ''}`.trim() : type)
  }

  #list(node: SchemaNode): CelType | undefined {
    const items = node.items && this.of(node.items)
    if (!items) return undefined
    const convert = (value: unknown) => {
      const list = (value as unknown[]).map(items.convert)
      if (node.listType === 'set' || node.listType === 'map') ignoreOrder(list, value as unknown[])
      return list
    }
    return { type: `list<${items.type}>`, convert: this.#once(convert) }
  }

  #map(values: SchemaNode): CelType | undefined {
    const declared = this.of(values)
    if (!declared) return undefined
    const convert = (value: unknown) =>
      new Map(Object.entries(value as object).map(([key, inside]) => [key, declared.convert(inside)]))
    return { type: `map<string, ${declared.type}>`, convert: this.#once(convert) }
  }

  #message(node: SchemaNode): CelType {
    const fields = this.#fieldsOf(node)
    const type = `Object${++this.#objectTypes}`
    const Message = class extends Map<string, unknown> {}
    const types = Object.fromEntries([...fields.values()].map(({ name, declared }) => [name, declared.type]))
    this.#environment.registerType(type, { ctor: Message, fields: types })
    this.#environment.registerOperator(`${type} == ${type}: bool`, deepEqual)
    this.#environment.registerOperator(`${type} == null: bool`, isNull)
    return { type, convert: this.#once((value) => fill(new Message(), value as object, fields)) }
  }

  #fieldsOf(node: SchemaNode): Fields {
    const all = node === this.#root || node.embedded ? withEnvelope(node) : node.properties
    const fields = new Map<string, { name: string; declared: CelType }>()
    for (const [key, child] of all) {
      const [name, declared] = [escapeName(key), this.of(child)]
      if (name !== undefined && declared) fields.set(key, { name, declared })
    }
    return fields
  }

  #once(convert: (value: unknown) => unknown): (value: unknown) => unknown {
    return (value) => {
      if (value === null || typeof value !== 'object') return value
      const before = this.#converted.get(value)
      if (before !== undefined) return before
      const result = convert(value)
      this.#converted.set(value, result)
      return result
    }
  }
}

/** Nullable values are `dyn`, so CEL checks them at run time. */
function nullable(node: SchemaNode, declared: CelType | undefined): CelType | undefined {
  if (!declared || !node.nullable) return declared
  return { type: 'dyn', convert: (value) => (value === null ? null : declared.convert(value)) }
}

function fill(message: Map<string, unknown>, value: object, fields: Fields): Map<string, unknown> {
  for (const [key, inside] of Object.entries(value)) {
    const field = fields.get(key)
    if (inside === null) continue // treated as absent, as in Kubernetes
    if (field) message.set(field.name, field.declared.convert(inside))
    // Inaccessible to rules, but part of object equality.
    else message.set(`.${key}`, inside)
  }
  return message
}

function textField(name: string): [string, SchemaNode] {
  return [name, { ...EMPTY_NODE, type: 'string' }]
}

/** Adds apiVersion, kind, metadata.name and metadata.generateName, regardless of the schema. */
function withEnvelope(node: SchemaNode): ReadonlyMap<string, SchemaNode> {
  const metadata = { ...EMPTY_NODE, ...METADATA, type: 'object' }
  return new Map([...node.properties, textField('apiVersion'), textField('kind'), ['metadata', metadata]])
}

const scalar = (value: unknown): unknown => (isInteger(value) ? BigInt(value) : value)

const FORMATS: ReadonlyMap<string, string> = new Map([
  ['byte', 'bytes'],
  ['date', 'timestamp'],
  ['date-time', 'timestamp'],
  ['datetime', 'timestamp'],
  ['duration', 'duration'],
])

const SCALARS: ReadonlyMap<string, CelType> = new Map<string, CelType>([
  ['boolean', { type: 'bool', convert: (value) => value }],
  ['integer', { type: 'int', convert: scalar }],
  ['number', { type: 'double', convert: Number }],
  ['string', { type: 'string', convert: (value) => value }],
  ['string bytes', { type: 'bytes', convert: (value) => new Uint8Array(Buffer.from(String(value), 'base64')) }],
  ['string timestamp', { type: 'google.protobuf.Timestamp', convert: (value) => new Date(String(value)) }],
  [
    'string duration',
    { type: 'google.protobuf.Duration', convert: (value) => durationOf(durationNanos(String(value)) ?? 0n) },
  ],
])

const SECOND = 1_000_000_000n

export function durationOf(nanos: bigint): Duration {
  return new Duration(nanos / SECOND, Number(nanos % SECOND))
}

/** CEL's `==` over messages, maps and lists; int and double compare by value. */
export function deepEqual(a: unknown, b: unknown): boolean {
  if (a === b) return true
  if (a === null || b === null || typeof a !== 'object' || typeof b !== 'object')
    // biome-ignore lint/suspicious/noDoubleEquals: 1n == 1 is what CEL means by equal numbers
    return isNumber(a) && isNumber(b) && a == b
  if (Array.isArray(a)) return Array.isArray(b) && (sameMembers(a, b) ?? sameItems(a, b))
  if (a instanceof Map) return b instanceof Map && sameEntries(a, b)
  if (a instanceof Uint8Array) return b instanceof Uint8Array && Buffer.compare(a, b) === 0
  if (a instanceof Date || a instanceof Duration) return a.constructor === b.constructor && a.valueOf() === b.valueOf()
  if (a instanceof Optional)
    return b instanceof Optional && a.hasValue() === b.hasValue() && deepEqual(a.orValue(null), b.orValue(null))
  return isDeepStrictEqual(a, b) // untyped JSON values
}

const isNumber = (value: unknown): boolean => typeof value === 'number' || typeof value === 'bigint'

const sameItems = (a: readonly unknown[], b: readonly unknown[]): boolean =>
  a.length === b.length && a.every((item, i) => deepEqual(item, b[i]))

function sameEntries(a: ReadonlyMap<unknown, unknown>, b: ReadonlyMap<unknown, unknown>): boolean {
  if (a.size !== b.size) return false
  for (const [key, value] of a) if (!b.has(key) || !deepEqual(value, b.get(key))) return false
  return true
}

/** Maps each converted set or map list to its source list. */
const unordered = new WeakMap<object, readonly unknown[]>()

function ignoreOrder(list: readonly unknown[], source: readonly unknown[]): void {
  unordered.set(list, source)
}

/** Compares two unordered lists; undefined for any other operands. */
export function sameMembers(a: unknown, b: unknown): boolean | undefined {
  const [left, right] = [a, b].map((one) => (Array.isArray(one) ? unordered.get(one) : undefined))
  return left && right && (left === right || textOfMembers(left) === textOfMembers(right))
}

const textOfMembers = (list: readonly unknown[]): string => JSON.stringify(list.map(canonicalJson).sort())

/** Any message type may be compared with null. */
export const isNull = (value: unknown): boolean => value === null

const RESERVED: ReadonlySet<string> = new Set(
  (
    'true false null in as break const continue else for function if import let loop package namespace return var ' +
    'void while'
  ).split(' '),
)

const PARTS: Readonly<Record<string, string>> = {
  __: '__underscores__',
  '.': '__dot__',
  '-': '__dash__',
  '/': '__slash__',
}

/** Escapes a field name as Kubernetes does; undefined if the field is not accessible from CEL. */
function escapeName(name: string): string | undefined {
  if (RESERVED.has(name)) return `__${name}__`
  const escaped = name.replace(/__|[./-]/g, (part) => PARTS[part] ?? part)
  return /^[A-Za-z_][A-Za-z0-9_]*$/.test(escaped) ? escaped : undefined
}
