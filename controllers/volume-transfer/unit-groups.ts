/** Finds the Units whose state a transfer changes together, and the copies of that state. Pure. */

import { sourceFor } from '../../crds/backup/volume-backup.ts'
import { findDrainGroups } from '../../crds/machine/drain.ts'
import { isFinished } from '../../crds/machine/volume-transfer.ts'
import type { Unit } from '../../crds/unit/unit.ts'
import { overlaps, STATE_ROOT, stateDirectories } from '../../lib/domain/backups/state-directories.ts'
import { type Copy, copiesOf, findCurrent } from '../../lib/domain/data-copies/copies.ts'
import { homeOfUnit } from '../../lib/domain/data-copies/movable.ts'
import type { Refusal } from './choose-machine.ts'
import type { Observed } from './observed.ts'

export type Units = readonly Readonly<Unit>[]

export function listCopiesOf({ metadata: { name } }: Readonly<Unit>, observed: Observed): Copy[] {
  return copiesOf(observed.listCopies(), sourceFor({ name }))
}

export function findCurrentCopy(unit: Readonly<Unit>, observed: Observed): Copy | undefined {
  return findCurrent(listCopiesOf(unit, observed))
}

export function isStateful(unit: Readonly<Unit>): boolean {
  return stateDirectories(unit).length > 0
}

/** The unit and those that MachineOf ties to it, leaders first. An unloaded one counts if its state is beside them. */
export function findTiedUnits(unit: Readonly<Unit>, observed: Observed): Units {
  const machineName = homeOfUnit(unit) ?? ''
  const isWaiting = (other: Readonly<Unit>): boolean =>
    !other.spec.machineName && other.spec.desiredState !== 'inactive'
  const candidates = observed
    .listUnits()
    .filter((other) => other === unit || homeOfUnit(other) === machineName || isWaiting(other))
    .map((other): Unit => ({ ...other, spec: { ...other.spec, machineName, desiredState: 'launched' } }))
  const tied = findDrainGroups(machineName, candidates)
    .map((group) => group.units.map(({ metadata }) => metadata.name))
    .find((names) => names.includes(unit.metadata.name))
  return tied?.flatMap((name) => observed.getUnit(name) ?? []) ?? [unit]
}

/** The unit, and the others on its machine that use one of its directories. */
export function findSharingUnits(unit: Readonly<Unit>, observed: Observed): Units {
  const home = homeOfUnit(unit)
  const directories = stateDirectories(unit)
  const sharing = observed
    .listUnits()
    .filter((other) => other !== unit && home !== undefined && homeOfUnit(other) === home)
    .filter((other) => findSharedDirectory(other, directories))
  return [unit, ...sharing]
}

/** The units that must stop while the directories are replaced: their users, and the timers and sidekicks of those. */
export function findAffectedUnits(unit: Readonly<Unit>, observed: Observed): Units {
  const sharing = findSharingUnits(unit, observed)
  const tied = new Set(sharing.flatMap((user) => findTiedUnits(user, observed)))
  return [...tied].filter((other) => sharing.includes(other) || !isStateful(other))
}

/** A nested directory moves with its parent. */
export function listDirectories(units: Units): string[] {
  const names = [...new Set(units.flatMap(stateDirectories))]
  return names.filter((name) => !names.some((parent) => name.startsWith(`${parent}/`)))
}

function findSharedDirectory(unit: Readonly<Unit>, directories: readonly string[]): string | undefined {
  return stateDirectories(unit).find((name) => directories.some((other) => overlaps(name, other)))
}

/** A transfer renames the directories, which would take them from any other unit that uses them. */
export function findSharedState(units: Units, machine: string, observed: Observed): Refusal | undefined {
  const directories = listDirectories(units)
  const arriving = observed.transfers
    .filter((other) => other.status?.machineName === machine && !isFinished(other))
    .flatMap(({ status }) => status?.units ?? [])
  for (const other of observed.listUnits()) {
    const { name } = other.metadata
    const isNeighbor = other.spec.machineName === machine || homeOfUnit(other) === machine || arriving.includes(name)
    const shared = isNeighbor && !units.includes(other) ? findSharedDirectory(other, directories) : undefined
    if (shared === undefined) continue
    const advice = 'give each unit its own StateDirectory=, or tie them together with MachineOf='
    return { refusal: `unit/${name} also uses ${STATE_ROOT}/${shared} on ${machine}; ${advice}` }
  }
  return undefined
}
