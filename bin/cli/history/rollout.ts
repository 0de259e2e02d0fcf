/** The rollout that follows an undo. */
import type { Pod } from '../../../crds/kubernetes/index.ts'
import type { UndoResult } from '../../../lib/client/history.ts'
import { DAEMON_SETS, DEPLOYMENTS, PODS, STATEFUL_SETS, UNITS } from '../../../lib/client/resources.ts'
import { CommandFailure } from '../../../lib/domain/operations/client/command-failure.ts'
import { deadlineAfter, follow } from '../../../lib/domain/operations/client/follow.ts'
import { formatReference, type Reference } from '../../../lib/domain/operations/client/reference.ts'
import { hasPods, isSameType, readPods } from '../../../lib/domain/operations/workloads/members.ts'
import {
  continuationOfRollout,
  explainFailure,
  waitUntilHealthy,
} from '../../../lib/domain/operations/workloads/wait.ts'
import { isOnLostMachine, isTerminal } from '../../../lib/domain/workloads/pod-state.ts'
import { STABILITY_PERIOD_MS } from '../../../lib/domain/workloads/startup.ts'
import type { Session } from '../client/session.ts'

export function startsRollout({ type }: Reference, { action, changes }: UndoResult): boolean {
  const hasRollouts = [DEPLOYMENTS, STATEFUL_SETS, DAEMON_SETS, UNITS].some((each) => isSameType(each, type))
  return hasRollouts && action === 'Updated' && changes.some(({ field }) => /^spec\.(?:template|content)/.test(field))
}

/** Rejects with the cause if the object fails, or at the timeout. */
export async function awaitRollout(
  session: Session,
  reference: Reference,
  { action }: UndoResult,
  timeoutMs: number,
): Promise<void> {
  const untilMs = deadlineAfter(timeoutMs)
  // A Unit restarts in place, which its recorded times may not show.
  const countsUptime = action === 'Unchanged' || !isSameType(reference.type, UNITS)
  const options = {
    untilMs,
    stableMs: STABILITY_PERIOD_MS,
    countsUptime,
    continuation: continuationOfRollout(reference),
  }
  const failure = await waitUntilHealthy(session, [reference], options)
  if (failure) throw new CommandFailure([await explainFailure(session, failure)])
  if (hasPods(reference.type)) await awaitReplacedPods(session, reference, untilMs)
}

/** A workload's status omits terminating pods, which still serve their open connections. */
async function awaitReplacedPods(session: Session, workload: Reference, untilMs: number): Promise<void> {
  const isStopping = (pod: Pod): boolean =>
    pod.metadata.deletionTimestamp !== undefined && !isTerminal(pod) && !isOnLostMachine(pod)
  await follow(session, {
    subject: formatReference(workload),
    read: async () => (await readPods(session, workload)).filter(isStopping),
    check: (stopping) => stopping.length === 0 || undefined,
    describe: () => '  waiting until the replaced pods have stopped',
    timeoutMs: untilMs - performance.now(),
    onTimeout: ([first]) => {
      const pod = formatReference({ ...workload, type: PODS, name: first?.metadata.name ?? '' })
      throw new Error(`timed out: ${pod} has not stopped; run "flotilla why ${pod}"`)
    },
  })
}
