/** Plans one policy: which machines keep, lose or get a reboot lock, and the writes to each. Pure. */

import { createHash } from 'node:crypto'
import { REBOOT_LOCK_ANNOTATION } from '../../crds/keys/machines.ts'
import type { Machine } from '../../crds/machine/machine.ts'
import type { WindowState } from '../../crds/update-policy/reboot-windows.ts'
import type { UpdatePolicy } from '../../crds/update-policy/update-policy.ts'
import { hasActiveRequest } from '../../lib/domain/machines/drain-request.ts'
import { isMachineReady } from '../../lib/domain/machines/state.ts'
import { coversRelease, isAhead, releaseName } from '../../lib/domain/update/members.ts'
import { createDisruptionLimiter, findUnavailable, type Servers } from '../../lib/domain/update/reboot-limiter.ts'
import {
  type Grant,
  holderOf,
  type RebootLocks,
  rebootLocksOf,
  strategyOf,
  UPGRADE_IN_PROGRESS,
} from '../../lib/domain/update/reboot-locks.ts'
import type { Membership } from '../../lib/domain/update/reboot-membership.ts'
import { REBOOTING_PHASES } from '../../lib/domain/update/rebooting.ts'
import { type Release, releaseOf } from '../../lib/domain/update/release.ts'
import { computeProgress, type Member, type Progress } from '../../lib/domain/update/stages.ts'
import { planIdleChanges, planLockHolderChanges } from './changes.ts'
import { decideDirection, type Failure, type RolloutDirection } from './direction.ts'
import type { ListPods } from './drained-pods.ts'
import { type PolicyLimits, resolveLimits } from './limits.ts'
import type { Change } from './machine-change.ts'
import { type Desired, evaluateLock, isLockReleasable, isPostponed, type RebootLockState } from './reboot-lock.ts'
import { type Candidate, getUpdateForLock, resolveTarget, type UpdateTarget } from './target.ts'

export interface Rollout {
  readonly policy: Readonly<UpdatePolicy>
  readonly membership: Membership
  readonly limits: PolicyLimits
  readonly direction: RolloutDirection
  /** Undefined unless a staged rollout is in progress. */
  readonly progress: Progress | undefined
  readonly members: readonly Member[]
  readonly failures: readonly Failure[]
  readonly locks: RebootLocks
  readonly granted: readonly Grant[]
  readonly released: readonly RebootLockState[]
  /** Why the next machine has to wait. */
  readonly blocker: string | undefined
  readonly changes: readonly Change[]
}

interface Fleet {
  /** Including those of other policies. */
  readonly machines: readonly Readonly<Machine>[]
  readonly servers: Servers
  readonly listPods: ListPods
  readonly awaitsDns: PolicyLimits['awaitsDns']
  readonly isUpgrading: boolean
  readonly now: Date
}

export function planRollout(
  policy: Readonly<UpdatePolicy>,
  membership: Membership,
  { machines: allMachines, servers, listPods, awaitsDns, isUpgrading, now }: Fleet,
): Rollout {
  const { machines } = membership
  const limits = resolveLimits(policy, { now, listPods, awaitsDns })
  const failures = failuresOf(policy, machines, limits)
  const direction = decideDirection(policy, machines.length, failures)
  const locks = evaluateLocks(policy, machines, direction, limits, servers)
  const byMachine = new Map(locks.map((lock) => [lock.machine, lock]))
  const members = machines.map((machine): Candidate => {
    return { machine, holdsLock: byMachine.has(machine), ...resolveTarget(machine, policy, direction, limits) }
  })
  const release = releaseOf(policy)
  const isNew = policy.status?.release !== releaseName(release)
  const isStaged = release !== undefined && direction.mode === 'on' && strategyOf(policy) !== 'immediate'
  const inStages = members.filter(({ machine }) => !isAhead(machine, policy))
  const progress = isStaged ? computeProgress(policy, release, inStages, isNew, now) : undefined
  const released = locks.filter((lock) => isLockReleasable(lock, now))
  const remaining = settleLegacyLocks(releaseLocks(rebootLocksOf(policy), released), allMachines)
  const isSuspended = isUpgrading || policy.status?.upgradeLockID !== undefined
  const { granted, blocker } = isSuspended
    ? { granted: [], blocker: UPGRADE_IN_PROGRESS }
    : grantLocks({ policy, members, limits, progress, remaining, servers })
  return {
    policy,
    membership,
    limits,
    direction,
    progress,
    members,
    failures,
    granted,
    released,
    blocker,
    locks: {
      holders: [...remaining.holders, ...granted.map(({ holder }) => holder)].toSorted(),
      grants: [...remaining.grants, ...granted],
    },
    changes: [
      ...planLockHolderChanges(policy, locks, members, limits),
      ...planIdleChanges(policy, sortForDownload(members, release, servers), limits),
    ],
  }
}

