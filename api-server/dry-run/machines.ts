/** Predicts the effects of a write to a Machine: a drain, a taint or a label may evict units. */

import { asUnits } from '../../controllers/scheduler/pods.ts'
import { isPod } from '../../controllers/scheduler/rules/rule.ts'
import type { Change } from '../../crds/kind/kind.ts'
import type { Pod } from '../../crds/kubernetes/index.ts'
import { findDrainGroups, isDraining } from '../../crds/machine/drain.ts'
import type { Machine } from '../../crds/machine/machine.ts'
import type { Unit } from '../../crds/unit/unit.ts'
import { classifyPods } from '../../lib/domain/workloads/draining-pods.ts'
import { describeEffects, effectOf } from './effects.ts'
import type { StoreView } from './predictor.ts'
import { type PlacementSimulator, storageIn } from './simulator.ts'

export function predictMachineWrite(
  { before, after }: Change,
  places: PlacementSimulator,
  store: StoreView,
): readonly string[] {
  const [was, machine] = [before, after] as unknown as [Readonly<Machine> | undefined, Readonly<Machine>]
  const { name } = machine.metadata
  const here = places.placedOn(name).map((stored) => store.read(stored))
  const units = here.filter(({ kind }) => kind === 'Unit') as unknown as readonly Readonly<Unit>[]
  const pods = here.filter(({ kind }) => kind === 'Pod') as unknown as readonly Readonly<Pod>[]
  const isDrain = isDraining(machine) && !(was && isDraining(was))
  const all = isDrain
    ? [...leaving(name, units), ...asUnits(classifyPods(name, pods).toEvict, storageIn(store))]
    : [...units, ...asUnits(pods)]
  const found = places.placeWith(machine, isDrain ? all.map(unbound) : all)
  const removed = all.filter(({ metadata }) => (found.get(metadata.name) ?? name) !== name)
  // A drain evicts only pods that their controllers replace.
  const replacement = (unit: Readonly<Unit>) => (isPod(unit.metadata) && !isDrain ? undefined : unit)
  return describeEffects(
    removed.flatMap(
      (unit) => effectOf({ before: unit, after: replacement(unit) }, found.get(unit.metadata.name)) ?? [],
    ),
  )
}

function leaving(machine: string, units: readonly Readonly<Unit>[]): readonly Readonly<Unit>[] {
  return findDrainGroups(machine, units).flatMap((party) => (party.blockedReason === undefined ? party.units : []))
}

function unbound({ spec: { machineName: _, ...spec }, ...unit }: Readonly<Unit>): Unit {
  return { ...unit, spec }
}
