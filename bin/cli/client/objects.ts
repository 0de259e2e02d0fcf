/** Reads objects and tables from the API and renders them as YAML, JSON or names. */

import type { ApiObject } from '../../../crds/kind/kind.ts'
import { ignoreApiError } from '../../../lib/client/api-error.ts'
import { retryOnConflict, withResourceVersion } from '../../../lib/client/conflicts.ts'
import { collectionPath, objectPath, qualifiedName, type ResourceType } from '../../../lib/client/resources.ts'
import { toJson } from '../../../lib/encoding/json.ts'
import { toYaml } from '../../../lib/encoding/yaml.ts'
import type { Row, Table } from '../terminal/table.ts'
import type { Api } from './api.ts'

export interface Selection {
  readonly labelSelector?: string | undefined
  readonly fieldSelector?: string | undefined
  /** Undefined selects all namespaces. */
  readonly namespace?: string | undefined
  readonly signal?: AbortSignal
}
export interface VersionedTable extends Table {
  readonly resourceVersion: string
}

export const TABLE_ACCEPT = 'application/json;as=Table;v=v1;g=meta.k8s.io,application/json'

interface ListResponse {
  readonly kind?: string
  readonly metadata?: { readonly resourceVersion?: string }
  readonly items?: readonly ApiObject[]
}

export async function readObject(
  api: Api,
  type: ResourceType,
  name: string,
  { namespace, signal }: Selection = {},
): Promise<ApiObject> {
  const { value } = await api.request('GET', objectPath(type, name, namespace), { ...(signal && { signal }) })
  return value as ApiObject
}

export async function readObjectIfExists(...call: Parameters<typeof readObject>): Promise<ApiObject | undefined> {
  return await readObject(...call).catch(ignoreApiError(404))
}

export async function listObjects(
  api: Api,
  type: ResourceType,
  selection: Selection = {},
): Promise<{ readonly items: readonly ApiObject[]; readonly resourceVersion: string }> {
  const { value } = await api.request('GET', collectionPath(type, selection.namespace), listCall(selection))
  const { items = [], metadata } = value as ListResponse
  // List items of built-in Kubernetes kinds omit apiVersion and kind.
  const apiVersion = type.group === '' ? type.version : `${type.group}/${type.version}`
  return {
    items: items.map((item) => ({ ...item, apiVersion, kind: type.kind })),
    resourceVersion: metadata?.resourceVersion ?? '',
  }
}

export async function listTable(api: Api, type: ResourceType, selection: Selection = {}): Promise<VersionedTable> {
  const path = collectionPath(type, selection.namespace)
  const { value } = await api.request('GET', path, { ...listCall(selection), accept: TABLE_ACCEPT })
  return tableOf(value)
}

export async function readTable(
  api: Api,
  type: ResourceType,
  name: string,
  { namespace, signal }: Selection = {},
): Promise<VersionedTable> {
  const path = objectPath(type, name, namespace)
  const { value } = await api.request('GET', path, { accept: TABLE_ACCEPT, ...(signal && { signal }) })
  return tableOf(value)
}

function listCall({ labelSelector, fieldSelector, signal }: Selection) {
  return { query: { labelSelector, fieldSelector }, ...(signal && { signal }) }
}

/** A server without Table support returns plain objects. */
export function tableOf(value: unknown): VersionedTable {
  const answer = value as ListResponse & Partial<Table> & { readonly metadata?: ApiObject['metadata'] }
  const resourceVersion = answer.metadata?.resourceVersion ?? ''
  if (answer.kind === 'Table')
    return { columnDefinitions: answer.columnDefinitions ?? [], rows: answer.rows ?? [], resourceVersion }
  const objects = answer.items ?? [value as ApiObject]
  return { columnDefinitions: PLAIN_COLUMNS, rows: objects.map(plainRow), resourceVersion }
}

const PLAIN_COLUMNS = [{ name: 'Name' }, { name: 'Created At' }]

function plainRow(object: ApiObject): Row {
  return {
    cells: [object.metadata.name, object.metadata.creationTimestamp],
    object: { metadata: { ...object.metadata } },
  }
}

export type ObjectFormat = 'yaml' | 'json' | 'name'

export function isObjectFormat(format: string | undefined): format is ObjectFormat {
  return format === 'yaml' || format === 'json' || format === 'name'
}

function withoutManagedFields(object: ApiObject): ApiObject {
  const { managedFields: _, ...metadata } = object.metadata
  return { ...object, metadata }
}

/** Wraps multiple objects in a `List`, as kubectl does. */
export function renderObjects(objects: readonly ApiObject[], format: 'yaml' | 'json', isList: boolean): string {
  const [first] = objects
  if (!isList && first) return renderObject(first, format)
  const items = objects.map(withoutManagedFields)
  return render({ apiVersion: 'v1', items, kind: 'List', metadata: { resourceVersion: '' } }, format)
}

export function renderObject(object: ApiObject, format: 'yaml' | 'json'): string {
  return render(withoutManagedFields(object), format)
}

function render(value: unknown, format: 'yaml' | 'json'): string {
  return format === 'json' ? `${toJson(value, 4)}\n` : toYaml(value)
}

export function renderName(type: ResourceType, object: ApiObject): string {
  return `${qualifiedName(type, object.metadata.name)}\n`
}

const MAX_PATCH_ATTEMPTS = 5

/**
 * Reads an object and applies the merge patch that `plan` returns for it, if any. Starts over after a conflict, because
 * lists are replaced whole and other clients also write them. Returns the last plan and the resulting object.
 */
export async function patchWithRetry<Plan extends { readonly patch?: object | undefined }>(
  { api, signal }: { readonly api: Api; readonly signal: AbortSignal },
  type: ResourceType,
  name: string,
  plan: (object: ApiObject) => Plan,
): Promise<Plan & { readonly stored: ApiObject }> {
  return await retryOnConflict(MAX_PATCH_ATTEMPTS, async () => {
    const object = await readObject(api, type, name, { signal })
    const planned = plan(object)
    if (planned.patch === undefined) return { ...planned, stored: object }
    const body = withResourceVersion(planned.patch, object.metadata.resourceVersion)
    const contentType = 'application/merge-patch+json'
    const { value } = await api.request('PATCH', objectPath(type, name), { body, contentType, signal })
    return { ...planned, stored: value as ApiObject }
  })
}
