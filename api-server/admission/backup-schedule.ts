/** Warns of a BackupPolicy that takes no backups, because the repository is missing, suspended or read-only. */
import { isDeepStrictEqual } from 'node:util'
import { BackupPolicy } from '../../crds/backup/backup-policy.ts'
import { findRepositoryObject } from '../backups/repository-objects.ts'
import type { AdmissionPlugin } from '../registry/admission.ts'
import type { Registry } from '../registry/registry.ts'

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
