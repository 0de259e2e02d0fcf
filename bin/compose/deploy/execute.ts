/** Provides the images of a checked plan, and has the server execute it as a Rollout, or else does so itself. */

import type { PinChanges } from '../../../crds/rollout/compose-plan.ts'
import { ownedByNamespace } from '../../../lib/domain/compose/names.ts'
import type { Manifest } from '../../../lib/domain/manifests/manifest-text.ts'
import { isDryRun } from '../../../lib/domain/operations/apply/apply.ts'
import { claimProject, deployProject } from '../../../lib/domain/operations/compose/deploy.ts'
import { ProjectError } from '../../../lib/domain/operations/compose/error.ts'
import type { ProjectDeployment } from '../../../lib/domain/operations/compose/resolve.ts'
import { DEFAULT_TIMEOUT_MS } from '../../../lib/domain/operations/rollout/apply-and-wait.ts'
import { RolloutFailure } from '../../cli/objects/follow-rollout.ts'
import { type Handover, runAsRollout, warnOfLocalRun } from '../../cli/objects/run-rollout.ts'
import { pullAhead } from '../images/pull-ahead.ts'
import { estimateExtraTimeMs } from './interruptions.ts'
import { createNamespace, type Operation } from './operation.ts'
import { listPendingWorkloads, requireUnpaused } from './paused.ts'
import { listDeletions } from './plan.ts'
import type { Prepared } from './prepare.ts'
import type { PlanReview } from './rollout-review.ts'
import { toDeployment, withoutUnchangedContent } from './stored-plan.ts'
import { reportDryRun, reportPlan, reportResult } from './summary.ts'

export interface ReviewedPlan extends Prepared, PlanReview {
  /** A rollback has no builds to send. */
  readonly images: { send?(): Promise<void>; readonly pins: PinChanges }
}

async function preview(operation: Operation, reviewed: ReviewedPlan): Promise<readonly Manifest[]> {
  reportPlan(operation, reviewed)
  await reviewed.images.send?.()
  await reportDryRun(operation, reviewed.plan)
  return []
}

/** Returns the manifests that this process has applied, or undefined if the plan is outdated. */
export async function executePlan(
  operation: Operation,
  reviewed: ReviewedPlan,
): Promise<readonly Manifest[] | undefined> {
  const { transaction, options, lock } = operation
  const { plan, images, machines, isChanging } = reviewed
  requireUnpaused(listPendingWorkloads(plan, transaction.planned))
  if (isDryRun(options.dryRun)) return await preview(operation, reviewed)
  if (options.timeout === undefined)
    transaction.timeoutMs = DEFAULT_TIMEOUT_MS + estimateExtraTimeMs(plan, transaction.planned)
  await createNamespace(operation, plan)
  reportPlan(operation, reviewed)
  await images.send?.()
  await pullAhead(operation, plan, machines)

  const deployment = await toDeployment(operation, reviewed, images.pins)
  const writes = plan.manifests.length - deployment.plan.unchanged.length + listDeletions(plan).length
  // An unchanged project must write nothing, not even a Rollout.
  const handover = isChanging ? await handOver(operation, reviewed, deployment) : undefined
  if (handover === 'Outdated') return undefined
  if (handover !== 'Succeeded') {
    const existing = await claimProject(transaction, lock, deployment.plan)
    if (existing === undefined) return undefined
    if (handover) warnOfLocalRun(transaction.session, handover, options)
    await deployProject(transaction, lock, deployment, existing)
  }
  await reportResult(operation, reviewed, writes > 0)
  return handover === 'Succeeded' ? [] : plan.manifests
}

async function handOver(
  { transaction }: Operation,
  { plan: { state } }: ReviewedPlan,
  deployment: ProjectDeployment,
): Promise<Handover> {
  const { writeSession: session, options, interrupted, changes, applied, timeoutMs } = transaction
  const owner = state.namespaceObject ?? [...applied.values()][0]?.after
  const own = { namespace: state.namespace, ...(owner && { ownerReferences: ownedByNamespace(owner.metadata) }) }
  const elsewhere = [session.api.namespace, 'default'].filter((namespace) => namespace !== state.namespace)
  // The revert of a first apply deletes the namespace, and would wait for its own Rollout.
  const deletesNamespace = options.atomic && changes.length > 0
  const places = deletesNamespace ? elsewhere.map((namespace) => ({ namespace })) : [own]
  const request = {
    manifests: withoutUnchangedContent(deployment),
    options: { ...options, timeout: `${timeoutMs}ms` },
    compose: deployment.plan,
    places,
  }
  try {
    return await runAsRollout(session, request, interrupted)
  } catch (error) {
    // Unless the server has begun, a new namespace is still this transaction's to report and revert.
    if (error instanceof RolloutFailure && error.rejection) throw new ProjectError([{ formatted: error.rejection }])
    throw error
  }
}
