/** Determines the target release of each machine from the rollout's direction. Pure. */
import type { Machine } from '../../crds/machine/machine.ts'
import type { UpdatePolicy } from '../../crds/update-policy/update-policy.ts'
import { rollbackApproval } from '../../lib/domain/update/approvals.ts'
import {
  AWAITING_LOCK_PHASES,
  getRollbackState,
  getUpdateState,
  isAhead,
  type UpdateState,
} from '../../lib/domain/update/members.ts'
import { type Grant, isRebootOff, wantsReboot } from '../../lib/domain/update/reboot-locks.ts'
import { type Release, releaseOf } from '../../lib/domain/update/release.ts'
import type { Member } from '../../lib/domain/update/stages.ts'
import type { RolloutDirection } from './direction.ts'
import type { PolicyLimits } from './limits.ts'
import type { Desired } from './reboot-lock.ts'

export interface UpdateTarget {
  readonly updateState: UpdateState
  /** Undefined if the machine keeps its current release. */
  readonly desired: Desired | undefined
  /** The reboot is for package updates, which may change while the machine waits. */
  readonly isPackageUpdate: boolean
  /** The desired update for a manually requested reboot, independent of the release. */
  readonly reboot: Desired | undefined
}

export interface Candidate extends Member, UpdateTarget {}

export function resolveTarget(
  machine: Readonly<Machine>,
  policy: Readonly<UpdatePolicy>,
  direction: Pick<RolloutDirection, 'mode'>,
  limits: PolicyLimits,
): UpdateTarget {
  const { version, phase } = machine.status?.update ?? {}
  const isRequested =
    version !== undefined && wantsReboot(machine) && phase !== undefined && AWAITING_LOCK_PHASES.has(phase)
  const reboot = isRequested ? { version, policy: policy.metadata.name } : undefined
  const isPackageUpdate = releaseOf(policy) === undefined
  const { updateState, desired } = resolveReleaseTarget(machine, policy, direction, limits)
  const isManual = updateState === 'staged' && isRebootOff(machine) && !isRequested
  return { updateState: isManual ? 'manual' : updateState, desired, isPackageUpdate, reboot }
}

/** Returns the desired update for this reboot lock, or undefined if the reboot is no longer needed. */
export function getUpdateForLock(
  { version }: Pick<Grant, 'version'>,
  { updateState, desired, isPackageUpdate, reboot }: UpdateTarget,
): Desired | undefined {
  if (updateState === 'staged' && (isPackageUpdate || desired?.version === version)) return desired
  return reboot?.version === version ? reboot : undefined
}

function resolveReleaseTarget(
  machine: Readonly<Machine>,
  owner: Readonly<UpdatePolicy>,
  { mode }: Pick<RolloutDirection, 'mode'>,
  limits: PolicyLimits,
): Pick<UpdateTarget, 'updateState' | 'desired'> {
  if (isAhead(machine, owner)) return { updateState: 'there', desired: undefined }
  const policy = owner.metadata.name
  const release = releaseOf(owner)
  const updateState = getUpdateState(machine, release)
  if (release === undefined) {
    const { staged } = machine.status?.update ?? {}
    return {
      updateState,
      desired: updateState === 'staged' && staged ? { version: staged.version, policy } : undefined,
    }
  }
  const desired = { ...release, policy }
  if (mode === 'on') return { updateState, desired }
  const isRollbackRequested = owner.spec.approvals?.includes(rollbackApproval(release.version)) ?? false
  if (mode === 'back' && (isRollbackRequested || isOnProbation(machine, limits)))
    return resolveRollbackTarget(machine, release, policy)
  return { updateState, desired: updateState === 'there' ? desired : undefined }
}

function resolveRollbackTarget(
  machine: Readonly<Machine>,
  release: Release,
  policy: string,
): Pick<UpdateTarget, 'updateState' | 'desired'> {
  const updateState = getRollbackState(machine, release)
  const previous = machine.status?.updateSlots?.find(({ booted }) => !booted)?.version ?? 'previous'
  return { updateState, desired: updateState === 'there' ? undefined : { version: previous, rollback: true, policy } }
}

function isOnProbation({ status }: Readonly<Machine>, { now, probationMs }: PolicyLimits): boolean {
  return now.getTime() - Date.parse(status?.update?.since ?? '') < probationMs
}
