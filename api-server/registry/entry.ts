/**
 * The serialized form of objects in the store, the watch cache and responses.
 *
 * An object's resourceVersion is the revision of its last write, which is known only after the commit. It is therefore
 * not stored, but spliced in at a fixed offset, and all readers share the resulting buffer. managedFields follow it
 * directly: they are large and rarely needed, so they can be cut out before parsing.
 *
 * The stored bytes may have a history stamp before `metadata`. Every release replaces all that precedes `metadata` when
 * it serves an object, so clients never see the stamp.
 */

import type { ApiObject, Kind, Metadata } from '../../crds/kind/kind.ts'
import { type LabelSelector, matchesLabels } from '../../crds/kubernetes/selector-syntax.ts'
import { cloneJson } from '../../lib/encoding/clone-json.ts'
import { parseJson, toJson } from '../../lib/encoding/json.ts'
import { compileJsonPath } from './json-path.ts'
import { type FieldSelector, selectablePaths } from './selectors.ts'

/** Identifies an object; `namespace` is undefined exactly for cluster-scoped kinds. */
export interface ObjectLocation {
  readonly kind: Kind
  readonly namespace: string | undefined
  readonly name: string
}

export interface RenderedObject {
  /** resourceVersion. */
  readonly version: bigint
  /** The whole object as JSON, resourceVersion included. */
  readonly bytes: Buffer
}

export interface Entry extends RenderedObject, Selectable {
  /** `<namespace or ->/<name>`: order and identity within the kind. */
  readonly key: string
  readonly name: string
  readonly namespace: string | undefined
  /** The stored apiVersion, set if serving the object in another version would need a conversion webhook. */
  readonly storedAs?: string | undefined
  /** The JSON that describes the object's current revision; see history/records.ts. */
  readonly stamp?: string | undefined
  /** For a view: the entry that it is projected from. */
  readonly source?: Entry
}

interface Selectable {
  readonly labels: Readonly<Record<string, string>> | undefined
  /** Values of `selectablePaths(kind)`, in that order. */
  readonly fields: readonly string[]
}

/** Parses the object without its managedFields. */
export function objectOf(entry: Pick<RenderedObject, 'bytes'>): ApiObject {
  return parseJson(textWithoutManagedFields(entry.bytes)) as ApiObject
}

let lastShared: { readonly bytes: Buffer; readonly object: ApiObject } | undefined

/** Like `objectOf`, but the watchers of one change share the result, so it must not be modified. */
export function parseShared({ bytes }: Pick<RenderedObject, 'bytes'>): Readonly<ApiObject> {
  if (lastShared?.bytes !== bytes) lastShared = { bytes, object: objectOf({ bytes }) }
  return lastShared.object
}

export function managedFieldsOf(entry: Entry): unknown[] | undefined {
  return extractManagedFields(entry.bytes)
}

/** `object` with the managedFields of the entry that it was read from. */
export function withManagedFieldsFrom(entry: Entry, object: ApiObject): ApiObject {
  const managedFields = managedFieldsOf(entry)
  return managedFields === undefined ? object : { ...object, metadata: { ...object.metadata, managedFields } }
}

/**
 * Parses the object, and its managedFields only on access, which few updates need. Until then the property is not
 * enumerable, so copies of the metadata omit it. If the caller has `parsed` the entry already, that is copied instead.
 */
export function parseWithLazyManagedFields(entry: Entry, parsed?: ApiObject): ApiObject {
  const object = parsed ? cloneJson(parsed) : objectOf(entry)
  const show = (value: unknown) =>
    Object.defineProperty(object.metadata, 'managedFields', {
      value,
      configurable: true,
      enumerable: true,
      writable: true,
    })
  Object.defineProperty(object.metadata, 'managedFields', {
    configurable: true,
    enumerable: false,
    get: () => {
      const list = managedFieldsOf(entry)
      if (list !== undefined) show(list)
      return list
    },
    set: show,
  })
  return object
}

export type EntryFactory = (key: string, bytes: Buffer, version: bigint, storedAs?: string, stamp?: string) => Entry

export function createEntryFactory(kind: Kind): EntryFactory {
  const readers = selectablePaths(kind).map((path) => fieldReader(kind, path))
  const select = (entry: RenderedObject): Selectable => {
    const object = parseShared(entry)
    return { labels: object.metadata.labels, fields: readers.map((read) => read(object)) }
  }
  return (key, bytes, version, storedAs, stamp) => new CachedEntry(key, bytes, version, storedAs, stamp, select)
}

/** The selectable booleans and numbers of built-in kinds. An absent one is matched as its zero value. */
const ZERO_VALUES: ReadonlyMap<string, string> = new Map([
  ['spec.hostNetwork', 'false'],
  ['spec.unschedulable', 'false'],
  ['status.replicas', '0'],
  ['status.successful', '0'],
])

