/** Reverts a failed apply in a safe order, and waits until the previous versions are healthy again. */

import { knownType, STATEFUL_SETS } from '../../../client/resources.ts'
import { sleep, systemClock } from '../../../time/clock.ts'
import { describeFailure } from '../client/failure.ts'
import { deadlineAfter } from '../client/follow.ts'
import { formatReference, formatSubject } from '../client/reference.ts'
import { retryTransient } from '../client/retry.ts'
import type { ApiSession } from '../client/session.ts'
import { type Instance, readInstances } from '../workloads/instances.ts'
import { isSameType } from '../workloads/members.ts'
import { printFailure, waitUntilHealthy } from '../workloads/wait.ts'
import { type Change, isCustomGroup, isDefinition } from './change.ts'
import { isRedefined } from './definitions.ts'
import { recreateDeleted, waitUntilGone } from './deletions.ts'
import { changesValues, isConfiguration } from './readers.ts'
import { createRepair } from './repair.ts'
import { createReverter, isAutoscaler } from './revert.ts'
import type { Baseline, Reverted, Transaction } from './transaction.ts'

/** Time for the agents to receive a changed ConfigMap or Secret, and to report what they started just before. */
export const CONFIGURATION_DELAY_MS = 1_000
/** A short `--timeout` must not make the revert give up early. */
const MIN_TIMEOUT_MS = 120_000
/** The previous versions have run before, so this only bridges a status that lags behind. */
const STABLE_MS = 2_000
const FINALIZE_MS = 30_000
/** New objects of other kinds are deleted first. Whether an object is kept depends on whether those before it are. */
const DELETION_ORDER = [
  ['Service', 'ServiceAccount', 'PersistentVolumeClaim', 'IngressClass'],
  ['RoleBinding', 'ClusterRoleBinding', 'PersistentVolume'],
  ['ConfigMap', 'Secret', 'Role', 'ClusterRole', 'StorageClass', 'PriorityClass', 'RuntimeClass'],
  ['CustomResourceDefinition'],
  ['Namespace'],
]

export interface RollbackResult {
  readonly message: string
  /** Every change was reverted or deliberately kept, and the previous versions have recovered. */
  readonly isComplete: boolean
}

/** Safe to repeat. Rejects only if another process is to continue. */
export async function rollBack(transaction: Transaction): Promise<RollbackResult> {
  const { writeSession: session, interrupted, changes, deletions, baseline, progress, timeoutMs } = transaction
  const { out } = session
  const count = changes.length + deletions.length
  const limitMs = timeoutMs === 0 ? 0 : Math.max(timeoutMs, MIN_TIMEOUT_MS)
  const effectOfSignal = transaction.isDurable ? 'stop following that' : 'abandon that'
  const hint = interrupted.aborted ? `; press Ctrl-C again to ${effectOfSignal}` : ''
  out.note(`reverting ${count === 1 ? '1 change' : `${count} changes`}${hint}`)
  const untilMs = deadlineAfter(limitMs)
  const { reverted, stale } = progress.reverted
    ? { reverted: progress.reverted, stale: [] }
    : await revertWrites(transaction, untilMs)
  const results = [...reverted, ...(await recreateDeleted(transaction, reverted, untilMs))]
  const failed = results.filter(({ outcome }) => outcome === 'failed').length
  // After an interruption, the next one ends the process. A Rollout always confirms the recovery.
  const waiting = interrupted.aborted || transaction.isDurable ? session : { ...session, signal: interrupted }
  const onError = (error: unknown): string[] => {
    out.note(`stopped waiting for the previous versions: ${describeFailure(error)}`)
    return ['the recovery was not confirmed']
  }
  const problems =
    failed === results.length
      ? []
      : await waitForRecovery(waiting, baseline, results, stale, deadlineAfter(limitMs)).catch(onError)
  const kept = results.filter(({ outcome }) => outcome === 'kept').length
  const outcome =
    failed > 0
      ? `, and ${failed} of ${results.length} changes could not be reverted`
      : ` and was reverted${kept > 0 ? `, except for ${kept} kept as noted above` : ''}`
  const message = [`error: the apply failed${outcome}`, ...problems].join('; ')
  return { message, isComplete: failed === 0 && problems.length === 0 }
}

