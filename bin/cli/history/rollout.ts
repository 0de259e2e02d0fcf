/** The rollout that follows an undo. */
import type { Pod } from '../../../crds/kubernetes/index.ts'
import type { UndoResult } from '../../../lib/client/history.ts'
import { DAEMON_SETS, DEPLOYMENTS, PODS, STATEFUL_SETS, UNITS } from '../../../lib/client/resources.ts'
import { isOnLostMachine, isTerminal } from '../../../lib/domain/workloads/pod-state.ts'
import { sleep, systemClock } from '../../../lib/time/clock.ts'
import { formatReference, type Reference } from '../client/reference.ts'
import { retryTransient } from '../client/retry.ts'
import type { Session } from '../client/session.ts'
import { CommandFailure } from '../terminal/failure.ts'
import { hasPods, isSameType, readMembers } from '../workloads/members.ts'
import { deadlineAfter, explainFailure, waitUntilHealthy } from '../workloads/wait.ts'

const POLL_MS = 200

export function startsRollout({ type }: Reference, { action, changes }: UndoResult): boolean {
  const hasRollouts = [DEPLOYMENTS, STATEFUL_SETS, DAEMON_SETS, UNITS].some((each) => isSameType(each, type))
  return hasRollouts && action === 'Updated' && changes.some(({ field }) => /^spec\.(?:template|content)/.test(field))
}

/** Rejects with the cause if the object fails, or at the timeout. */
export async function awaitRollout(session: Session, reference: Reference, timeoutMs: number): Promise<void> {
  const untilMs = deadlineAfter(timeoutMs)
  const failure = await waitUntilHealthy(session, [reference], { untilMs, stableMs: 0 })
  if (failure) throw new CommandFailure([await explainFailure(session, failure)])
  if (hasPods(reference.type)) await awaitReplacedPods(session, reference, untilMs)
}

/** A workload's status omits terminating pods, which still serve their open connections. */
async function awaitReplacedPods(session: Session, workload: Reference, untilMs: number): Promise<void> {
  const { out, signal } = session
  for (let checks = 0; ; checks++) {
    const pods = (await retryTransient(signal, () => readMembers(session, workload), { untilMs })) as Pod[]
    const stopping = pods.find((pod) => pod.metadata.deletionTimestamp && !isTerminal(pod) && !isOnLostMachine(pod))
    if (stopping === undefined) return
    const pod = formatReference({ ...workload, type: PODS, name: stopping.metadata.name })
    if (performance.now() >= untilMs) throw new Error(`timed out: ${pod} has not stopped; run "flotilla why ${pod}"`)
    if (checks === 0) out.note('  waiting until the replaced pods have stopped')
    await sleep(systemClock, POLL_MS, signal)
    signal.throwIfAborted()
  }
}
