/** Applies one object: creates it, patches it with a three-way merge, or leaves it unchanged. */

import { START_EXITED } from '../../../crds/keys/workloads.ts'
import type { ApiObject } from '../../../crds/kind/kind.ts'
import { isRecord, ownField, setOwnProperty } from '../../../crds/kind/record.ts'
import { LAST_APPLIED } from '../../../crds/kubernetes/well-known-keys.ts'
import { retry } from '../../async/retry.ts'
import { ignoreApiError, isApiError } from '../../client/api-error.ts'
import { PATCH_TYPES } from '../../client/conventions.ts'
import { CHECK_REVERT } from '../../client/history.ts'
import { collectionPath, objectPath, type ResourceType } from '../../client/resources.ts'
import type { Requests } from '../../client/transport.ts'
import { equalsIgnoringNulls, parseJson, toJson } from '../../encoding/json.ts'

export interface ApplyOptions {
  /** Validate on the server without persisting. */
  readonly dryRun: boolean
  /** Defaults to kubectl's manager name, so that mixing the two tools causes no conflicts. */
  readonly fieldManager?: string | undefined
  /** Use server-side apply instead of computing the patch here. */
  readonly serverSide?: { readonly force: boolean } | undefined
  /** Makes the write conditional on the version that was read, so that `before` is exact. */
  readonly isConditional?: boolean | undefined
  /** In a dry run: fails an update whose opposite the server would reject. */
  readonly checksRevert?: boolean | undefined
  /** Sets the fields and removes none. Needs no last-applied annotation, which is too small for a large Secret. */
  readonly isAdditive?: boolean | undefined
  readonly signal: AbortSignal
}
export interface Applied {
  readonly outcome: 'created' | 'configured' | 'unchanged' | 'serverside-applied'
  /** The server's current object, or the dry-run result. */
  readonly object: ApiObject
  /** The object as read before the write; undefined if it was created. Server-side apply reads only if conditional. */
  readonly before: ApiObject | undefined
  readonly warnings: readonly string[]
}

/** A conditional write also conflicts with status updates, which are frequent during a rollout. */
const MAX_ATTEMPTS = 20

/** Idempotent. Rejects with `ApiError`. The caller shows the returned warnings, so that it can name the object. */
export async function applyObject(
  client: Requests,
  type: ResourceType,
  object: ApiObject,
  options: ApplyOptions,
): Promise<Applied> {
  const received: string[] = []
  const onWarning = (text: string): void => void received.push(text)
  const api: Requests = { request: (method, path, call) => client.request(method, path, { ...call, onWarning }) }
  const apply = (): Promise<Applied> =>
    options.serverSide
      ? applyOnServer(api, type, object, options)
      : applyOnce(api, type, options.isAdditive ? object : withLastApplied(object), options)
  const isRetryable = (error: unknown): boolean => {
    // Another client created, changed or deleted the object between the read and the write.
    const isRace = isApiError(error, 409) || (isApiError(error, 404) && error.reason === 'NotFound')
    const isFinal = options.serverSide && (!options.isConditional || isFieldConflict(error))
    return isRace && !isFinal && !isNamespaceMissing(error, object)
  }
  const applied = await retry(apply, { attempts: MAX_ATTEMPTS, isRetryable })
  return { ...applied, warnings: [...new Set([...applied.warnings, ...received])] }
}

/** Fills in the namespace, so that it also appears in the last-applied annotation, as with kubectl. */
export function withDefaultNamespace(
  object: ApiObject,
  type: ResourceType,
  wanted: string | undefined,
  usual: string,
): ApiObject {
  if (!type.namespaced) return object
  const { namespace } = object.metadata
  if (namespace && wanted && namespace !== wanted)
    throw new Error(`${object.kind} "${object.metadata.name}" is in namespace "${namespace}", not in "${wanted}"`)
  return { ...object, metadata: { ...object.metadata, namespace: namespace || wanted || usual } }
}

async function applyOnServer(
  api: Requests,
  type: ResourceType,
  object: ApiObject,
  options: ApplyOptions,
): Promise<Applied> {
  const before = options.isConditional ? await find(api, type, object, options) : undefined
  const { code, value, warnings } = await api.request('PATCH', pathOf(type, object), {
    query: { ...writeQuery(options), force: String(options.serverSide?.force ?? false) },
    contentType: 'application/apply-patch+yaml',
    body: withVersionOf(before, object),
    signal: options.signal,
  })
  const applied = value as ApiObject
  // If another client created the object just now, its earlier state is unknown and it must never be deleted.
  const known = before ?? (options.isConditional && code !== 201 ? applied : undefined)
  return { outcome: 'serverside-applied', object: applied, before: known, warnings }
}

/** A version in the manifest is the user's own precondition, and takes precedence. */
function withVersionOf(current: ApiObject | undefined, body: Json): Json {
  if (current === undefined) return body
  return { ...body, metadata: { resourceVersion: current.metadata.resourceVersion, ...(body.metadata as Json) } }
}

function isFieldConflict(error: unknown): boolean {
  const { details } = ((error as { status?: unknown }).status ?? {}) as { details?: { causes?: readonly unknown[] } }
  return (details?.causes?.length ?? 0) > 0
}

function isNamespaceMissing(error: unknown, object: ApiObject): boolean {
  const { details } = ((error as { status?: unknown }).status ?? {}) as { details?: { kind?: string } }
  return details?.kind === 'namespaces' && object.kind !== 'Namespace'
}

