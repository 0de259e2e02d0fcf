import { Pod } from '../../../crds/core/index.ts'
import { unlessChanged } from '../../../lib/api-error.ts'
import type { ApiWriter } from '../../../lib/client.ts'
import { isTracked, TRACKING } from './counts.ts'

/** Its object need not stay for our sake. Undefined: it changed meanwhile, and is looked at again. */
export async function letGo(
  client: Pick<ApiWriter, 'patch'>,
  pod: Readonly<Pod>,
  signal: AbortSignal,
): Promise<Readonly<Pod> | undefined> {
  if (!isTracked(pod)) return pod
  const { name, namespace = '', uid, resourceVersion } = pod.metadata
  const finalizers = (pod.metadata.finalizers ?? []).filter((finalizer) => finalizer !== TRACKING)
  const body = { metadata: { uid, resourceVersion, finalizers } }
  let after: Readonly<Pod> | undefined
  await unlessChanged(async () => {
    after = await client.patch(Pod, name, { namespace, type: 'merge', body, signal })
  })
  return after
}
