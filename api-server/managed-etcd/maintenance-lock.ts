/** A Lease that exists only while a server pauses its etcd member, so that members pause one at a time. */
import { Lease } from '../../crds/index.ts'
import type { Kind } from '../../crds/kind/kind.ts'
import { type Clock, systemClock } from '../../lib/time/clock.ts'
import { objectOf } from '../registry/entry.ts'
import { ignoreStatus } from '../registry/errors.ts'
import type { Registry } from '../registry/registry.ts'

export interface MaintenanceLock {
  /** Resolves with false if the lock is held. */
  acquire(): Promise<boolean>
  /** Deletes the Lease if this member holds it, even from before a crash, or if its holder has abandoned it. */
  release(): Promise<void>
}

const LOCATION = { kind: Lease as Kind, namespace: 'kube-system', name: 'flotilla-etcd-maintenance' }
/** Twice the timeout of a defragmentation. Each server measures it itself, so clocks need not agree. */
const ABANDONED_MS = 600_000

export function createMaintenanceLock(
  registry: Registry,
  holderIdentity: string,
  clock: Pick<Clock, 'monotonicMs'> = systemClock,
): MaintenanceLock {
  const { kind, namespace, name } = LOCATION
  let observed: { readonly uid: string; readonly sinceMs: number } | undefined
  return {
    async acquire() {
      const lease = {
        apiVersion: kind.apiVersion,
        kind: kind.kind,
        metadata: { name, namespace },
        spec: { holderIdentity },
      }
      const created = await registry.create(kind, namespace, lease).catch(ignoreStatus(409))
      return created !== undefined
    },
    async release() {
      const entry = registry.find(LOCATION)
      if (entry === undefined) return
      const { metadata, spec } = objectOf(entry) as Lease
      const { uid = '' } = metadata
      if (observed?.uid !== uid) observed = { uid, sinceMs: clock.monotonicMs() }
      const isAbandoned = clock.monotonicMs() - observed.sinceMs > ABANDONED_MS
      if (spec?.holderIdentity !== holderIdentity && !isAbandoned) return
      await registry.delete(LOCATION, { preconditions: { uid } }).catch(ignoreStatus(404, 409))
    },
  }
}
