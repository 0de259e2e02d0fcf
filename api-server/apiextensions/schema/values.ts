/**
 * Validates values against a schema. This file walks the structure, and ajv checks each value's own constraints (type,
 * bounds, pattern, junctors) with one lazily compiled validator per distinct constraint set. A single validator for a
 * CRD of 15,000 nodes takes seconds to generate and overflows the stack.
 *
 * OpenAPI v3 keywords (nullable, boolean exclusive bounds, int-or-string) are translated to JSON Schema. Patterns run
 * on re2js.
 */
import { Ajv } from 'ajv'
import type { JsonSchema } from '../../../crds/kind/json-schema.ts'
import { canonicalJson, isInteger, toJson } from '../../../lib/encoding/json.ts'
import { childOf, isSchema, propertiesOf, type SchemaNode } from '../../../lib/structural-schema/node.ts'
import { type Cause, formatErrorValue, invalidValue } from '../../registry/errors.ts'
import { hasAtLeastValues } from '../../registry/schema-causes.ts'
import { formatFor } from './formats.ts'
import type { Meter } from './meter.ts'
import { correlateItems, isUnchanged, previousField } from './ratchet.ts'
import { compileRegex } from './regex/index.ts'
import { causesOf, childFieldPath } from './value-causes.ts'

/** A 3 MiB body can produce a million errors, a hundred times its own size. */
const MAX_CAUSES = 100
/** For larger values a junctor reports only its first error, for the same reason. */
const MAX_VALUES_FOR_ALL_ERRORS = 20_000

/** Passed to ajv unchanged. Other keywords are translated below or ignored. */
const PLAIN_KEYWORDS = [
  'enum',
  'maxItems',
  'maxLength',
  'maxProperties',
  'minItems',
  'minLength',
  'minProperties',
  'multipleOf',
  'pattern',
]
const JUNCTORS = ['allOf', 'anyOf', 'oneOf']

/** Validates the value at `path`, ratcheting errors in parts that equal `oldValue`. Throws `BudgetExceededError`. */
export type CheckValue = (value: unknown, node: SchemaNode, path: string, oldValue: unknown) => Cause[]

/** Pattern matching is charged to `meter`. */
export function createValueChecker(meter: Meter): CheckValue {
  const validatorFor = createValidatorCache(meter)
  return (value, node, path, oldValue) => {
    const causes: Cause[] = []
    walk({ value, oldValue, node, path }, { validatorFor, causes })
    return causes
  }
}

interface Step {
  readonly value: unknown
  readonly oldValue: unknown
  readonly node: SchemaNode
  readonly path: string
}

interface Walk {
  readonly validatorFor: (node: SchemaNode) => NodeValidator
  readonly causes: Cause[]
}

function walk(step: Step, on: Walk): void {
  const { value, oldValue, node, path } = step
  const before = on.causes.length
  if (before >= MAX_CAUSES) return
  on.causes.push(...on.validatorFor(node)(value, path).slice(0, MAX_CAUSES))
  const isOwn = on.causes.length > before
  if (Array.isArray(value)) walkList(value, step, on)
  else if (value !== null && typeof value === 'object')
    for (const [key, inside] of Object.entries(value)) {
      const child = childOf(node, key)
      if (child)
        walk(
          { value: inside, oldValue: previousField(oldValue, key), node: child, path: childFieldPath(path, key) },
          on,
        )
    }
  // A child's remaining error implies that this value changed, except for list items, which may be uncorrelated.
  const mayBeOld = isOwn || (Array.isArray(value) && on.causes.length > before)
  if (mayBeOld && isUnchanged(value, oldValue, node)) on.causes.length = before
}

function walkList(list: readonly unknown[], { oldValue, node, path }: Step, on: Walk): void {
  const { items } = node
  if (!items) return
  const pastOf = correlateItems(oldValue, node)
  for (const [i, item] of list.entries())
    walk({ value: item, oldValue: pastOf(item, i), node: items, path: `${path}[${i}]` }, on)
}

type NodeValidator = (value: unknown, path: string) => Cause[]

const NO_CAUSES: Cause[] = []

/** Validators for a node's own constraints. Nodes with equal constraints share one. */
function createValidatorCache(meter: Meter): (node: SchemaNode) => NodeValidator {
  const [firstOnly, all] = [createAjv(meter, false), createAjv(meter, true)]
  const byNode = new WeakMap<SchemaNode, NodeValidator>()
  const byText = new Map<string, NodeValidator>()
  return (node) => {
    const known = byNode.get(node)
    if (known) return known
    const schema = translate(node.source, false)
    const text = toJson(schema)
    const demand = byText.get(text) ?? compileValidator(schema, all, firstOnly)
    byText.set(text, demand)
    byNode.set(node, demand)
    return demand
  }
}

