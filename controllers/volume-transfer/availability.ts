/** Delays the stop of a moving application while its other replicas cannot cover for it. Pure. */
import type { Pod } from '../../crds/kubernetes/index.ts'
import { isFinished, transferOperation } from '../../crds/machine/volume-transfer.ts'
import { isActive, isUnschedulable } from '../../lib/domain/workloads/pod-state.ts'
import { createBudget } from '../drain/budget.ts'
import { createLastReplicaGuard } from '../drain/last-replica.ts'
import { findMemberUids, findTransfer, type Members, type Observed, phaseAgeMs, type Transfer } from './observed.ts'
import { fail, report, type Step, WAIT } from './steps.ts'

/** How long a disruption budget or an unavailable replica may delay a move. */
export const DISRUPTION_TIMEOUT_MS = 300_000

/** Returns undefined if the application may stop. A restore or revert never waits, because it is a repair. */
export function awaitReplicas(members: Members, observed: Observed): Step | undefined {
  const [leader] = members
  const blocker = transferOperation(leader) === 'Move' ? findBlocker(members, observed) : undefined
  if (blocker === undefined) return undefined
  const message = `waiting to stop the application: ${blocker}`
  // The time spent copying does not count toward the timeout.
  if (!leader.status?.message) return report(leader, { message, phaseTime: observed.now.toISOString() })
  if (phaseAgeMs(leader, observed) > DISRUPTION_TIMEOUT_MS)
    return fail(leader, `the application could not be stopped: ${blocker}; try again when more replicas are ready`)
  return leader.status.message === message ? WAIT : report(leader, { message })
}

function findBlocker(members: Members, observed: Observed): string | undefined {
  const [leader] = members
  const memberUids = new Set(members.map(({ metadata }) => metadata.uid))
  const ahead = observed.transfers.filter(
    (other) => !memberUids.has(other.metadata.uid) && isAhead(other, leader, observed),
  )
  const stoppingUnits = new Set(ahead.flatMap(({ status }) => status?.units ?? []))
  const stoppingPods = new Set(listPods(ahead, observed))
  const lookups = observed.getBudgetLookups({
    unit: (unit) => (stoppingUnits.has(unit.metadata.name) ? { ...unit, status: {} } : unit),
    // Unlike a drain, a move also waits for a replica that has no machine.
    isLeaving: (pod) => stoppingPods.has(pod) || isUnschedulable(pod),
  })
  const units = (leader.status?.units ?? []).flatMap((name) => observed.getUnit(name) ?? [])
  if (units.length > 0) return createBudget(lookups, observed.now).claim(units)
  return createLastReplicaGuard(lookups).claim(listPods(members, observed))
}

/** Transfers that are still copying go in order of age, so that two never rely on each other's replica. */
function isAhead(other: Transfer, leader: Transfer, observed: Observed): boolean {
  if (other.status?.phase === undefined || isFinished(other)) return false
  const rank = ({ metadata }: Transfer): string => `${metadata.creationTimestamp} ${metadata.uid}`
  const otherLeader = findTransfer(findMemberUids(other, observed)?.[0], observed) ?? other
  return other.status.phase !== 'Copying' || rank(otherLeader) < rank(leader)
}

function listPods(transfers: readonly Transfer[], observed: Observed): Readonly<Pod>[] {
  return transfers.flatMap(({ spec }) => observed.listClaimPods(spec.claimName)).filter(isActive)
}
