/**
 * Reproduces how Kubernetes' Go types decode and encode built-in kinds, which clients can observe. Decoding gives
 * missing required fields their zero value, for validation to report, and canonicalizes quantities. Encoding omits
 * empty optional fields. Custom resources are unaffected.
 */
import type * as z from 'zod'
import type { ApiObject, Kind } from '../../kind/kind.ts'
import { Quantity, StringMap } from '../../kind/metadata.ts'
import { canonicalQuantity } from '../../kind/quantity.ts'
import { isRecord, ownField } from '../../kind/record.ts'

interface Shape {
  readonly fields?: Fields | undefined
  /** The shape of list elements or map values. */
  readonly elements?: Shape | undefined
  readonly zero?: unknown
  readonly isQuantity?: boolean | undefined
}

interface Field extends Shape {
  readonly name: string
  readonly isRequired: boolean
  /** The default replaces an empty value, and the field is always encoded once it is set. */
  readonly hasDefault: boolean
}

interface Fields {
  readonly byName: ReadonlyMap<string, Field>
  readonly required: readonly Field[]
}

/** A value that is never changed. */
const ANY: Shape = {}

const compiled = new WeakMap<Kind, Fields>()

/** The decoded form, which still distinguishes empty from absent lists and maps. Copy-on-write. */
export function toDecodedForm(kind: Kind, object: ApiObject): ApiObject {
  return structForm(object, fieldsOfKind(kind), false) as ApiObject
}

/** The encoded form. Copy-on-write. */
export function toEncodedForm(kind: Kind, object: ApiObject): ApiObject {
  return structForm(object, fieldsOfKind(kind), true) as ApiObject
}

function fieldsOfKind(kind: Kind): Fields {
  let fields = compiled.get(kind)
  if (fields === undefined) {
    const { apiVersion: _version, kind: _kind, metadata: _metadata, ...shape } = kind.schema.shape
    fields = fieldsOf(shape)
    compiled.set(kind, fields)
  }
  return fields
}

function fieldsOf(shape: z.ZodRawShape): Fields {
  const all = Object.entries(shape).map(([name, field]) => fieldOf(field as z.ZodType, name))
  return { byName: new Map(all.map((field) => [field.name, field])), required: all.filter((field) => field.isRequired) }
}

function fieldOf(schema: z.ZodType, name = ''): Field {
  const { type, innerType } = schema.def as { type: string; innerType?: z.ZodType }
  const { fields, elements, zero, isQuantity } = innerType ? fieldOf(innerType, name) : shapeOf(schema)
  // Every field has all properties, so that V8 optimizes the walk for a single layout.
  return { name, fields, elements, zero, isQuantity, isRequired: !innerType, hasDefault: type === 'default' }
}

function shapeOf(schema: z.ZodType): Shape {
  // `describe` copies a schema, but the copies share one definition.
  if (schema.def === Quantity.def) return { isQuantity: true }
  if (schema.def === StringMap.def) return { elements: ANY }
  const { type, element, valueType } = schema.def as { type: string; element?: z.ZodType; valueType?: z.ZodType }
  switch (type) {
    case 'object':
      return { fields: fieldsOf((schema as z.ZodObject).shape), zero: {} }
    case 'array':
      return { elements: fieldOf(element as z.ZodType), zero: [] }
    case 'record':
      return { elements: fieldOf(valueType as z.ZodType) }
    case 'string':
      return { zero: '' }
    case 'number':
      return { zero: 0 }
    case 'boolean':
      return { zero: false }
    default:
      return {}
  }
}

function formOf(value: unknown, shape: Shape, isWritten: boolean): unknown {
  if (shape.isQuantity) return canonicalQuantity(value)
  if (typeof value !== 'object') return value
  if (Array.isArray(value)) return shape.elements ? listForm(value, shape.elements, isWritten) : value
  if (!isRecord(value)) return value
  if (shape.fields) return structForm(value, shape.fields, isWritten)
  return shape.elements && shape.elements !== ANY ? mapForm(value, shape.elements, isWritten) : value
}

function listForm(list: unknown[], elements: Shape, isWritten: boolean): unknown[] {
  let result = list
  for (let at = 0; at < list.length; at++) {
    const formed = formOf(list[at], elements, isWritten)
    if (formed === list[at]) continue
    if (result === list) result = [...list]
    result[at] = formed
  }
  return result
}

