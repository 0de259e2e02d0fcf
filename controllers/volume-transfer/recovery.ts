/** Reports in the condition Available whether the application has returned after its transfer. Pure. */
import type { Condition } from '../../crds/kind/metadata.ts'
import {
  AVAILABLE,
  type AvailabilityReason,
  affects,
  findAvailability,
  type TransferStatus,
  transferOperation,
  transferTarget,
  wasUnnecessary,
} from '../../crds/machine/volume-transfer.ts'
import { findLastDelivery } from '../../lib/domain/data-copies/deliveries.ts'
import { judgeStartup } from '../../lib/domain/workloads/startup.ts'
import {
  countAvailable,
  describeUnavailable,
  listClaimReplicas,
  listUnitReplicas,
  type Replica,
} from '../../lib/domain/workloads/volume-replicas.ts'
import { findTransfer, hasReadyMachine, type Observed, phaseAgeMs, type Transfer } from './observed.ts'
import { report, type Step, WAIT } from './steps.ts'

interface Verdict extends Pick<Condition, 'status' | 'message'> {
  readonly reason: AvailabilityReason
}

/** A stopped pod that has no replacement after this time was scaled down or deleted. */
const REPLACEMENT_TIMEOUT_MS = 30_000
const MAX_NAMED_REPLICAS = 10

/** Adds the state of the application to a step that admits a transfer. */
export function withBaseline(step: Step, observed: Observed): Step {
  if (step.do !== 'report' || step.status.phase === undefined || step.status.phase === 'Failed') return step
  const admitted = { ...step.transfer, status: step.status }
  const inherited = findInheritedBaseline(admitted, observed)
  if (inherited) return report(step.transfer, { ...step.status, baseline: inherited })
  const replicas = listReplicas(admitted, observed)
  // A pod keeps its last status for a while after its machine was lost.
  const reachable = replicas.filter(({ machineName }) => hasReadyMachine(machineName, observed))
  const baseline = { replicas: replicas.length, availableReplicas: countAvailable(reachable) }
  return report(step.transfer, { ...step.status, baseline })
}

/** A repeated move must bring back what the first one has stopped, unless the user has since removed the workload. */
function findInheritedBaseline(transfer: Transfer, observed: Observed): TransferStatus['baseline'] {
  const first = findRepeatedMove(transfer, observed)
  const isAwaited = first !== undefined && isRecovering(first) && findAvailability(first)?.reason !== 'ReplicasMissing'
  return isAwaited ? first.status?.baseline : undefined
}

/** For a move that had nothing to do: the move that brought the data there. */
function findRepeatedMove(transfer: Transfer, { transfers }: Observed): Transfer | undefined {
  if (!wasUnnecessary(transfer)) return undefined
  const last = findLastDelivery(transfers.filter((other) => affects(transferTarget(transfer), other)))
  return last && transferOperation(last) === 'Move' ? last : undefined
}

/** The condition is final once it is true, because a later outage has another cause. */
export function isRecovering(transfer: Transfer): boolean {
  return transfer.status?.phase === 'Succeeded' && findAvailability(transfer)?.status !== 'True'
}

/** Returns undefined if only a change of a pod or Unit can change the condition. */
export function reportRecovery(transfer: Transfer, observed: Observed): Step | undefined {
  if (!isRecovering(transfer)) return undefined
  const stored = findAvailability(transfer)
  const verdict = assessRecovery(transfer, observed)
  if (stored?.reason === verdict.reason && stored.message === verdict.message) {
    const hasDeadline = verdict.reason === 'Stabilizing' || phaseAgeMs(transfer, observed) <= REPLACEMENT_TIMEOUT_MS
    return hasDeadline ? WAIT : undefined
  }
  // Another message while stabilizing means another restart, with which the period starts over.
  const isContinued = stored?.status === verdict.status && verdict.reason !== 'Stabilizing'
  const lastTransitionTime = isContinued ? stored.lastTransitionTime : observed.now.toISOString()
  return report(transfer, { conditions: [{ type: AVAILABLE, ...verdict, lastTransitionTime }] })
}

