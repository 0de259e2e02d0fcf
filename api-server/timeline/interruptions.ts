/** Finds the times in which nothing could be recorded: no server was running, or the store was unavailable. */
import { hostname } from 'node:os'
import { CONTROLLERS_LEASE, MACHINE_LEASES } from '../../crds/group.ts'
import { Lease } from '../../crds/index.ts'
import { CONTROL_PLANE } from '../../lib/domain/diagnosis/report.ts'
import { sleep, systemClock } from '../../lib/time/clock.ts'
import { withDeadline } from '../../lib/time/deadline.ts'
import { SERVER_LEASE_KEYS } from '../reconcilers/endpoint-reconciler.ts'
import { objectOf } from '../registry/entry.ts'
import type { Registry } from '../registry/registry.ts'
import { describeGap } from './gap.ts'
import { toTime } from './pages.ts'
import type { NewEntry, TimelineSink } from './source.ts'

/** Above the interval of Lease renewals, and the clock skew that the diagnosis tolerates. */
const MIN_GAP_MS = 30_000
const PROBE_EVERY_MS = 5_000

/** Call it before the server listens: the newest renewal of a Lease then shows when a server last ran. */
export function findGap({ feed }: Registry, nowMs: number): NewEntry | undefined {
  const prefixes = [SERVER_LEASE_KEYS, `default/${CONTROLLERS_LEASE}`, `${MACHINE_LEASES}/`]
  const leases = prefixes.flatMap((prefix) => [...feed.cache(Lease).entries.from('', prefix)])
  const renewalsMs = leases.map((entry) => Date.parse((objectOf(entry) as Lease).spec?.renewTime ?? ''))
  const lastMs = Math.max(0, ...renewalsMs.filter((timeMs) => timeMs < nowMs + MIN_GAP_MS))
  if (lastMs === 0 || nowMs - lastMs < MIN_GAP_MS) return undefined
  return {
    id: `gap ${lastMs}`,
    ...describeGap('NotRecorded'),
    start: toTime(lastMs),
    end: toTime(nowMs),
    summary: 'has no record of this time',
    cause: 'no server was available, or the store was restored from a backup',
  }
}

/** Runs on every server, because the recorder may be among those that are lost. One failed probe is not an outage. */
export async function recordStoreOutages(
  { store, feed }: Registry,
  sink: TimelineSink,
  signal: AbortSignal,
): Promise<void> {
  let failures = 0
  let startMs = 0
  let probeAtMs = 0
  const postpone = (): void => {
    probeAtMs = systemClock.monotonicMs() + PROBE_EVERY_MS
  }
  // A healthy store keeps delivering Lease renewals, and so is never probed.
  const stopWatching = feed.cache(Lease).watchers.add({ deliver: postpone }, undefined)
  postpone()
  while (await sleep(systemClock, Math.max(1, probeAtMs - systemClock.monotonicMs()), signal)) {
    if (failures === 0 && systemClock.monotonicMs() < probeAtMs) continue
    if (failures === 0) startMs = Date.now()
    try {
      await withDeadline(signal, PROBE_EVERY_MS, (deadline) => store.readRevision({ signal: deadline }))
      if (failures > 1) sink.add(describeOutage(startMs, Date.now()))
      failures = 0
    } catch {
      failures++
    }
    postpone()
  }
  stopWatching()
}

function describeOutage(startMs: number, endMs: number): NewEntry {
  const forTenants = { reason: 'StoreUnavailable', summary: 'was unavailable' }
  return {
    id: `outage ${startMs}`,
    type: 'Problem',
    object: { kind: CONTROL_PLANE, name: 'store' },
    start: toTime(startMs),
    end: toTime(endMs),
    ...forTenants,
    cause: `it had no quorum, was overloaded, or was unreachable from the server on ${hostname()}`,
    forTenants,
  }
}
