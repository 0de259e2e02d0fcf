/** Finds and restarts the units and workloads that still run with the previous values of a ConfigMap or Secret. */

import { CommandFailure } from '../client/command-failure.ts'
import { hasPermission } from '../client/permissions.ts'
import { formatReference } from '../client/reference.ts'
import type { ApiSession } from '../client/session.ts'
import { type Instance, readInstances } from '../workloads/instances.ts'
import { restartObject, toRestartPermission } from '../workloads/restart.ts'
import { findReaders, type Reader } from './readers.ts'
import type { Baseline, Transaction } from './transaction.ts'

/** Enough to stop at a reader that fails at once. The apply watches all of them afterward. */
const READER_STABLE_MS = 2_000

export function readsAtStart({ readAtStart }: Reader): boolean {
  return readAtStart.length > 0
}

/** The names of the unchanged readers that were unhealthy before. Only their restart can bring them the new values. */
export function listBrokenReaders({ baseline, changes }: Transaction): Set<string> {
  const changed = new Set(changes.map(formatReference))
  const unhealthy = new Set(baseline.unhealthy.map(formatReference))
  const names = baseline.readers.filter(readsAtStart).map(formatReference)
  return new Set(names.filter((name) => unhealthy.has(name) && !changed.has(name)))
}

/** Restarts one reader at a time, and rejects at the first that does not come back. */
export async function restartOutdatedReaders(transaction: Transaction): Promise<void> {
  const { session, baseline, changes, timeoutMs } = transaction
  // Standard output is reserved for the applied objects.
  const out: ApiSession['out'] = { ...session.out, line: async (text) => session.out.note(text) }
  // An unhealthy reader that is not part of the apply must not fail it.
  const awaited = new Set([...baseline.healthy, ...transaction.applied.values()].map(formatReference))
  // The apply may have paused a reader, or changed its references.
  const readers = await findReaders(session, changes)
  for (const reader of readers.filter(readsAtStart)) {
    const name = formatReference(reader)
    if (!reader.isRestartable || !awaited.has(name)) continue
    const instances = await readOutdatedInstances(session, [reader], baseline)
    // Restarting an idle unit would repeat its task, unless that has failed.
    const needsValues = instances.some(({ isIdle, isDown }) => !isIdle || isDown)
    if (!needsValues || !(await hasPermission(session, toRestartPermission(reader)))) continue
    const sources = reader.readAtStart.join(', ')
    out.note(`restarting ${name}, because it reads ${sources} only when it starts`)
    if (await restartObject({ ...session, out }, reader, timeoutMs, READER_STABLE_MS)) continue
    transaction.unhealthyObjects = [reader]
    throw new CommandFailure([`error: ${name} did not become healthy with the new values of ${sources}`])
  }
}

/** The new values have not been tested on these. */
export async function describeOutdatedReaders(session: ApiSession, baseline: Baseline): Promise<string[]> {
  const candidates = baseline.readers.filter(readsAtStart)
  const instances = await readOutdatedInstances(session, candidates, baseline)
  const outdated = new Set(instances.map(({ owner }) => owner))
  return candidates.flatMap((reader) => {
    const [name, sources] = [formatReference(reader), reader.readAtStart.join(', ')]
    return outdated.has(name)
      ? `${name} uses the old values of ${sources} until it restarts: flotilla restart ${name}`
      : []
  })
}

async function readOutdatedInstances(
  session: ApiSession,
  readers: readonly Reader[],
  { runIds }: Baseline,
): Promise<Instance[]> {
  const instances = await readInstances(session, readers)
  return instances.filter(({ runId }) => runIds.has(runId))
}
