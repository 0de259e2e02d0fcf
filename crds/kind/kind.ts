/**
 * `defineKind` derives a kind's TypeScript type, validator, CRD, OpenAPI documents, table columns and routes from one
 * zod schema. To add a kind, add a file and list it in `index.ts`.
 */

import * as z from 'zod'
import type { Identity } from '../access/identity.ts'
import type { ServiceRange } from '../subnet/service-range.ts'
import type { JsonSchema } from './json-schema.ts'
import { ObjectMeta } from './metadata.ts'

export type ColumnType = 'string' | 'integer' | 'number' | 'boolean' | 'date'

/** A column of `kubectl get`. Columns with a `priority` above 0 appear only with `-o wide`. */
export interface Column {
  readonly name: string
  readonly type: ColumnType
  readonly description: string
  readonly priority?: number
  /** The path of the value, as in a CRD's printer column. */
  readonly jsonPath: string
  /** Computes a cell that a path cannot express. Not available when the kind is served as a CRD. */
  readonly cell?: (object: ApiObject, now: Date) => string | number | boolean | null
}

export interface Scale {
  readonly specReplicasPath: string
  readonly statusReplicasPath: string
  readonly labelSelectorPath?: string
}

export type ViolationReason =
  | 'FieldValueDuplicate'
  | 'FieldValueForbidden'
  | 'FieldValueInvalid'
  | 'FieldValueNotFound'
  | 'FieldValueNotSupported'
  | 'FieldValueRequired'
  | 'FieldValueTooLong'
  /** Input that Kubernetes would fail to decode: rejected with 400 instead of 422. */
  | 'Malformed'

/** A validation error that the schema alone does not detect. */
export interface Violation {
  readonly path: readonly (string | number)[]
  /** The value to report, if it differs from the value at `path`. */
  readonly value?: unknown
  readonly message: string
  readonly reason?: ViolationReason
}

export type Verb = 'create' | 'delete' | 'deletecollection' | 'get' | 'list' | 'patch' | 'update' | 'watch'

/** A subresource other than `status` and `scale`. */
export interface Subresource {
  readonly name: string
  readonly group: string
  readonly version: string
  readonly kind: string
  readonly verbs: readonly Verb[]
  /** For a subresource that returns the whole object but updates only part of it: applies the update. */
  readonly applyUpdate?: (current: ApiObject, sent: ApiObject) => ApiObject
  /** The top-level field that contains that part. */
  readonly parentField?: 'spec' | 'status'
}

/** The authenticated identity of a request. */
export interface Author extends Identity {
  /** The real user, if the request uses impersonation. */
  readonly impersonatedBy?: string | undefined
}

/** A write. `before` is undefined for a creation, and `after` for a deletion. */
export interface Change {
  readonly kind: Kind
  readonly before: ApiObject | undefined
  readonly after: ApiObject | undefined
}

/** Converts between a kind and the kind that stores its objects. Both conversions are pure and total. */
export interface View {
  readonly of: Kind
  project(source: ApiObject): ApiObject
  /** Applies `changed` to `source`, preserving the fields that the view does not cover. */
  applyToSource(source: ApiObject, changed: ApiObject): ApiObject
  /** Whether objects can be created through the view. */
  readonly allowsCreate?: boolean
}

/** Reads the objects that an object can refer to: those in its namespace and cluster-scoped ones. */
export interface RelatedObjects {
  find(kind: Kind, name: string): ApiObject | undefined
  /** `isSelected` filters by label before an object is decoded. */
  list(kind: Kind, isSelected?: (object: { readonly labels: Metadata['labels'] }) => boolean): readonly ApiObject[]
}

/** Reads stored objects of cluster-scoped kinds. */
export interface StoredObjectReader {
  find(kind: Kind, name: string): ApiObject | undefined
  /** `field` must be selectable. */
  list(kind: Kind, field: string, value: string): Promise<readonly ApiObject[]>
}

/**
 * Virtual objects that a kind serves in addition to its stored ones. Each is derived on request from a source object of
 * the same name. A stored object with that name and namespace takes precedence.
 */
export interface Mirror {
  /** The namespace in which the mirrors appear. */
  readonly namespace: string
  /** Either a cluster-scoped kind, on which callers need the same permissions, or another namespace of this kind. */
  readonly source: Kind | string
  /** If set, only this kubectl command sees the mirrors. kubectl 1.22 and later send the command in a header. */
  readonly command?: string
  /** Returns undefined if the source currently has no mirror. */
  project(source: ApiObject): ApiObject | undefined
  /** The mirrors to include in a list across all namespaces that selects only by `field`. */
  readonly listByField?: {
    readonly field: string
    list(value: string, stored: StoredObjectReader): Promise<Mirrors>
  }
  /** Translates the eviction or deletion of a mirror into a change of its source. */
  readonly eviction?: {
    /** Returns why the source cannot be evicted (429). */
    evictionBlocker(source: ApiObject, stored: StoredObjectReader): Promise<string | undefined>
    /** Returns the source marked for eviction, or undefined if it has already left (404). */
    request(source: ApiObject, stored: StoredObjectReader, dryRun: boolean): ApiObject | undefined
  }
}