function mapForm(map: Record<string, unknown>, elements: Shape, isWritten: boolean): Record<string, unknown> {
  let result = map
  for (const key of Object.keys(map)) {
    const formed = formOf(map[key], elements, isWritten)
    if (formed === map[key]) continue
    if (result === map) result = { ...map }
    result[key] = formed
  }
  return result
}

/** Visits the fields that are present, which are far fewer than those of the schema. */
function structForm(struct: Record<string, unknown>, fields: Fields, isWritten: boolean): Record<string, unknown> {
  let result = struct
  for (const name in struct) {
    const field = fields.byName.get(name)
    const before = struct[name]
    if (field === undefined || before === undefined) continue
    const formed = formOf(before, field, isWritten)
    const after = isOmitted(formed, field, isWritten) ? undefined : formed
    if (after === before) continue
    if (result === struct) result = { ...struct }
    if (after === undefined) delete result[name]
    else result[name] = after
  }
  return withRequired(result, fields)
}

/** Gives the missing required fields their zero value. */
function withRequired(struct: Record<string, unknown>, { required }: Fields): Record<string, unknown> {
  let result = struct
  for (const { name, zero, fields } of required) {
    if (struct[name] !== undefined || zero === undefined) continue
    if (result === struct) result = { ...struct }
    result[name] = fields ? withRequired({}, fields) : structuredClone(zero)
  }
  return result
}

/** Optional fields for which Go distinguishes empty from absent. */
const PRESERVED_WHEN_EMPTY = new Set([
  ...['appProtocol', 'holderIdentity', 'localhostProfile', 'preemptionPolicy', 'runtimeClassName', 'storageClassName'],
  ...['ingressClassName', 'loadBalancerClass', 'preferredHolder', 'strategy', 'volumeAttributesClassName', 'zone'],
])

/** Numbers and booleans whose zero value Go omits. For all others, zero differs from absent. */
const OMITTED_WHEN_ZERO = new Set([
  ...['count', 'healthCheckNodePort', 'hostPort', 'initialDelaySeconds', 'nodePort', 'observedGeneration'],
  ...['deprecated', 'hostIPC', 'hostNetwork', 'hostPID', 'publishNotReadyAddresses', 'readOnly', 'stdin', 'stdinOnce'],
  ...['tty', 'unschedulable'],
])

function isOmitted(value: unknown, field: Field, isWritten: boolean): boolean {
  if (value && typeof value !== 'object') return false
  const { name } = field
  if (field.isRequired || (isWritten && field.hasDefault) || typeof value !== typeof (field.zero ?? {})) return false
  if (value === '') return !PRESERVED_WHEN_EMPTY.has(name)
  if (value === 0 || value === false) return OMITTED_WHEN_ZERO.has(name)
  if (!isWritten || field.elements === undefined) return false
  return Array.isArray(field.zero) ? Array.isArray(value) && value.length === 0 : isRecord(value) && isEmpty(value)
}

function isEmpty(map: Record<string, unknown>): boolean {
  for (const _key in map) return false
  return true
}

/** The fields of a spec that Go cannot leave out and that have no default here, by the name of their parent. */
const NEVER_ABSENT: ReadonlyMap<string, string> = new Map([
  ['resourceFieldRef', 'divisor'],
  ['jobTemplate', 'metadata'],
  ['volumeClaimTemplate', 'metadata'],
])

function isZero(value: unknown): boolean {
  if (isRecord(value)) return Object.values(value).every((member) => member === null)
  return value === undefined || value === '0'
}

/**
 * A Go client that writes back an object adds or removes zero values. Restores their stored form in `sent`, so that
 * such a write changes no immutable field and starts no rollout.
 */
export function keepStoredZeros(sent: ApiObject, stored: ApiObject): void {
  for (const field of ['spec', 'template']) restoreZeros(sent[field], stored[field])
}

function restoreZeros(sent: unknown, stored: unknown): void {
  if (sent === stored) return
  if (Array.isArray(sent) && Array.isArray(stored))
    for (const [at, element] of sent.entries()) restoreZeros(element, stored[at])
  if (!isRecord(sent) || !isRecord(stored)) return
  for (const field in sent) {
    const inner = sent[field]
    if (typeof inner !== 'object') continue
    const before = ownField(stored, field)
    const zeroField = NEVER_ABSENT.get(field)
    if (zeroField && isRecord(inner) && isRecord(before) && isZero(inner[zeroField]) && isZero(before[zeroField])) {
      if (before[zeroField] === undefined) delete inner[zeroField]
      else inner[zeroField] = structuredClone(before[zeroField])
    }
    restoreZeros(inner, before)
  }
}
