/** Follows the pods, Jobs and endpoints of a namespace, so that a dependent service starts without a polling delay. */

import { EventEmitter, once } from 'node:events'
import type { ApiObject } from '../../../../crds/kind/kind.ts'
import type { EndpointSlice, Pod } from '../../../../crds/kubernetes/index.ts'
import { childController } from '../../../async/abort.ts'
import {
  ENDPOINT_SLICES,
  isOfType,
  JOBS,
  type ObjectOfType,
  PODS,
  type ResourceType,
} from '../../../client/resources.ts'
import { sleep, systemClock } from '../../../time/clock.ts'
import { listObjects } from '../client/objects.ts'
import { retryTransient } from '../client/retry.ts'
import type { ApiSession } from '../client/session.ts'
import { followChanges } from '../client/watch.ts'

export interface Observed {
  readonly pods: readonly Pod[]
  readonly jobs: readonly ApiObject[]
  readonly slices: readonly EndpointSlice[]
}

export interface NamespaceWatch {
  /** Starts the watches on first use. Rejects once one of them has failed permanently. */
  observe(): Observed
  /** Resolves after the next change, or after `maxMs`. Rejects on abort. */
  waitForChange(maxMs: number): Promise<void>
}

/** Runs until the session's signal aborts. */
export function watchNamespace({ api, out, signal }: ApiSession, namespace: string): NamespaceWatch {
  const changes = new EventEmitter().setMaxListeners(0)
  const caches = new Map<ResourceType, Map<string, ApiObject>>()
  let failure: unknown

  const keepUpdated = async (type: ResourceType, cache: Map<string, ApiObject>): Promise<void> => {
    const relist = async (): Promise<string> => {
      const list = await retryTransient(signal, () => listObjects(api, type, { namespace, signal }))
      cache.clear()
      for (const object of list.items) cache.set(object.metadata.name, object)
      changes.emit('change')
      return list.resourceVersion
    }
    const onConnection = (isUp: boolean): void => {
      if (!isUp && type === PODS) out.note('the connection to the server was lost (retrying)')
    }
    const options = { namespace, accept: 'application/json', relist, onConnection, signal }
    for await (const change of followChanges(api, type, { ...options, resourceVersion: await relist() })) {
      const object = change.object as ApiObject
      if (change.type === 'DELETED') cache.delete(object.metadata.name)
      else cache.set(object.metadata.name, object)
      changes.emit('change')
    }
  }
  const list = <R extends ResourceType>(type: R): ObjectOfType<R>[] => {
    const cache = caches.get(type) ?? new Map<string, ApiObject>()
    if (!caches.has(type)) {
      caches.set(type, cache)
      keepUpdated(type, cache).catch((error: unknown) => {
        failure ??= error
        changes.emit('change')
      })
    }
    return [...cache.values()].filter((object) => isOfType(object, type))
  }
  return {
    observe: () => {
      if (failure !== undefined) throw failure
      return { pods: list(PODS), jobs: list(JOBS), slices: list(ENDPOINT_SLICES) }
    },
    waitForChange: async (maxMs) => {
      const wait = childController(signal)
      const changed = once(changes, 'change', { signal: wait.signal }).catch(() => undefined)
      await Promise.race([changed, sleep(systemClock, maxMs, wait.signal)])
      wait.abort()
      signal.throwIfAborted()
    },
  }
}
