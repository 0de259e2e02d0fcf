/** The Units of this machine: those scheduled to it and its static Units. */
import { isMirror } from '../../crds/machine/mirror.ts'
import { heldBy } from '../../crds/machine/volume-directories.ts'
import type { Unit } from '../../crds/unit/unit.ts'
import { type BoundObjects, boundObjects, uidOf } from '../bound-objects.ts'
import type { StaticObjectSource } from '../static/index.ts'

export interface BoundUnits extends BoundObjects<Unit> {
  /** The Units to run. */
  list(): readonly Readonly<Unit>[]
  /** The API object. For a static Unit this is its mirror, or undefined until the mirror exists. */
  get(uid: string): Readonly<Unit> | undefined
}

interface MirroredUnit {
  readonly mirror: Readonly<Unit> | undefined
  readonly unit: Readonly<Unit>
}

export function createBoundUnits(
  machineName: string,
  cache: { list(): readonly Readonly<Unit>[] },
  own: Pick<StaticObjectSource<Unit>, 'list'>,
): BoundUnits {
  const bound = boundObjects(cache, ({ spec }) => spec.machineName === machineName)
  const known = new WeakMap<Readonly<Unit>, MirroredUnit>()
  /** Returns a new object whenever the mirror changes, so that the mirror's status is reconciled again. */
  const shown = (unit: Readonly<Unit>): Readonly<Unit> => {
    const mirror = bound.get(uidOf(unit))
    const before = known.get(unit)
    if (before && before.mirror === mirror) return before.unit
    const now = { mirror, unit: { ...unit } }
    known.set(unit, now)
    return now.unit
  }
  return { ...bound, list: () => [...bound.list().filter((unit) => !isMirror(unit)), ...own.list().map(shown)] }
}

/** A unit that a VolumeTransfer holds is removed from its machine, so that not even a timer can start it. */
export function effectiveDesiredState(unit: Readonly<Unit>): Unit['spec']['desiredState'] {
  return heldBy(unit) ? 'inactive' : unit.spec.desiredState
}

export function unitNameOf(unit: Readonly<Unit>): string {
  return unit.spec.unitName ?? unit.metadata.name
}