async function revertWrites(
  transaction: Transaction,
  untilMs: number,
): Promise<{ readonly reverted: readonly Reverted[]; readonly stale: readonly Instance[] }> {
  const { writeSession: session, changes, unhealthyObjects } = transaction
  const { readers, runIds } = transaction.baseline
  const { revert, finish } = createReverter(transaction, unhealthyObjects, untilMs)
  const isUpdate = ({ before }: Change): boolean => before !== undefined
  const isRedefinedObject = ({ type }: Change): boolean => isRedefined(type, changes)
  // A new webhook or policy could reject the other writes.
  await revert(({ type }) => type.group === 'admissionregistration.k8s.io')
  // Configuration precedes the workloads, so that the previous versions start with the previous values.
  const results = await revert((change) => isUpdate(change) && isConfiguration(change))
  let stale: Instance[] = []
  if (readers.length > 0 && results.some(({ change, outcome }) => changesValues(change) && outcome !== 'failed')) {
    await sleep(systemClock, CONFIGURATION_DELAY_MS, session.signal)
    const read = () => readInstances(session, readers)
    // The workloads must be restored even if their pods cannot be listed.
    const instances = await retryTransient(session.signal, read, { untilMs }).catch(() => [])
    stale = instances.filter(({ runId }) => !runIds.has(runId))
  }
  await revert(isAutoscaler)
  // A new custom resource needs its version to be served, and its operator to remove its finalizers.
  const custom = await revert(
    (change) => !isUpdate(change) && (isCustomGroup(change.type.group) || isRedefinedObject(change)),
  )
  const finalizedMs = Math.min(untilMs, deadlineAfter(FINALIZE_MS))
  for (const { change, outcome } of custom)
    if (outcome === 'deleted') await waitUntilGone(session, change, finalizedMs).catch(() => false)
  // The new definition would prune or reject the previous objects.
  await revert((change) => isUpdate(change) && isDefinition(change))
  await revert(isUpdate)
  await revert(({ type }) => !DELETION_ORDER.flat().includes(type.kind))
  for (const kinds of DELETION_ORDER) await revert(({ type }) => kinds.includes(type.kind))
  return { reverted: await finish(), stale }
}

/** Returns what has not recovered. */
async function waitForRecovery(
  session: ApiSession,
  baseline: Baseline,
  results: readonly Reverted[],
  stale: readonly Instance[],
  untilMs: number,
): Promise<string[]> {
  const { out } = session
  const having = (...outcomes: readonly Reverted['outcome'][]): Change[] =>
    results.filter(({ outcome }) => outcomes.includes(outcome)).map(({ change }) => change)
  const notRestored = new Set(having('kept', 'failed').map(formatReference))
  const targets = baseline.healthy.filter((each) => !notRestored.has(formatReference(each)))
  const names = new Set(targets.map(formatReference))
  for (const each of baseline.unhealthy)
    out.note(`${formatSubject(session, each)} was not healthy before the apply either`)
  const repair = createRepair(session, {
    // An earlier process may have restored the set.
    statefulSets: having('restored', 'unchanged').filter(({ type }) => isSameType(type, STATEFUL_SETS)),
    readers: baseline.readers,
    stale: stale.filter(({ owner }) => names.has(owner)),
  })
  // An object that was not reverted may be the cause of a regression, which would then never pass.
  const findRegressions = notRestored.size === 0 ? baseline.regressions?.find : undefined
  const optional = targets.map((target) => ({ ...target, isOptional: true }))
  const failure = await waitUntilHealthy(session, optional, { untilMs, stableMs: STABLE_MS, repair, findRegressions })
  const problems = failure ? ['the previous versions did not recover'] : []
  if (failure) await printFailure(session, { ...failure, summary: `${problems[0]}: ${failure.summary}` })
  else if (targets.some((target) => knownType(target.type.singular)))
    out.note('the previous versions are healthy again')
  // A corrected apply would fail on an object that is still being deleted.
  for (const change of having('deleted'))
    if (!(await waitUntilGone(session, change, untilMs)))
      problems.push(`${formatReference(change)} is still being deleted`)
  return problems
}
