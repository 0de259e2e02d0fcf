/**
 * The invariants of a structural schema, as in apiextensions: every node has a type, and junctors (allOf, anyOf, oneOf,
 * not) only constrain fields that are specified outside of them.
 */
import type { JsonSchema } from '../../../../crds/kind/json-schema.ts'
import { isSchema } from '../../../../lib/structural-schema/node.ts'
import { estimateCompileCost } from '../../../../lib/util/regex-cost.ts'
import { toDottedPath } from '../../../registry/schema-causes.ts'
import { createMeter } from '../meter.ts'
import { compileRegex } from '../regex/index.ts'
import { mapKeyPath, type Path, type Report } from './report.ts'

type Level = 'root' | 'item' | 'field'

const PRESERVE = 'x-kubernetes-preserve-unknown-fields'
const EMBEDDED = 'x-kubernetes-embedded-resource'
const INT_OR_STRING = 'x-kubernetes-int-or-string'

export function checkInvariants(schema: JsonSchema, path: Path, report: Report): void {
  visit(schema, 'root', path, report)
}

function visit(schema: JsonSchema, level: Level, path: Path, report: Report): void {
  if (report.isFull()) return
  const { type = '', items, properties = {}, additionalProperties: free } = schema
  if (type === 'array' && items === undefined) report.required([...path, 'items'], 'must be specified')
  if (isSchema(items)) visit(items, 'item', [...path, 'items'], report)
  for (const [name, child] of Object.entries(properties))
    visit(child, 'field', mapKeyPath(path, 'properties', name), report)
  if (free !== undefined && level === 'root')
    report.forbidden([...path, 'additionalProperties'], 'must not be used at the root')
  if (isSchema(free)) visit(free, 'field', [...path, 'additionalProperties'], report)
  checkExtensions(schema, path, report)
  checkJunctors(schema, path, report, isIntOrString(schema.anyOf), isIntOrString(firstOf(schema.allOf)?.anyOf))
  checkType(schema, level, path, report)
  checkEnvelope(schema, level, path, report)
}

const firstOf = (list: unknown): JsonSchema | undefined => (list as JsonSchema[] | undefined)?.[0]

/** The long form of int-or-string is the only junctor that may specify types. */
function isIntOrString(anyOf: unknown): boolean {
  return JSON.stringify(anyOf) === '[{"type":"integer"},{"type":"string"}]'
}

function checkExtensions(schema: JsonSchema, path: Path, report: Report): void {
  if (schema[INT_OR_STRING] !== true) return
  for (const other of [PRESERVE, EMBEDDED])
    if (schema[other] === true)
      report.invalid([...path, other], true, 'must be false if x-kubernetes-int-or-string is true')
}

const MISSING_TYPE_MESSAGES: Readonly<Record<Level, string>> = {
  root: 'must not be empty at the root',
  item: 'must not be empty for specified array items',
  field: 'must not be empty for specified object fields',
}

function checkType(schema: JsonSchema, level: Level, path: Path, report: Report): void {
  const { type = '', additionalProperties: free } = schema
  const isEmbedded = schema[EMBEDDED] === true
  const at = [...path, 'type']
  if (isEmbedded && type !== 'object') {
    const why = 'must be object if x-kubernetes-embedded-resource is true'
    if (type === '') report.required(at, why)
    else report.invalid(at, type, why)
  } else if (type === '' && schema[INT_OR_STRING] !== true && schema[PRESERVE] !== true)
    report.required(at, MISSING_TYPE_MESSAGES[level])
  if (level === 'root' && type !== '' && type !== 'object') report.invalid(at, type, 'must be object at the root')
  if (isEmbedded && free !== undefined)
    report.forbidden([...path, 'additionalProperties'], 'must not be used if x-kubernetes-embedded-resource is set')
  if (isEmbedded && schema[PRESERVE] !== true && Object.keys(schema.properties ?? {}).length === 0)
    report.required(
      [...path, 'properties'],
      'must not be empty if x-kubernetes-embedded-resource is true without x-kubernetes-preserve-unknown-fields',
    )
}

/** apiVersion, kind and metadata have fixed types. Within metadata, a schema may constrain only the names. */
function checkEnvelope(schema: JsonSchema, level: Level, path: Path, report: Report): void {
  if (level !== 'root' && schema[EMBEDDED] !== true) return
  for (const [name, wanted] of [
    ['kind', 'string'],
    ['apiVersion', 'string'],
    ['metadata', 'object'],
  ] as const) {
    const child = Object.hasOwn(schema.properties ?? {}, name) ? schema.properties?.[name] : undefined
    const at = mapKeyPath(path, 'properties', name)
    if (child && child.type !== wanted) report.invalid([...at, 'type'], child.type ?? '', `must be ${wanted}`)
    if (child && name === 'metadata' && level === 'root' && !narrowsNamesOnly(child))
      report.forbidden(
        at,
        'must not specify anything other than name and generateName, but metadata is implicitly specified',
      )
  }
}

function narrowsNamesOnly(metadata: JsonSchema): boolean {
  const { type: _type, default: _default, properties = {}, ...others } = metadata
  const names = Object.keys(properties)
  return Object.keys(others).length === 0 && names.every((name) => name === 'name' || name === 'generateName')
}