export interface Mirrors {
  readonly objects: readonly ApiObject[]
  /** Warnings about sources that were omitted. */
  readonly warnings: readonly string[]
}

/** This server's view of which values are allocated. */
export interface AllocationState {
  /** Whether another object of the kind holds the claim. */
  readonly isTaken: (claim: string) => boolean
  readonly serviceRange: ServiceRange
  /** Returns a random number in [0, 1). */
  readonly random: () => number
}

export interface ValueConsumer {
  readonly kind: Kind
  /** The prefix of all values that the kind can use. */
  readonly prefix: string
  /** A substring of the JSON of every object that uses a value, so that the others need not be decoded. */
  readonly jsonMarker: string
  usedValues(object: ApiObject): readonly string[]
}

/** Allocates unique values, such as cluster IPs, to objects that do not specify them. */
export interface Allocator {
  /** The values that the object holds, such as `address/10.96.0.7`. No two stored objects share one. */
  claims(object: ApiObject): readonly string[]
  /** Kinds that use the same values without claiming them. Values that they use are not allocated. */
  readonly consumers?: readonly ValueConsumer[]
  /** Fills in missing values in place, and reports requested values that are unavailable. */
  allocate(object: ApiObject, state: AllocationState): readonly Violation[]
}

/** A field validation error in Kubernetes' format. */
export interface FieldError {
  readonly reason: string
  readonly message: string
  readonly field: string
}

/** The compiled schema of a custom resource. Its methods require objects with valid metadata. */
export interface Structure {
  readonly openApi: JsonSchema
  /** Removes unknown fields in place and returns their dotted paths. */
  prune(object: ApiObject): readonly string[]
  fillDefaults(object: ApiObject): void
  /** `previous` is absent on create. */
  check(object: ApiObject, previous: ApiObject | undefined): readonly FieldError[]
}

export interface KindOptions {
  /** '' is the core group. */
  readonly group: string
  readonly version: string
  readonly kind: string
  readonly plural: string
  readonly singular?: string
  readonly shortNames?: readonly string[]
  readonly categories?: readonly string[]
  readonly scope: 'Cluster' | 'Namespaced'
  readonly description: string
  /**
   * All fields except apiVersion, kind and metadata. Unknown fields are reported by path. A function, because most
   * processes never validate the kind, and its schema takes much memory.
   */
  readonly fields: () => z.ZodRawShape
  readonly columns: readonly Column[]
  readonly status?: boolean
  readonly scale?: Scale
  /** Dotted paths usable in `fieldSelector`, besides metadata.name and metadata.namespace. */
  readonly selectableFields?: readonly string[]
  /** Maps a selectable field to the path of its value, where the two differ. */
  readonly fieldAliases?: Readonly<Record<string, string>>
  /** Maps an alternative `field=value` in a field selector to the stored value. */
  readonly fieldValueAliases?: Readonly<Record<string, string>>
  /** Validates `metadata.name` and returns the error, if any. Defaults to the RFC 1123 subdomain rule. */
  readonly checkName?: (name: string) => string | undefined
  /** Cross-field validation. `previous` is absent on create. `list` is the subresource that writes the spec, if any. */
  readonly check?: (object: ApiObject, previous: ApiObject | undefined, by?: string) => readonly Violation[]
  /**
   * Rules that stored objects may violate, because an earlier release accepted them. An update is rejected only for
   * violations that the stored object does not have.
   */
  readonly ratcheted?: (object: ApiObject) => readonly Violation[]
  /** Returns the `Warning:` headers for an accepted write. Not called for status updates. */
  readonly warn?: (object: ApiObject, previous: ApiObject | undefined) => readonly string[]
  /** Applies defaults that zod cannot express, before validation. `previous` is absent on create. */
  readonly applyDefaults?: (object: ApiObject, previous: ApiObject | undefined) => void
  /**
   * Fills in a new object from related objects. Returns the reason if creation must be rejected; the call is then
   * retried.
   */
  readonly resolveRelated?: (object: ApiObject, related: RelatedObjects) => string | undefined
  readonly allocator?: Allocator
  /** Records the creator in a new object, overriding any value from the client. */
  readonly recordCreator?: (object: ApiObject, author: Author) => void
  /**
   * A Kubernetes built-in kind: supports strategic merge patch, treats null as absent, and reports type errors as Go's
   * decoder does.
   */
  readonly builtIn?: boolean
  /** If false, objects have no `metadata.generation`, because nothing reconciles them. */
  readonly generation?: boolean
  /** If true, a PUT without a resourceVersion overwrites the object. */
  readonly unconditionalUpdate?: boolean
  /** Defaults to all verbs. */
  readonly verbs?: readonly Verb[]
  readonly subresources?: readonly Subresource[]
  /** Set if the objects are not stored but converted from another kind. */
  readonly view?: View
  readonly mirror?: Mirror
  /** Set for a metrics kind: the kind whose objects it reports the usage of, by name. Metrics are not stored. */
  readonly metricsFor?: Kind
  /** Returns the deletion grace period, given the one requested. With 0, the object is removed immediately. */
  readonly graceSeconds?: (object: ApiObject, requested: number | undefined) => number
  /** DELETE returns the deleted object instead of a Status, as Kubernetes does for some kinds. */
  readonly returnsDeletedObject?: boolean
  /** The rules of `check` in CEL, for an external kube-apiserver. */
  readonly cel?: readonly { readonly rule: string; readonly message: string }[]
}

