/** Converts zod issues to the messages of Kubernetes' schema validation and JSON decoder. */
import type { z } from 'zod'
import { type JsonSchema, schemaOf } from '../../crds/kind/json-schema.ts'
import type { ApiObject, Kind } from '../../crds/kind/kind.ts'
import { isInteger } from '../../lib/encoding/json.ts'
import { type Cause, formatErrorValue } from './errors.ts'

type Issue = z.core.$ZodIssue
type Path = readonly (string | number)[]

export function causesOf(kind: Kind, issue: Issue, input: unknown): Cause[] {
  const path = issue.path as Path
  const field = toDottedPath(path)
  const value = valueAt(input, path)
  const inBody = field === '' ? 'body' : `${field} in body`
  const toCauses = (reason: string, message: string): Cause[] => [{ reason, message, field }]
  const invalid = (why: string) => toCauses('FieldValueInvalid', `Invalid value: ${formatErrorValue(value)}: ${why}`)
  if (value === undefined) return toCauses('FieldValueRequired', 'Required value')
  switch (issue.code) {
    case 'invalid_type':
      return toCauses(
        'FieldValueTypeInvalid',
        `Invalid value: "${jsonTypeName(value)}": ${inBody} must be of type ${typeName(kind, issue)}: "${jsonTypeName(value)}"`,
      )
    case 'invalid_value':
      return toCauses(
        'FieldValueNotSupported',
        `Unsupported value: ${formatErrorValue(value)}: supported values: ${issue.values.map((one) => JSON.stringify(one)).join(', ')}`,
      )
    case 'too_big':
      return tooBig(issue, value, kind.builtIn ? '' : inBody).flatMap(([reason, message]) => toCauses(reason, message))
    case 'too_small':
      if (kind.builtIn && issue.origin !== 'string' && issue.origin !== 'array')
        return invalid(`must be greater than or equal to ${issue.minimum}`)
      return invalid(`${inBody} should ${minimumPhrase(issue.origin)} ${issue.minimum}${unitOf(issue.origin)}`)
    case 'invalid_format':
      return invalid(`${inBody} should match '${sourceOf(issue.pattern) ?? issue.format}'`)
    case 'invalid_union':
      return invalid(`${inBody} has none of the allowed forms`)
    default:
      return invalid(issue.message)
  }
}

/** Built-in kinds use different wording, selected by an empty `inBody`. */
function tooBig(issue: Issue & { code: 'too_big' }, value: unknown, inBody: string): [string, string][] {
  const { origin, maximum } = issue
  if (origin === 'string') return [['FieldValueTooLong', `Too long: may not be more than ${maximum} bytes`]]
  if (origin !== 'array')
    return [
      [
        'FieldValueInvalid',
        `Invalid value: ${formatErrorValue(value)}: ${inBody === '' ? 'must' : `${inBody} should`} be less than or equal to ${maximum}`,
      ],
    ]
  const count = Array.isArray(value) ? value.length : 0
  return [['FieldValueTooMany', `Too many: ${count}: must have at most ${maximum} items`]]
}

function minimumPhrase(origin: string): string {
  if (origin === 'string') return 'be at least'
  return origin === 'array' ? 'have at least' : 'be greater than or equal to'
}

function unitOf(origin: string): string {
  return origin === 'string' ? ' chars long' : origin === 'array' ? ' items' : ''
}

/** `/^a$/` → `^a$`. */
function sourceOf(pattern: string | undefined): string | undefined {
  return pattern?.replace(/^\/(.*)\/[a-z]*$/s, '$1')
}

/** The Go decoder's error for the first value of a wrong type in a built-in kind; undefined if there is none. */
export function decoderError(kind: Kind, issues: readonly Issue[], input: unknown): string | undefined {
  for (const issue of issues) {
    const path = issue.path as Path
    const value = valueAt(input, path)
    if (issue.code !== 'invalid_type' || value === undefined) continue
    const field = [kind.kind, ...path.filter((part) => typeof part === 'string')].join('.')
    return `json: cannot unmarshal ${goTypeName(value)} into Go struct field ${field} of type ${typeName(kind, issue)}`
  }
  return undefined
}

function goTypeName(value: unknown): string {
  const type = jsonTypeName(value)
  return type === 'integer' ? 'number' : type === 'boolean' ? 'bool' : type
}

