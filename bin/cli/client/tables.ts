/** Reads objects as the tables that the server formats. */
import type { ApiObject } from '../../../crds/kind/kind.ts'
import { collectionPath, objectPath, type ResourceType } from '../../../lib/client/resources.ts'
import type { Row, Table } from '../terminal/table.ts'
import type { Api } from './api.ts'
import type { ListResponse, Selection } from './objects.ts'

export interface VersionedTable extends Table {
  readonly resourceVersion: string
}

export const TABLE_ACCEPT = 'application/json;as=Table;v=v1;g=meta.k8s.io,application/json'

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
