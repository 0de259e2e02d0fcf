/** Finds the data that must leave a machine, and the replicas that use it. Volumes are named by `sourceKey`. Pure. */
import { type BackupSource, parseSourceKey, sourceKey } from '../../../crds/backup/volume-backup.ts'
import { podSources } from '../../../crds/kubernetes/pod/sources.ts'
import { findDrainGroups } from '../../../crds/machine/drain.ts'
import type { DrainRequest } from '../../../crds/machine/drain-fields.ts'
import { directoryMachine } from '../../../crds/machine/volume-directories.ts'
import { findClaimGroup } from '../../../lib/workloads/claim-groups.ts'
import { selectStatefulUnits } from '../../../lib/workloads/machine-data.ts'
import { controllerKind } from '../../../lib/workloads/owner-references.ts'
import { isActive, isPodAvailable } from '../../../lib/workloads/pod-state.ts'
import { isUnitAvailable } from '../../../lib/workloads/unit-state.ts'
import type { Observed } from './steps.ts'

export interface Replica {
  /** As `flotilla why` accepts it. */
  readonly name: string
  readonly isAvailable: boolean
}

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
  if (first.kind === 'Unit') return listUnitReplicas(first.name, observed)
  const { pods } = observed.getClaimScope(first.namespace)
  return pods
    .filter((pod) => isActive(pod) && controllerKind(pod) !== 'Job')
    .filter(({ spec }) => sources.some(({ name }) => podSources(spec).claims.includes(name)))
    .map((pod) => ({ name: `pod/${first.namespace}/${pod.metadata.name}`, isAvailable: isPodAvailable(pod) }))
}

function listUnitReplicas(name: string, observed: Observed): Replica[] {
  const unit = observed.getUnit(name)
  if (unit === undefined || unit.spec.desiredState === 'inactive') return []
  const machine = unit.spec.machineName ?? ''
  const group = findDrainGroups(machine, observed.listUnitsOn(machine)).find(({ units }) => units.includes(unit))
  const members = group?.units ?? [unit]
  return members.map((member) => ({ name: `unit/${member.metadata.name}`, isAvailable: isUnitAvailable(member) }))
}
