/** Defines Kubernetes' built-in kinds. Unlike other kinds, they accept a PUT without a resourceVersion. */
import type * as z from 'zod'
import type { JsonSchema } from '../../kind/json-schema.ts'
import { defineKind, type Kind, type KindOptions } from '../../kind/kind.ts'
import { isRecord } from '../../kind/record.ts'
import { FIELD_TABLES, warnAboutIgnoredFields } from '../fields/index.ts'

export type BuiltInOptions<Shape extends z.ZodRawShape> = Omit<KindOptions, 'fields' | 'builtIn'> & {
  readonly fields: () => Shape
  /** For a kind that is stored but not acted on: the warning that follows the kind's name. */
  readonly storedOnly?: string
}

/**
 * Adds the warnings of the kind's field table. Omits `metadata.generation` by default, because most of these kinds are
 * not reconciled.
 */
export function defineBuiltIn<const Shape extends z.ZodRawShape>(options: BuiltInOptions<Shape>): Kind<Shape> {
  const { storedOnly, ...rest } = options
  const warn: Kind['warn'] = (object, previous) => {
    const table = FIELD_TABLES.get(options.kind)
    return [
      ...(storedOnly === undefined ? [] : [`${options.kind} ${storedOnly}`]),
      ...(table === undefined ? [] : warnAboutIgnoredFields(table, object)),
      ...(options.warn?.(object, previous) ?? []),
    ]
  }
  return defineKind({ generation: false, unconditionalUpdate: true, ...rest, warn, builtIn: true })
}

/**
 * Removes null fields, which mean absent in Go types and in non-nullable custom resource fields. Templates emit them
 * for empty values. In a map or list of strings, null becomes the empty string. Nullable raw JSON is left as it is.
 */
export function dropNulls(value: unknown, schema?: JsonSchema): void {
  if (containsNull(value)) dropNullsIn(value, schema)
}

/** Several times faster than the walk along the schema, which most objects do not need. */
function containsNull(value: unknown): boolean {
  if (typeof value !== 'object') return false
  if (value === null) return true
  if (Array.isArray(value)) return value.some(containsNull)
  for (const key in value) if (containsNull((value as Record<string, unknown>)[key])) return true
  return false
}

function dropNullsIn(value: unknown, schema: JsonSchema = {}): void {
  if (schema.nullable && schema['x-kubernetes-preserve-unknown-fields']) return
  if (Array.isArray(value)) for (const [at, element] of value.entries()) settle(value, at, element, schema.items)
  else if (isRecord(value)) {
    const { properties = {}, additionalProperties: free } = schema
    for (const field of Object.keys(value)) {
      const inner = value[field]
      if (!Object.hasOwn(properties, field)) settle(value, field, inner, typeof free === 'object' ? free : undefined)
      else if (inner === null) delete value[field]
      else dropNullsIn(inner, properties[field])
    }
  }
}

function settle(owner: object, key: string | number, inner: unknown, schema: JsonSchema | undefined): void {
  if (inner !== null) dropNullsIn(inner, schema)
  else if (schema?.type === 'string') Object.assign(owner, { [key]: '' })
  else if (!Array.isArray(owner)) Reflect.deleteProperty(owner, key)
}

/** Sets the fields that are undefined. */
export function setDefaults(
  target: Record<string, unknown> | undefined,
  defaults: Readonly<Record<string, unknown>>,
): void {
  if (target === undefined) return
  for (const [field, value] of Object.entries(defaults)) if (target[field] === undefined) target[field] = value
}
