/**
 * Validates a schema's keywords and their combinations, like ValidateCustomResourceDefinitionOpenAPISchema in
 * apiextensions.
 */
import type { JsonSchema } from '../../../../crds/kind/json-schema.ts'
import { isSchema, MAX_DEPTH, MAX_NODES } from '../../../../lib/structural-schema/node.ts'
import { mapKeyPath, type Path, type Report } from './report.ts'

/** Checks keyword types and size limits. If it returns false, no other check may run. */
export function hasShape(schema: unknown, path: Path, report: Report): schema is JsonSchema {
  if (!isSchema(schema)) {
    report.invalid(path, schema, 'must be a schema')
    return false
  }
  const before = report.violations.length
  const pending: { schema: JsonSchema; path: Path; depth: number }[] = [{ schema, path, depth: 0 }]
  for (let parts = 1; ; parts++) {
    const one = pending.pop()
    if (!one || report.isFull()) return report.violations.length === before
    if (one.depth > MAX_DEPTH) {
      report.invalid(path, undefined, `must not be nested deeper than ${MAX_DEPTH} levels`)
      return false
    }
    if (parts + pending.length > MAX_NODES) {
      report.invalid(path, undefined, `must not have more than ${MAX_NODES} parts`)
      return false
    }
    if (!checkKeywordTypes(one.schema, one.path, report)) continue
    for (const [below, child] of children(one.schema, one.path))
      pending.push({ schema: child, path: below, depth: one.depth + 1 })
  }
}

function checkKeywordTypes(schema: JsonSchema, path: Path, report: Report): boolean {
  let fits = true
  for (const [keyword, value] of Object.entries(schema)) {
    const known = Object.hasOwn(SHAPES, keyword) ? SHAPES[keyword] : undefined
    if (!known || value === undefined || known[0](value)) continue
    report.invalid([...path, keyword], value, `must be ${known[1]}`)
    fits = false
  }
  if (isSchema(schema.properties) && Object.hasOwn(schema.properties, '__proto__')) {
    report.forbidden(mapKeyPath(path, 'properties', '__proto__'), 'no field may have this name')
    fits = false
  }
  return fits
}

/** The direct subschemas, with their paths. */
function* children(schema: JsonSchema, path: Path): Generator<[Path, JsonSchema]> {
  for (const [name, child] of Object.entries(schema.properties ?? {}))
    yield [mapKeyPath(path, 'properties', name), child]
  for (const keyword of ['items', 'additionalProperties', 'not']) {
    const child = schema[keyword]
    if (isSchema(child)) yield [[...path, keyword], child]
  }
  for (const keyword of ['allOf', 'anyOf', 'oneOf']) {
    for (const [i, child] of ((schema[keyword] ?? []) as JsonSchema[]).entries()) yield [[...path, keyword, i], child]
  }
}

type Check = (value: unknown) => boolean

const isText: Check = (value) => typeof value === 'string'
const isNumber: Check = (value) => typeof value === 'bigint' || Number.isFinite(value)
const isCount: Check = (value) => Number.isSafeInteger(value)
const isBoolean: Check = (value) => typeof value === 'boolean'
const isList: Check = Array.isArray
const isTexts: Check = (value) => Array.isArray(value) && value.every(isText)
const isRules: Check = (value) => Array.isArray(value) && value.every(isRule)
const isSchemas: Check = (value) => Array.isArray(value) && value.every(isSchema)
const isSchemaMap: Check = (value) => isSchema(value) && Object.values(value).every(isSchema)
const isSchemaOrBoolean: Check = (value) => isBoolean(value) || isSchema(value)

/** A list is rejected later, with Kubernetes' message. */
const isSchemaOrList: Check = (value) => isSchema(value) || isSchemas(value)

function isRule(value: unknown): boolean {
  if (!isSchema(value)) return false
  const {
    rule = '',
    message = '',
    messageExpression = '',
    reason = '',
    fieldPath = '',
    optionalOldSelf = false,
  } = value
  return [rule, message, messageExpression, reason, fieldPath].every(isText) && isBoolean(optionalOldSelf)
}

const SHAPES: Readonly<Record<string, readonly [Check, string]>> = {
  ...shape(isText, 'a string', 'type', 'format', 'title', 'description', 'pattern', 'id', '$ref', '$schema'),
  ...shape(isText, 'a string', 'x-kubernetes-list-type', 'x-kubernetes-map-type'),
  ...shape(isNumber, 'a number', 'maximum', 'minimum', 'multipleOf'),
  ...shape(isCount, 'an integer', 'maxLength', 'minLength', 'maxItems', 'minItems', 'maxProperties', 'minProperties'),
  ...shape(isBoolean, 'a boolean', 'nullable', 'uniqueItems', 'exclusiveMaximum', 'exclusiveMinimum'),
  ...shape(isBoolean, 'a boolean', 'x-kubernetes-preserve-unknown-fields', 'x-kubernetes-embedded-resource'),
  ...shape(isBoolean, 'a boolean', 'x-kubernetes-int-or-string'),
  ...shape(isList, 'a list', 'enum'),
  ...shape(isTexts, 'a list of strings', 'required', 'x-kubernetes-list-map-keys'),
  ...shape(isRules, 'a list of validation rules', 'x-kubernetes-validations'),
  ...shape(isSchemas, 'a list of schemas', 'allOf', 'anyOf', 'oneOf'),
  ...shape(isSchemaMap, 'an object of schemas', 'properties', 'patternProperties', 'definitions'),
  ...shape(isSchemaOrBoolean, 'a schema or a boolean', 'additionalProperties', 'additionalItems'),
  ...shape(isSchemaOrList, 'a schema', 'items'),
  ...shape(isSchema, 'a schema', 'not'),
}

