/** Finds the claims and Units whose data can be moved off a machine. Pure. */

import { type BackupSource, sourceFor, sourceKey } from '../../../crds/backup/volume-backup.ts'
import type { PersistentVolume } from '../../../crds/kubernetes/index.ts'
import { findDrainGroups } from '../../../crds/machine/drain.ts'
import { directoryMachine } from '../../../crds/machine/volume-directories.ts'
import type { Unit } from '../../../crds/unit/unit.ts'
import { hasDurableState } from '../backups/state-directories.ts'
import { isPinnedToMachine } from '../workloads/unit-failover.ts'

export interface MovableData {
  /** The subjects of the transfers, by `sourceKey`. */
  readonly volumes: readonly string[]
  /** The names of the units that move, including those that `MachineOf` ties to a subject. */
  readonly units: readonly string[]
}

/** The data that `--move-volumes` takes off the machine. */
export function findMovableData(
  machine: string,
  volumes: readonly PersistentVolume[],
  units: readonly Unit[],
  isRemoval: boolean,
): MovableData {
  const groups = findStatefulGroups(machine, units, isRemoval)
  return {
    volumes: [...claimsOn(machine, volumes), ...groups.map(({ subject }) => subject)].map(sourceKey),
    units: groups.flatMap(({ unitNames }) => unitNames),
  }
}

/** The claims that are bound to a provisioned directory on the machine. */
export function claimsOn(machine: string, volumes: readonly PersistentVolume[] = []): BackupSource[] {
  const bound = volumes.filter((volume) => directoryMachine(volume) === machine && volume.status?.phase === 'Bound')
  return bound.map(({ spec }) => {
    const { namespace = '', name = '' } = spec.claimRef ?? {}
    return { kind: 'PersistentVolumeClaim', namespace, name }
  })
}

/** The machine of the Unit's current copy. Until a copy is recorded, its assigned machine may be creating one. */
export function homeOfUnit({ spec, status }: Readonly<Unit>): string | undefined {
  return status?.state?.machineName ?? (spec.machineName || undefined)
}

/** Units that MachineOf ties together. */
export interface StatefulGroup {
  /** A member with state. Its transfer moves the whole group. */
  readonly subject: BackupSource
  readonly unitNames: readonly string[]
}

/**
 * Includes inactive and unscheduled Units. A group that a drain does not start elsewhere stays with its state, unless
 * the machine is removed.
 */
export function findStatefulGroups(machine: string, units: readonly Unit[], isRemoval: boolean): StatefulGroup[] {
  // A plain drain skips inactive Units and those with `failover: none`, but a move takes them with their state.
  const drainable = { machineName: machine, desiredState: 'loaded', failover: 'reschedule' } as const
  const residents = units
    .filter((unit) => homeOfUnit(unit) === machine)
    .map((unit): Unit => ({ ...unit, spec: { ...unit.spec, ...drainable } }))
  return findDrainGroups(machine, residents).flatMap((group) => {
    const stateful = group.units.find(hasDurableState)
    const isPinned = group.blockedReason !== undefined || group.units.some(isPinnedToMachine)
    if (stateful === undefined || (isPinned && !isRemoval)) return []
    return [{ subject: sourceFor(stateful.metadata), unitNames: group.units.map(({ metadata }) => metadata.name) }]
  })
}
