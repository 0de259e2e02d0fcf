/** Plans the writes to a policy's Machines, with and without a reboot lock. Pure. */

import { REBOOT_LOCK_ANNOTATION } from '../../crds/keys/machines.ts'
import type { Machine } from '../../crds/machine/machine.ts'
import type { UpdatePolicy } from '../../crds/update-policy/update-policy.ts'
import { REBOOTING_PHASES } from '../../lib/domain/update/rebooting.ts'
import { releaseOf } from '../../lib/domain/update/release.ts'
import type { PolicyLimits } from './limits.ts'
import { buildChange, type Change } from './machine-change.ts'
import {
  beginLock,
  clearBlockedReboot,
  type Desired,
  followDrainedPods,
  hasAcknowledged,
  type MachinePatch,
  type RebootLockState,
  restoreMachine,
  revokeLock,
} from './reboot-lock.ts'
import { type Candidate, getUpdateForLock } from './target.ts'

type Policy = Readonly<UpdatePolicy>

export function planLockHolderChanges(
  policy: Policy,
  locks: readonly RebootLockState[],
  members: readonly Candidate[],
  limits: PolicyLimits,
): Change[] {
  const targets = new Map(members.map((member) => [member.machine, member]))
  return locks.flatMap((lock) => {
    const target = lock.machine && targets.get(lock.machine)
    return (target && planLockHolderChange(policy, lock, target, limits)) ?? []
  })
}

function planLockHolderChange(
  policy: Policy,
  { grant, verdict }: RebootLockState,
  member: Candidate,
  limits: PolicyLimits,
): Change | undefined {
  const { machine } = member
  const desired = getUpdateForLock(grant, member)
  switch (verdict.is) {
    case 'leaving':
      return buildChange(machine, desired, beginLock(machine, limits), 'reboot lock granted')
    case 'allowed': {
      const { bootID = '' } = grant
      const until = verdict.until.toISOString()
      const allowed = desired && { ...desired, allowReboot: true, bootID, until }
      const change = buildChange(machine, allowed, followDrainedPods(grant, machine, limits), 'it may reboot')
      return change && { ...change, lock: { policy: policy.metadata.name, holder: grant.holder, bootID } }
    }
    case 'withdrawn': {
      const change = planRevocation(policy, member, verdict.why, limits, revokeLock(machine, limits, verdict))
      const event = { type: 'Warning', reason: 'UpdateTurnWithdrawn', message: verdict.why } as const
      return change && { ...change, event }
    }
    case 'over':
      return buildChange(machine, atRest(policy, member), restoreMachine(machine), verdict.why)
    case 'under way':
    case 'failed': {
      const marks = followDrainedPods(grant, machine, limits)
      return buildChange(machine, machine.spec?.desiredUpdate, marks, 'its drained pods are tracked')
    }
    default:
      return undefined
  }
}

/** First revokes the permission to reboot, then uncordons the machine once its agent has acknowledged that. */
function planRevocation(
  policy: Policy,
  member: Candidate,
  why: string,
  limits: PolicyLimits,
  marks: MachinePatch | undefined,
): Change | undefined {
  const { machine } = member
  const current = machine.spec?.desiredUpdate
  if (!hasAcknowledged(machine, limits.now))
    return buildChange(machine, current && { ...current, allowReboot: false }, undefined, why)
  return buildChange(machine, atRest(policy, member), marks, why)
}

/** For package updates, `desiredUpdate` is set only while the machine holds a reboot lock. */
function atRest(policy: Policy, { desired }: Pick<Candidate, 'desired'>): Desired | undefined {
  return releaseOf(policy) === undefined ? undefined : desired
}

/** `members` must be in download order. */
export function planIdleChanges(policy: Policy, members: readonly Candidate[], limits: PolicyLimits): Change[] {
  const idleMembers = members.filter(
    ({ machine, holdsLock }) => !holdsLock && !REBOOTING_PHASES.has(machine.status?.update?.phase),
  )
  let fetching = members.filter((member) => member.updateState === 'behind' && hasDesiredUpdate(member)).length
  return idleMembers.flatMap((member) => {
    const { machine, updateState } = member
    // The reboot lock was revoked manually.
    if (
      machine.metadata.annotations?.[REBOOT_LOCK_ANNOTATION] !== undefined ||
      machine.spec?.desiredUpdate?.until !== undefined
    )
      return planRevocation(policy, member, 'it holds no reboot lock', limits, restoreMachine(machine)) ?? []
    if (limits.globalHold && limits.globalHold.reason !== 'Off') return []
    const isFetch = updateState === 'behind' && !hasDesiredUpdate(member) && member.desired?.rollback !== true
    if (isFetch && fetching >= limits.maxDownloads) return []
    if (isFetch) fetching++
    return buildChange(machine, atRest(policy, member), clearBlockedReboot(machine), reasonFor(member)) ?? []
  })
}

function hasDesiredUpdate({ machine, desired }: Candidate): boolean {
  const current: Readonly<Desired> | undefined = (machine as Readonly<Machine>).spec?.desiredUpdate
  return current !== undefined && current.version === desired?.version && current.sha256 === desired.sha256
}

function reasonFor({ desired }: Candidate): string {
  return desired === undefined ? 'it keeps its current release' : `it should run ${desired.version}`
}
