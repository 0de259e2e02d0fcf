/** Handles a failed check of `flotilla expose`: reverts the changes to a site that worked, and reports what remains. */

import { CommandFailure } from '../../../lib/domain/operations/client/command-failure.ts'
import { describeFailure } from '../../../lib/domain/operations/client/failure.ts'
import { deadlineAfter } from '../../../lib/domain/operations/client/follow.ts'
import type { Change } from '../../../lib/domain/operations/rollout/change.ts'
import { createReverter } from '../../../lib/domain/operations/rollout/revert.ts'
import type { Session } from '../client/session.ts'
import type { NotServedError } from './expose-check.ts'
import { hasWorsened, type Reach } from './proxy-checks.ts'

export interface Exposure {
  /** As `flotilla why` takes it. */
  readonly ingress: string
  readonly changes: readonly Change[]
  /** Changes that make no proxy worse may be a repair, and are not reverted. */
  readonly reachBefore: Reach
}

/** Lets the revert outlast a failover of the servers. */
const REVERT_TIMEOUT_MS = 120_000

/** Returns the error that ends the command. Never rejects. */
export async function handleFailedCheck(session: Session, error: NotServedError, exposure: Exposure): Promise<Error> {
  const { ingress, changes, reachBefore } = exposure
  if (!hasWorsened(reachBefore, error.reach) || changes.length === 0) {
    const next = `correct the cause and run this command again, or run "flotilla why ${ingress}"`
    return new Error(`${error.message}\n  ${describeRemaining(changes)}; ${next}`)
  }
  session.out.note(describeFailure(error))
  session.out.note('reverting the changes, because the site was served before')
  const outcome = (await revert(session, changes))
    ? 'the changes were reverted; to apply them without the check, add --no-wait'
    : `some changes were not reverted, so the site may be down; run "flotilla why ${ingress}"`
  return new CommandFailure([`error: ${outcome}`])
}

function describeRemaining(changes: readonly Change[]): string {
  if (changes.length === 0) return 'nothing was changed'
  const isNew = changes.some(({ before }) => before === undefined)
  return isNew ? 'the new objects now exist, and were not deleted' : 'the changes remain in effect'
}

/** Whether every change was taken back. Prints the outcome for each object. */
async function revert(session: Session, changes: readonly Change[]): Promise<boolean> {
  // An interruption must not leave the outcome of a write unknown.
  const writeSession = { ...session, signal: new AbortController().signal }
  const writes = { writeSession, changes, options: {}, applied: new Map(), snapshots: [], deletions: [] }
  const reverter = createReverter({ ...writes, session }, [], deadlineAfter(REVERT_TIMEOUT_MS))
  await reverter.revert(() => true)
  const results = await reverter.finish()
  return results.every(({ outcome }) => outcome !== 'failed' && outcome !== 'kept')
}
