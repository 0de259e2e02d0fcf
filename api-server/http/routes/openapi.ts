/**
 * The OpenAPI documents, built on first request. The Swagger 2 document is also encoded as the protobuf message
 * `openapi.v2.Document`, with the field numbers of gnostic's openapiv2/OpenAPIv2.proto. kubectl up to 1.23 accepts no
 * other form and uses it for explain, validation and dry-run detection; newer versions use it to build patches.
 *
 * The protobuf encoder is minimal and takes plain JSON. A message is a table from property name to `Write`. Absent
 * properties are omitted, as in proto3.
 */
import { createHash } from 'node:crypto'
import type { Kind } from '../../../crds/kind/kind.ts'
import {
  groupVersionPath,
  openApiV2,
  openApiV3,
  swaggerDefinitions,
  swaggerOutline,
} from '../../../crds/kind/openapi.ts'
import { toJson } from '../../../lib/encoding/json.ts'
import type { ServedKinds } from '../../registry/served-kinds.ts'

export interface OpenApi {
  index(): string
  /** `path` is, for example, `apis/flotilla.dev/v1`. Returns undefined if it is not served. */
  v3(path: string): string | undefined
  v2(): Document
  v2Json(): Document
}

export interface Document {
  readonly body: Buffer | string
  readonly etag: string
}

export function createOpenApi(kinds: ServedKinds): OpenApi {
  const documents = new Map<string, GroupDocument>()
  const groups = kinds.derived((all) => {
    const paths = [...new Set(all.map(groupVersionPath))]
    for (const path of documents.keys()) if (!paths.includes(path)) documents.delete(path)
    return new Map(paths.map((path) => [path, all.filter((kind) => groupVersionPath(kind) === path)]))
  })
  const documentOf = (path: string): GroupDocument | undefined => {
    const members = groups().get(path)
    if (members === undefined) return undefined
    const known = documents.get(path)
    if (known && sameMembers(known.members, members)) return known
    const text = toJson(openApiV3(members))
    const built = { members, text, hash: hash(text) }
    documents.set(path, built)
    return built
  }
  return {
    index: kinds.derived(() => {
      const urlOf = (path: string) => `/openapi/v3/${path}?hash=${documentOf(path)?.hash}`
      const paths = [...groups().keys()].map((path) => [path, { serverRelativeURL: urlOf(path) }])
      return JSON.stringify({ paths: Object.fromEntries(paths) })
    }),
    v3: (path) => documentOf(path)?.text,
    v2: kinds.derived((all) => documentWith(encodeKinds(all))),
    v2Json: kinds.derived((all) => documentWith(openApiV2Json(openApiV2(all)))),
  }
}

/** Without this cache, each change to a CRD would block the server while it converts the schemas of all kinds again. */
const encodedDefinitions = new WeakMap<Kind, Record<string, unknown>>()

function encodeKinds(kinds: readonly Kind[]): Buffer {
  const outline = swaggerOutline(kinds)
  const definitions: Record<string, unknown> = { ...outline.definitions }
  for (const kind of kinds) {
    const encoded = encodedDefinitions.get(kind) ?? mapValues(swaggerDefinitions(kind), schema)
    encodedDefinitions.set(kind, encoded)
    Object.assign(definitions, encoded)
  }
  return encodeOpenApiV2({ ...outline, definitions })
}

function documentWith(body: Buffer | string): Document {
  return { body, etag: `"${hash(body)}"` }
}

/** Stays cached when kinds of other group versions change. */
interface GroupDocument {
  readonly members: readonly Kind[]
  readonly text: string
  readonly hash: string
}

function sameMembers(a: readonly Kind[], b: readonly Kind[]): boolean {
  return a.length === b.length && a.every((kind, at) => kind === b[at])
}

function hash(data: string | Buffer): string {
  return createHash('sha256').update(data).digest('hex').toUpperCase().slice(0, 32)
}

/** Encodes a property's value as a field, including its tag. */
export type Write = (value: unknown) => Buffer

/** The content of a message, without tag or length. */
export type Encode = (value: unknown) => Buffer

type Fields = Readonly<Record<string, Write>>

const VARINT = 0
const FIXED64 = 1
const DELIMITED = 2
const NOTHING = Buffer.alloc(0)

/** Encodes an unsigned 64-bit integer, seven bits per byte, least significant first. */
function varint(value: bigint): Buffer {
  const bytes: number[] = []
  let rest = value
  for (; rest > 0x7fn; rest >>= 7n) bytes.push(Number(rest & 0x7fn) | 0x80)
  bytes.push(Number(rest))
  return Buffer.from(bytes)
}

