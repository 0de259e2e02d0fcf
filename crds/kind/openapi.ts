/**
 * Generates the OpenAPI documents: v3, one per group version, for kubectl 1.24 and later, and v2, which the API server
 * encodes as protobuf for older clients. kubectl validates with v3 and explains with either.
 */
import { fieldSchemas, type JsonSchema, structuralSchema } from './json-schema.ts'
import type { Kind } from './kind.ts'
import { ObjectMeta } from './metadata.ts'

const META = 'io.k8s.apimachinery.pkg.apis.meta.v1'
const V2_REF_PREFIX = '#/definitions/'
const ENVELOPE = {
  apiVersion: { type: 'string', description: 'APIVersion defines the API group and version of the object.' },
  kind: { type: 'string', description: 'The REST resource that this object represents.' },
}

/** `dev.flotilla.v1.Unit`, `io.k8s.api.core.v1.Event`: names that kubectl's scheme expects. */
export function schemaName(kind: Kind): string {
  if (kind.structure) return `${kind.group.split('.').toReversed().join('.')}.${kind.version}.${kind.kind}`
  if (kind.group === '') return `io.k8s.api.core.${kind.version}.${kind.kind}`
  if (kind.group.endsWith('.k8s.io') || !kind.group.includes('.'))
    return `io.k8s.api.${kind.group.split('.')[0]}.${kind.version}.${kind.kind}`
  return `${kind.group.split('.').toReversed().join('.')}.${kind.version}.${kind.kind}`
}

/** Schemas of `kinds` and their lists; `refPrefix` is `#/components/schemas/` (v3) or `#/definitions/` (v2). */
export function schemas(kinds: readonly Kind[], refPrefix: string): Record<string, JsonSchema> {
  const all: Record<string, JsonSchema> = {
    [`${META}.ObjectMeta`]: metadataSchema(),
    [`${META}.ListMeta`]: {
      type: 'object',
      description: 'Metadata of a list.',
      properties: {
        continue: { type: 'string' },
        remainingItemCount: { type: 'integer', format: 'int64' },
        resourceVersion: { type: 'string' },
      },
    },
  }
  for (const kind of kinds) Object.assign(all, ofKind(kind, refPrefix))
  return all
}

const METADATA_FIELDS: Readonly<Record<string, string>> = {
  name: 'Name of the object, unique for its kind and namespace. It cannot be changed.',
  generateName: 'Prefix from which the server generates a name, if name is empty.',
  namespace: 'Namespace of the object. Empty for cluster-scoped kinds.',
  selfLink: 'Deprecated. The server ignores it.',
  uid: 'Identifier that distinguishes the object from earlier ones with the same name. Set by the server.',
  resourceVersion: 'Changes with every write. An update that includes it fails if the object has changed since.',
  generation: 'Increases when the desired state changes. Set by the server.',
  creationTimestamp: 'CreationTimestamp is a timestamp in RFC 3339 format that the server sets at creation.',
  deletionTimestamp: 'Time after which the object is removed, once it has no finalizers. Set by a deletion.',
  deletionGracePeriodSeconds: 'Time that the object was given to terminate. Set by a deletion.',
  labels: 'Keys and values that selectors match.',
  annotations: 'Keys and values for tools. They cannot be selected.',
  finalizers: 'Names of the cleanup steps that must finish before a deleted object is removed.',
  ownerReferences: 'Owners of the object. It is garbage collected when all of them are deleted.',
  managedFields: 'The fields that each client has set, for server-side apply.',
}

function metadataSchema(): JsonSchema {
  const schema = structuralSchema(ObjectMeta)
  const properties = Object.entries(schema.properties ?? {}).map(([name, field]) => [
    name,
    { ...field, description: METADATA_FIELDS[name] },
  ])
  return { ...schema, description: 'Metadata that every object has.', properties: Object.fromEntries(properties) }
}

function ofKind(kind: Kind, refPrefix: string): Record<string, JsonSchema> {
  const { properties, required } = fieldSchemas(kind)
  const name = schemaName(kind)
  const identity = (kindName: string) => [{ group: kind.group, version: kind.version, kind: kindName }]
  return {
    [name]: {
      type: 'object',
      description: kind.description,
      ...openRoot(kind),
      ...(required.length > 0 && { required }),
      properties: {
        ...ENVELOPE,
        metadata: { $ref: `${refPrefix}${META}.ObjectMeta`, description: "Standard object's metadata." },
        ...properties,
      },
      'x-kubernetes-group-version-kind': identity(kind.kind),
    },
    [`${name}List`]: {
      type: 'object',
      description: `List of ${kind.kind}.`,
      required: ['items'],
      properties: {
        ...ENVELOPE,
        metadata: { $ref: `${refPrefix}${META}.ListMeta` },
        items: { type: 'array', items: { $ref: `${refPrefix}${name}` } },
      },
      'x-kubernetes-group-version-kind': identity(`${kind.kind}List`),
    },
  }
}

