/** Finds the data that must leave a machine. Volumes are named by `sourceKey`. Pure. */
import { type BackupSource, sourceKey } from '../../../crds/backup/volume-backup.ts'
import type { DrainRequest } from '../../../crds/machine/drain-fields.ts'
import { findStatefulGroups } from '../../../lib/domain/data-copies/movable.ts'
import type { Observed } from './steps.ts'

/** Sorted. Omits ephemeral claims, which are deleted with their pod. */
export function listRemaining({ remove = false }: DrainRequest, observed: Observed): string[] {
  const machine = observed.machine.metadata.name
  const claims = observed.listVolumesOn(machine).flatMap((volume): BackupSource[] => {
    const { namespace = '', name = '', uid } = volume.spec.claimRef ?? {}
    const claim = observed.getClaim(namespace, name)
    const isBound = claim?.spec.volumeName === volume.metadata.name && claim.metadata.uid === uid
    const isEphemeral = claim?.metadata.ownerReferences?.some(({ kind }) => kind === 'Pod')
    return isBound && !isEphemeral ? [{ kind: 'PersistentVolumeClaim', namespace, name }] : []
  })
  const units = findStatefulGroups(machine, observed.residentUnits, remove).map(({ subject }) => subject)
  return [...claims, ...units].map(sourceKey).sort()
}
