/** Reads objects as the tables that the server formats. */
import type { ApiObject } from '../../../crds/kind/kind.ts'
import { collectionPath, objectPath, type ResourceType } from '../../../lib/client/resources.ts'
import {
  type CallOptions,
  callRoute,
  type ListResponse,
  type Route,
  type Selection,
} from '../../../lib/domain/operations/client/objects.ts'
import type { Row, Table } from '../terminal/table.ts'
import type { Api } from './api.ts'

export interface VersionedTable extends Table {
  readonly resourceVersion: string
}

export const TABLE_ACCEPT = 'application/json;as=Table;v=v1;g=meta.k8s.io,application/json'

export async function listTable(
  api: Api,
  type: ResourceType,
  { namespace, labelSelector, fieldSelector, signal }: Selection = {},
): Promise<VersionedTable> {
  const query = { labelSelector, fieldSelector }
  return await requestTable(api, collectionPath(type, namespace), { query, ...(signal && { signal }) })
}

export async function readTable(
  api: Api,
  type: ResourceType,
  name: string,
  { namespace, signal }: Selection = {},
): Promise<VersionedTable> {
  return await requestTable(api, objectPath(type, name, namespace), { ...(signal && { signal }) })
}

async function requestTable(api: Api, path: string, options: CallOptions): Promise<VersionedTable> {
  const route: Route<unknown> = { method: 'GET', path }
  return tableOf(await callRoute(api, route, { ...options, accept: TABLE_ACCEPT }))
}

/** A server without Table support returns plain objects. */
export function tableOf(value: unknown): VersionedTable {
  const response = value as ListResponse & Partial<Table> & { readonly metadata?: ApiObject['metadata'] }
  const resourceVersion = response.metadata?.resourceVersion ?? ''
  if (response.kind === 'Table')
    return { columnDefinitions: response.columnDefinitions ?? [], rows: response.rows ?? [], resourceVersion }
  const objects = response.items ?? [value as ApiObject]
  return { columnDefinitions: PLAIN_COLUMNS, rows: objects.map(plainRow), resourceVersion }
}

const PLAIN_COLUMNS = [{ name: 'Name' }, { name: 'Created At' }]

function plainRow(object: ApiObject): Row {
  return {
    cells: [object.metadata.name, object.metadata.creationTimestamp],
    object: { metadata: { ...object.metadata } },
  }
}