function shape(check: Check, what: string, ...keywords: readonly string[]): Record<string, readonly [Check, string]> {
  return Object.fromEntries(keywords.map((keyword) => [keyword, [check, what]]))
}

interface SchemaContext {
  readonly isRoot: boolean
  /** Inside apiVersion, kind or metadata of the object or of an embedded one. */
  readonly inMeta: boolean
  /** Why defaults are forbidden here, if they are. */
  readonly defaultForbiddenReason: string | undefined
}

const TYPES = ['array', 'boolean', 'integer', 'number', 'object', 'string']
const ENVELOPE: ReadonlySet<string> = new Set(['apiVersion', 'kind', 'metadata'])
const NOT_SUPPORTED = ['id', 'additionalItems', 'patternProperties', 'definitions', 'dependencies', '$ref']

export function checkKeywords(schema: JsonSchema, path: Path, report: Report): void {
  visit(schema, path, { isRoot: true, inMeta: false, defaultForbiddenReason: undefined }, report)
}

function visit(schema: JsonSchema, path: Path, around: SchemaContext, report: Report): void {
  if (report.isFull()) return
  checkStandard(schema, path, around, report)
  checkExtensions(schema, path, report)
  checkListKeywords(schema, path, report)
  for (const [name, child] of Object.entries(schema.properties ?? {}))
    visit(child, mapKeyPath(path, 'properties', name), inProperty(schema, name, around), report)
  const { additionalProperties: free, items } = schema
  const inside = { ...around, isRoot: false }
  if (isSchema(free)) {
    const why = around.inMeta
      ? 'inside additionalProperties applying to object metadata'
      : around.defaultForbiddenReason
    visit(free, [...path, 'additionalProperties'], { ...inside, defaultForbiddenReason: why }, report)
  }
  if (isSchema(items)) visit(items, [...path, 'items'], inside, report)
  if (isSchema(schema.not)) visit(schema.not, [...path, 'not'], inside, report)
  for (const junctor of ['allOf', 'anyOf', 'oneOf'])
    for (const [i, child] of ((schema[junctor] ?? []) as JsonSchema[]).entries())
      visit(child, [...path, junctor, i], inside, report)
}

function inProperty(
  schema: JsonSchema,
  name: string,
  { isRoot, inMeta, defaultForbiddenReason }: SchemaContext,
): SchemaContext {
  const isEnvelope = ENVELOPE.has(name) && (isRoot || schema['x-kubernetes-embedded-resource'] === true)
  const why = isEnvelope && isRoot ? `in top-level ${name}` : defaultForbiddenReason
  return { isRoot: false, inMeta: inMeta || isEnvelope, defaultForbiddenReason: why }
}

function checkStandard(schema: JsonSchema, path: Path, around: SchemaContext, report: Report): void {
  const { type = '', additionalProperties: free, properties = {} } = schema
  if (type === 'null') report.forbidden([...path, 'type'], 'type cannot be set to null, use nullable as an alternative')
  else if (type !== '' && !TYPES.includes(type)) report.notSupported([...path, 'type'], type, TYPES)
  if (schema.default !== undefined && around.defaultForbiddenReason !== undefined)
    report.forbidden([...path, 'default'], `must not be set ${around.defaultForbiddenReason}`)
  for (const keyword of NOT_SUPPORTED)
    if (schema[keyword] !== undefined) report.forbidden([...path, keyword], `${keyword} is not supported`)
  if (Array.isArray(schema.items))
    report.forbidden([...path, 'items'], 'items must be a schema object and not an array')
  if (around.inMeta && schema['x-kubernetes-embedded-resource'] === true)
    report.forbidden([...path, 'x-kubernetes-embedded-resource'], 'must not be used inside of resource meta')
  if (schema.uniqueItems === true)
    report.forbidden(
      [...path, 'uniqueItems'],
      'uniqueItems cannot be set to true since the runtime complexity becomes quadratic',
    )
  if (free !== undefined && free !== true && Object.keys(properties).length > 0)
    report.forbidden([...path, 'additionalProperties'], 'additionalProperties and properties are mutual exclusive')
  else if (free === false)
    report.forbidden([...path, 'additionalProperties'], 'additionalProperties cannot be set to false')
  checkMultipleOf(schema, path, report)
}