/** zod's type names → OpenAPI's, which is what users see in `kubectl explain`. */
function typeName(kind: Kind, { expected, path }: Issue & { code: 'invalid_type' }): string {
  if (expected === 'number' && schemaAt(schemaOf(kind), path as Path)?.type === 'integer') return 'integer'
  return ({ int: 'integer', record: 'object' } as Record<string, string>)[expected] ?? expected
}

function schemaAt(schema: JsonSchema | undefined, [part, ...rest]: Path): JsonSchema | undefined {
  if (part === undefined || schema === undefined) return schema
  if (typeof part === 'number') return schemaAt(schema.items, rest)
  const { properties = {}, additionalProperties: others } = schema
  const inner = Object.hasOwn(properties, part) ? properties[part] : typeof others === 'object' ? others : undefined
  return schemaAt(inner, rest)
}

export function jsonTypeName(value: unknown): string {
  if (value === null) return 'null'
  if (Array.isArray(value)) return 'array'
  return isInteger(value) ? 'integer' : typeof value
}

export function toDottedPath(path: Path): string {
  return path.reduce<string>(
    (text, part) => (typeof part === 'number' ? `${text}[${part}]` : text === '' ? part : `${text}.${part}`),
    '',
  )
}

export function valueAt(input: unknown, path: Path): unknown {
  return path.reduce<unknown>(
    (value, part) =>
      value !== null && typeof value === 'object' && Object.hasOwn(value, part)
        ? (value as Record<string, unknown>)[part]
        : undefined,
    input,
  )
}

/** Smaller objects, the common case, cannot produce enough issues to need the precheck. */
const MIN_VALUES = 5_000
const MAX_REPORTED = 100

export interface PrecheckResult {
  /** Paths of the first unknown fields. All unknown fields have been removed. */
  readonly unknownFields: string[]
  /** Paths of the first missing required fields, if there are so many that validation should stop. */
  readonly missing: readonly string[]
}

/** Prunes unknown fields from a large object in place. Skips small objects. */
export function precheckLargeObject(kind: Kind, input: ApiObject): PrecheckResult {
  const unknownFields: string[] = []
  const missing: string[] = []
  if (hasAtLeastValues(input, MIN_VALUES)) walk(input, schemaOf(kind), { path: [], unknownFields, missing })
  return { unknownFields, missing: missing.length < MAX_REPORTED ? [] : missing }
}

interface Walk {
  readonly path: (string | number)[]
  readonly unknownFields: string[]
  readonly missing: string[]
}

function walk(value: unknown, schema: JsonSchema | undefined, to: Walk): void {
  if (schema === undefined || value === null || typeof value !== 'object') return
  if (Array.isArray(value)) for (let at = 0; at < value.length; at++) walkChild(value[at], schema.items, at, to)
  else walkObject(value as Record<string, unknown>, schema, to)
}

function walkObject(object: Record<string, unknown>, schema: JsonSchema, to: Walk): void {
  const { properties, additionalProperties, required = [] } = schema
  const free = typeof additionalProperties === 'object' ? additionalProperties : undefined
  for (const name of required)
    if (to.missing.length < MAX_REPORTED && object[name] === undefined)
      to.missing.push(toDottedPath([...to.path, name]))
  for (const key in object) {
    const known = properties && Object.hasOwn(properties, key) ? properties[key] : free
    if (known !== undefined) walkChild(object[key], known, key, to)
    else if (properties !== undefined) {
      delete object[key]
      if (to.unknownFields.length < MAX_REPORTED) to.unknownFields.push(toDottedPath([...to.path, key]))
    }
  }
}

function walkChild(one: unknown, known: JsonSchema | undefined, step: string | number, to: Walk): void {
  if (one === null || typeof one !== 'object') return
  to.path.push(step)
  walk(one, known, to)
  to.path.pop()
}

/** Stops counting at `most`. */
export function hasAtLeastValues(value: unknown, most: number): boolean {
  const pending = [value]
  let count = 1
  while (pending.length > 0) {
    const one = pending.pop()
    if (one === null || typeof one !== 'object') continue
    const members: readonly unknown[] = Array.isArray(one) ? one : Object.values(one)
    count += members.length
    if (count > most) return true
    for (const member of members) if (typeof member === 'object') pending.push(member)
  }
  return false
}