function assessRecovery(transfer: Transfer, observed: Observed): Verdict {
  const replicas = listReplicas(transfer, observed)
  const before = transfer.status?.baseline ?? { replicas: 0, availableReplicas: 0 }
  const wasDown = before.availableReplicas === 0
  const required = wasDown ? Math.max(before.replicas, replicas.length) : before.availableReplicas
  if (required === 0) return { status: 'True', reason: 'NoWorkload', message: 'no running workload uses the data' }
  if (countAvailable(replicas) >= required) return assessStability(transfer, replicas, observed)

  const unavailable = replicas.filter(({ isAvailable }) => !isAvailable)
  const problems = unavailable.slice(0, MAX_NAMED_REPLICAS).map(describeUnavailable)
  if (replicas.length < required)
    problems.push(`${replicas.length} of ${required} replicas exist; run: flotilla status`)
  const message = problems.join('\n')
  if (unavailable.length === 0) {
    const isOverdue = phaseAgeMs(transfer, observed) > REPLACEMENT_TIMEOUT_MS
    return { status: 'False', reason: isOverdue ? 'ReplicasMissing' : 'Starting', message }
  }
  const failed = unavailable.filter(({ hasFailed }) => hasFailed).length
  // An application that was down may have a fault that no data repairs, so one failed attempt is enough.
  const hasFailed = wasDown
    ? unavailable.every(({ hasFailedToStart }) => hasFailedToStart)
    : failed > 0 && replicas.length - failed < required
  return { status: 'False', reason: hasFailed ? 'StartFailed' : 'Starting', message }
}

/** The stored condition is the memory of the judgment, so that a new leader continues it. */
function assessStability(transfer: Transfer, replicas: readonly Replica[], { now }: Observed): Verdict {
  const runs = replicas.filter(({ isAvailable }) => isAvailable).map(({ run }) => run)
  const restarts = runs.reduce((sum, run) => sum + (run.hasCrashed ? run.restarts : 0), 0)
  const afterRestarts = restarts === 0 ? '' : ` after ${restarts} ${restarts === 1 ? 'restart' : 'restarts'}`
  const message = `checking that the application stays available${afterRestarts}`

  const stored = findAvailability(transfer)
  const nowMs = now.getTime()
  const storedMs = stored?.message === message ? Date.parse(stored.lastTransitionTime) : nowMs
  // A time in the future, from a leader whose clock is ahead, must not block the transfer.
  const memory = { metSinceMs: nowMs - Math.abs(nowMs - storedMs) }
  const { state } = judgeStartup(runs, { condition: 'healthy', replicas: 0, mustObserve: true }, { nowMs, memory })
  return state === 'met'
    ? { status: 'True', reason: 'Recovered', message: 'the application is available' }
    : { status: 'Unknown', reason: 'Stabilizing', message }
}

/** The pods or Units that use the data of any member, and are meant to keep running. */
function listReplicas(requested: Transfer, observed: Observed): Replica[] {
  const transfer = findRepeatedMove(requested, observed) ?? requested
  const { spec, status } = transfer
  if (spec.unitName) {
    const names = status?.units ?? [spec.unitName]
    const replicas = names.flatMap((name) => listUnitReplicas(observed.getUnit(name), observed.listUnits()))
    return [...new Map(replicas.map((replica) => [replica.name, replica])).values()]
  }
  const members = status?.members?.flatMap((uid) => findTransfer(uid, observed) ?? []) ?? [transfer]
  const claimNames = members.map((member) => member.spec.claimName ?? '')
  const pods = new Set(claimNames.flatMap((name) => observed.listClaimPods(name)))
  return listClaimReplicas(claimNames, [...pods])
}
