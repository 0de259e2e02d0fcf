/** Derives a unit's state from the full object, using the same logic as for Table rows. */
import type { ApiObject } from '../../../../crds/kind/kind.ts'
import type { Unit } from '../../../../crds/unit/unit.ts'
import { UNIT_COLUMNS } from '../../../../crds/unit/unit-columns.ts'
import { type State, unitState } from '../format/states.ts'

export function stateOfUnit(unit: Unit): State {
  const { desiredState, machineName } = unit.spec
  const given: Readonly<Record<string, unknown>> = { Desired: desiredState, Machine: machineName }
  const now = new Date()
  return unitState((name) => {
    const column = UNIT_COLUMNS.find((each) => each.name === name)
    return given[name] ?? column?.cell?.(unit as unknown as ApiObject, now)
  })
}
