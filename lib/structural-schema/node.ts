/**
 * A structural schema as a tree. Property names are Map keys, so `__proto__` and `constructor` need no special
 * handling.
 */
import type { JsonSchema } from '../../crds/kind/json-schema.ts'

/** Bounds recursion, which always follows the schema and never the object alone. */
export const MAX_DEPTH = 64
/** Twice the size of the largest known CRDs, which embed several pod templates. */
export const MAX_NODES = 30_000

export interface Rule {
  readonly rule: string
  readonly message?: string
  readonly messageExpression?: string
  readonly reason?: string
  readonly fieldPath?: string
  readonly optionalOldSelf?: boolean
}

export interface SchemaNode {
  /** The original schema, for keyword validation. */
  readonly source: JsonSchema
  /** '' if the schema specifies no type (int-or-string, preserved content). */
  readonly type: string
  readonly format: string
  readonly nullable: boolean
  readonly intOrString: boolean
  readonly preserve: boolean
  readonly embedded: boolean
  readonly properties: ReadonlyMap<string, SchemaNode>
  readonly items: SchemaNode | undefined
  /** The schema of additionalProperties; `true` if any value is allowed. */
  readonly additional: SchemaNode | true | undefined
  readonly defaultValue: unknown
  readonly listType: string
  readonly listMapKeys: readonly string[]
  readonly atomicMap: boolean
  readonly rules: readonly Rule[]
}

/** Builds the tree. Throws when the schema is deeper or larger than the bounds above. */
export function schemaNode(schema: JsonSchema): SchemaNode {
  return build(schema, 0, { remaining: MAX_NODES })
}

interface NodeBudget {
  remaining: number
}

function build(schema: JsonSchema, depth: number, allowance: NodeBudget): SchemaNode {
  if (depth > MAX_DEPTH) throw new Error(`the schema is nested deeper than ${MAX_DEPTH} levels`)
  if (allowance.remaining-- <= 0) throw new Error(`the schema has more than ${MAX_NODES} parts`)
  const below = (child: unknown) => (isSchema(child) ? build(child, depth + 1, allowance) : undefined)
  return {
    ...scalarFields(schema),
    properties: new Map(propertiesOf(schema).map(([name, child]) => [name, build(child, depth + 1, allowance)])),
    items: below(schema.items),
    additional: schema.additionalProperties === true ? true : below(schema.additionalProperties),
  }
}

function scalarFields(schema: JsonSchema): Omit<SchemaNode, 'properties' | 'items' | 'additional'> {
  return {
    source: schema,
    type: text(schema.type),
    format: text(schema.format),
    nullable: schema.nullable === true,
    intOrString: schema['x-kubernetes-int-or-string'] === true,
    preserve: schema['x-kubernetes-preserve-unknown-fields'] === true,
    embedded: schema['x-kubernetes-embedded-resource'] === true,
    defaultValue: schema.default ?? undefined,
    listType: text(schema['x-kubernetes-list-type']),
    listMapKeys: texts(schema['x-kubernetes-list-map-keys']),
    atomicMap: schema['x-kubernetes-map-type'] === 'atomic',
    rules: rulesOf(schema),
  }
}

/** The schema for an object key: that of its property, otherwise additionalProperties. */
export function childOf(node: SchemaNode, key: string): SchemaNode | undefined {
  const named = node.properties.get(key)
  if (named) return named
  return node.additional === true ? undefined : node.additional
}

/** The declared properties, except `__proto__`, which ajv and cel-js cannot represent and `checkSchema` rejects. */
export function propertiesOf(schema: JsonSchema): [string, JsonSchema][] {
  if (!isSchema(schema.properties)) return []
  return Object.entries(schema.properties).filter(
    (entry): entry is [string, JsonSchema] => entry[0] !== '__proto__' && isSchema(entry[1]),
  )
}

export function rulesOf(schema: JsonSchema): readonly Rule[] {
  const rules = schema['x-kubernetes-validations']
  return Array.isArray(rules) ? rules.filter((one): one is Rule => typeof one?.rule === 'string') : []
}

export function isSchema(value: unknown): value is JsonSchema {
  return value !== null && typeof value === 'object' && !Array.isArray(value)
}

const text = (value: unknown): string => (typeof value === 'string' ? value : '')

const texts = (value: unknown): string[] =>
  Array.isArray(value) ? value.filter((one): one is string => typeof one === 'string') : []
