/** Decides which units leave a machine that is Ready, but cannot write to its disk. Pure. */

import { findDrainGroups } from '../../../crds/machine/drain.ts'
import { heldBy } from '../../../crds/machine/volume-directories.ts'
import type { Unit } from '../../../crds/unit/unit.ts'
import { findAwaitedTrigger } from '../../../crds/unit/unit-conditions.ts'
import { hasDurableState } from '../../../lib/domain/backups/state-directories.ts'
import { isExitedOrSkipped, isSettled } from '../../../lib/domain/workloads/unit-state.ts'

export interface UnitRemedy {
  readonly unit: Readonly<Unit>
  /** An exclusive unit is only unbound. Its machine renews the lease, so only the agent can confirm that it stopped. */
  readonly keepsHolder: boolean
}

/** `units` are bound to the machine or held by it. Units that MachineOf ties together follow their target. */
export function planUnits(machine: string, units: readonly Readonly<Unit>[]): UnitRemedy[] {
  const stuck = findDrainGroups(machine, units)
    .filter(({ blockedReason, units: [target] }) => blockedReason === undefined && target && isStuck(target))
    .filter((group) => !group.units.some((unit) => hasDurableState(unit) || heldBy(unit)))
    .flatMap((group) => group.units)
  const unreleased = units.filter((unit) => isAwaitingRelease(unit, machine) && !isExclusive(unit))
  return [...stuck, ...unreleased].map((unit) => ({ unit, keepsHolder: isExclusive(unit) }))
}

/** The unit is down, or has a new generation, which the agent cannot install. */
function isStuck(unit: Readonly<Unit>): boolean {
  const { activeState, subState } = unit.status?.systemd ?? {}
  // A one-shot service is activating for as long as it runs.
  const isStarting = activeState === 'activating' && subState !== 'auto-restart'
  const isIdle = isExitedOrSkipped(unit) || findAwaitedTrigger(unit.status) !== undefined
  return !isSettled(unit) && !isStarting && !isIdle
}

/** A drain or a restore has taken the unit off the machine, and it leaves no current state there. */
function isAwaitingRelease(unit: Readonly<Unit>, machine: string): boolean {
  const hasStateHere = hasDurableState(unit) && (unit.status?.state?.machineName ?? machine) === machine
  return unit.status?.machineName === machine && unit.spec.machineName !== machine && !hasStateHere
}

export function isExclusive({ spec, status }: Readonly<Unit>): boolean {
  return spec.failover === 'exclusive' || status?.fencingToken !== undefined
}
