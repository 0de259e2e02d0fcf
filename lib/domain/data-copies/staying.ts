/** The data that a drain or a removal leaves on a machine. Pure. */

import type { Unit } from '../../../crds/unit/unit.ts'
import { groupBy } from '../../util/group-by.ts'
import { abbreviateList } from '../../util/text.ts'
import { hasDurableState, STATE_ROOT, stateDirectories } from '../backups/state-directories.ts'
import { mayLeaveState } from '../workloads/unit-failover.ts'
import { type Copy, ownerKey } from './copies.ts'
import { homeOfUnit, type MovableData } from './movable.ts'
import { findSoleDataCopies, MAX_NAMED, type SoleCopy } from './on-machine.ts'

export function findStayingCopies(machine: string, copies: readonly Copy[], moving?: MovableData): SoleCopy[] {
  const { volumes = [], units = [] } = moving ?? {}
  const movingOwners = new Set([...volumes, ...units.map((name) => `unit/${name}`)])
  return findSoleDataCopies(machine, copies).filter(
    ({ copy, isCurrent }) => !isCurrent || !movingOwners.has(ownerKey(copy)),
  )
}

/** The units whose state stays, including state that has no record yet. */
export function findStayingState(machine: string, units: readonly Unit[], moving?: MovableData): Unit[] {
  return units.filter(
    (unit) => homeOfUnit(unit) === machine && hasDurableState(unit) && !moving?.units.includes(unit.metadata.name),
  )
}

export function listStatePaths(unit: Readonly<Unit>): string[] {
  return stateDirectories(unit).map((name) => `${STATE_ROOT}/${name}`)
}

/** One sentence for the units that fail over, and one for the others. */
export function describeStayingState(machine: string, units: readonly Unit[]): string[] {
  const byEffect = groupBy(units, (unit) =>
    mayLeaveState(unit) ? 'start without it on another machine' : 'cannot run elsewhere',
  )
  return [...byEffect].map(([effect, affected]) => {
    const names = affected.map((unit) => `unit/${unit.metadata.name} (${listStatePaths(unit).join(', ')})`)
    return `the state of these units stays behind on ${machine}, and they ${effect}: ${abbreviateList(names, MAX_NAMED)}`
  })
}