/** An alias may list several paths, separated by `|`. The first one with a value counts. */
function fieldReader(kind: Kind, path: string): (object: ApiObject) => string {
  const readers = (kind.fieldAliases?.[path]?.split('|') ?? [path]).map((one) => compileJsonPath(`.${one}`))
  const zero = (kind.builtIn && ZERO_VALUES.get(path)) || ''
  return (object) => readers.reduce((found, read) => found || text(read(object)), '') || zero
}

/** Parses labels and fields lazily, because most objects are never matched against a selector. */
class CachedEntry implements Entry {
  readonly key: string
  readonly bytes: Buffer
  readonly version: bigint
  readonly storedAs: string | undefined
  readonly stamp: string | undefined
  readonly #select: (entry: RenderedObject) => Selectable
  #selectable: Selectable | undefined

  constructor(
    key: string,
    bytes: Buffer,
    version: bigint,
    storedAs: string | undefined,
    stamp: string | undefined,
    select: (entry: RenderedObject) => Selectable,
  ) {
    this.key = key
    this.bytes = bytes
    this.version = version
    this.storedAs = storedAs
    this.stamp = stamp
    this.#select = select
  }

  get name(): string {
    return this.key.slice(this.key.indexOf('/') + 1)
  }

  get namespace(): string | undefined {
    const namespace = this.key.slice(0, this.key.indexOf('/'))
    return namespace === '-' ? undefined : namespace
  }

  get labels(): Selectable['labels'] {
    return this.#read().labels
  }

  get fields(): Selectable['fields'] {
    return this.#read().fields
  }

  #read(): Selectable {
    this.#selectable ??= this.#select(this)
    return this.#selectable
  }
}

function text(value: unknown): string {
  return typeof value === 'string'
    ? value
    : typeof value === 'number' || typeof value === 'bigint' || typeof value === 'boolean'
      ? String(value)
      : ''
}

export interface Filter {
  readonly namespace?: string | undefined
  readonly labels?: LabelSelector | undefined
  readonly fields?: FieldSelector | undefined
}

/** Compiles a filter for a kind; undefined when everything passes, so that callers can skip the test. */
export function compileFilter(
  kind: Kind,
  { namespace, labels, fields }: Filter,
): ((entry: Entry) => boolean) | undefined {
  const paths = selectablePaths(kind)
  const wanted = (fields ?? []).map(({ path, value, equal }) => ({ at: paths.indexOf(path), value, equal }))
  const hasLabels = labels !== undefined && labels.length > 0
  if (namespace === undefined && wanted.length === 0 && !hasLabels) return undefined
  return (entry) =>
    (namespace === undefined || entry.namespace === namespace) &&
    wanted.every(({ at, value, equal }) => (entry.fields[at] === value) === equal) &&
    (!hasLabels || matchesLabels(labels, entry.labels))
}

const OBJECTS = '/r/'

/** `/r/<group or core>/<plural>/<namespace or ->/<name>`. */
export function storeKey(kind: Kind, namespace: string | undefined, name: string): string {
  return `${kindPrefix(kind)}${namespace ?? '-'}/${name}`
}

/** The key prefix of a kind's objects. A view uses that of its underlying kind. */
export function kindPrefix(kind: Pick<Kind, 'group' | 'plural' | 'view'>): string {
  const { group, plural } = kind.view?.of ?? kind
  return `${OBJECTS}${group === '' ? 'core' : group}/${plural}/`
}

export const objectsPrefix = OBJECTS

function header(apiVersion: string, kind: string): string {
  return `{"apiVersion":${JSON.stringify(apiVersion)},"kind":${JSON.stringify(kind)},${METADATA}`
}

const METADATA = '"metadata":{'
const METADATA_BYTES = Buffer.from(METADATA)

const asBuffer = (bytes: Uint8Array): Buffer =>
  Buffer.isBuffer(bytes) ? bytes : Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength)

interface Encoding {
  /** Bytes to store: no resourceVersion, metadata first. An object without managedFields gets those of `base`. */
  encode(object: ApiObject, base?: RenderedObject): Buffer
  /** Bytes to serve: the stored bytes with the resourceVersion, if any, spliced in. */
  render(stored: Uint8Array, version: bigint | undefined): Buffer
}

export function createEncoding(kind: Kind): Encoding {
  const storedHead = header(kind.storedAs, kind.kind)
  const head = header(kind.apiVersion, kind.kind)
  return {
    encode: (object, base) => {
      const inherited = base && !object.metadata.managedFields ? managedFieldsText(base.bytes) : ''
      return Buffer.from(storedHead + inherited + encodeRest(object))
    },
    render: (stored, version) => {
      const rest = stored.subarray(headLength(stored))
      const splice = version === undefined ? head : `${head}"resourceVersion":"${version}",`
      const bytes = Buffer.allocUnsafeSlow(splice.length + rest.length)
      bytes.write(splice, 0, 'latin1')
      bytes.set(rest, splice.length)
      return bytes
    },
  }
}

