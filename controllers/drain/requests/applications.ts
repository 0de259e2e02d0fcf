/** Finds the data that must leave a machine, and the replicas that use it. Volumes are named by `sourceKey`. Pure. */
import { type BackupSource, parseSourceKey, sourceKey } from '../../../crds/backup/volume-backup.ts'
import type { DrainRequest } from '../../../crds/machine/drain-fields.ts'
import { directoryMachine } from '../../../crds/machine/volume-directories.ts'
import { findClaimGroup } from '../../../lib/workloads/claim-groups.ts'
import { selectStatefulUnits } from '../../../lib/workloads/machine-data.ts'
import { listClaimReplicas, listUnitReplicas, type Replica } from '../../../lib/workloads/volume-replicas.ts'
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
  const units = selectStatefulUnits(machine, observed.listUnitsOn(machine), remove)
  return [...claims, ...units].map(sourceKey).sort()
}

/** The volume, and the provisioned claims that share a pod or a pod template with it. */
export function findApplication(volume: string, observed: Observed): string[] {
  const source = parseSourceKey(volume)
  if (source?.kind !== 'PersistentVolumeClaim') return [volume]
  const isProvisioned = (name: string): boolean => {
    const bound = observed.getVolume(observed.getClaim(source.namespace, name)?.spec.volumeName ?? '')
    return bound !== undefined && directoryMachine(bound) !== undefined
  }
  const { claimNames } = findClaimGroup(source.name, observed.getClaimScope(source.namespace), isProvisioned)
  return claimNames.map((name) => sourceKey({ ...source, name }))
}

/** The pods or units that use an application's volumes and are meant to keep running. */
export function listReplicas(volumes: readonly string[], observed: Observed): Replica[] {
  const sources = volumes.flatMap((volume) => parseSourceKey(volume) ?? [])
  const [first] = sources
  if (first === undefined) return []
  if (first.kind === 'Unit') {
    const unit = observed.getUnit(first.name)
    return listUnitReplicas(unit, observed.listUnitsOn(unit?.spec.machineName ?? ''))
  }
  const claimNames = sources.map(({ name }) => name)
  return listClaimReplicas(claimNames, observed.getClaimScope(first.namespace).pods)
}
