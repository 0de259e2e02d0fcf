/**
 * Sets the server-managed fields of an incoming object (identity, timestamps, generation) and preserves the fields that
 * a write may not change. Times and UIDs are arguments.
 */

import { RUN_AS_USER } from '../../crds/keys/workloads.ts'
import { schemaOf } from '../../crds/kind/json-schema.ts'
import type { ApiObject, Kind, Metadata } from '../../crds/kind/kind.ts'
import { ObjectMeta } from '../../crds/kind/metadata.ts'
import { findUndecodable } from '../../crds/kubernetes/rules/decodable.ts'
import { dropNulls } from '../../crds/kubernetes/shared/built-in.ts'
import { keepStoredZeros, toDecodedForm } from '../../crds/kubernetes/shared/go-encoding.ts'
import { Machine } from '../../crds/machine/machine.ts'
import { sameJson } from '../../lib/encoding/same-json.ts'
import { badRequest, type Cause, conflict, DecodeError, invalid } from './errors.ts'
import { generateObjectName } from './names.ts'

export type Subresource = 'status' | undefined

export interface Stamp {
  readonly uid: string
  readonly now: Date
}

let lastSecond = { at: Number.NaN, text: '' }

/** RFC 3339, whole seconds. The string is cached for the current second. */
export function timestamp(now: Date): string {
  const at = Math.floor(now.getTime() / 1_000)
  if (at !== lastSecond.at) lastSecond = { at, text: `${now.toISOString().slice(0, 19)}Z` }
  return lastSecond.text
}

/** Fills in the type, name and namespace from the URL, and rejects a body that contradicts it. */
export function alignWithPath(
  kind: Kind,
  input: unknown,
  namespace: string | undefined,
  name: string | undefined,
): ApiObject {
  if (input === null || typeof input !== 'object' || Array.isArray(input))
    throw new DecodeError(
      `the object provided is unrecognized (must be of type ${kind.kind}): json: the body must be an object`,
    )
  const { apiVersion = kind.apiVersion, kind: type = kind.kind, metadata } = input as Partial<ApiObject>
  if (type !== kind.kind || apiVersion !== kind.apiVersion)
    throw new DecodeError(
      `the API version in the data (${String(apiVersion)}, Kind=${String(type)}) does not match the expected API version (${kind.apiVersion}, Kind=${kind.kind})`,
    )
  const object = { apiVersion, kind: type, ...(input as object) } as ApiObject
  object.apiVersion = apiVersion
  object.kind = type
  object.metadata = alignMetadata(metadata, namespace, name)
  return object
}

const IDENTITY_FIELDS = ['name', 'generateName', 'namespace', 'uid', 'resourceVersion'] as const

function alignMetadata(input: unknown, namespace: string | undefined, name: string | undefined): Metadata {
  if (input !== undefined && input !== null && (typeof input !== 'object' || Array.isArray(input)))
    throw new DecodeError('metadata must be an object')
  const metadata = { namespace, ...(input as Metadata | null | undefined) } as Metadata
  for (const field of IDENTITY_FIELDS)
    if (typeof (metadata[field] ?? '') !== 'string') throw new DecodeError(`metadata.${field} must be a string`)
  if (name !== undefined && (metadata.name ?? name) !== name)
    throw badRequest(`the name of the object (${metadata.name}) does not match the name on the URL (${name})`)
  // As in Kubernetes, the namespace of a cluster-scoped object is cleared.
  if (namespace !== undefined && (metadata.namespace || namespace) !== namespace)
    throw badRequest('the namespace of the provided object does not match the namespace sent on the request')
  if (name !== undefined) metadata.name = name
  if (namespace === undefined) delete metadata.namespace
  else metadata.namespace = namespace
  return metadata
}

/** Drops nulls, and converts values of built-in kinds to their canonical form. */
function normalize(kind: Kind, object: ApiObject): void {
  // A custom resource's schema may allow null, but never in metadata.
  if (kind.structure) dropNulls(object.metadata, schemaOf({ schema: ObjectMeta }))
  else dropNulls(object, schemaOf(kind))
  if (!kind.builtIn) return
  const form = toDecodedForm(kind, object)
  if (form === object) return
  for (const field of Object.keys(object)) if (!Object.hasOwn(form, field)) delete object[field]
  Object.assign(object, form)
}

/** An object that was stored with an undecodable value stays updatable. */
function requireDecodable(kind: Kind, object: ApiObject, current: ApiObject | undefined): void {
  const why = kind.builtIn ? findUndecodable(kind, object) : undefined
  if (why === undefined || (current && findUndecodable(kind, current))) return
  throw new DecodeError(`${kind.kind} in version "${kind.version}" cannot be handled as a ${kind.kind}: ${why}`, why)
}

export function prepareCreate(kind: Kind, object: ApiObject, { uid, now }: Stamp): void {
  normalize(kind, object)
  const { metadata } = object
  if (metadata.resourceVersion) throw badRequest('resourceVersion should not be set on objects to be created')
  if (!metadata.name && typeof metadata.generateName === 'string' && metadata.generateName !== '')
    metadata.name = generateObjectName(metadata.generateName)
  clean(metadata)
  delete metadata.deletionTimestamp
  delete metadata.deletionGracePeriodSeconds
  delete metadata.generation
  delete metadata.uid
  delete metadata.creationTimestamp
  // New properties come before the spread, because V8 is ten times slower for the other order.
  const creationTimestamp = timestamp(now)
  object.metadata =
    kind.generation === false
      ? { uid, creationTimestamp, ...metadata }
      : { uid, creationTimestamp, generation: 1, ...metadata }
  if (kind.status) delete object.status
  requireDecodable(kind, object, undefined)
  kind.applyDefaults?.(object, undefined)
}