async function applyOnce(
  api: Requests,
  type: ResourceType,
  wanted: ApiObject,
  options: ApplyOptions,
): Promise<Applied> {
  const current = await find(api, type, wanted, options)
  if (current === undefined) return await create(api, type, wanted, options)
  const last = options.isAdditive ? {} : lastApplied(current)
  const patch = threeWayPatch(last ?? {}, current, wanted)
  const warnings = last === undefined ? [NOT_APPLIED_WARNING] : []
  if (patch === undefined) return { outcome: 'unchanged', object: current, before: current, warnings }
  const answer = await api.request('PATCH', pathOf(type, wanted), {
    query: writeQuery(options),
    contentType: PATCH_TYPES.merge,
    body: options.isConditional ? withVersionOf(current, patch) : patch,
    signal: options.signal,
  })
  const object = answer.value as ApiObject
  const changed = object.metadata.resourceVersion !== current.metadata.resourceVersion
  return {
    outcome: changed || options.dryRun ? 'configured' : 'unchanged',
    object,
    before: current,
    warnings: [...warnings, ...answer.warnings],
  }
}

const NOT_APPLIED_WARNING = 'the object was not created by apply; fields missing from the manifest are left unchanged'

async function find(
  api: Requests,
  type: ResourceType,
  wanted: ApiObject,
  { signal }: ApplyOptions,
): Promise<ApiObject | undefined> {
  const response = await api.request('GET', pathOf(type, wanted), { signal }).catch(ignoreApiError(404))
  return response?.value as ApiObject | undefined
}

async function create(api: Requests, type: ResourceType, wanted: ApiObject, options: ApplyOptions): Promise<Applied> {
  const path = collectionPath(type, wanted.metadata.namespace)
  const { value, warnings } = await api.request('POST', path, {
    query: writeQuery(options),
    body: wanted,
    signal: options.signal,
  })
  return { outcome: 'created', object: value as ApiObject, before: undefined, warnings }
}

function pathOf(type: ResourceType, { metadata }: ApiObject): string {
  return objectPath(type, metadata.name, metadata.namespace)
}

function writeQuery(options: ApplyOptions) {
  const dryRun = options.dryRun && { dryRun: 'All', ...(options.checksRevert && { [CHECK_REVERT]: 'true' }) }
  return { fieldManager: fieldManagerOf(options), fieldValidation: 'Strict', ...dryRun }
}

export function fieldManagerOf(options: {
  readonly fieldManager?: string | undefined
  readonly serverSide?: unknown
}): string {
  return options.fieldManager ?? (options.serverSide ? 'kubectl' : 'kubectl-client-side-apply')
}

/** The last-applied annotation matches kubectl's byte for byte, so either tool sees the other's object as unchanged. */
export function withLastApplied(object: ApiObject): ApiObject {
  const { [LAST_APPLIED]: _, ...annotations } = object.metadata.annotations ?? {}
  const bare = { ...object, metadata: { ...object.metadata, annotations } }
  // A one-time request is not remembered, because the next apply would write only to remove it.
  const { [START_EXITED]: _request, ...lasting } = annotations
  const memory = `${goJson({ ...bare, metadata: { ...bare.metadata, annotations: lasting } })}\n`
  return { ...bare, metadata: { ...bare.metadata, annotations: { ...annotations, [LAST_APPLIED]: memory } } }
}

/** Undefined if the annotation is missing or malformed. */
export function lastApplied(object: ApiObject): Json | undefined {
  const text = object.metadata.annotations?.[LAST_APPLIED]
  if (text === undefined) return undefined
  try {
    const value = parseJson(text)
    return typeof value === 'object' && value !== null ? (value as Json) : undefined
  } catch {
    return undefined
  }
}

/** Serializes like Go: sorted keys, and HTML and JavaScript special characters escaped. */
function goJson(value: unknown): string {
  if (Array.isArray(value)) return `[${value.map((item) => goJson(item ?? null)).join(',')}]`
  if (typeof value !== 'object' || value === null) return escapeForHtml(toJson(value))
  const entries = Object.entries(value).filter(([, inner]) => inner !== undefined)
  const fields = entries
    .toSorted(([a], [b]) => (a < b ? -1 : 1))
    .map(([key, inner]) => `${goJson(key)}:${goJson(inner)}`)
  return `{${fields.join(',')}}`
}

function escapeForHtml(json: string): string {
  return json.replace(/[<>&\u2028\u2029]/g, (it) => `\\u${it.charCodeAt(0).toString(16).padStart(4, '0')}`)
}

export type Json = Readonly<Record<string, unknown>>

/**
 * Three-way JSON merge patch. Fields set by others are kept; fields dropped since the last apply are removed. Undefined
 * if nothing changes. Lists are replaced as a whole.
 */
export function threeWayPatch(last: Json, current: Json, wanted: Json): Record<string, unknown> | undefined {
  const patch: Record<string, unknown> = {}
  for (const [key, value] of Object.entries(wanted)) {
    // In a merge patch null means "remove", so a null in the manifest is treated as absent.
    if (value === null) continue
    const change = difference(ownField(last, key), ownField(current, key), value)
    if (change !== undefined) setOwnProperty(patch, key, change)
  }
  for (const key of Object.keys(last))
    if (isAbsent(ownField(wanted, key)) && !isAbsent(ownField(current, key))) setOwnProperty(patch, key, null)
  return Object.keys(patch).length > 0 ? patch : undefined
}

function difference(last: unknown, current: unknown, wanted: unknown): unknown {
  if (isRecord(wanted) && isRecord(current)) return threeWayPatch(isRecord(last) ? last : {}, current, wanted)
  return equalsIgnoringNulls(current, wanted) ? undefined : wanted
}

function isAbsent(value: unknown): boolean {
  return value === undefined || value === null
}
