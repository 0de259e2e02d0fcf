/** Reverts a failed apply in a safe order, and waits until the previous versions are healthy again. */
import { sleep, systemClock } from '../../../../lib/time/clock.ts'
import { describeFailure } from '../../client/api.ts'
import { readObjectIfExists } from '../../client/objects.ts'
import { formatReference, type Reference } from '../../client/reference.ts'
import { STATEFUL_SETS } from '../../client/resources.ts'
import { retryTransient } from '../../client/retry.ts'
import type { Session } from '../../client/session.ts'
import { type Instance, readInstances } from '../../workloads/instances.ts'
import { isSameType } from '../../workloads/members.ts'
import { deadlineAfter, printFailure, waitUntilHealthy } from '../../workloads/wait.ts'
import { changesValues, isConfiguration, type Reader } from './readers.ts'
import { createRepair } from './repair.ts'
import { createReverter, isAutoscaler, type Reverted } from './revert.ts'
import type { Change, Transaction } from './transaction.ts'

/** The state before the apply. */
export interface Baseline {
  /** The units and workloads that are in the apply or read its configuration. */
  readonly healthy: readonly Reference[]
  readonly unhealthy: readonly Reference[]
  readonly readers: readonly Reader[]
  /** Identifies the processes of the readers. */
  readonly runIds: ReadonlySet<string>
}

/** Time for the agents to receive a changed ConfigMap or Secret, and to report what they started just before. */
export const CONFIGURATION_DELAY_MS = 1_000
/** A short `--timeout` must not make the revert give up early. */
const MIN_TIMEOUT_MS = 120_000
/** The previous versions have run before, so this only bridges a status that lags behind. */
const STABLE_MS = 2_000
const POLL_MS = 200
const CONTAINER_KINDS = ['CustomResourceDefinition', 'Namespace']

/** Prints the outcome. Never rejects. */
export async function rollBack(transaction: Transaction, baseline: Baseline, timeoutMs: number): Promise<void> {
  const { session, interrupted, changes } = transaction
  const { out } = session
  const limitMs = timeoutMs === 0 ? 0 : Math.max(timeoutMs, MIN_TIMEOUT_MS)
  out.note(
    `reverting ${changes.length === 1 ? '1 change' : `${changes.length} changes`}${interrupted.aborted ? '; press Ctrl-C again to abandon that' : ''}`,
  )
  const { results, stale } = await revertAll(transaction, baseline, deadlineAfter(limitMs))
  const failed = results.filter(({ outcome }) => outcome === 'failed').length
  try {
    // After an interruption, the next one ends the process.
    const waiting = interrupted.aborted ? session : { ...session, signal: interrupted }
    const isAllFailed = failed === results.length
    if (!isAllFailed) await waitForRecovery(waiting, baseline, results, stale, deadlineAfter(limitMs))
  } catch (error) {
    out.note(`stopped waiting for the previous versions: ${describeFailure(error)}`)
  }
  const kept = results.filter(({ outcome }) => outcome === 'kept').length
  if (failed > 0) out.note(`error: the apply failed, and ${failed} of ${results.length} changes could not be reverted`)
  else out.note(`error: the apply failed and was reverted${kept > 0 ? `, except for ${kept} kept as noted above` : ''}`)
}

async function revertAll(
  transaction: Transaction,
  { readers, runIds }: Baseline,
  untilMs: number,
): Promise<{ readonly results: readonly Reverted[]; readonly stale: readonly Instance[] }> {
  const { session } = transaction
  const { revert, results } = createReverter(transaction, untilMs)
  const isUpdate = ({ before }: Change): boolean => before !== undefined
  // A new webhook or policy could reject the other writes.
  await revert(({ type }) => type.group === 'admissionregistration.k8s.io')
  // Configuration precedes the workloads, so that the previous versions start with the previous values.
  await revert((change) => isUpdate(change) && isConfiguration(change))
  let stale: Instance[] = []
  if (readers.length > 0 && results.some(({ change, outcome }) => changesValues(change) && outcome !== 'failed')) {
    await sleep(systemClock, CONFIGURATION_DELAY_MS, session.signal)
    const read = () => readInstances(session, readers)
    // The workloads must be restored even if their pods cannot be listed.
    const instances = await retryTransient(session.signal, read, { untilMs }).catch(() => [])
    stale = instances.filter(({ runId }) => !runIds.has(runId))
  }
  await revert(isAutoscaler)
  await revert(isUpdate)
  await revert((change) => !isConfiguration(change) && !CONTAINER_KINDS.includes(change.type.kind))
  await revert(isConfiguration)
  await revert(({ type }) => type.kind !== 'Namespace')
  await revert(() => true)
  return { results, stale }
}

async function waitForRecovery(
  session: Session,
  baseline: Baseline,
  results: readonly Reverted[],
  stale: readonly Instance[],
  untilMs: number,
): Promise<void> {
  const { out } = session
  const having = (...outcomes: readonly Reverted['outcome'][]): Change[] =>
    results.filter(({ outcome }) => outcomes.includes(outcome)).map(({ change }) => change)
  const notRestored = new Set(having('kept', 'failed').map(formatReference))
  const targets = baseline.healthy.filter((each) => !notRestored.has(formatReference(each)))
  const names = new Set(targets.map(formatReference))
  for (const each of baseline.unhealthy) out.note(`${formatReference(each)} was not healthy before the apply either`)
  const repair = createRepair(session, {
    statefulSets: having('restored').filter(({ type }) => isSameType(type, STATEFUL_SETS)),
    readers: baseline.readers,
    stale: stale.filter(({ owner }) => names.has(owner)),
  })
  const failure = await waitUntilHealthy(session, targets, { untilMs, stableMs: STABLE_MS, repair })
  if (failure)
    await printFailure(session, { ...failure, summary: `the previous versions did not recover: ${failure.summary}` })
  else if (targets.length > 0) out.note('the previous versions are healthy again')
  for (const change of having('deleted')) await waitUntilGone(session, change, untilMs)
}

/** A corrected apply would fail on an object that is still being deleted. */
async function waitUntilGone({ api, out, signal }: Session, change: Change, untilMs: number): Promise<void> {
  const read = () => readObjectIfExists(api, change.type, change.name, { namespace: change.namespace, signal })
  for (let checks = 0; (await retryTransient(signal, read, { untilMs }))?.metadata.deletionTimestamp; checks++) {
    if (performance.now() >= untilMs) return out.note(`${formatReference(change)} is still being deleted`)
    if (checks === 0) out.note(`  waiting until ${formatReference(change)} is gone`)
    await sleep(systemClock, POLL_MS, signal)
    signal.throwIfAborted()
  }
}
