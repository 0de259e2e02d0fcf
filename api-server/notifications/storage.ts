/** The notifier's access to objects, history and logs, without a round trip through the API. */
import { Rollout } from '../../crds/index.ts'
import type { ApiObject, Kind } from '../../crds/kind/kind.ts'
import { REVISIONS } from '../../lib/client/history.ts'
import { withDeadline } from '../../lib/time/deadline.ts'
import { scaledTimeout } from '../../lib/time/timeouts.ts'
import { parseResourcePath, type ResourceRequest } from '../http/request.ts'
import type { AgentProxy } from '../http/subresources/agent-proxy.ts'
import { formatRolloutLog } from '../http/subresources/rollout-log.ts'
import { objectOf } from '../registry/entry.ts'
import { describeHistory } from '../registry/history/describe.ts'
import { openTimeline } from '../registry/history/timeline.ts'
import type { ObjectLocation, Registry } from '../registry/registry.ts'

export const withStoreTimeout = <T>(work: (signal: AbortSignal) => Promise<T>): Promise<T> =>
  withDeadline(undefined, scaledTimeout(4_000), work)

export const list = <T>({ feed }: Registry, kind: Kind): T[] =>
  Array.from(feed.cache(kind).entries.from(''), (entry) => objectOf(entry) as T)

export function read<T = ApiObject>(registry: Registry, place: ObjectLocation): T | undefined {
  const entry = registry.find(place)
  return entry && (objectOf(entry) as T)
}

/** Creates the object, or replaces the given fields. */
export function put(registry: Registry, place: ObjectLocation, metadata: object, fields: object): Promise<unknown> {
  const { kind, namespace, name } = place
  const merge = (base: ApiObject): ApiObject => ({ ...base, ...fields, metadata: { ...base.metadata, ...metadata } })
  if (registry.find(place)) return registry.update(place, merge, undefined)
  const empty = { apiVersion: kind.apiVersion, kind: kind.kind, metadata: { namespace, name } }
  return registry.create(kind, namespace, merge(empty as ApiObject))
}

/** Serves the history and log paths that `gatherEvidence` requests. */
export function readEvidence(registry: Registry, proxy: AgentProxy, path: string): Promise<string> {
  return withStoreTimeout(async (signal) => {
    const { pathname, searchParams: query } = new URL(path, 'https://server')
    const target = parseResourcePath(pathname, registry.feed.kinds) as ResourceRequest & ObjectLocation
    if (target.kind.key === Rollout.key)
      return formatRolloutLog(registry, objectOf(registry.get(target)) as Rollout, query)
    if (target.subresource !== REVISIONS) return await proxy.readLog(target, query, signal)
    const timeline = await openTimeline(registry, target)
    const stamps = timeline.stamps.slice(-Number(query.get('limit')))
    return JSON.stringify(await describeHistory(target.kind, timeline, stamps, false))
  })
}
