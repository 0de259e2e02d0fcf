/**
 * Converts zod schemas to the structural schemas that CustomResourceDefinitions and OpenAPI require. All differences
 * between zod's output and Kubernetes' rules are handled here.
 */
import * as z from 'zod'

export interface JsonSchema {
  type?: string
  format?: string
  description?: string
  properties?: Record<string, JsonSchema>
  additionalProperties?: JsonSchema | boolean
  items?: JsonSchema
  required?: string[]
  [keyword: string]: unknown
}

const INT32_MAX = 2 ** 31 - 1
/** Default descriptions for `kubectl explain`. */
const COMMON_FIELDS = { spec: 'Desired state of the object.', status: 'Most recently observed state of the object.' }

/** A kind is described by its `schema`, or by its `structure` if it is a custom resource. */
interface SchemaSource {
  readonly schema: z.ZodType
  readonly structure?: { readonly openApi: JsonSchema }
}

/** The schemas of all top-level fields except apiVersion, kind and metadata, and the names of the required ones. */
export function fieldSchemas(kind: SchemaSource): { properties: Record<string, JsonSchema>; required: string[] } {
  // Does not fill the cache, because the OpenAPI documents would keep the schemas of all kinds in memory.
  const { required = [], ...schema } =
    kind.structure?.openApi ?? schemas.get(kind.schema) ?? structuralSchema(kind.schema)
  const properties = { ...schema.properties }
  for (const envelope of ['apiVersion', 'kind', 'metadata']) delete properties[envelope]
  for (const [name, description] of Object.entries(COMMON_FIELDS)) {
    const schema = properties[name]
    if (schema && !kind.structure) properties[name] = { description, ...schema }
  }
  return { properties, required: required.filter((name) => name in properties) }
}

const schemas = new WeakMap<z.ZodType, JsonSchema>()

/** The structural schema of a kind's whole object. Cached. */
export function schemaOf({ schema }: { readonly schema: z.ZodType }): JsonSchema {
  let known = schemas.get(schema)
  if (known === undefined) {
    known = structuralSchema(schema)
    schemas.set(schema, known)
  }
  return known
}

export function structuralSchema(schema: z.ZodType): JsonSchema {
  const { $schema, ...rest } = z.toJSONSchema(schema, {
    target: 'openapi-3.0',
    io: 'input',
    reused: 'inline',
    cycles: 'throw',
    unrepresentable: 'throw',
    override: ({ jsonSchema }) => normalizeSchema(jsonSchema as JsonSchema),
  }) as JsonSchema
  return rest
}

function normalizeSchema(schema: JsonSchema): void {
  if (schema.properties) delete schema.additionalProperties
  delete schema.propertyNames
  if (schema.type === 'integer') normalizeInteger(schema)
  if (schema['x-kubernetes-int-or-string']) for (const keyword of ['anyOf', 'oneOf', 'type']) delete schema[keyword]
  else if (isEmpty(schema)) schema['x-kubernetes-preserve-unknown-fields'] = true
}

/** zod bounds every integer to the safe range of a double; Kubernetes expresses the range as a format. */
function normalizeInteger(schema: JsonSchema): void {
  if (schema.maximum === Number.MAX_SAFE_INTEGER) delete schema.maximum
  if (schema.minimum === Number.MIN_SAFE_INTEGER) delete schema.minimum
  schema.format = Number(schema.maximum ?? Number.POSITIVE_INFINITY) <= INT32_MAX ? 'int32' : 'int64'
}

function isEmpty(schema: JsonSchema): boolean {
  return Object.keys(schema).every((keyword) => keyword === 'description' || keyword === 'nullable')
}