export interface OwnerReference {
  apiVersion: string
  kind: string
  name: string
  uid: string
  controller?: boolean
  blockOwnerDeletion?: boolean
}

export interface Metadata {
  name: string
  generateName?: string
  namespace?: string
  uid?: string
  resourceVersion?: string
  generation?: number
  creationTimestamp?: string | null
  deletionTimestamp?: string
  deletionGracePeriodSeconds?: number
  labels?: Record<string, string>
  annotations?: Record<string, string>
  finalizers?: string[]
  ownerReferences?: OwnerReference[]
  managedFields?: unknown[]
  selfLink?: string
}

/** Any API object in its JSON form. */
export interface ApiObject {
  apiVersion: string
  kind: string
  metadata: Metadata
  [field: string]: unknown
}

export const ALL_VERBS: readonly Verb[] = [
  'create',
  'delete',
  'deletecollection',
  'get',
  'list',
  'patch',
  'update',
  'watch',
]

export interface Kind<Shape extends z.ZodRawShape = z.ZodRawShape> extends Omit<KindOptions, 'fields'> {
  readonly singular: string
  readonly shortNames: readonly string[]
  readonly categories: readonly string[]
  readonly selectableFields: readonly string[]
  readonly verbs: readonly Verb[]
  readonly subresources: readonly Subresource[]
  readonly apiVersion: string
  /** Identifies the resource and version. Stable across changes of the definition. */
  readonly key: string
  /** For a custom resource, this covers only the metadata; `structure` covers the rest. */
  readonly schema: z.ZodObject<Shape & typeof envelope>
  /** Set only for custom resources. */
  readonly structure?: Structure
  /** The apiVersion in which objects are stored, regardless of the version requested. */
  readonly storedAs: string
  /** The definition is being deleted, so no new objects are accepted. */
  readonly isTerminating?: boolean
  /** Converting between versions requires the CRD's conversion webhook. */
  readonly needsWebhook?: boolean
  /** The warning sent to clients that use this version. */
  readonly deprecation?: string
}

const envelope = { apiVersion: z.string(), kind: z.string(), metadata: ObjectMeta }

export function defineKind<const Shape extends z.ZodRawShape>(
  options: Omit<KindOptions, 'fields'> & { readonly fields: () => Shape },
): Kind<Shape> {
  const { fields, ...rest } = options
  const apiVersion = options.group === '' ? options.version : `${options.group}/${options.version}`
  let schema: Kind<Shape>['schema'] | undefined
  return {
    ...rest,
    singular: options.singular ?? options.kind.toLowerCase(),
    shortNames: options.shortNames ?? [],
    categories: options.categories ?? [],
    selectableFields: options.selectableFields ?? [],
    verbs: options.verbs ?? ALL_VERBS,
    subresources: options.subresources ?? [],
    apiVersion,
    key: `${apiVersion}/${options.plural}`,
    storedAs: apiVersion,
    get schema() {
      schema ??= z.strictObject({ ...envelope, ...fields() }) as unknown as Kind<Shape>['schema']
      return schema
    },
  }
}

/** The same objects under another version. A spread would build the schema. */
export function withVersion(kind: Kind, version: string): Kind {
  const apiVersion = `${kind.group}/${version}`
  const copy = Object.defineProperties({}, Object.getOwnPropertyDescriptors(kind)) as Kind
  return Object.assign(copy, { version, apiVersion, key: `${apiVersion}/${kind.plural}` })
}

type CustomOptions = Omit<KindOptions, 'fields'> &
  Pick<Kind, 'storedAs' | 'isTerminating' | 'deprecation' | 'needsWebhook'> & { structure: Structure }

/** Defines a kind at run time from a CustomResourceDefinition. */
export function defineCustomKind({ storedAs, ...options }: CustomOptions): Kind {
  return { ...defineKind({ ...options, fields: () => ({}) }), schema: METADATA_ONLY, storedAs }
}

const METADATA_ONLY = z.looseObject(envelope) as unknown as Kind['schema']

/** The type of a kind's objects as the API returns them. */
export type ObjectOf<K extends { readonly schema: z.ZodType }> = Omit<z.output<K['schema']>, 'metadata'> & {
  metadata: Metadata
}

/** `units.flotilla.dev`, or `events` in the core group: how error messages and CRDs name a resource. */
export function qualifiedResource(kind: Pick<Kind, 'group' | 'plural'>): string {
  return kind.group === '' ? kind.plural : `${kind.plural}.${kind.group}`
}

/** The location of a field in an object. */
export type Path = Violation['path']