function sortForDownload(members: readonly Candidate[], release: Release | undefined, servers: Servers): Candidate[] {
  const isBehind = ({ updateState }: Candidate) => updateState === 'behind'
  return [
    ...members.filter((member) => !isBehind(member)),
    ...sortForUpdate(members.filter(isBehind), release, servers),
  ]
}

function failuresOf(
  policy: Readonly<UpdatePolicy>,
  machines: readonly Readonly<Machine>[],
  limits: PolicyLimits,
): Failure[] {
  const release = releaseOf(policy)
  const grants = new Map(rebootLocksOf(policy).grants.map((grant) => [grant.machine, grant]))
  return machines.flatMap((machine): Failure[] => {
    const refusal = release && machine.status?.update?.rejected?.find((each) => coversRelease(each, release))
    if (refusal) return [{ machine, why: refusal.reason, isRefusal: refusal.source !== undefined }]
    const grant = grants.get(machine.metadata.name)
    const verdict = grant && evaluateLock(grant, machine, undefined, limits)
    return verdict?.is === 'failed' ? [{ machine, why: verdict.why }] : []
  })
}

/**
 * Locks whose reboot has not begun are rechecked, because other machines may have failed or the limits may have
 * changed.
 */
function evaluateLocks(
  policy: Readonly<UpdatePolicy>,
  machines: readonly Readonly<Machine>[],
  direction: RolloutDirection,
  limits: PolicyLimits,
  servers: Servers,
): RebootLockState[] {
  const byName = new Map(machines.map((machine) => [machine.metadata.name, machine]))
  const locks = rebootLocksOf(policy).grants.flatMap((grant): RebootLockState[] => {
    if (grant.machine === undefined) return []
    const machine = byName.get(grant.machine)
    const target = machine && resolveTarget(machine, policy, direction, limits)
    const objection = limits.globalHold?.message ?? (target && findRevocationReason(grant, target, direction))
    return [{ grant, machine, verdict: evaluateLock(grant, machine, objection, limits) }]
  })
  const checkCapacity = createCapacityCheck(policy, machines, locks, servers)
  return locks.map((lock) => (hasBegun(lock) || lock.machine === undefined ? lock : checkCapacity(lock, lock.machine)))
}

function hasBegun({ verdict }: RebootLockState): boolean {
  return verdict.is !== 'leaving' && verdict.is !== 'allowed'
}

/** A revoked lock frees its capacity only after the revocation completes. */
function createCapacityCheck(
  policy: Readonly<UpdatePolicy>,
  machines: readonly Readonly<Machine>[],
  locks: readonly RebootLockState[],
  servers: Servers,
): (lock: RebootLockState, machine: Readonly<Machine>) => RebootLockState {
  const { holders } = rebootLocksOf(policy)
  const without = (gone: readonly RebootLockState[]) => {
    const names = new Set(gone.map(({ grant }) => grant.holder))
    const staying = holders.filter((holder) => !names.has(holder))
    return createDisruptionLimiter(policy, machines, findUnavailable(machines, staying, holders), servers)
  }
  const waiting = locks.filter((lock) => !hasBegun(lock))
  const now = without(waiting)
  const soon = without([...waiting, ...locks.filter(({ verdict }) => verdict.is === 'withdrawn')])
  return (lock, machine) => {
    const why = soon.claim(machine)
    if (why !== undefined) return { ...lock, verdict: { is: 'withdrawn', why, isRetryFutile: false } }
    const isHeldUp = now.claim(machine) !== undefined && !machine.spec?.desiredUpdate?.allowReboot
    return isHeldUp ? { ...lock, verdict: { is: 'held up' } } : lock
  }
}

function findRevocationReason(grant: Grant, target: UpdateTarget, { halted }: RolloutDirection): string | undefined {
  if (getUpdateForLock(grant, target) !== undefined) return undefined
  return halted ?? (target.desired ? `it should run ${target.desired.version} now` : 'a reboot is no longer needed')
}

function releaseLocks({ holders, grants }: RebootLocks, ended: readonly RebootLockState[]): RebootLocks {
  const gone = new Set(ended.map(({ grant }) => grant.holder))
  return {
    holders: holders.filter((holder) => !gone.has(holder)),
    grants: grants.filter(({ holder }) => !gone.has(holder)),
  }
}

interface GrantInput extends Pick<Rollout, 'policy' | 'limits' | 'progress'> {
  readonly members: readonly Candidate[]
  readonly remaining: RebootLocks
  readonly servers: Servers
}

