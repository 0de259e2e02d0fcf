/**
 * Adapts the reconcilers of units and pods to a Machine that is deleted or lost.
 *
 * After a deletion, the server rejects every request, so the informers would never see the units and pods disappear.
 * Once the server confirms the deletion they get empty lists, and the reconcilers stop everything. Neither an outage nor
 * any other 401 has this effect.
 *
 * While the machine is lost, a controller resets each status to Unknown. Status writes therefore wait for the next
 * heartbeat, or the two would overwrite each other and prolong the overload that made the lease expire.
 */
import { EventEmitter, once } from 'node:events'
import type { Logger } from 'pino'
import type { Kind } from '../../crds/kind/kind.ts'
import { Pod } from '../../crds/kubernetes/index.ts'
import { Unit } from '../../crds/unit/unit.ts'
import { ApiError, hasCause, isApiError } from '../../lib/client/api-error.ts'
import type { ApiClient } from '../../lib/client/client.ts'
import { findCondition } from '../../lib/controller/conditions.ts'
import { MACHINE_DELETED } from '../../lib/domain/machines/removal.ts'
import type { Registration } from './registration.ts'

export interface Membership {
  /** Takes the outcome of each heartbeat: its error, or undefined if it succeeded. */
  observe(error: unknown): void
  /** For the reconcilers of units and pods. */
  readonly client: ApiClient
}

/** The resourceVersion of an empty list. Entering or leaving the deleted state invalidates an informer's version. */
const EMPTY = 'deleted'

export function createMembership(client: ApiClient, registration: Registration, log: Logger): Membership {
  let isDeleted = false
  let isHeartbeatFailing = false
  const heartbeats = new EventEmitter().setMaxListeners(0)
  const isLost = (): boolean =>
    isHeartbeatFailing && !isDeleted && findCondition(registration.storedConditions(), 'Ready')?.status === 'Unknown'
  // Only these kinds: a volume or Secret that seemed deleted would lose its data on this machine.
  const isGone = (kind: Kind): boolean => isDeleted && (kind === Unit || kind === Pod)
  return {
    observe: (error) => {
      isHeartbeatFailing = error !== undefined
      heartbeats.emit('outcome')
      if (error === undefined) isDeleted = false
      if (isDeleted || !confirmsDeletion(error)) return
      isDeleted = true
      log.error('this Machine was deleted: stopping its units and pods; those from static manifests keep running')
    },
    client: {
      ...client,
      get: async (kind, name, options) => {
        if (isGone(kind)) throw new ApiError(404, { reason: 'NotFound' })
        return client.get(kind, name, options)
      },
      patch: async (kind, name, options) => {
        if (options.subresource !== 'status' || !isLost()) return client.patch(kind, name, options)
        while (isLost()) await once(heartbeats, 'outcome', { signal: options.signal })
        // The status may be outdated by now. After a conflict, the caller retries with the current one.
        throw new ApiError(409, { reason: 'Conflict' })
      },
      list: async (kind, options) =>
        isGone(kind) ? { metadata: { resourceVersion: EMPTY }, items: [] } : client.list(kind, options),
      watch: async (kind, options) => {
        if (isGone(kind) !== (options.resourceVersion === EMPTY)) throw new ApiError(410, { reason: 'Expired' })
        // A watch that ends at once is polled with the informer's backoff.
        if (!isGone(kind)) await client.watch(kind, options)
      },
    },
  }
}

function confirmsDeletion(error: unknown): boolean {
  return isApiError(error, 401) && hasCause(error, MACHINE_DELETED)
}
