/** `flotilla compose rollback`: returns a whole project to its previous apply, without that apply's files. */

import { describeProjectRemedy } from '../../lib/domain/operations/compose/deploy.ts'
import { ProjectError } from '../../lib/domain/operations/compose/error.ts'
import { PROJECT_TYPES, readProjectState } from '../../lib/domain/operations/compose/state.ts'
import type { Session } from '../cli/client/session.ts'
import { checkDetachments, warnOfMovedMounts } from './data/check.ts'
import { executePlan, type ReviewedPlan } from './deploy/execute.ts'
import { type DeployOptions, type Operation, runOperation } from './deploy/operation.ts'
import { findProblems, hasChanges } from './deploy/prepare.ts'
import { reviewPlan } from './deploy/rollout-review.ts'
import { planRestoredPins, readPins } from './images/pin-record.ts'
import { checkSources, listServices, planRollback, warnOfStoppedServices } from './revisions/plan.ts'
import { findRollbackTarget, type Revision } from './revisions/revision.ts'
import { readHistory } from './revisions/store.ts'

export async function rollbackProject(session: Session, projectName: string, options: DeployOptions): Promise<void> {
  const remedy = describeProjectRemedy({ isRollback: true })
  await runOperation(session, { projectName, options, remedy, prepare: prepareRollback, execute: executePlan })
}

/** A tenant can edit the record, and an administrator may be the one who applies it. */
function requireOwnObjects({ objects }: Revision, namespace: string): void {
  const isOwn = objects.every(
    ({ kind, metadata }) => metadata.namespace === namespace && PROJECT_TYPES.some((type) => type.kind === kind),
  )
  if (!isOwn)
    throw new ProjectError(
      'the recorded apply has an object that cannot belong to the project; apply the previous files instead',
    )
}

async function prepareRollback(operation: Operation): Promise<ReviewedPlan> {
  const { projectName, transaction } = operation
  const state = await readProjectState(transaction.session, projectName)
  if (state.own.length === 0) throw new ProjectError(`the project ${projectName} is not deployed`)
  const history = readHistory(state)
  const restored = findRollbackTarget(history)
  if (restored === undefined)
    throw new ProjectError(
      `no earlier apply of the project ${projectName} is recorded; apply the previous files instead`,
    )

  requireOwnObjects(restored, state.namespace)
  const plan = planRollback(restored, state)
  const source = { declaredServices: listServices(restored), vacantPaths: new Map(), isRollback: true }
  const problems = [
    ...checkSources(plan),
    ...checkDetachments(operation, plan, source),
    ...(await findProblems(transaction, plan)),
  ]
  if (problems.length > 0) throw new ProjectError(problems)
  // A failed apply may have changed nothing but the history.
  const isChanging = hasChanges(transaction, plan) || history.unfinished !== undefined
  const { warnings, machines } = await reviewPlan(transaction, plan)
  const images = { pins: planRestoredPins(await readPins(transaction.session, state.namespace), restored.objects) }
  return {
    plan,
    restored,
    isChanging,
    warnings: [...warnings, ...warnOfMovedMounts(plan), ...warnOfStoppedServices(plan, restored)],
    machines,
    images,
  }
}