function grantLocks({
  policy,
  members,
  limits,
  progress,
  remaining,
  servers,
}: GrantInput): Pick<Rollout, 'granted' | 'blocker'> {
  const { now, windowState, globalHold } = limits
  if (globalHold || !windowState.isOpen) return { granted: [], blocker: undefined }
  if (isTooLate(windowState, policy.status?.turnSeconds, now))
    return { granted: [], blocker: 'the window closes before another machine would be back' }
  const machines = members.map(({ machine }) => machine)
  const room = createDisruptionLimiter(policy, machines, findUnavailable(machines, remaining.holders), servers)
  const taken: Member[] = members.filter(({ machine }) => remaining.holders.includes(holderOf(machine)))
  const granted: Grant[] = []
  let blocker: string | undefined
  for (const candidate of sortForUpdate(members.filter(isCandidate(remaining, now)), releaseOf(policy), servers)) {
    const isAdmitted = candidate.updateState === 'staged' && (progress?.admits(candidate, taken) ?? true)
    const desired = (isAdmitted ? candidate.desired : undefined) ?? candidate.reboot
    if (desired === undefined) continue
    const why = room.claim(candidate.machine)
    blocker ??= why && `${candidate.machine.metadata.name} waits: ${why}`
    if (why !== undefined) continue
    taken.push(candidate)
    granted.push(grantFor(candidate.machine, desired, limits, servers))
  }
  return { granted, blocker }
}

/** Estimates by the slowest recent reboot. An update that fits in no window may start in any. */
function isTooLate(
  opening: Extract<WindowState, { isOpen: true }>,
  lockSeconds: readonly number[] = [],
  now: Date,
): boolean {
  const { openedAt, closesAt } = opening
  if (openedAt === undefined || closesAt === undefined) return false
  const neededMs = Math.max(0, ...lockSeconds) * 1_000
  return closesAt.getTime() - now.getTime() < neededMs && closesAt.getTime() - openedAt.getTime() >= neededMs
}

function isCandidate({ holders }: RebootLocks, now: Date) {
  return ({ machine, updateState, reboot }: Candidate): boolean =>
    (updateState === 'staged' || reboot !== undefined) &&
    isMachineReady(machine) &&
    machine.status?.bootID !== undefined &&
    machine.metadata.annotations?.[REBOOT_LOCK_ANNOTATION] === undefined &&
    !isPostponed(machine, now) &&
    !hasActiveRequest(machine) &&
    !holders.includes(holderOf(machine))
}

function grantFor(
  machine: Readonly<Machine>,
  { version, sha256 }: Desired,
  { now, updateTimeoutMs }: PolicyLimits,
  servers: Servers,
): Grant {
  const { name } = machine.metadata
  return {
    holder: holderOf(machine),
    machine: name,
    ...(machine.status?.bootID !== undefined && { bootID: machine.status.bootID }),
    version,
    ...(sha256 !== undefined && { sha256 }),
    grantedAt: now.toISOString(),
    deadline: new Date(now.getTime() + updateTimeoutMs).toISOString(),
    ...(servers.machines.has(name) && { server: true }),
  }
}

/**
 * Releases the locks that machines took through locksmithctl or FleetLock, as locksmithd did after a boot. Drops the
 * lock of a machine that is Ready in a later boot, and records the boot in a lock that has none.
 */
function settleLegacyLocks(locks: RebootLocks, machines: readonly Readonly<Machine>[]): RebootLocks {
  if (locks.grants.every(({ machine }) => machine !== undefined)) return locks
  const byHolder = new Map(machines.map((machine) => [holderOf(machine), machine]))
  const released = new Set<string>()
  const grants = locks.grants.flatMap((grant) => {
    const machine = grant.machine === undefined ? byHolder.get(grant.holder) : undefined
    const { bootID, update } = machine?.status ?? {}
    if (machine === undefined || bootID === undefined) return grant
    if (grant.bootID === undefined) return { ...grant, bootID }
    if (grant.bootID === bootID || !isMachineReady(machine) || REBOOTING_PHASES.has(update?.phase)) return grant
    released.add(grant.holder)
    return []
  })
  return { holders: locks.holders.filter((holder) => !released.has(holder)), grants }
}

/**
 * The order in which machines are updated. Sorts by a hash of machine and release, so that the first machine varies.
 * API servers go last.
 */
export function sortForUpdate<T extends Pick<Member, 'machine'>>(
  members: readonly T[],
  release: Release | undefined,
  servers: Pick<Servers, 'machines'>,
): T[] {
  const draw = ({ machine: { metadata } }: T): string => {
    const hash = createHash('sha256').update(`${metadata.uid ?? metadata.name} ${releaseName(release)}`)
    return `${servers.machines.has(metadata.name) ? 1 : 0}${hash.digest('hex')}`
  }
  const drawn = members.map((member) => [draw(member), member] as const)
  return drawn.toSorted(([one], [other]) => (one < other ? -1 : 1)).map(([, member]) => member)
}