function checkJunctors(schema: JsonSchema, path: Path, report: Report, mayAnyOf: boolean, mayAllOf: boolean): void {
  for (const junctor of ['anyOf', 'allOf', 'oneOf']) {
    if (junctor === 'anyOf' && mayAnyOf) continue
    for (const [i, child] of ((schema[junctor] ?? []) as JsonSchema[]).entries())
      checkNested(child, [...path, junctor, i], report, junctor === 'allOf' && i === 0 && mayAllOf)
  }
  if (isSchema(schema.not)) checkNested(schema.not, [...path, 'not'], report, false)
  checkPattern(schema, path, report)
}

/** Limit on the summed `estimateCompileCost` of one schema's patterns. */
const SCHEMA_COMPILE_BUDGET = 500_000
const compileCosts = new WeakMap<Report, number>()

function checkPattern({ pattern = '' }: JsonSchema, path: Path, report: Report): void {
  if (pattern === '') return
  const cost = (compileCosts.get(report) ?? 0) + estimateCompileCost(String(pattern))
  compileCosts.set(report, cost)
  if (cost > SCHEMA_COMPILE_BUDGET) {
    const why = "the schema's patterns are too large to compile; use fewer patterns or smaller repetition counts"
    report.invalid([...path, 'pattern'], pattern, why)
    return
  }
  try {
    compileRegex(String(pattern), createMeter(0))
  } catch (error) {
    const why = `must be a valid regular expression, but isn't: ${(error as Error).message}`
    report.invalid([...path, 'pattern'], pattern, why)
  }
}

/** Limit on the properties of one schema in a junctor, because ajv nests one block of code for each. */
const MAX_NARROWED = 500

const FORBIDDEN_IN_JUNCTORS: readonly (readonly [string, string])[] = [
  ['type', 'must be empty to be structural'],
  ['additionalProperties', 'must be undefined to be structural'],
  ['default', 'must be undefined to be structural'],
  ['title', 'must be empty to be structural'],
  ['description', 'must be empty to be structural'],
  ['nullable', 'must be false to be structural'],
  ['externalDocs', 'must be undefined to be structural'],
  [PRESERVE, 'must be false to be structural'],
  [EMBEDDED, 'must be false to be structural'],
  [INT_OR_STRING, 'must be false to be structural'],
  ['x-kubernetes-list-map-keys', 'must be empty to be structural'],
  ['x-kubernetes-list-type', 'must be undefined to be structural'],
  ['x-kubernetes-map-type', 'must be undefined to be structural'],
  ['x-kubernetes-validations', 'must be empty to be structural'],
]

/** A schema in a junctor may constrain values, but not declare structure. */
function checkNested(schema: JsonSchema, path: Path, report: Report, mayAnyOf: boolean): void {
  if (report.isFull()) return
  checkJunctors(schema, path, report, mayAnyOf, false)
  if (isSchema(schema.items)) checkNested(schema.items, [...path, 'items'], report, false)
  for (const [name, child] of Object.entries(schema.properties ?? {}))
    checkNested(child, mapKeyPath(path, 'properties', name), report, false)
  if (Object.keys(schema.properties ?? {}).length > MAX_NARROWED)
    report.forbidden([...path, 'properties'], `a junctor must not constrain more than ${MAX_NARROWED} fields`)
  for (const [keyword, why] of FORBIDDEN_IN_JUNCTORS)
    if (isSet(schema[keyword])) report.forbidden([...path, keyword], why)
  if (Object.hasOwn(schema.properties ?? {}, 'metadata'))
    report.forbidden(mapKeyPath(path, 'properties', 'metadata'), 'must not be specified in a nested context')
}

function isSet(value: unknown): boolean {
  if (Array.isArray(value)) return value.length > 0
  return value !== undefined && value !== '' && value !== false
}

/** Every field in a junctor must also be specified outside of it. */
export function checkCompleteness(schema: JsonSchema, path: Path, report: Report): void {
  checkJunctorFields(schema, { schema, path }, path, report)
}

/** The schema that a junctor constrains. */
interface StructuralParent {
  readonly schema: JsonSchema | undefined
  readonly path: Path
}

function checkJunctorFields(junctorSchema: JsonSchema, parent: StructuralParent, path: Path, report: Report): void {
  if (isSchema(junctorSchema.not)) checkNestedFields(junctorSchema.not, parent, [...path, 'not'], report)
  for (const junctor of ['allOf', 'anyOf', 'oneOf'])
    for (const [i, child] of ((junctorSchema[junctor] ?? []) as JsonSchema[]).entries())
      checkNestedFields(child, parent, [...path, junctor, i], report)
}

function checkNestedFields(junctorSchema: JsonSchema, parent: StructuralParent, path: Path, report: Report): void {
  const { schema } = parent
  if (!schema) {
    report.required(parent.path, `because it is defined in ${toDottedPath(path)}`)
    return
  }
  checkJunctorFields(junctorSchema, parent, path, report)
  const { items } = schema
  if (isSchema(junctorSchema.items))
    checkNestedFields(
      junctorSchema.items,
      { schema: isSchema(items) ? items : undefined, path: [...parent.path, 'items'] },
      [...path, 'items'],
      report,
    )
  for (const [name, child] of Object.entries(junctorSchema.properties ?? {})) {
    const named = Object.hasOwn(schema.properties ?? {}, name) ? schema.properties?.[name] : undefined
    checkNestedFields(
      child,
      { schema: named, path: mapKeyPath(parent.path, 'properties', name) },
      mapKeyPath(path, 'properties', name),
      report,
    )
  }
}
