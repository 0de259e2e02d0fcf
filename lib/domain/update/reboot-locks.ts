/**
 * Reboot locks, stored in `status.holders` and `status.grants` of an UpdatePolicy. They form a semaphore like
 * locksmith's, whose free count is the policy's limit minus the holders. Pure. Callers must write the result with the
 * resourceVersion that it was computed from, so that two machines cannot both take the last lock.
 */

import { REBOOT_REQUEST, REBOOT_STRATEGY_LABEL } from '../../../crds/keys/machines.ts'
import type { Machine } from '../../../crds/machine/machine.ts'
import { evaluateWindows } from '../../../crds/update-policy/reboot-windows.ts'
import type { UpdatePolicy } from '../../../crds/update-policy/update-policy.ts'
import { maxUnavailableOf } from '../workloads/max-unavailable.ts'

type Status = NonNullable<UpdatePolicy['status']>
export type Grant = NonNullable<Status['grants']>[number]

/** The status fields that store the locks. */
export interface RebootLocks {
  /** Sorted. */
  readonly holders: string[]
  /** Only for current holders. A holder that supplied just its name has no grant. */
  readonly grants: Grant[]
}

type Policy = Pick<Readonly<UpdatePolicy>, 'spec' | 'status'>

/**
 * Normalizes locksmith's names. Its best-effort takes a lock whenever a lock service exists, which is always the case
 * here.
 */
export function strategyOf({ spec }: Pick<Readonly<UpdatePolicy>, 'spec'>): 'coordinated' | 'immediate' | 'off' {
  if (spec.strategy === 'off') return 'off'
  return spec.strategy === 'immediate' || spec.strategy === 'reboot' ? 'immediate' : 'coordinated'
}

export function rebootLocksOf({ status }: Policy): RebootLocks {
  const holders = new Set(status?.holders)
  return { holders: [...holders].sort(), grants: (status?.grants ?? []).filter(({ holder }) => holders.has(holder)) }
}

/** `machines` is the number of machines in the policy, to which a percentage applies. */
export function maxRebootLocks({ spec, status }: Policy, machines = status?.total ?? 0): number {
  return maxUnavailableOf(spec.maxUnavailable, machines)
}

/** Negative if more locks are held than the limit allows. */
export function freeRebootLocks(policy: Policy, machines?: number): number {
  return maxRebootLocks(policy, machines) - rebootLocksOf(policy).holders.length
}

export const UPGRADE_IN_PROGRESS = 'Flotilla is being upgraded'

/** Returns why no lock can be granted now, even if some are free. */
export function explainLocksSuspended({ spec, status }: Policy, now: Date): string | undefined {
  if (spec.paused) return 'the policy is paused'
  if (status?.upgradeLockID !== undefined) return UPGRADE_IN_PROGRESS
  if (status?.haltedReason !== undefined) return `the rollout is halted: ${status.haltedReason}`
  const opening = evaluateWindows(spec, now)
  if (opening.isOpen) return undefined
  return `no window is open${opening.opensAt ? ` before ${opening.opensAt.toISOString()}` : ''}`
}

export function acquireRebootLock(
  policy: Policy,
  grant: Grant,
  machines?: number,
): RebootLocks | 'held already' | 'none free' {
  const { holders, grants } = rebootLocksOf(policy)
  if (holders.includes(grant.holder)) return 'held already'
  if (freeRebootLocks(policy, machines) <= 0) return 'none free'
  return { holders: [...holders, grant.holder].toSorted(), grants: [...grants, grant] }
}

/** Returns undefined if `holder` holds no lock. */
export function releaseRebootLock(policy: Policy, holder: string): RebootLocks | undefined {
  const { holders, grants } = rebootLocksOf(policy)
  if (!holders.includes(holder)) return undefined
  return {
    holders: holders.filter((each) => each !== holder),
    grants: grants.filter((grant) => grant.holder !== holder),
  }
}

/** The name under which a machine holds its lock, regardless of the API used or whether the controller acquires it. */
export function holderOf({ metadata, status }: Pick<Readonly<Machine>, 'metadata' | 'status'>): string {
  return status?.machineID ?? metadata.name
}

export function wantsReboot({ metadata, status }: Pick<Readonly<Machine>, 'metadata' | 'status'>): boolean {
  const requestedBootId = metadata.annotations?.[REBOOT_REQUEST]
  return requestedBootId !== undefined && requestedBootId === status?.bootID
}

/** The machine stages releases, but reboots only on request. */
export function isRebootOff({ metadata }: Pick<Readonly<Machine>, 'metadata'>): boolean {
  return metadata.labels?.[REBOOT_STRATEGY_LABEL] === 'off'
}
