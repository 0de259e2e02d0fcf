/** The frame of an apply or a rollback: one transaction, in which it is planned again if another one comes first. */

import { NAMESPACES } from '../../../lib/client/resources.ts'
import type { Manifest } from '../../../lib/domain/manifests/manifest-text.ts'
import { type ApplyCommandOptions, isDryRun } from '../../../lib/domain/operations/apply/apply.ts'
import { deadlineAfter } from '../../../lib/domain/operations/client/follow.ts'
import { ProjectError } from '../../../lib/domain/operations/compose/error.ts'
import { ProjectLock } from '../../../lib/domain/operations/compose/lock.ts'
import { runTransaction } from '../../../lib/domain/operations/rollout/apply-and-wait.ts'
import { applyAll, type Transaction } from '../../../lib/domain/operations/rollout/transaction.ts'
import type { Session } from '../../cli/client/session.ts'
import { withInterruption } from '../../cli/terminal/io.ts'
import type { ComposeOptions } from '../options.ts'
import { createReporter, type Reporter } from '../report.ts'
import { requireApplyPermissions } from './permissions.ts'
import type { ProjectPlan } from './plan.ts'

export type DeployOptions = Omit<ApplyCommandOptions, 'filename'> & ComposeOptions & { readonly progress?: string }

export interface Operation {
  readonly projectName: string
  readonly options: DeployOptions
  readonly transaction: Transaction<Session>
  readonly lock: ProjectLock
  readonly report: Reporter
}

export interface OperationSettings<Prepared> {
  readonly projectName: string
  readonly options: DeployOptions
  /** The next step after a failure. */
  readonly remedy: string
  /** Writes nothing. */
  readonly prepare: (operation: Operation) => Promise<Prepared>
  /** Returns the manifests that this process has applied, or undefined if the plan is outdated. */
  readonly execute: (operation: Operation, prepared: Prepared) => Promise<readonly Manifest[] | undefined>
}

/** Of the commands that wait for a project, one proceeds each time. */
const MAX_PLANS = 20

export async function runOperation<Prepared extends { readonly plan: ProjectPlan }>(
  session: Session,
  settings: OperationSettings<Prepared>,
): Promise<void> {
  const { projectName, options, remedy } = settings
  const report = createReporter(session, options)
  const lock = new ProjectLock(session, projectName)
  // -n names the project, whose namespace may be spelled differently.
  const { namespace: _name, ...applyOptions } = { ...options, filename: [] }
  try {
    await withInterruption(session.io, (interrupted) =>
      runTransaction(lock.session, applyOptions, {
        interrupted,
        run: (transaction) => prepareAndExecute({ projectName, options, transaction, lock, report }, settings),
        remedy,
        revoked: lock.lost,
      }),
    )
  } finally {
    await lock.release()
  }
}

async function prepareAndExecute<Prepared extends { readonly plan: ProjectPlan }>(
  operation: Operation,
  { prepare, execute }: OperationSettings<Prepared>,
): Promise<readonly Manifest[]> {
  const { transaction, options, lock } = operation
  const { session, timeoutMs } = transaction
  for (let count = 0; count < MAX_PLANS; count++) {
    const untilMs = options.timeout === undefined ? undefined : deadlineAfter(timeoutMs)
    if (!isDryRun(options.dryRun)) await lock.waitUntilFree(session.signal, untilMs)
    const prepared = await prepare(operation)
    await requireApplyPermissions(transaction, prepared.plan)
    const applied = await execute(operation, prepared)
    if (applied !== undefined) return applied
    await lock.release()
    transaction.applied.clear()
    operation.report.note('another command has come first; planning again')
  }
  throw new ProjectError('other clients keep changing the project; run this command again when they have finished')
}

/** The namespace comes first, because it holds the lock and owns the images. */
export async function createNamespace({ transaction }: Operation, { state, manifests }: ProjectPlan): Promise<void> {
  const namespaces = manifests.filter(({ object }) => object.kind === NAMESPACES.kind)
  if (state.isNamespaceMissing) await applyAll(transaction, namespaces)
  // Another command has since deployed to the namespace that an earlier plan created, so a revert must keep it.
  else if (state.own.length > 0) transaction.changes.length = 0
}
