/** Lets one load per namespace run at a time, on all servers, so that concurrent loads cannot exceed its limits. */
import { randomUUID } from 'node:crypto'
import type { ApiObject, Kind } from '../../crds/kind/kind.ts'
import { recordAt } from '../../crds/kind/record.ts'
import { Lease } from '../../crds/kubernetes/lease.ts'
import { SETTINGS_NAMESPACE } from '../../lib/domain/access/fleet-settings.ts'
import { sleep, systemClock } from '../../lib/time/clock.ts'
import { ignoreStatus } from '../registry/errors.ts'
import type { ObjectLocation, Registry } from '../registry/registry.ts'

export interface LoadLock extends AsyncDisposable {
  /** Rejects if another load has taken over. */
  renew(): Promise<void>
}

const POLL_MS = 200
const RENEW_MS = 10_000
/** A Lease that stays unchanged this long belongs to a server that has stopped. */
const EXPIRY_MS = 45_000

/** Waits for the running load. The Lease is outside the namespace, whose users could otherwise delete it. */
export async function lockLoads(registry: Registry, namespace: string, signal: AbortSignal): Promise<LoadLock> {
  const place = { kind: Lease as Kind, namespace: SETTINGS_NAMESPACE, name: `image-load-${namespace}` }
  const holderIdentity = randomUUID()
  await acquire(registry, place, holderIdentity, signal)
  const guard = (lease: ApiObject): void => {
    if (recordAt(lease, 'spec')?.holderIdentity !== holderIdentity)
      throw new Error('another load has taken over; load the archive again')
  }
  const renew = async (): Promise<void> => {
    // A Lease requires microseconds.
    const renewTime = new Date().toISOString().replace('Z', '000Z')
    await registry.update(place, (lease) => ({ ...lease, spec: { holderIdentity, renewTime } }), undefined, { guard })
  }
  // The holder renews before each step that depends on the lock, and sees a failure then.
  const timer = setInterval(() => void renew().catch(() => {}), RENEW_MS).unref()
  return {
    renew,
    [Symbol.asyncDispose]: async () => {
      clearInterval(timer)
      // A Lease that stays behind expires.
      await registry.delete(place, { guard }).catch(() => {})
    },
  }
}

async function acquire(
  registry: Registry,
  place: ObjectLocation,
  holderIdentity: string,
  signal: AbortSignal,
): Promise<void> {
  const { kind, name } = place
  let seen = { version: 0n, atMs: 0 }
  do {
    const version = registry.find(place)?.version
    if (version === undefined) {
      const metadata = { name, namespace: SETTINGS_NAMESPACE }
      const lease = { apiVersion: kind.apiVersion, kind: kind.kind, metadata, spec: { holderIdentity } }
      if (await registry.create(kind, SETTINGS_NAMESPACE, lease).catch(ignoreStatus(409))) return
    } else if (version !== seen.version) {
      seen = { version, atMs: performance.now() }
    } else if (performance.now() - seen.atMs > EXPIRY_MS) {
      const preconditions = { resourceVersion: String(version) }
      await registry.delete(place, { preconditions }).catch(ignoreStatus(404, 409))
    }
  } while (await sleep(systemClock, POLL_MS, signal))
  throw signal.reason
}
