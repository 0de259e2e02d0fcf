/**
 * Allocates cluster IPs and node ports for Services that earlier releases stored without allocations. A duplicate or
 * out-of-range value is replaced. Runs at every start, so the last server to be upgraded covers the Services that older
 * servers wrote in the meantime.
 */
import type { Logger } from 'pino'
import { Service } from '../../crds/index.ts'
import type { ApiObject, Kind } from '../../crds/kind/kind.ts'
import { batches } from '../../lib/util/batches.ts'
import { type Allocation, allocate } from '../registry/allocation.ts'
import { type Entry, objectOf, storeKey, withManagedFieldsFrom } from '../registry/entry.ts'
import { StatusError } from '../registry/errors.ts'
import type { ObjectLocation, Registry } from '../registry/registry.ts'

const SERVICE = Service as Kind
/** Number of concurrent writes. */
const WRITE_CONCURRENCY = 64

/** Failures are logged and retried at the next start. */
export async function allocateStoredServiceAddresses(registry: Registry, log: Logger): Promise<void> {
  const entries = [...registry.feed.cache(SERVICE).entries.from('')]
  for (const batch of batches(entries, WRITE_CONCURRENCY))
    await Promise.all(batch.map((entry) => address(registry, entry, log)))
}

async function address(registry: Registry, entry: Entry, log: Logger): Promise<void> {
  const place = { kind: SERVICE, namespace: entry.namespace, name: entry.name }
  try {
    for (let current: Entry | undefined = entry; current; current = registry.find(place))
      if (await tryAllocate(registry, place, current)) return
  } catch (error) {
    log.warn(
      { err: error, service: entry.key },
      'failed to allocate an address for a stored Service, will retry at the next start',
    )
  }
}

/** Returns false on a write conflict. */
async function tryAllocate(registry: Registry, place: ObjectLocation, entry: Entry): Promise<boolean> {
  const stored = withManagedFieldsFrom(entry, objectOf(entry))
  const { object, isUnchanged, compare, operations } = await allocate(registry, place, stored, stored, false)
    .catch(onAllocationConflict(() => allocate(registry, place, withoutPorts(stored), stored, false)))
    .catch(onAllocationConflict(() => allocate(registry, place, withoutAddress(withoutPorts(stored)))))
  if (isUnchanged) return true
  const key = storeKey(place.kind, place.namespace, place.name)
  const value = registry.feed.cache(SERVICE).encoding.encode(object)
  const result = await registry.store.txn({
    compare: [{ key, modified: entry.version }, ...compare],
    operations: [{ do: 'put', key, value }, ...operations],
  })
  const revisions = result.ok ? [result.revision] : result.current.flatMap((now) => now?.modified ?? [])
  for (const revision of revisions) await registry.feed.waitForRevision(revision)
  return result.ok
}

/** A `catch` handler that tries `next` if the requested value cannot be allocated. */
function onAllocationConflict(next: () => Promise<Allocation>): (error: unknown) => Promise<Allocation> {
  return (error) => {
    if (!(error instanceof StatusError && error.status.code === 422)) throw error
    return next()
  }
}

function withoutPorts(service: ApiObject): ApiObject {
  const { ports, ...spec } = service.spec as Service['spec']
  return { ...service, spec: { ...spec, ...(ports && { ports: ports.map(({ nodePort, ...port }) => port) }) } }
}

function withoutAddress(service: ApiObject): ApiObject {
  const { clusterIP, clusterIPs, ipFamilies, ipFamilyPolicy, ...spec } = service.spec as Service['spec']
  return { ...service, spec }
}
