/**
 * Detects a disk that has returned to an earlier state. A copy's counter is written to its disk first and reported
 * afterward, so the disk is behind the server only if it has lost a durable write.
 */
import { DataCopy } from '../../crds/machine/data-copy.ts'
import type { ApiClient } from '../../lib/client/client.ts'
import type { Copy } from '../../lib/domain/data-copies/copies.ts'
import { withDeadline } from '../../lib/time/deadline.ts'
import { type Counter, openCounter } from './counters.ts'
import { type DiskHost, findDiskProblem } from './disks.ts'
import { patchReport, REQUEST_TIMEOUT_MS } from './report.ts'

interface Host extends DiskHost {
  readonly client: ApiClient
}

export function hasCounter({ status }: Copy): boolean {
  return status?.role === 'Current' && status.report?.paths !== undefined
}

/** Reports a rollback, if there was one. Otherwise it sends no request. */
export async function checkCounter(copy: Copy, host: Host, signal: AbortSignal): Promise<void> {
  const reported = copy.status?.report?.sequence
  const counters = await openCounters(copy, host)
  const isSettled = ({ stored }: Counter): boolean =>
    stored !== undefined && reported !== undefined && stored.sequence >= reported
  if (!counters.every(isSettled)) await advanceCounter(copy, host, signal)
}

/** Makes every earlier snapshot of the disk recognizable. Calls for the same copy must not overlap. */
export async function advanceCounter({ metadata }: Copy, host: Host, signal: AbortSignal): Promise<void> {
  const { client } = host
  const { name, namespace = '' } = metadata
  // A snapshot of a running machine also rolls back the informer's cache.
  let copy: Copy = await withDeadline(signal, REQUEST_TIMEOUT_MS, (stop) =>
    client.get(DataCopy, name, { namespace, signal: stop }),
  )
  const counters = await openCounters(copy, host)
  const { sequence: reported, state } = copy.status?.report ?? {}
  const stored = counters.flatMap((counter) => counter.stored ?? []).sort((a, b) => a.sequence - b.sequence)
  const [oldest] = stored
  if (oldest && oldest.sequence < (reported ?? 0)) {
    // Reported before the evidence is overwritten. The lower sequence prevents a second report after a crash.
    const rollback = { detectionTime: new Date().toISOString(), dataTime: oldest.time }
    copy = await patchReport(client, copy, { rollback, sequence: oldest.sequence }, signal)
  }
  if (counters.length === 0 || state !== 'Present') return

  // An unknown directory may be a bare mount point that is not yet reported as missing. Advancing on it would leave the
  // real disk behind.
  const unknown = counters.filter((counter) => counter.stored === undefined)
  if (reported !== undefined && unknown.length > 0) {
    for (const counter of unknown) await counter.write(reported)
    return
  }
  // The clock keeps the values after a rollback above those of the abandoned snapshots.
  const highest = Math.max(reported ?? 0, stored.at(-1)?.sequence ?? 0)
  const sequence = Math.max(highest + 1, Math.floor(Date.now() / 1_000))
  for (const counter of counters) await counter.write(sequence)
  await patchReport(client, copy, { sequence }, signal)
}

/** None unless all directories are available, because their counters must advance together. */
async function openCounters(copy: Copy, host: Host): Promise<Counter[]> {
  if (!hasCounter(copy)) return []
  const paths = copy.status?.report?.paths ?? []
  const outermost = paths.filter((path) => !paths.some((other) => path.startsWith(`${other}/`)))
  const counters: Counter[] = []
  for (const path of outermost) {
    if (await findDiskProblem(path, host)) return []
    const counter = await openCounter(copy, path, host.dataDir)
    if (counter === undefined) return []
    counters.push(counter)
  }
  return counters
}