/** The apiVersion in which an object was stored. */
export function storedVersion(stored: Uint8Array): string | undefined {
  const head = Buffer.from(stored.buffer, stored.byteOffset, headLength(stored)).toString()
  return /^\{"apiVersion":"([^"]+)"/.exec(head)?.[1]
}

/** The length varies, because a custom resource may be stored in a different version than it is served in. */
function headLength(stored: Uint8Array): number {
  return asBuffer(stored).indexOf(METADATA_BYTES) + METADATA.length
}

const STAMP = '"history":'
const STAMP_BYTES = Buffer.from(STAMP)
const CLOSING_BRACE = 0x7d

/** Inserts a stamp into the result of `encode`. */
export function withStamp(stored: Buffer, stamp: string | undefined): Buffer {
  if (stamp === undefined) return stored
  const at = headLength(stored) - METADATA.length
  return Buffer.concat([stored.subarray(0, at), Buffer.from(`${STAMP}${stamp},`), stored.subarray(at)])
}

export function extractStamp(stored: Uint8Array): string | undefined {
  const bytes = asBuffer(stored)
  const end = bytes.indexOf(METADATA_BYTES) - 1
  return bytes[end - 1] === CLOSING_BRACE
    ? bytes.toString('utf8', bytes.indexOf(STAMP_BYTES) + STAMP.length, end)
    : undefined
}

/** The bytes from which the entry's cache can rebuild it, without the stamp. */
export function storedForm(kind: Kind, { bytes, storedAs = kind.apiVersion }: Entry): Buffer {
  const afterVersion = bytes.indexOf(',', headLength(bytes)) + 1
  return Buffer.concat([Buffer.from(header(storedAs, kind.kind)), bytes.subarray(afterVersion)])
}

/** Uses loops, because rest and spread syntax would take longer than the serialization. */
function encodeRest(object: ApiObject): string {
  const { metadata } = object
  const ordered: Record<string, unknown> = { managedFields: metadata.managedFields, name: metadata.name }
  for (const field in metadata) if (field !== 'resourceVersion') ordered[field] = metadata[field as keyof Metadata]
  let text = JSON.stringify(ordered).slice(1)
  for (const field in object)
    if (field !== 'apiVersion' && field !== 'kind' && field !== 'metadata' && object[field] !== undefined)
      text += `,${JSON.stringify(field)}:${toJson(object[field])}`
  return `${text}}`
}

const VERSION = Buffer.from('"resourceVersion":"')
const QUOTE = 0x22
const MANAGED = '"managedFields":[{'
/**
 * The first occurrence ends the list, because entries contain no arrays and their strings are escaped. The search is fast
 * because the first byte is rare.
 */
const END = Buffer.from('],"name":')

/** The byte range of managedFields in a rendered object, including the key and the trailing comma. */
function managedFieldsRange(bytes: Buffer): readonly [from: number, to: number] | undefined {
  const first = headLength(bytes)
  // The result of a dry run may have no resourceVersion.
  const from = bytes[first + 1] === VERSION[1] ? bytes.indexOf(QUOTE, first + VERSION.length) + 2 : first
  if (bytes.toString('latin1', from, from + MANAGED.length) !== MANAGED) return undefined
  const end = bytes.indexOf(END, from)
  return end < 0 ? undefined : [from, end + 2]
}

function managedFieldsText(bytes: Buffer): string {
  const part = managedFieldsRange(bytes)
  return part === undefined ? '' : bytes.toString('utf8', part[0], part[1])
}

/** The JSON of a rendered object, without its managedFields. */
export function textWithoutManagedFields(bytes: Buffer): string {
  const part = managedFieldsRange(bytes)
  return part === undefined ? bytes.toString() : bytes.toString('utf8', 0, part[0]) + bytes.toString('utf8', part[1])
}

export function withoutManagedFields(bytes: Buffer): Buffer {
  const part = managedFieldsRange(bytes)
  return part === undefined ? bytes : Buffer.concat([bytes.subarray(0, part[0]), bytes.subarray(part[1])])
}

/** The managedFields of a rendered object; undefined where it has none. */
export function extractManagedFields(bytes: Buffer): unknown[] | undefined {
  const part = managedFieldsRange(bytes)
  if (part === undefined) return undefined
  return JSON.parse(bytes.toString('utf8', part[0] + MANAGED.length - 2, part[1] - 1)) as unknown[]
}
