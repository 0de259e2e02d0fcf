/**
 * Decides the next step of a VolumeTransfer. Pure.
 *
 * The leader of a group decides for all members, and the others copy its phase. Whether the group switches or fails is
 * therefore one conditional write, which neither a restart nor a stale cache can split.
 */

import { TRANSFER_FINALIZER } from '../../crds/keys/volumes.ts'
import { isFinished, VolumeTransfer } from '../../crds/machine/volume-transfer.ts'
import { admitClaim, buildFirstStatus } from './admit-claims.ts'
import { admitUnit } from './admit-unit.ts'
import { planClaims } from './claims.ts'
import { cleanUp } from './clean-up.ts'
import { findMemberUids, findTransfer, type Observed, type Transfer } from './observed.ts'
import { reportRecovery, withBaseline } from './recovery.ts'
import { fail, patch, report, type Step, WAIT } from './steps.ts'
import { reportSwitched } from './switchover.ts'
import { planUnit } from './units.ts'

/** Returns undefined for a finished transfer that needs no cleanup. */
export function plan(transfer: Transfer, observed: Observed): Step | undefined {
  if (isFinished(transfer)) return planFinished(transfer, observed)
  const { uid, finalizers = [], deletionTimestamp } = transfer.metadata
  if (!deletionTimestamp && !finalizers.includes(TRANSFER_FINALIZER))
    return patch(VolumeTransfer, transfer, { metadata: { finalizers: [...finalizers, TRANSFER_FINALIZER] } })

  const memberUids = findMemberUids(transfer, observed)
  const admit = transfer.spec.unitName ? admitUnit : admitClaim
  if (memberUids === undefined) return withBaseline(admit(transfer, observed), observed)
  if (transfer.spec.unitName) return planUnit(transfer, observed)
  const [leaderUid, ...followerUids] = memberUids
  if (leaderUid === uid) return lead(transfer, followerUids, observed)
  return follow(transfer, findTransfer(leaderUid, observed), observed)
}

function planFinished(transfer: Transfer, observed: Observed): Step | undefined {
  const cleanup = cleanUp(transfer, observed)
  return cleanup && cleanup.do !== 'wait' ? cleanup : (reportRecovery(transfer, observed) ?? cleanup)
}

function lead(leader: Transfer, followerUids: readonly string[], observed: Observed): Step {
  const phase = leader.status?.phase
  const followers = followerUids.flatMap((uid) => findTransfer(uid, observed) ?? []).filter((one) => !isFinished(one))
  if (followers.length < followerUids.length && phase !== 'Switching')
    return fail(leader, 'another transfer of its group was canceled')
  if (followers.some(({ status }) => status?.phase !== phase)) return WAIT
  return planClaims([leader, ...followers], observed)
}

function follow(follower: Transfer, leader: Transfer | undefined, observed: Observed): Step {
  if (leader?.status === undefined) return fail(follower, 'another transfer of its group was canceled')
  const { phase, message = '', memberMachines, members, baseline } = leader.status
  const machineName = memberMachines?.[follower.spec.claimName ?? ''] ?? leader.status.machineName
  if (phase === 'Failed') return fail(follower, message)
  if (phase === 'Succeeded') return reportSwitched(follower, observed)
  if (follower.status?.phase === undefined)
    return report(follower, { ...buildFirstStatus(follower, observed), machineName, members, baseline })
  return follower.status.phase === phase ? WAIT : report(follower, { phase })
}
