/** Writes a Service's slices and Endpoints. A conflict leads to another reconcile. */

import type { ApiObject } from '../../crds/kind/kind.ts'
import { EndpointSlice, Endpoints } from '../../crds/kubernetes/index.ts'
import { writeUnlessChanged } from '../../lib/client/api-error.ts'
import type { ApiWriter } from '../../lib/client/client.ts'
import { ownerReference } from '../../lib/domain/workloads/owner-references.ts'
import type { MutationCache } from '../mutation-cache.ts'
import type { EndpointsContent } from './legacy-endpoints.ts'
import type { Action, Content } from './plan.ts'

export interface WriterOptions {
  readonly client: Pick<ApiWriter, 'create' | 'delete' | 'update'>
  /** Records every write. */
  readonly sliceCache: MutationCache<EndpointSlice>
  readonly signal: AbortSignal
}

export async function writeSlice(
  { client, sliceCache, signal }: WriterOptions,
  owner: Readonly<ApiObject>,
  action: Action,
): Promise<void> {
  const { name, namespace = '' } = owner.metadata
  if (action.do === 'delete') {
    const { name, resourceVersion = '' } = action.slice.metadata
    return void (await writeUnlessChanged(() =>
      client.delete(EndpointSlice, name, { namespace, resourceVersion, signal }),
    ))
  }
  const { labels, ...content } = contentOf(action.content)
  if (action.do === 'create') {
    const metadata = { generateName: `${name}-`, labels, ownerReferences: [ownerReference(owner)] }
    sliceCache.recordWrite(await client.create(EndpointSlice, { metadata, ...content }, { namespace, signal }))
  } else {
    const metadata = { ...action.slice.metadata, labels }
    sliceCache.recordWrite(await client.update(EndpointSlice, { ...action.slice, ...content, metadata }, { signal }))
  }
}

function contentOf({ labels, addressType, ports, endpoints }: Content) {
  return { labels: { ...labels }, addressType, ports: [...ports], endpoints: [...endpoints] }
}

export async function writeEndpoints(
  { client, signal }: Pick<WriterOptions, 'client' | 'signal'>,
  service: Readonly<ApiObject>,
  before: Readonly<Endpoints> | undefined,
  { labels, annotations, subsets }: EndpointsContent,
): Promise<Endpoints> {
  const { name, namespace = '' } = service.metadata
  const copiedMetadata = { labels: { ...labels }, annotations: { ...annotations } }
  const ownerReferences = [ownerReference(service)]
  if (before === undefined)
    return client.create(
      Endpoints,
      { metadata: { name, ...copiedMetadata, ownerReferences }, subsets: [...subsets] },
      { namespace, signal },
    )
  const metadata = { ...before.metadata, ...copiedMetadata, ownerReferences }
  return client.update(Endpoints, { ...before, metadata, subsets: [...subsets] }, { signal })
}
