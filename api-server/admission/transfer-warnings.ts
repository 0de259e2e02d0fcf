/** Warns of a restore from a doubtful or outdated backup, and of the replicas that a transfer stops or cannot stop. */

import { type BackupSource, completedBackups, sourceKey, sourceOf } from '../../crds/backup/volume-backup.ts'
import {
  DataCopy,
  PersistentVolumeClaim,
  Pod,
  StatefulSet,
  Unit,
  VolumeBackup,
  VolumeTransfer,
} from '../../crds/index.ts'
import { transferOperation, transferTarget } from '../../crds/machine/volume-transfer.ts'
import { findSetMember, setSources } from '../../lib/domain/backups/backup-set.ts'
import { describeMissingData, listCaptureRisks } from '../../lib/domain/backups/restore-risks.ts'
import { describeRestoredToo, listBoundNames } from '../../lib/domain/backups/unnamed-claims.ts'
import {
  type Copy,
  copiesOf,
  findNewerCopy,
  formatRevertCommand,
  ownerKey,
} from '../../lib/domain/data-copies/copies.ts'
import { describeSecondWriter, findUnfencedCopy } from '../../lib/domain/data-copies/second-writer.ts'
import { listClaimReplicas, listUnitReplicas, type Replica } from '../../lib/domain/workloads/volume-replicas.ts'
import type { AdmissionPlugin } from '../registry/admission.ts'
import type { Registry } from '../registry/registry.ts'
import type { PluginContext } from './dynamic/context.ts'
import { type ListVisible, listStored, visibleTo } from './visible-objects.ts'

export function transferWarnings(context: PluginContext): AdmissionPlugin {
  return {
    handles: (kind, { operation }) => kind.key === VolumeTransfer.key && operation === 'CREATE',
    validate: (object, request) => {
      const transfer = object as VolumeTransfer
      const operation = transferOperation(transfer)
      const listVisible = visibleTo(request, context)
      if (operation === 'Restore') describeRestore(transfer, listVisible, context.registry).forEach(request.warn)
      describeUnfenced(transfer, listVisible, context.registry).forEach(request.warn)
      if (operation === 'Revert' || operation === 'Reset')
        describeStop(transferTarget(transfer), listVisible).forEach(request.warn)
    },
  }
}

function describeUnfenced(transfer: VolumeTransfer, listVisible: ListVisible, registry: Registry): string[] {
  const { namespace } = transfer.metadata
  const visible = listVisible<DataCopy>(DataCopy, namespace)
  const sets = listStored<StatefulSet>(registry, StatefulSet, namespace)
  const copy = findUnfencedCopy(transfer, visible ?? listStored<DataCopy>(registry, DataCopy, namespace), sets)
  if (copy === undefined) return []
  return [`${ownerKey(copy)}: ${describeSecondWriter(copy, visible ? copy.spec.machineName : 'its machine')}`]
}

function describeRestore(transfer: VolumeTransfer, listVisible: ListVisible, registry: Registry): string[] {
  const target = transferTarget(transfer)
  const visibleBackups = listVisible<VolumeBackup>(VolumeBackup, target.namespace)
  const backups = visibleBackups ?? listStored<VolumeBackup>(registry, VolumeBackup, target.namespace)
  const backup = backups.find(({ metadata }) => metadata.name === transfer.spec.backupName)
  const backupTime = backup?.status?.snapshotTime
  if (backup === undefined || backupTime === undefined) return []
  const visibleCopies = listVisible<DataCopy>(DataCopy, target.namespace)
  const copies = visibleCopies ?? listStored<DataCopy>(registry, DataCopy, target.namespace)

  // Each member of a group gets its own warnings.
  const restoresSet = transfer.spec.group === undefined && sourceKey(sourceOf(backup)) === sourceKey(target)
  const owners = restoresSet ? setSources(target, backup) : [target]
  const newerCopies = owners.flatMap((owner) => findNewerCopy(copiesOf(copies, owner), backupTime) ?? [])
  const warnings = newerCopies.map((copy) => describeNewerCopy(copy, backupTime, visibleCopies !== undefined))
  const unnamed = owners.slice(1).map(({ name }) => name)
  const claims = listStored<PersistentVolumeClaim>(registry, PersistentVolumeClaim, target.namespace)
  const rewound = listBoundNames(unnamed, claims)
  if (rewound.length > 0) warnings.push(describeRestoredToo(rewound, backupTime))

  const others = owners.slice(1).flatMap((owner) => findSetMember(completedBackups(backups, owner), backup) ?? [])
  const risks = [backup, ...others].flatMap((member) => listRisks(member, backups, copies))
  if (risks.length === 0 || (visibleBackups && visibleCopies)) return [...warnings, ...risks]
  return [...warnings, 'the backup may lack data; the details require permission to list volumebackups and datacopies']
}

function listRisks(
  backup: Readonly<VolumeBackup>,
  backups: readonly VolumeBackup[],
  copies: readonly Copy[],
): string[] {
  const source = sourceOf(backup)
  const missingData = describeMissingData(backup, completedBackups(backups, source), copiesOf(copies, source))
  const risks = [missingData, ...listCaptureRisks(backup)].filter((risk) => risk !== undefined)
  return risks.map((risk) => `${sourceKey(source)}: ${risk}`)
}

function describeStop(target: BackupSource, listVisible: ListVisible): string[] {
  const available = listReplicas(target, listVisible)?.filter(({ isAvailable }) => isAvailable)
  const names = available?.map(({ name }) => name) ?? [`the application of ${sourceKey(target)}`]
  return names.map((name) => `${name} will be stopped, even if no other replica is available`)
}

function listReplicas({ kind, name, namespace }: BackupSource, listVisible: ListVisible): Replica[] | undefined {
  if (kind === 'Unit') {
    const units = listVisible<Unit>(Unit)
    const unit = units?.find(({ metadata }) => metadata.name === name)
    return units && listUnitReplicas(unit, units)
  }
  const pods = listVisible<Pod>(Pod, namespace)
  return pods && listClaimReplicas([name], pods)
}

function describeNewerCopy(copy: Copy, backupTime: string, mayList: boolean): string {
  const machine = mayList ? copy.spec.machineName : 'a machine'
  const certainty = copy.status?.lastUsedTime ? 'is' : 'may be'
  const warning = `${ownerKey(copy)}: ${machine} keeps a copy that ${certainty} newer than the backup of ${backupTime}`
  return mayList ? `${warning}; to continue from that copy: ${formatRevertCommand(copy)}` : warning
}
