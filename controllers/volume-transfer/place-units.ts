/** Finds another machine on which Units can run with the state that a transfer brings. Pure. */
import { isMirror } from '../../crds/machine/mirror.ts'
import type { Unit } from '../../crds/unit/unit.ts'
import { isGlobal } from '../../crds/unit/unit-set.ts'
import { homeOfUnit } from '../../lib/domain/data-copies/movable.ts'
import { getPlacementRequest } from '../scheduler/rules/placement-request.ts'
import { buildCluster, diagnoseIn } from '../scheduler/simulate.ts'
import { chooseMachine, type Placement, type Refusal } from './choose-machine.ts'
import type { Observed } from './observed.ts'
import { findSharedState, findTiedUnits, type Units } from './unit-groups.ts'

interface Destination {
  readonly requested: string | undefined
  /** The state is already there under its own name, so no other unit loses a directory. */
  readonly isInPlace?: boolean
}

/** `units` are those that the transfer holds, including `unit`. */
export function placeUnits(
  unit: Readonly<Unit>,
  units: Units,
  { requested, isInPlace }: Destination,
  observed: Observed,
): Placement {
  const home = homeOfUnit(unit)
  if (isMirror(unit)) return { refusal: `the unit is defined by a file on ${home}, and cannot leave it` }
  if (isGlobal(unit.spec)) return { refusal: 'an instance of a Global unit cannot leave its machine' }

  const tied = findTiedUnits(unit, observed)
  const unsuitable = findUnsuitableMachines(unit, [...new Set([...tied, ...units])], observed)
  const check = (machine: string): Refusal | undefined =>
    unsuitable.get(machine) ?? (isInPlace ? undefined : findSharedState(units, machine, observed))
  const workloads = units.map(asUnbound)
  // Units that have lost their machine are restored one at a time, and the others follow the first.
  return chooseMachine({ requested, excluded: home, preferred: tied.map(homeOfUnit), workloads, check }, observed)
}

/** Without its status, the unit is not tied to the machine that its state is about to leave. */
function asUnbound(unit: Readonly<Unit>): Unit {
  return { ...unit, spec: { ...unit.spec, desiredState: 'launched', machineName: '' }, status: {} }
}

function findUnsuitableMachines(unit: Readonly<Unit>, units: Units, observed: Observed): Map<string, Refusal> {
  const names = new Set(units.map(({ metadata }) => metadata.name))
  const others = observed.listScheduled().filter(({ metadata }) => !names.has(metadata.name))
  const unbound = units.map(asUnbound)
  const cluster = buildCluster({ machines: observed.machines, units: [...others, ...unbound], now: observed.now })
  const request = getPlacementRequest(unbound[units.indexOf(unit)] ?? unit)
  const unsuitable = new Map<string, Refusal>()
  for (const { machine, refusals } of diagnoseIn(cluster, request, unbound.map(getPlacementRequest)).machines) {
    const [first] = refusals
    if (first) unsuitable.set(machine, { refusal: `${machine} is unsuitable: ${first.reason}` })
  }
  return unsuitable
}
