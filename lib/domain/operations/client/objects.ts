/**
 * The typed client of commands. A `ResourceType` carries the type of its objects, so no schema is loaded at startup.
 * Calls reject with `ApiError`, `UnreachableError` or the signal's reason.
 */
import type { ApiObject, Metadata } from '../../../../crds/kind/kind.ts'
import { ignoreApiError } from '../../../client/api-error.ts'
import { retryOnConflict, withResourceVersion } from '../../../client/conflicts.ts'
import { type Deletion, LIST_TIMEOUT_MS, PATCH_TYPES, toDeleteOptions } from '../../../client/conventions.ts'
import {
  apiVersionOf,
  collectionPath,
  type ObjectOfType,
  objectPath,
  type ResourceType,
} from '../../../client/resources.ts'
import type { RequestOptions, Requests } from '../../../client/transport.ts'
import { scaledTimeout } from '../../../time/timeouts.ts'

export type CallOptions = Pick<RequestOptions, 'query' | 'headers' | 'accept' | 'timeoutMs' | 'signal' | 'onWarning'>

export interface ObjectOptions extends CallOptions {
  readonly namespace?: string | undefined
}

/** Without a namespace, it selects from all namespaces. */
export interface Selection extends ObjectOptions {
  readonly labelSelector?: string | undefined
  readonly fieldSelector?: string | undefined
}

export interface WriteOptions extends ObjectOptions {
  /** Applies validation and admission, and stores nothing. */
  readonly isDryRun?: boolean | undefined
}

export interface PatchOptions extends WriteOptions {
  readonly body: unknown
  /** Defaults to a merge patch. */
  readonly type?: keyof typeof PATCH_TYPES
  readonly subresource?: 'status'
}

export interface DeleteOptions extends WriteOptions, Deletion {}

export interface ObjectList<T> {
  readonly items: readonly T[]
  readonly resourceVersion: string
}

export interface ListResponse<T = ApiObject> {
  readonly kind?: string
  readonly metadata?: { readonly resourceVersion?: string }
  readonly items?: readonly T[]
}

type DeepPartial<T> = T extends object ? { readonly [Key in keyof T]?: DeepPartial<T[Key]> | undefined } : T

/** An object to create. The server supplies the defaults, and reports what else is missing. */
export type Draft<T> = DeepPartial<T> & { readonly metadata: DeepPartial<Metadata> }

/** An endpoint other than an object or a collection. `Body` is the request's, and `Result` the response's. */
export interface Route<Result, Body = undefined> {
  readonly method: 'GET' | 'POST' | 'PUT' | 'PATCH' | 'DELETE'
  readonly path: string
  /** Never set: it only carries the types. */
  readonly types?: { readonly body: Body; readonly result: Result }
}

const MAX_PATCH_ATTEMPTS = 5

export async function callRoute<Result, Body>(
  api: Requests,
  { method, path }: Route<Result, Body>,
  options: CallOptions & { readonly body?: NoInfer<Body> } = {},
): Promise<Result> {
  return await send(api, method, path, options)
}

export async function readObject<R extends ResourceType>(
  api: Requests,
  type: R,
  name: string,
  options: ObjectOptions = {},
): Promise<ObjectOfType<R>> {
  return await send(api, 'GET', objectPath(type, name, options.namespace), options)
}

export async function readObjectIfExists<R extends ResourceType>(
  api: Requests,
  type: R,
  name: string,
  options: ObjectOptions = {},
): Promise<ObjectOfType<R> | undefined> {
  return await readObject(api, type, name, options).catch(ignoreApiError(404))
}

export async function listObjects<R extends ResourceType>(
  api: Requests,
  type: R,
  { labelSelector, fieldSelector, ...options }: Selection = {},
): Promise<ObjectList<ObjectOfType<R>>> {
  const query = { ...options.query, labelSelector, fieldSelector }
  const path = collectionPath(type, options.namespace)
  const { items = [], metadata } = await send<ListResponse<ObjectOfType<R>>>(api, 'GET', path, {
    timeoutMs: scaledTimeout(LIST_TIMEOUT_MS),
    ...options,
    query,
  })
  // List items of built-in Kubernetes kinds omit apiVersion and kind.
  const identity = { apiVersion: apiVersionOf(type), kind: type.kind }
  return { items: items.map((item) => ({ ...item, ...identity })), resourceVersion: metadata?.resourceVersion ?? '' }
}

/** The namespace defaults to that of the draft. */
export async function createObject<R extends ResourceType>(
  api: Requests,
  type: R,
  draft: Draft<ObjectOfType<R>>,
  options: WriteOptions = {},
): Promise<ObjectOfType<R>> {
  const path = collectionPath(type, options.namespace ?? draft.metadata.namespace)
  const body = { apiVersion: apiVersionOf(type), kind: type.kind, ...draft }
  return await send(api, 'POST', path, { ...withDryRun(options), body })
}

/** Replaces the object. Fails with 409 if its resource version is stale. */
export async function updateObject<R extends ResourceType>(
  api: Requests,
  type: R,
  object: ObjectOfType<R>,
  options: WriteOptions = {},
): Promise<ObjectOfType<R>> {
  const path = objectPath(type, object.metadata.name, options.namespace ?? object.metadata.namespace)
  return await send(api, 'PUT', path, { ...withDryRun(options), body: object })
}

export async function patchObject<R extends ResourceType>(
  api: Requests,
  type: R,
  name: string,
  { body, type: patchType = 'merge', subresource, ...options }: PatchOptions,
): Promise<ObjectOfType<R>> {
  const path = objectPath(type, name, options.namespace) + (subresource ? `/${subresource}` : '')
  return await send(api, 'PATCH', path, { ...withDryRun(options), body, contentType: PATCH_TYPES[patchType] })
}

/**
 * Reads an object and applies the merge patch that `plan` returns for it, if any. Starts over after a conflict, because
 * lists are replaced whole and other clients also write them. Returns the last plan and the resulting object.
 */
export async function patchWithRetry<R extends ResourceType, Plan extends { readonly patch?: object | undefined }>(
  { api, signal }: { readonly api: Requests; readonly signal: AbortSignal },
  type: R,
  name: string,
  plan: (object: ObjectOfType<R>) => Plan,
): Promise<Plan & { readonly stored: ObjectOfType<R> }> {
  return await retryOnConflict(MAX_PATCH_ATTEMPTS, async () => {
    const object = await readObject(api, type, name, { signal })
    const planned = plan(object)
    if (planned.patch === undefined) return { ...planned, stored: object }
    const body = withResourceVersion(planned.patch, object.metadata.resourceVersion)
    return { ...planned, stored: await patchObject(api, type, name, { body, signal }) }
  })
}

/** Resolves with the object if finalizers or a grace period delay its removal, and otherwise with it or a Status. */
export async function deleteObject(
  api: Requests,
  type: ResourceType,
  name: string,
  options: DeleteOptions = {},
): Promise<ApiObject> {
  const path = objectPath(type, name, options.namespace)
  // The audit log reads a dry run from the query, so it is there as well as in the body.
  return await send(api, 'DELETE', path, { ...withDryRun(options), body: toDeleteOptions(options) })
}

function withDryRun(options: WriteOptions): CallOptions {
  return options.isDryRun ? { ...options, query: { ...options.query, dryRun: 'All' } } : options
}

/** The server validates what it returns, so this is the only place that asserts the type of a response. */
async function send<T>(api: Requests, ...call: Parameters<Requests['request']>): Promise<T> {
  const { value } = await api.request(...call)
  return value as T
}
