import { managedFieldsOf, objectOf, storeKey } from '../../../api-server/registry/entry.ts'
import type { Kind } from '../../../crds/kind/kind.ts'
import type { TestServer } from '../../support/api/api-server.ts'
import type { ApiResponse, Json } from '../../support/api/raw-api.ts'

export function podBody(name: string, spec: object = {}, container: object = {}): Json {
  return { metadata: { name }, spec: { containers: [{ name: 'c', image: 'app:1', ...container }], ...spec } }
}

export function workloadBody(name: string, spec: object = {}, container: object = {}): Json {
  const labels = { app: name }
  const template = { metadata: { labels }, spec: podBody(name, spec, container).spec }
  return { metadata: { name }, spec: { selector: { matchLabels: labels }, template } }
}

/** The Warning headers, with their quotes unescaped. */
export function warningsOf({ headers }: ApiResponse): string {
  return String(headers.warning ?? '').replaceAll('\\"', '"')
}

/** Changes an object directly in the store, to what an earlier release would have stored. */
export async function editStored(
  api: TestServer,
  kind: Kind,
  path: string,
  edit: (object: Json) => void,
): Promise<void> {
  const { registry } = api
  const [name = '', namespace] = path.split('/').toReversed()
  const entry = registry.get({ kind, namespace, name })
  const object = objectOf(entry)
  object.metadata.managedFields = managedFieldsOf(entry) ?? []
  edit(object)
  const value = registry.feed.cache(kind).encoding.encode(object)
  await registry.store.txn({ compare: [], operations: [{ do: 'put', key: storeKey(kind, namespace, name), value }] })
  await registry.cacheSync.ensure()
}