/**
 * The object that results from writing `next`, which may be modified, over `current`. Throws 409 if the UID differs.
 */
export function prepareUpdate(kind: Kind, current: ApiObject, next: ApiObject, subresource: Subresource): ApiObject {
  normalize(kind, next)
  requireDecodable(kind, next, current)
  if (subresource === 'status') {
    const metadata = metadataAfterStatusWrite(kind, current.metadata, next.metadata)
    const object: ApiObject = { ...current, metadata, status: next.status }
    if (next.status === undefined) delete object.status
    return object
  }
  if (kind.builtIn) keepStoredZeros(next, current)
  const { metadata } = next
  if (metadata.uid && metadata.uid !== current.metadata.uid)
    throw conflict(
      kind,
      current.metadata.name,
      `Precondition failed: UID in precondition: ${metadata.uid}, UID in object meta: ${current.metadata.uid}`,
    )
  clean(metadata)
  preserveServerFields(metadata, current.metadata)
  if (kind.status) {
    delete next.status
    if (current.status !== undefined) next.status = current.status
  }
  kind.applyDefaults?.(next, current)
  checkFinalizers(kind, current, next)
  return next
}

/** Their labels select Services or security policies, which the permission to write a status must not change. */
const PROTECTED_LABELS: ReadonlySet<string> = new Set(['Deployment', 'Namespace', 'Pod'])

/** The metadata that a write to the status subresource can change. */
export function statusMetadataFields({ builtIn, kind, key }: Kind): readonly ('annotations' | 'labels')[] {
  // A write to the status of a Node arrives as one to its Machine.
  if (!builtIn && key !== Machine.key) return []
  return PROTECTED_LABELS.has(kind) ? ['annotations'] : ['annotations', 'labels']
}

function metadataAfterStatusWrite(kind: Kind, current: Metadata, sent: Metadata): Metadata {
  const metadata = { ...current }
  for (const field of statusMetadataFields(kind)) {
    const value = sent[field]
    if (value !== undefined && !sameJson(value, {})) metadata[field] = value
    else if (metadata[field] !== undefined) delete metadata[field]
  }
  const isUserChanged = metadata.annotations?.[RUN_AS_USER] !== current.annotations?.[RUN_AS_USER]
  // Admission has checked the pod's user, and a write to the status is not validated.
  if (kind.kind === 'Pod' && isUserChanged) return { ...current }
  return metadata
}

/**
 * Increments the generation, if the kind has one, when anything other than metadata and status changed. If `status` is
 * not a subresource, it counts as an ordinary field. Call after defaulting.
 */
export function updateGeneration(kind: Kind, current: ApiObject, next: ApiObject, viaSubresource?: string): void {
  // As in Kubernetes, binding a pod does not start a new generation.
  if (viaSubresource === 'binding') return
  const { generation } = current.metadata
  if (generation === undefined && kind.generation === false) return
  const isSame = isSameExcept(current, next, kind.status ? ['metadata', 'status'] : ['metadata'])
  // Pods from releases up to 0.3.0 have none until their first change.
  if (!isSame) next.metadata.generation = (generation ?? 0) + 1
  else if (generation !== undefined) next.metadata.generation = generation
}

export function isNoOp(current: ApiObject, next: ApiObject): boolean {
  return isSameExcept(current.metadata, next.metadata, ['resourceVersion']) && isSameExcept(current, next, ['metadata'])
}

function isSameExcept(one: object, other: object, ignored: readonly string[]): boolean {
  const own = (object: object, field: string): unknown =>
    Object.hasOwn(object, field) ? Reflect.get(object, field) : undefined
  for (const field in one) if (!ignored.includes(field) && !sameJson(own(one, field), own(other, field))) return false
  for (const field in other)
    if (!ignored.includes(field) && !Object.hasOwn(one, field) && own(other, field) !== undefined) return false
  return true
}

/** Drops null and empty fields, selfLink and managedFields. */
function clean(metadata: Metadata): void {
  for (const field of Object.keys(metadata) as (keyof Metadata)[])
    if (metadata[field] === null || metadata[field] === '') delete metadata[field]
  for (const field of ['labels', 'annotations', 'finalizers', 'ownerReferences'] as const) {
    const value = metadata[field]
    if (value !== undefined && typeof value === 'object' && Object.keys(value).length === 0) delete metadata[field]
  }
  delete metadata.selfLink
  delete metadata.managedFields
}

const SERVER_FIELDS = [
  'uid',
  'creationTimestamp',
  'deletionTimestamp',
  'deletionGracePeriodSeconds',
  'generation',
  'generateName',
] as const

function preserveServerFields(metadata: Metadata, current: Metadata): void {
  for (const field of SERVER_FIELDS)
    if (current[field] === undefined) delete metadata[field]
    else (metadata as Record<typeof field, unknown>)[field] = current[field]
}

function checkFinalizers(kind: Kind, current: ApiObject, next: ApiObject): void {
  if (current.metadata.deletionTimestamp === undefined) return
  const known = new Set(current.metadata.finalizers)
  const added = (next.metadata.finalizers ?? []).filter((finalizer) => !known.has(finalizer))
  if (added.length === 0) return
  const message = `Forbidden: no new finalizers can be added if the object is being deleted, found new finalizers ${JSON.stringify(added)}`
  const cause: Cause = { reason: 'FieldValueForbidden', message, field: 'metadata.finalizers' }
  throw invalid(kind, current.metadata.name, [cause])
}
