/** Warns when a backup is restored although a machine keeps a newer copy of the data. */
import { setSources } from '../../crds/backup/backup-set.ts'
import { sourceKey, sourceOf } from '../../crds/backup/volume-backup.ts'
import { DataCopy, VolumeBackup, VolumeTransfer } from '../../crds/index.ts'
import { transferTarget } from '../../crds/machine/volume-transfer.ts'
import { type Copy, copiesOf, findNewerCopy, formatRevertCommand, ownerKey } from '../../lib/data-copies/copies.ts'
import type { AdmissionPlugin } from '../registry/admission.ts'
import { createRelatedLookup } from '../registry/related-objects.ts'
import type { PluginContext } from './dynamic/context.ts'

export function restoreWarnings({ registry, authorizer }: PluginContext): AdmissionPlugin {
  return {
    handles: (kind, { operation }) => kind.key === VolumeTransfer.key && operation === 'CREATE',
    validate: (object, { author, warn }) => {
      const transfer = object as VolumeTransfer
      const { backupName, group } = transfer.spec
      if (backupName === undefined) return
      const target = transferTarget(transfer)
      const related = createRelatedLookup(registry, target.namespace)
      const backup = related.find(VolumeBackup, backupName) as VolumeBackup | undefined
      const backupTime = backup?.status?.snapshotTime
      if (backup === undefined || backupTime === undefined) return

      const access = { verb: 'list', group: DataCopy.group, resource: DataCopy.plural, namespace: target.namespace }
      const mayList = author === undefined || authorizer.decide(author, access).allowed
      const copies = related.list(DataCopy) as DataCopy[]
      // Each member of a group gets its own warning.
      const restoresSet = group === undefined && sourceKey(sourceOf(backup)) === sourceKey(target)
      for (const owner of restoresSet ? setSources(target, backup) : [target]) {
        const copy = findNewerCopy(copiesOf(copies, owner), backupTime)
        if (copy) warn(describeNewerCopy(copy, backupTime, mayList))
      }
    },
  }
}

function describeNewerCopy(copy: Copy, backupTime: string, mayList: boolean): string {
  const machine = mayList ? copy.spec.machineName : 'a machine'
  const certainty = copy.status?.lastUsedTime ? 'is' : 'may be'
  const warning = `${ownerKey(copy)}: ${machine} keeps a copy that ${certainty} newer than the backup of ${backupTime}`
  return mayList ? `${warning}; to continue from that copy: ${formatRevertCommand(copy)}` : warning
}
