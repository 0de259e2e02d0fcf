/** VolumeBackups for the tests of retention and its diagnosis. */
import { type BackupStatus, VolumeBackup } from '../../crds/backup/volume-backup.ts'

/** `time` is the day and hour in March 2026, such as `09T12`. It is also the snapshot's ID. */
export function completedBackup(time: string, status: BackupStatus = {}, claim = 'data'): VolumeBackup {
  return {
    apiVersion: VolumeBackup.apiVersion,
    kind: VolumeBackup.kind,
    metadata: { name: `${claim}-${time}`, namespace: 'default' },
    spec: { source: { kind: 'PersistentVolumeClaim', name: claim } },
    status: {
      phase: 'Completed',
      snapshotID: time,
      snapshotTime: `2026-03-${time}:00:00Z`,
      totalBytes: 1_000,
      ...status,
    },
  }
}
