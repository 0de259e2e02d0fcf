/** The frame of an apply or a rollback: one transaction, and the project's lock from the first write to the end. */

import { NAMESPACES } from '../../../lib/client/resources.ts'
import type { Manifest } from '../../../lib/domain/manifests/manifest-text.ts'
import { type ApplyCommandOptions, isDryRun } from '../../../lib/domain/operations/apply/apply.ts'
import { deadlineAfter } from '../../../lib/domain/operations/client/follow.ts'
import { runTransaction } from '../../../lib/domain/operations/rollout/apply-and-wait.ts'
import { applyAll, type Transaction } from '../../../lib/domain/operations/rollout/transaction.ts'
import type { Session } from '../../cli/client/session.ts'
import { withInterruption } from '../../cli/terminal/io.ts'
import { ProjectLock } from '../lock.ts'
import type { ComposeOptions } from '../options.ts'
import { createReporter, type Reporter } from '../report.ts'
import { requireApplyPermissions } from './permissions.ts'
import type { ProjectPlan } from './plan.ts'
import { hasSameObjects, readProjectState } from './state.ts'

export type DeployOptions = Omit<ApplyCommandOptions, 'filename'> & ComposeOptions

export interface Operation {
  readonly projectName: string
  readonly options: DeployOptions
  readonly transaction: Transaction<Session>
  readonly lock: ProjectLock
  readonly report: Reporter
}

export interface OperationSettings {
  readonly projectName: string
  readonly options: DeployOptions
  /** The next step after a failure. */
  readonly remedy: string
}

interface Planned {
  readonly plan: ProjectPlan
  readonly isChanging: boolean
}

/** `work` returns the manifests that it has applied. The lock also covers the revert of `--atomic`. */
export async function runOperation(
  session: Session,
  { projectName, options, remedy }: OperationSettings,
  work: (operation: Operation) => Promise<readonly Manifest[]>,
): Promise<void> {
  const report = createReporter(session, options)
  const lock = new ProjectLock(session, projectName, report)
  // -n names the project, whose namespace may be spelled differently.
  const { namespace: _name, ...applyOptions } = { ...options, filename: [] }
  try {
    await withInterruption(session.io, (interrupted) =>
      runTransaction(lock.session, applyOptions, {
        interrupted,
        run: (transaction) => work({ projectName, options, transaction, lock, report }),
        remedy,
        revoked: lock.lost,
      }),
    )
  } finally {
    await lock.release()
  }
}

/**
 * Returns a plan that no other command can invalidate. Taking the lock is a write, so it happens only once a plan has
 * passed its checks and changes something. If another command came first, `prepare` runs again.
 */
export async function lockAndPrepare<T extends Planned>(operation: Operation, prepare: () => Promise<T>): Promise<T> {
  const { projectName, options, transaction, lock } = operation
  const { session, timeoutMs } = transaction
  const prepareAndAuthorize = async (): Promise<T> => {
    const prepared = await prepare()
    await requireApplyPermissions(transaction, prepared.plan)
    return prepared
  }
  if (isDryRun(options.dryRun)) return await prepareAndAuthorize()
  for (;;) {
    await lock.waitUntilFree(session.signal, options.timeout === undefined ? undefined : deadlineAfter(timeoutMs))
    const prepared = await prepareAndAuthorize()
    if (!prepared.isChanging) return prepared
    const { state, manifests } = prepared.plan
    // The namespace holds the lock and owns the images.
    const namespaces = manifests.filter(({ object }) => object.kind === NAMESPACES.kind)
    if (state.isNamespaceMissing) await applyAll(transaction, namespaces)
    const outcome = await lock.tryAcquire(session.signal)
    if (outcome === 'busy') continue
    if (hasSameObjects(state, await readProjectState(session, projectName))) return prepared
    if (outcome === 'acquired') return await prepareAndAuthorize()
  }
}
