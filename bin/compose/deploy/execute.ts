/** Executes the plan of an apply or a rollback: provides the images, rolls it out, confirms the result, and cleans up. */

import { isApiError } from '../../../lib/client/api-error.ts'
import type { Manifest } from '../../../lib/domain/manifests/manifest-text.ts'
import { isDryRun } from '../../../lib/domain/operations/apply/apply.ts'
import { confirmHealth, recordBaseline, stablePeriodMs } from '../../../lib/domain/operations/rollout/apply-and-wait.ts'
import { toDeletion } from '../../../lib/domain/operations/rollout/deletions.ts'
import { trackRegressions } from '../../../lib/domain/operations/rollout/regressions.ts'
import { dryRunAll, hasWritten, isUnchanged } from '../../../lib/domain/operations/rollout/transaction.ts'
import { errorMessage } from '../../../lib/util/errors.ts'
import { forgetAppliedMounts } from '../data/record.ts'
import { readPins, revertPins } from '../images/pin-record.ts'
import { pullAhead } from '../images/pull-ahead.ts'
import { readFailingServices } from '../revisions/failures.ts'
import { type History, planHistory } from '../revisions/revision.ts'
import { listRetainedObjects, readHistory, writeHistory } from '../revisions/store.ts'
import { collectSecrets } from './collect-secrets.ts'
import { estimateExtraTimeMs } from './interruptions.ts'
import type { Operation } from './operation.ts'
import { listPendingWorkloads, requireUnpaused } from './paused.ts'
import { listDeletions } from './plan.ts'
import type { Prepared } from './prepare.ts'
import { rollOutProject } from './roll-out.ts'
import type { PlanReview } from './rollout-review.ts'
import { reportDryRun, reportPlan, reportResult } from './summary.ts'

export interface ReviewedPlan extends Prepared, PlanReview {
  /** A rollback has no builds to send. */
  readonly images: { send?(): Promise<void>; record(): Promise<void> }
}

/** Returns the manifests that it has applied. */
export async function executePlan(operation: Operation, reviewed: ReviewedPlan): Promise<readonly Manifest[]> {
  const { transaction, options, report } = operation
  const { plan, images, machines } = reviewed
  const { namespace } = plan.state
  requireUnpaused(listPendingWorkloads(plan, transaction.planned))
  reportPlan(operation, reviewed)
  await images.send?.()
  if (isDryRun(options.dryRun)) {
    await reportDryRun(operation, plan)
    return []
  }
  if (options.timeout === undefined) transaction.timeoutMs += estimateExtraTimeMs(plan, transaction.planned)
  await pullAhead(operation, plan, machines)
  const pinsToRevert = options.atomic ? await readPins(transaction.session, namespace) : []
  try {
    await images.record()
    await establishBaseline(operation, reviewed)
    const history = await rollOut(operation, reviewed)
    if (reviewed.isChanging) await cleanUp(operation, reviewed, history)
  } catch (failure) {
    await revertPins(transaction.writeSession, namespace, pinsToRevert).catch((error: unknown) =>
      report.warn(`the images' digests were not reverted: ${errorMessage(error)}`),
    )
    throw failure
  }
  await reportResult(operation, reviewed)
  return plan.manifests
}

/** Completes the dry run, and records what is healthy before the first write if the command waits for the result. */
async function establishBaseline({ transaction, options }: Operation, { plan, isChanging }: Prepared): Promise<void> {
  // Only for a caller who could not check the objects without creating the namespace.
  await dryRunAll(transaction, plan.manifests)
  const isWaiting = options.wait || options.atomic
  if (!isWaiting || !isChanging) return
  // Only --atomic answers for other projects, which can fail for reasons of their own.
  const scope = options.atomic ? undefined : plan.state.namespace
  const [regressions] = await Promise.all([
    trackRegressions(transaction.writeSession, transaction.changes, scope),
    plan.state.isNamespaceMissing ? undefined : recordBaseline(transaction, listDeletions(plan).map(toDeletion)),
  ])
  transaction.baseline = { ...transaction.baseline, regressions }
}

/** Writes the plan and confirms the result. Records the start and a failure, and returns the history of a success. */
async function rollOut(operation: Operation, prepared: Prepared): Promise<History> {
  const { transaction, options, report } = operation
  const { plan, isChanging } = prepared
  await skipUnchanged(operation, prepared)

  const failing = await readFailingServices(transaction.session, plan.state)
  const history = planHistory(readHistory(plan.state), plan, failing, new Date(), prepared.restored)
  if (history.broken?.length && !prepared.restored)
    report.note(`a rollback will skip the previous apply, which left ${history.broken.join(', ')} failing`)
  if (isChanging && history.before) await recordStart(operation, prepared, history.before)
  try {
    const untilMs = await rollOutProject(operation, plan)
    const stableMs = options.atomic ? stablePeriodMs(transaction) : 0
    if (options.wait || options.atomic) await confirmHealth(transaction, untilMs, stableMs)
  } catch (failure) {
    if (history.afterFailure) await recordFailure(operation, prepared, history.afterFailure)
    throw failure
  }
  return history.after
}

/** Records a successful apply, and deletes what it has superseded. Only warns, because a failure would revert it. */
async function cleanUp(operation: Operation, { plan }: Prepared, history: History): Promise<void> {
  const { transaction, report } = operation
  await forgetAppliedMounts(transaction.session, plan).catch((error: unknown) =>
    report.warn(`the record of the previous mounts was not deleted: ${errorMessage(error)}`),
  )
  await writeHistory(transaction.writeSession, plan.state, history).catch((error: unknown) =>
    report.warn(describeUnrecorded(error)),
  )
  await collectSecrets(operation, plan, listRetainedObjects(history)).catch((error: unknown) =>
    report.warn(`superseded Secrets were not deleted: ${errorMessage(error)}`),
  )
}

/** A quota or a role that has no room for the history must not block the apply. */
async function recordStart({ transaction, report }: Operation, { plan }: Prepared, history: History): Promise<void> {
  try {
    await writeHistory(transaction.session, plan.state, history)
  } catch (error) {
    if (!isApiError(error, 403)) throw error
    report.warn(describeUnrecorded(error))
  }
}

/** `stop`, `start` and `down` need the order of the services that remain. */
async function recordFailure(operation: Operation, { plan }: Prepared, history: History): Promise<void> {
  const { transaction, options, lock, report } = operation
  if (options.atomic || lock.lost.aborted || !hasWritten(transaction)) return
  await writeHistory(transaction.writeSession, plan.state, history).catch((error: unknown) =>
    report.warn(`the order of the services was not recorded: ${errorMessage(error)}`),
  )
}

function describeUnrecorded(error: unknown): string {
  return `this apply was not recorded for "flotilla compose rollback": ${errorMessage(error)}`
}

/** Counts the unchanged objects as applied, so that no request is sent for them. */
async function skipUnchanged({ transaction, report }: Operation, { plan, isChanging }: Prepared): Promise<void> {
  const { planned, applied } = transaction
  for (const [manifest, change] of planned) {
    if (applied.has(manifest) || (isChanging && !isUnchanged(change))) continue
    applied.set(manifest, change)
    await report.outcome({ ...change, outcome: 'unchanged' })
  }
  if (!isChanging) report.note(`the project in the namespace ${plan.state.namespace} is up to date`)
}