function checkMultipleOf({ multipleOf }: JsonSchema, path: Path, report: Report): void {
  if (typeof multipleOf === 'number' && multipleOf <= 0)
    report.invalid([...path, 'multipleOf'], multipleOf, 'must be greater than 0')
}

function checkExtensions(schema: JsonSchema, path: Path, report: Report): void {
  const { type = '' } = schema
  const mapType = schema['x-kubernetes-map-type'] as string | undefined
  if (schema['x-kubernetes-preserve-unknown-fields'] === false)
    report.invalid([...path, 'x-kubernetes-preserve-unknown-fields'], false, 'must be true or undefined')
  if (mapType === undefined) return
  const why = 'must be object if x-kubernetes-map-type is specified'
  if (type === '') report.required([...path, 'type'], why)
  else if (type !== 'object') report.invalid([...path, 'type'], type, why)
  if (mapType !== 'atomic' && mapType !== 'granular')
    report.notSupported([...path, 'x-kubernetes-map-type'], mapType, ['atomic', 'granular'])
}

const LIST_TYPE = 'x-kubernetes-list-type'
const MAP_KEYS = 'x-kubernetes-list-map-keys'
const LIST_TYPES = ['atomic', 'map', 'set']

function checkListKeywords(schema: JsonSchema, path: Path, report: Report): void {
  const { type = '' } = schema
  const listType = schema[LIST_TYPE] as string | undefined
  const keys = (schema[MAP_KEYS] ?? []) as readonly string[]
  if (keys.length > 0) checkKeysBelong(listType, path, report)
  if (listType === undefined) return
  const why = 'must be array if x-kubernetes-list-type is specified'
  if (type === '') report.required([...path, 'type'], why)
  else if (type !== 'array') report.invalid([...path, 'type'], type, why)
  if (!LIST_TYPES.includes(listType)) report.notSupported([...path, LIST_TYPE], listType, LIST_TYPES)
  if (listType === 'set' && isSchema(schema.items)) checkSetItems(schema.items, [...path, 'items'], report)
  if (listType === 'map') checkMapList(schema, keys, path, report)
  if ((listType === 'set' || listType === 'map') && isSchema(schema.items) && schema.items.nullable === true)
    report.forbidden([...path, 'items', 'nullable'], `cannot be nullable when x-kubernetes-list-type is ${listType}`)
}

function checkKeysBelong(listType: string | undefined, path: Path, report: Report): void {
  const why = 'must be map if x-kubernetes-list-map-keys is non-empty'
  if (listType === undefined) report.required([...path, LIST_TYPE], why)
  else if (listType !== 'map') report.invalid([...path, LIST_TYPE], listType, why)
}

function checkSetItems(items: JsonSchema, path: Path, report: Report): void {
  const why = 'must be atomic as item of a list with x-kubernetes-list-type=set'
  const listType = items[LIST_TYPE]
  const mapType = items['x-kubernetes-map-type']
  if (items.type === 'array' && listType !== undefined && listType !== 'atomic')
    report.invalid([...path, LIST_TYPE], listType, why)
  if (items.type === 'object' && mapType !== 'atomic')
    report.invalid([...path, 'x-kubernetes-map-type'], mapType ?? null, why)
}

function checkMapList(schema: JsonSchema, keys: readonly string[], path: Path, report: Report): void {
  const { items } = schema
  if (keys.length === 0) report.required([...path, MAP_KEYS], 'must not be empty if x-kubernetes-list-type is map')
  if (items === undefined) report.required([...path, 'items'], 'must have a schema if x-kubernetes-list-type is map')
  if (!isSchema(items)) return
  if (items.type === 'object') checkKeys(items, keys, path, report)
  else {
    const why = "must be object if parent array's x-kubernetes-list-type is map"
    report.invalid([...path, 'items', 'type'], items.type ?? '', why)
  }
}

function checkKeys(items: JsonSchema, keys: readonly string[], path: Path, report: Report): void {
  const seen = new Set<string>()
  for (const key of keys) {
    if (seen.has(key)) report.invalid([...path, MAP_KEYS], keys, 'must not contain duplicate entries')
    seen.add(key)
    const schema = Object.hasOwn(items.properties ?? {}, key) ? items.properties?.[key] : undefined
    if (!schema) report.invalid([...path, MAP_KEYS], keys, 'entries must all be names of item properties')
    else checkKey(items, key, schema, mapKeyPath([...path, 'items'], 'properties', key), report)
  }
}

function checkKey(items: JsonSchema, key: string, schema: JsonSchema, path: Path, report: Report): void {
  if (schema.type === 'array' || schema.type === 'object') {
    const why = "must be a scalar type if parent array's x-kubernetes-list-type is map"
    report.invalid([...path, 'type'], schema.type, why)
  }
  if (!items.required?.includes(key) && schema.default === undefined) {
    const why = 'so it must have a default or be a required property'
    report.required([...path, 'default'], `this property is in x-kubernetes-list-map-keys, ${why}`)
  }
  if (schema.nullable === true)
    report.forbidden([...path, 'nullable'], 'this property is in x-kubernetes-list-map-keys, so it cannot be nullable')
}
