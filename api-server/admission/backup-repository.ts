/** Warns of a BackupPolicy or VolumeBackup that will take no backup because of the state of the repository. */
import { isDeepStrictEqual } from 'node:util'
import { BackupPolicy } from '../../crds/backup/backup-policy.ts'
import { VolumeBackup } from '../../crds/backup/volume-backup.ts'
import { IMPORTED_SNAPSHOT } from '../../crds/keys/backups.ts'
import { findBackupRefusal } from '../../lib/domain/restic/repository.ts'
import { findRepositoryObject } from '../backups/repository-objects.ts'
import type { AdmissionPlugin } from '../registry/admission.ts'
import type { Registry } from '../registry/registry.ts'

export function backupWarnings(registry: Registry): AdmissionPlugin {
  return {
    handles: (kind) => kind.key === VolumeBackup.key,
    validate: ({ metadata }, { previous, warn }) => {
      // An imported record describes an existing snapshot, also in a read-only repository.
      if (previous || metadata.annotations?.[IMPORTED_SNAPSHOT]) return
      const refusal = findBackupRefusal(findRepositoryObject(registry))
      if (refusal !== undefined) warn(`this backup will fail: ${refusal}`)
    },
  }
}

export function scheduleWarnings(registry: Registry): AdmissionPlugin {
  return {
    handles: (kind) => kind.key === BackupPolicy.key,
    validate: (object, { previous, warn }) => {
      const { spec } = object as BackupPolicy
      if (spec.suspend || isDeepStrictEqual(spec, previous?.spec)) return
      const repository = findRepositoryObject(registry)
      if (repository === undefined || repository.spec.suspend || repository.spec.readOnly)
        warn('the schedule has no effect until you run "flotilla backups enable"')
    },
  }
}
