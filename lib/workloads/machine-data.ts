/** Finds the claims and Units whose data can be moved off a machine. Pure. */
import { stateDirectories } from '../../crds/backup/state-directories.ts'
import { type BackupSource, sourceFor } from '../../crds/backup/volume-backup.ts'
import type { PersistentVolume } from '../../crds/kubernetes/index.ts'
import { findDrainGroups } from '../../crds/machine/drain.ts'
import { directoryMachine } from '../../crds/machine/volume-directories.ts'
import type { Unit } from '../../crds/unit/unit.ts'
import { readXFleet } from '../../crds/unit/x-fleet.ts'

/** The claims that are bound to a provisioned directory on the machine. */
export function claimsOn(machine: string, volumes: readonly PersistentVolume[] = []): BackupSource[] {
  const bound = volumes.filter((volume) => directoryMachine(volume) === machine && volume.status?.phase === 'Bound')
  return bound.map(({ spec }) => {
    const { namespace = '', name = '' } = spec.claimRef ?? {}
    return { kind: 'PersistentVolumeClaim', namespace, name }
  })
}

/**
 * One Unit with state from each MachineOf group, whose transfer moves the whole group. A group that a drain does not
 * start elsewhere stays with its state, unless the machine is removed.
 */
export function selectStatefulUnits(machine: string, units: readonly Unit[], isRemoval: boolean): BackupSource[] {
  // `failover: none` keeps a Unit with its state, which a move does too.
  const unpinned = units.map((unit): Unit => ({ ...unit, spec: { ...unit.spec, failover: 'reschedule' } }))
  return findDrainGroups(machine, unpinned)
    .filter((group) => isRemoval || (group.blockedReason === undefined && !group.units.some(isPinnedByID)))
    .flatMap((group) => group.units.find((unit) => stateDirectories(unit).length > 0) ?? [])
    .map(({ metadata }) => sourceFor(metadata))
}

function isPinnedByID({ metadata, spec }: Readonly<Unit>): boolean {
  return Boolean(spec.placement?.machineID || readXFleet(spec.content, spec.unitName ?? metadata.name).machineId)
}