const tag = (field: number, wire: number): Buffer => varint(BigInt(field * 8 + wire))

function delimited(field: number, bytes: Buffer): Buffer {
  return Buffer.concat([tag(field, DELIMITED), varint(BigInt(bytes.length)), bytes])
}

export const text =
  (field: number): Write =>
  (value) =>
    delimited(field, Buffer.from(String(value)))

export const bool =
  (field: number): Write =>
  (value) =>
    Buffer.concat([tag(field, VARINT), varint(value === true ? 1n : 0n)])

/** Negative numbers are written as 64-bit two's complement. Fractions are truncated. */
export const int64 =
  (field: number): Write =>
  (value) =>
    Buffer.concat([tag(field, VARINT), varint(BigInt.asUintN(64, BigInt(Math.trunc(Number(value)))))])

export const double =
  (field: number): Write =>
  (value) => {
    const bytes = Buffer.alloc(8)
    bytes.writeDoubleLE(Number(value))
    return Buffer.concat([tag(field, FIXED64), bytes])
  }

export const nested =
  (field: number, encode: Encode): Write =>
  (value) =>
    delimited(field, encode(value))

/** A repeated field. A single value is treated as a list of one. */
export const repeated =
  (write: Write): Write =>
  (value) =>
    Buffer.concat((Array.isArray(value) ? value : [value]).map((item: unknown) => write(item)))

/** Encodes an object, omitting properties that are not in the table. */
export const message =
  (fields: Fields): Encode =>
  (value) =>
    Buffer.concat(entriesOf(value).map(([name, content]) => own(fields, name)?.(content) ?? NOTHING))

/** A document can have a property named `constructor`. */
const own = (fields: Fields, name: string): Write | undefined =>
  Object.hasOwn(fields, name) ? fields[name] : undefined

/** The entries whose value is neither null nor undefined. */
export function entriesOf(value: unknown): [string, unknown][] {
  if (typeof value !== 'object' || value === null) return []
  return Object.entries(value).filter(([, content]) => content !== undefined && content !== null)
}

/**
 * The response's media type. kubectl requests `…spec.v2@v1.0+protobuf`, but Go cannot parse `@` in the media type of a
 * response ("mime: unexpected content after media subtype"), so a dot replaces it.
 */
export const OPENAPI_V2_PROTOBUF = 'application/com.github.proto-openapi.spec.v2.v1.0+protobuf'

/**
 * Encodes a Swagger 2 document, omitting unsupported keywords. A definition may be encoded already. Throws for a
 * parameter that is not in the body, query or path.
 */
export function encodeOpenApiV2(document: Readonly<Record<string, unknown>>): Buffer {
  return documentMessage(document)
}

function openApiV2Json(document: Readonly<Record<string, unknown>>): string {
  return JSON.stringify({ ...document, definitions: mapValues(document.definitions, swaggerSchema) })
}

/** Keeps only Swagger 2 keywords and extensions. */
function swaggerSchema(value: unknown): unknown {
  const known = entriesOf(published(value)).filter(([name]) => name in SCHEMA_FIELDS || name.startsWith('x-'))
  return Object.fromEntries(known.map(([name, content]) => [name, INNER_SCHEMAS[name]?.(content) ?? content]))
}

const INNER_SCHEMAS: Readonly<Record<string, (content: unknown) => unknown>> = {
  properties: (content) => mapValues(content, swaggerSchema),
  items: swaggerSchema,
  additionalProperties: (content) => (typeof content === 'boolean' ? content : swaggerSchema(content)),
  allOf: (content) => (content as unknown[]).map(swaggerSchema),
}

function mapValues(map: unknown, transform: (value: unknown) => unknown): Record<string, unknown> {
  return Object.fromEntries(entriesOf(map).map(([name, value]) => [name, transform(value)]))
}

/** The `Any` message holds YAML text, and JSON is valid YAML. */
const any = message({ json: text(2) })
const anyValue =
  (field: number): Write =>
  (value) =>
    nested(field, any)({ json: toJson(value) })

/** Encodes a map as gnostic's repeated `Named…` messages. */
const entries =
  (field: number, encode: Encode): Write =>
  (map) =>
    Buffer.concat(entriesOf(map).map(([name, value]) => nested(field, named(encode))({ name, value })))

const named = (encode: Encode): Encode => message({ name: text(1), value: nested(2, encode) })

const map = (field: number, encode: Encode): Write => nested(field, entries(1, encode))