const PRESERVE = 'x-kubernetes-preserve-unknown-fields'

/** A CustomResourceDefinition may allow arbitrary top-level fields. */
function openRoot({ structure }: Kind): JsonSchema {
  return structure?.openApi[PRESERVE] === true ? { [PRESERVE]: true } : {}
}

/** The path under which kubectl finds a group and version: `api/v1`, `apis/flotilla.dev/v1`. */
export function groupVersionPath(kind: Pick<Kind, 'group' | 'version'>): string {
  return kind.group === '' ? `api/${kind.version}` : `apis/${kind.group}/${kind.version}`
}

export function openApiV3(kinds: readonly Kind[]): Record<string, unknown> {
  return {
    openapi: '3.0.0',
    info: { title: 'Flotilla', version: 'v1' },
    paths: Object.assign({}, ...kinds.map(paths)) as Record<string, unknown>,
    components: { schemas: schemas(kinds, '#/components/schemas/') },
  }
}

const FIELD_VALIDATION = { name: 'fieldValidation', in: 'query', schema: { type: 'string' } }

function paths(kind: Kind): Record<string, unknown> {
  const scope = kind.scope === 'Namespaced' ? '/namespaces/{namespace}' : ''
  const collection = `/${groupVersionPath(kind)}${scope}/${kind.plural}`
  const operation = (action: string) => ({
    ...(action === 'get' || action === 'list' ? {} : { parameters: [FIELD_VALIDATION] }),
    responses: {
      '200': {
        description: 'OK',
        content: { 'application/json': { schema: { $ref: `#/components/schemas/${schemaName(kind)}` } } },
      },
    },
    'x-kubernetes-action': action,
    'x-kubernetes-group-version-kind': { group: kind.group, version: kind.version, kind: kind.kind },
  })
  const readAndWrite = () => ({ get: operation('get'), put: operation('put'), patch: operation('patch') })
  const parts = kind.subresources.filter(({ applyUpdate }) => applyUpdate !== undefined)
  return {
    [collection]: { get: operation('list'), post: operation('post') },
    [`${collection}/{name}`]: { ...readAndWrite(), delete: operation('delete') },
    ...Object.fromEntries(parts.map(({ name }) => [`${collection}/{name}/${name}`, readAndWrite()])),
  }
}

export type OpenApiV2 = Readonly<{
  swagger: string
  info: { readonly title: string; readonly version: string }
  paths: Record<string, unknown>
  definitions: Record<string, JsonSchema>
}>

/** The Swagger 2 document, before protobuf. */
export function openApiV2(kinds: readonly Kind[]): OpenApiV2 {
  const outline = swaggerOutline(kinds)
  return { ...outline, definitions: Object.assign({}, outline.definitions, ...kinds.map(swaggerDefinitions)) }
}

/** The Swagger 2 definitions of a kind and its list. */
export function swaggerDefinitions(kind: Kind): Record<string, JsonSchema> {
  const definitions = ofKind(kind, V2_REF_PREFIX)
  if (!(PRESERVE in openRoot(kind))) return definitions
  // Swagger 2 clients reject fields that are not listed, so a kind that allows any field lists none.
  const name = schemaName(kind)
  const { properties: _properties, required: _required, [PRESERVE]: _open, ...rest } = definitions[name] ?? {}
  return { ...definitions, [name]: rest }
}

/** The Swagger 2 document with only the definitions that all kinds share. */
export function swaggerOutline(kinds: readonly Kind[]): OpenApiV2 {
  return {
    swagger: '2.0',
    info: { title: 'Flotilla', version: 'v1' },
    paths: Object.assign({}, ...kinds.map(dryRunPath)) as Record<string, unknown>,
    definitions: schemas([], V2_REF_PREFIX),
  }
}

/** Older kubectl versions allow `--dry-run=server` only if the kind's PATCH operation declares the parameter. */
function dryRunPath(kind: Kind): Record<string, unknown> {
  const scope = kind.scope === 'Namespaced' ? '/namespaces/{namespace}' : ''
  return {
    [`/${groupVersionPath(kind)}${scope}/${kind.plural}/{name}`]: {
      patch: {
        parameters: [{ name: 'dryRun', in: 'query', type: 'string', uniqueItems: true }],
        responses: { '200': { description: 'OK' } },
        'x-kubernetes-action': 'patch',
        'x-kubernetes-group-version-kind': { group: kind.group, version: kind.version, kind: kind.kind },
      },
    },
  }
}
