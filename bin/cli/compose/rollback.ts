/** `flotilla compose rollback`: returns a whole project to its previous apply, without that apply's files. */

import type { Session } from '../client/session.ts'
import { isDryRun } from '../objects/apply.ts'
import { checkDetachments } from './data/check.ts'
import { executePlan } from './deploy/execute.ts'
import { type DeployOptions, lockAndPrepare, type Operation, runOperation } from './deploy/operation.ts'
import { findProblems, hasChanges, type Prepared } from './deploy/prepare.ts'
import { type PlanReview, reviewPlan } from './deploy/rollout-review.ts'
import { readProjectState } from './deploy/state.ts'
import { reportDryRun, reportPlan, reportResult } from './deploy/summary.ts'
import { ProjectError } from './error.ts'
import { restorePins } from './images/pin-record.ts'
import { pullAhead } from './images/pull-ahead.ts'
import { checkSources, listServices, planRollback } from './revisions/plan.ts'
import { findRollbackTarget } from './revisions/revision.ts'
import { readHistory } from './revisions/store.ts'

export async function rollbackProject(session: Session, projectName: string, options: DeployOptions): Promise<void> {
  const history = readHistory(await readProjectState(session, projectName))
  const limits = Object.values(history.settings).map((service) => service.limits)
  const settings = { projectName, options, limits, remedy: 'another rollback continues from here' }
  await runOperation(session, settings, async (operation) => {
    const prepared = await lockAndPrepare(operation, () => prepareRollback(operation))
    reportPlan(operation, prepared)
    if (isDryRun(options.dryRun)) {
      await reportDryRun(operation, prepared.plan)
      return []
    }
    await pullAhead(operation, prepared.plan, prepared.machines)
    await restorePins(operation.transaction.session, prepared.plan)
    await executePlan(operation, prepared)
    await reportResult(operation, prepared)
    return prepared.plan.manifests
  })
}

async function prepareRollback(operation: Operation): Promise<Prepared & PlanReview> {
  const { projectName, transaction } = operation
  const state = await readProjectState(transaction.session, projectName)
  if (state.own.length === 0) throw new ProjectError(`the project ${projectName} is not deployed`)
  const history = readHistory(state)
  const restored = findRollbackTarget(history)
  if (restored === undefined)
    throw new ProjectError(
      `no earlier apply of the project ${projectName} is recorded; apply the previous files instead`,
    )

  const plan = planRollback(restored, state)
  const problems = [
    ...checkSources(plan),
    ...checkDetachments(operation, plan, { declaredServices: listServices(restored), vacantPaths: new Map() }),
    ...(await findProblems(transaction, plan)),
  ]
  if (problems.length > 0) throw new ProjectError(problems)
  // A failed apply may have changed nothing but the history.
  const isChanging = hasChanges(transaction, plan) || history.unfinished !== undefined
  const { warnings, machines } = await reviewPlan(transaction, plan)
  return { plan, restored, isChanging, warnings, machines }
}
