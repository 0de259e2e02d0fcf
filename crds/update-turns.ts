/**
 * Whose turn it is to be down for an update, as `status.holders` and `status.grants` of an UpdatePolicy say it: locksmith's
 * semaphore, whose free count is what the policy allows less those who hold a turn. Pure. Write the answer with the
 * resourceVersion that it was worked out from: then no two can both have the last turn.
 */
import type { Machine } from './machine.ts'
import { maxUnavailableOf } from './max-unavailable.ts'
import { openingAt } from './reboot-windows.ts'
import type { UpdatePolicy } from './update-policy.ts'

type Status = NonNullable<UpdatePolicy['status']>
export type Grant = NonNullable<Status['grants']>[number]

/** To be written into the status. */
export interface Turns {
  /** Sorted. */
  readonly holders: string[]
  /** Of holders alone; not every one has told more than its name. */
  readonly grants: Grant[]
}

type Policy = Pick<Readonly<UpdatePolicy>, 'spec' | 'status'>

/** Ours for locksmith's: its best-effort asks for a turn wherever there is somebody to ask, as there always is here. */
export function strategyOf({ spec }: Pick<Readonly<UpdatePolicy>, 'spec'>): 'coordinated' | 'immediate' | 'off' {
  if (spec.strategy === 'off') return 'off'
  return spec.strategy === 'immediate' || spec.strategy === 'reboot' ? 'immediate' : 'coordinated'
}

export function turnsOf({ status }: Policy): Turns {
  const holders = new Set(status?.holders)
  return { holders: [...holders].sort(), grants: (status?.grants ?? []).filter(({ holder }) => holders.has(holder)) }
}

/** `machines`: how many the policy is about, of which a percentage is taken. */
export function mostTurns({ spec, status }: Policy, machines = status?.total ?? 0): number {
  return maxUnavailableOf(spec.maxUnavailable, machines)
}

/** Below 0 where there may be fewer than there are. */
export function freeTurns(policy: Policy, machines?: number): number {
  return mostTurns(policy, machines) - turnsOf(policy).holders.length
}

/** Why nobody gets a turn now, however many are free. */
export function whyClosed({ spec, status }: Policy, now: Date): string | undefined {
  if (spec.paused) return 'it is paused'
  if (status?.haltedReason !== undefined) return `it is halted: ${status.haltedReason}`
  const opening = openingAt(spec, now)
  if (opening.isOpen) return undefined
  return `no window is open${opening.opensAt ? ` before ${opening.opensAt.toISOString()}` : ''}`
}

/** Whoever has a turn cannot take another one. */
export function takeTurn(policy: Policy, grant: Grant, machines?: number): Turns | 'held already' | 'none free' {
  const { holders, grants } = turnsOf(policy)
  if (holders.includes(grant.holder)) return 'held already'
  if (freeTurns(policy, machines) <= 0) return 'none free'
  return { holders: [...holders, grant.holder].toSorted(), grants: [...grants, grant] }
}

/** Undefined where it holds none. */
export function returnTurn(policy: Policy, holder: string): Turns | undefined {
  const { holders, grants } = turnsOf(policy)
  if (!holders.includes(holder)) return undefined
  return {
    holders: holders.filter((each) => each !== holder),
    grants: grants.filter((grant) => grant.holder !== holder),
  }
}

/** As what a machine of the fleet holds its turn, through whichever door it asks and also where the controller asks for it. */
export function holderOf({ metadata, status }: Pick<Readonly<Machine>, 'metadata' | 'status'>): string {
  return status?.machineID ?? metadata.name
}

/**
 * Annotation of a Machine that is to reboot in its turn (`flotilla reboot`). Its value is the boot that is to end: a later one
 * is no longer meant, so nobody has to take it away. The update controller counts such a machine among those that wait for a
 * turn, whatever release it runs, and gives it `desiredUpdate` with `allowReboot` and the version that it has.
 */
export const REBOOT_REQUEST = 'flotilla.dev/reboot'

export function wantsReboot({ metadata, status }: Pick<Readonly<Machine>, 'metadata' | 'status'>): boolean {
  const meant = metadata.annotations?.[REBOOT_REQUEST]
  return meant !== undefined && meant === status?.bootID
}
