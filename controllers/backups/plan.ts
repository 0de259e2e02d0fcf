/** The decisions about backups: where and when one is taken. Pure. */
import type { BackupPolicy } from '../../crds/backup/backup-policy.ts'
import { stateDirectories } from '../../crds/backup/state-directories.ts'
import { type BackupStatus, backupTimeMs, isFinished, type VolumeBackup } from '../../crds/backup/volume-backup.ts'
import { parseSchedule } from '../../crds/kubernetes/cron-schedule.ts'
import type { PersistentVolume, PersistentVolumeClaim } from '../../crds/kubernetes/index.ts'
import type { Machine } from '../../crds/machine/machine.ts'
import { isReachableFrom } from '../../crds/machine/volume-affinity.ts'
import { directoryMachine, directoryState, heldBy } from '../../crds/machine/volume-directories.ts'
import type { Unit } from '../../crds/unit/unit.ts'

/** The machine and volume of a backup, or why it cannot be taken. */
export type Location = BackupStatus | string

export function locateUnit(unit: Readonly<Unit>): Location {
  if (stateDirectories(unit).length === 0)
    return 'the unit has no StateDirectory=; for a replicated or Global unit, name one of its instances'
  return unit.status?.machineName ? { machineName: unit.status.machineName } : 'the unit is not on any machine'
}

/** `findUser` returns the machine on which the claim is or was used. */
export function locateClaim(
  { metadata, spec }: Readonly<PersistentVolumeClaim>,
  volume: Readonly<PersistentVolume> | undefined,
  machines: readonly Readonly<Machine>[],
  findUser: () => string | undefined,
): Location {
  if (!volume || volume.spec.claimRef?.uid !== metadata.uid || directoryState(volume) === 'Pending')
    return 'the claim has no data yet'
  if (heldBy(volume)) return 'the volume is being moved or restored'
  let machineName = directoryMachine(volume)
  if (machineName === undefined) {
    if (!volume.spec.local && !volume.spec.hostPath)
      return 'the volume is not stored on a machine; back it up on its server'
    const [only, other] = machines.filter((machine) => isReachableFrom(volume, machine))
    machineName = findUser() ?? (other ? undefined : only?.metadata.name)
  }
  if (machineName === undefined) return 'the machine of the volume is unknown until a pod uses it'
  const { storageClassName, accessModes = [], resources } = spec
  const claim = {
    storage: String(resources?.requests?.storage),
    storageClassName,
    accessModes,
    labels: metadata.labels,
  }
  return { machineName, volumeName: volume.metadata.name, claim }
}

export function nextRunMs(schedule: string, afterMs: number, timeZone?: string): number {
  const parsed = parseSchedule(schedule, timeZone)
  return (typeof parsed === 'string' ? undefined : parsed.next(afterMs)) ?? Number.POSITIVE_INFINITY
}

/** Retries follow after 1, 4, 16, 64 and 256 minutes, unless the schedule comes first. */
export const MAX_FAILED_KEPT = 5

/** When the next scheduled backup is due, given the source's backups, newest first. The first one is due at once. */
export function dueAtMs({ spec }: Readonly<BackupPolicy>, backups: readonly Readonly<VolumeBackup>[]): number {
  const [last] = backups
  if (spec.suspend || !backups.every(isFinished)) return Number.POSITIVE_INFINITY
  if (last === undefined) return 0
  // If the machine's clock is behind, its time would make the same run due again. The start has the controller's time.
  const lastMs = Math.max(backupTimeMs(last), Date.parse(last.status?.startTime ?? '') || 0)
  const scheduledMs = nextRunMs(spec.schedule, lastMs, spec.timeZone)
  const failures = [...backups, undefined].findIndex((backup) => backup?.status?.phase !== 'Failed')
  if (failures === 0) return scheduledMs
  return Math.min(scheduledMs, lastMs + 60_000 * 4 ** (Math.min(failures, MAX_FAILED_KEPT) - 1))
}
