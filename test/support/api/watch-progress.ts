/**
 * Lets a test wait until in-process controllers have observed a write. Watches of different kinds are not ordered, so a
 * controller may otherwise act on a later write before it sees an earlier one.
 */
import type { ApiObject } from '../../../crds/kind/kind.ts'
import type { ApiClient } from '../../../lib/client/client.ts'
import { versionOf } from '../../../lib/client/informer.ts'
import { until } from '../until.ts'

/** Resolves when every watch of the object's kind has delivered this version. The watches must not filter it out. */
export type Observed = (object: Pick<ApiObject, 'kind' | 'metadata'>) => Promise<void>

/** Instruments `client` in place. Call it before the controllers start. */
export function trackWatches(client: ApiClient): Observed {
  const watches = new Set<{ readonly kind: string; version: bigint }>()
  const { watch } = client
  client.watch = (kind, options) => {
    const progress = { kind: kind.kind, version: BigInt(options.resourceVersion) }
    watches.add(progress)
    const onEvent: typeof options.onEvent = (event) => {
      options.onEvent(event)
      progress.version = versionOf(event.object)
    }
    return watch(kind, { ...options, onEvent }).finally(() => watches.delete(progress))
  }
  return async (object) => {
    const isDelivered = () => {
      const own = [...watches].filter(({ kind }) => kind === object.kind)
      return own.length > 0 && own.every(({ version }) => version >= versionOf(object))
    }
    await until(isDelivered, { what: `the controllers observe ${object.kind} ${object.metadata.name}` })
  }
}