function compileValidator(schema: JsonSchema, all: Ajv, firstOnly: Ajv): NodeValidator {
  const looksInside = JUNCTORS.some((junctor) => junctor in schema)
  const whole = all.compile(schema)
  let short: typeof whole | undefined
  return (value, path) => {
    let validate = whole
    if (looksInside && hasAtLeastValues(value, MAX_VALUES_FOR_ALL_ERRORS + 1)) {
      short ??= firstOnly.compile(schema)
      validate = short
    }
    return validate(value) ? NO_CAUSES : causesOf(validate.errors ?? [], { root: value, path, schema })
  }
}

function createAjv(meter: Meter, allErrors: boolean): Ajv {
  const compile = (pattern: string) => named(pattern, compileRegex(pattern, meter).test)
  const ajv = new Ajv({
    allErrors,
    messages: false,
    meta: false,
    logger: false,
    strict: false,
    ownProperties: true,
    validateSchema: false,
    addUsedSchema: false,
    inlineRefs: false,
    // Otherwise ajv inlines enum values into the code, which fails for a bigint.
    loopEnum: 0,
    // Optimizing costs more time than it saves for code that is compiled once and run on small values.
    code: { regExp: Object.assign(compile, { code: 'compileRegex' }), optimize: false },
  })
  for (const [keyword, holds] of Object.entries(OWN_KEYWORDS)) {
    ajv.removeKeyword(keyword)
    ajv.addKeyword({ keyword, compile: (wanted: unknown) => (value: unknown) => holds(value, wanted as never) })
  }
  return ajv
}

/** Replacements for keywords that ajv checks only on doubles. `x-type` replaces `type`. */
const OWN_KEYWORDS: Readonly<Record<string, (value: unknown, wanted: never) => boolean>> = {
  'x-type': (value, types: readonly string[]) => types.some((type) => TYPES[type]?.(value) === true),
  format: (value, name: string) => typeof value !== 'string' || (formatFor(name)?.(value) ?? true),
  maximum: (value, limit: number | bigint) => !isNumber(value) || value <= limit,
  exclusiveMaximum: (value, limit: number | bigint) => !isNumber(value) || value < limit,
  minimum: (value, limit: number | bigint) => !isNumber(value) || value >= limit,
  exclusiveMinimum: (value, limit: number | bigint) => !isNumber(value) || value > limit,
  multipleOf: (value, factor: number | bigint) => !isNumber(value) || isMultiple(value, factor),
}

const TYPES: Readonly<Record<string, (value: unknown) => boolean>> = {
  null: (value) => value === null,
  boolean: (value) => typeof value === 'boolean',
  string: (value) => typeof value === 'string',
  number: isNumber,
  integer: isInteger,
  array: Array.isArray,
  object: (value) => value !== null && typeof value === 'object' && !Array.isArray(value),
}

function isNumber(value: unknown): value is number | bigint {
  return typeof value === 'number' || typeof value === 'bigint'
}

/** Uses a tolerance, so that `0.3` is a multiple of `0.1`. */
function isMultiple(value: number | bigint, factor: number | bigint): boolean {
  if (isInteger(value) && isInteger(factor)) return Number(factor) !== 0 && BigInt(value) % BigInt(factor) === 0n
  const times = Number(value) / Number(factor)
  return Math.abs(Math.round(times) - times) <= 1e-9
}

/** ajv caches compiled patterns by their `toString()`. */
const named = (pattern: string, test: (text: string) => boolean) => ({ test, toString: () => pattern })

/** Copies only known keywords, so `$ref`, `$async` and `default` never reach ajv. */
function translate(schema: JsonSchema, withChildren: boolean): JsonSchema {
  const out: JsonSchema = {}
  for (const keyword of PLAIN_KEYWORDS) if (schema[keyword] !== undefined) out[keyword] = schema[keyword]
  if (out.pattern === '') delete out.pattern
  if (Array.isArray(out.enum) && out.enum.length === 0) delete out.enum
  if (Array.isArray(schema.required) && schema.required.length > 0) out.required = [...new Set(schema.required)]
  translateType(schema, out)
  translateBounds(schema, out)
  translateJunctors(schema, out)
  if (withChildren) translateChildren(schema, out)
  return out
}

