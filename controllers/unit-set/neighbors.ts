/** Finds the units and pods that can affect where a Global unit belongs, without reading the rest of the fleet. */
import type { Pod } from '../../crds/kubernetes/index.ts'
import type { Unit } from '../../crds/unit/unit.ts'
import { isBoundByOwner, parentUid } from '../../crds/unit/unit-set.ts'
import type { Informer } from '../../lib/client/informer.ts'
import { asUnits } from '../scheduler/pods.ts'
import {
  contestedMachines,
  type GlobalPlacementInput,
  hasUnitConstraints,
  machinesForGlobal,
  restrictsOtherUnits,
} from '../scheduler/simulate.ts'

interface Sources {
  readonly units: Pick<Informer<Unit>, 'inGroup'>
  readonly pods: Pick<Informer<Pod>, 'inGroup'>
}

export const machineOfUnit = ({ spec }: Readonly<Unit>) => spec.machineName
/** A nominated pod counts as placed. */
export const placeOfPod = ({ spec, status }: Readonly<Pod>) => spec.nodeName || status?.nominatedNodeName

/** The units and pods that are placed on the machine. */
export function placedOn({ units, pods }: Sources, machine: string): Readonly<Unit>[] {
  return [...units.inGroup(machineOfUnit, machine), ...asUnits(pods.inGroup(placeOfPod, machine))]
}

const [ALL, RESTRICTING] = ['all', 'restricting']

function globalInstances(unit: Readonly<Unit>): string[] | undefined {
  if (!isBoundByOwner(unit)) return undefined
  return restrictsOtherUnits(unit) ? [ALL, RESTRICTING] : [ALL]
}

/** Returns the machines that need an instance, and those where a change to other units may change that. */
export function placeGlobal(sources: Sources, question: Omit<GlobalPlacementInput, 'units'>) {
  const { parent } = question
  const own = sources.units.inGroup(parentUid, parent.metadata.uid ?? '')
  const contested = contestedMachines({ ...question, units: own })
  // Elsewhere, an instance yields only to those of other Global units.
  const rivals = sources.units.inGroup(globalInstances, hasUnitConstraints(parent) ? ALL : RESTRICTING)
  const units = [...new Set([...own, ...rivals, ...contested.flatMap((machine) => placedOn(sources, machine))])]
  const { machines, dependsOnUnits } = machinesForGlobal({ ...question, units })
  return { machines, blocked: dependsOnUnits ? contested : [] }
}
