/** VolumeBackups and DataCopies for the tests of retention and its diagnosis. */

import { type BackupStatus, VolumeBackup } from '../../../crds/backup/volume-backup.ts'
import { REPLICA_ORDINALS, REPLICA_SERIES } from '../../../crds/keys/backups.ts'
import { type CopyStatus, DataCopy } from '../../../crds/machine/data-copy.ts'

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

/** By default, the current copy of the claim `data`. `name` also names its volume and its lineage. */
export function recordedCopy(name: string, status: CopyStatus = {}, spec: Partial<DataCopy['spec']> = {}): DataCopy {
  const owner = spec.owner ?? { kind: 'PersistentVolumeClaim', namespace: 'default', name: 'data' }
  return {
    apiVersion: DataCopy.apiVersion,
    kind: DataCopy.kind,
    metadata: { name, namespace: owner.namespace },
    spec: { owner, machineName: 'm1', ...(owner.kind !== 'Unit' && { volumeName: name }), ...spec },
    status: { role: 'Current', state: 'Present', lineage: { id: name, operation: 'Creation' }, ...status },
  }
}

/** The part of a backup's status that refers to `recordedCopy(name)`. */
export function takenFrom(name: string): BackupStatus {
  return { copy: { name, generation: 1, lineage: name } }
}

/** The part of a backup's status that makes it valid for three replicas. */
export function ofReplicas(series = 'replicas'): BackupStatus {
  const annotations = { [REPLICA_SERIES]: series, [REPLICA_ORDINALS]: '0,1,2' }
  return { machineName: 'm1', claim: { storage: '1Gi', accessModes: ['ReadWriteOnce'], annotations } }
}