const extension = (field: number): Write => entries(field, (value) => any({ json: toJson(value) }))

/** Extends `encode` with the object's `x-…` properties. */
function withExtensions(field: number, encode: Encode): Encode {
  const write = extension(field)
  return (value) => {
    const extensions = entriesOf(value).filter(([name]) => name.startsWith('x-'))
    return Buffer.concat([encode(value), write(Object.fromEntries(extensions))])
  }
}

/** Indirection for recursive schemas. */
const schema: Encode = (value) => schemaMessage(published(value))

const additionalProperties = (value: unknown): Buffer =>
  typeof value === 'boolean' ? bool(2)(value) : nested(1, schema)(value)

const SCHEMA_FIELDS: Readonly<Record<string, Write>> = {
  $ref: text(1),
  format: text(2),
  title: text(3),
  description: text(4),
  default: anyValue(5),
  multipleOf: double(6),
  maximum: double(7),
  exclusiveMaximum: bool(8),
  minimum: double(9),
  exclusiveMinimum: bool(10),
  maxLength: int64(11),
  minLength: int64(12),
  pattern: text(13),
  maxItems: int64(14),
  minItems: int64(15),
  uniqueItems: bool(16),
  maxProperties: int64(17),
  minProperties: int64(18),
  required: repeated(text(19)),
  enum: repeated(anyValue(20)),
  additionalProperties: nested(21, additionalProperties),
  type: nested(22, repeated(text(1))),
  items: nested(23, repeated(nested(1, schema))),
  allOf: repeated(nested(24, schema)),
  properties: map(25, schema),
  readOnly: bool(27),
  example: anyValue(30),
}
const schemaMessage = withExtensions(31, message(SCHEMA_FIELDS))

/** Extensions that allow more than the schema lists. Nullable needs no handling, because kubectl accepts null. */
const LOOSE = ['x-kubernetes-preserve-unknown-fields', 'x-kubernetes-int-or-string']
const STRICT = new Set(['type', 'properties', 'additionalProperties', 'items', 'required'])

/** Drops the constraints that would make a Swagger 2 client reject valid objects. */
function published(value: unknown): unknown {
  const keywords = entriesOf(value)
  const isLoose = keywords.some(([name, content]) => content === true && LOOSE.includes(name))
  return isLoose ? Object.fromEntries(keywords.filter(([name]) => !STRICT.has(name))) : value
}

const parameterFields = { required: bool(1), in: text(2), description: text(3), name: text(4) }
const queryParameter = message({ ...parameterFields, type: text(6), format: text(7), uniqueItems: bool(20) })
const pathParameter = message({ ...parameterFields, type: text(5), format: text(6), uniqueItems: bool(19) })
const bodyParameter = message({
  description: text(1),
  name: text(2),
  in: text(3),
  required: bool(4),
  schema: nested(5, schema),
})

/** By the parameter's `in`; the numbers select the members of the nested `oneof`s. */
const PARAMETERS: Readonly<Record<string, Write>> = {
  body: nested(1, bodyParameter),
  query: nested(2, nested(3, queryParameter)),
  path: nested(2, nested(4, pathParameter)),
}

function parameter(value: unknown): Buffer {
  const place = String(Object.fromEntries(entriesOf(value)).in)
  const write = PARAMETERS[place]
  if (!write) throw new Error(`a parameter in ${JSON.stringify(place)} cannot be encoded, only in body, query or path`)
  return nested(1, write)(value)
}

const response = message({ description: text(1), schema: nested(2, nested(1, schema)) })

const operation = withExtensions(
  13,
  message({
    tags: repeated(text(1)),
    summary: text(2),
    description: text(3),
    operationId: text(5),
    produces: repeated(text(6)),
    consumes: repeated(text(7)),
    parameters: repeated(nested(8, parameter)),
    responses: nested(9, entries(1, nested(1, response))),
  }),
)

const pathItem = withExtensions(
  10,
  message({
    get: nested(2, operation),
    put: nested(3, operation),
    post: nested(4, operation),
    delete: nested(5, operation),
    patch: nested(8, operation),
    parameters: repeated(nested(9, parameter)),
  }),
)

const info = message({ title: text(1), version: text(2), description: text(3) })

const documentMessage = withExtensions(
  16,
  message({
    swagger: text(1),
    info: nested(2, info),
    paths: nested(8, entries(2, pathItem)),
    definitions: map(9, (value) => (Buffer.isBuffer(value) ? value : schema(value))),
  }),
)