function translateType(schema: JsonSchema, out: JsonSchema): void {
  const types = typesOf(schema)
  if (types.length > 0) out['x-type'] = schema.nullable === true ? [...types, 'null'] : types
  if (typeof schema.format === 'string' && formatFor(schema.format)) out.format = schema.format
}

function typesOf(schema: JsonSchema): string[] {
  if (schema['x-kubernetes-int-or-string'] === true) return ['integer', 'string']
  return typeof schema.type === 'string' && schema.type !== '' ? [schema.type] : []
}

function translateBounds(schema: JsonSchema, out: JsonSchema): void {
  for (const [bound, exclusive] of [
    ['maximum', 'exclusiveMaximum'],
    ['minimum', 'exclusiveMinimum'],
  ] as const) {
    if (isNumber(schema[bound])) out[schema[exclusive] === true ? exclusive : bound] = schema[bound]
  }
}

/** A junctor's subschemas are validated by ajv, including their children. */
function translateJunctors(schema: JsonSchema, out: JsonSchema): void {
  const whole = (one: JsonSchema) => translate(one, true)
  if (isSchema(schema.not)) out.not = whole(schema.not)
  for (const junctor of JUNCTORS) {
    const options = schema[junctor]
    if (Array.isArray(options) && options.length > 0) out[junctor] = options.filter(isSchema).map(whole)
  }
}

function translateChildren(schema: JsonSchema, out: JsonSchema): void {
  const properties = propertiesOf(schema).map(([name, one]) => [name, translate(one, true)] as const)
  if (properties.length > 0) out.properties = Object.fromEntries(properties)
  if (isSchema(schema.items)) out.items = translate(schema.items, true)
  if (isSchema(schema.additionalProperties)) out.additionalProperties = translate(schema.additionalProperties, true)
}

/** Checks x-kubernetes-list-type: no duplicate items in a set, no duplicate keys in a map list. */
export function checkLists(value: unknown, node: SchemaNode, path: string, causes: Cause[]): void {
  if (!hasLists(node)) return
  if (Array.isArray(value)) checkList(value, node, path, causes)
  else if (value !== null && typeof value === 'object')
    for (const [key, inside] of Object.entries(value)) {
      const child = childOf(node, key)
      const below = node.properties.has(key) ? (path === '' ? key : `${path}.${key}`) : `${path}[${key}]`
      if (child) checkLists(inside, child, below, causes)
    }
}

const known = new WeakMap<SchemaNode, boolean>()

/** Cached, so that subtrees without such lists are skipped. */
function hasLists(node: SchemaNode): boolean {
  const before = known.get(node)
  if (before !== undefined) return before
  const below = [...node.properties.values(), node.items, node.additional]
  const found = node.listType === 'set' || node.listType === 'map' || below.some((one) => isNode(one) && hasLists(one))
  known.set(node, found)
  return found
}

const isNode = (one: SchemaNode | true | undefined): one is SchemaNode => one !== undefined && one !== true

function checkList(list: unknown[], node: SchemaNode, path: string, causes: Cause[]): void {
  if (node.listType === 'set') reportDuplicates(list, path, causes)
  else if (node.listType === 'map') checkMapList(list, node, path, causes)
  const { items } = node
  if (items && hasLists(items)) for (const [i, item] of list.entries()) checkLists(item, items, `${path}[${i}]`, causes)
}

function checkMapList(list: readonly unknown[], node: SchemaNode, path: string, causes: Cause[]): void {
  const stray = list.findIndex((item) => item !== null && (typeof item !== 'object' || Array.isArray(item)))
  if (stray >= 0) {
    const why = 'must be an object for an array of list-type map'
    causes.push(invalidValue(`${path}[${stray}]`, list[stray], why))
    return
  }
  const keys = list.map((item) => keysOf(item as Record<string, unknown> | null, node.listMapKeys))
  reportDuplicates(keys, path, causes)
}

function keysOf(item: Record<string, unknown> | null, names: readonly string[]): Record<string, unknown> {
  const present = names.filter((name) => item !== null && Object.hasOwn(item, name))
  return Object.fromEntries(present.map((name) => [name, item?.[name]]))
}

/** Reports only the first duplicate of each value, as Kubernetes does. */
function reportDuplicates(list: readonly unknown[], path: string, causes: Cause[]): void {
  const times = new Map<string, number>()
  for (const [i, item] of list.entries()) {
    const text = canonicalJson(item)
    const before = times.get(text) ?? 0
    times.set(text, before + 1)
    if (before !== 1) continue
    const field = `${path}[${i}]`
    causes.push({ reason: 'FieldValueDuplicate', message: `Duplicate value: ${formatErrorValue(item)}`, field })
  }
}
