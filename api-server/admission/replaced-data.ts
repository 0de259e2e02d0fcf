/** Refuses the restore of a backup that is suddenly empty or has replaced data, unless the request accepts that. */
import { findSetMember, setSources } from '../../crds/backup/backup-set.ts'
import { ACCEPT_EMPTY } from '../../crds/backup/empty-backups.ts'
import { isBackupOf } from '../../crds/backup/replica-backups.ts'
import { completedBackups, sourceKey, sourceOf } from '../../crds/backup/volume-backup.ts'
import { DataCopy, VolumeBackup, VolumeTransfer } from '../../crds/index.ts'
import { transferTarget } from '../../crds/machine/volume-transfer.ts'
import { describeLastGood, findLastGood } from '../../lib/backups/default-backup.ts'
import { copiesOf } from '../../lib/data-copies/copies.ts'
import type { AdmissionPlugin } from '../registry/admission.ts'
import { badRequest } from '../registry/errors.ts'
import type { Registry } from '../registry/registry.ts'
import type { PluginContext } from './dynamic/context.ts'
import { listStored, visibleTo } from './visible-objects.ts'

export function replacedDataAdmission(context: PluginContext): AdmissionPlugin {
  const { registry } = context
  return {
    handles: (kind, { operation }) => kind.key === VolumeTransfer.key && operation === 'CREATE',
    validate: (object, request) => {
      const transfer = object as VolumeTransfer
      const { metadata, spec } = transfer
      const isAccepted = metadata.annotations?.[ACCEPT_EMPTY] === 'true'
      if (spec.backupName === undefined || isAccepted || followsAdmitted(transfer, registry)) return
      const finding = findReplacedData(transfer, registry)
      if (finding === undefined) return
      const maySeeBackups = visibleTo(request, context)(VolumeBackup, metadata.namespace) !== undefined
      const cause = maySeeBackups ? finding : 'the backup may lack data, and an earlier backup has it'
      const override = `name it with --snapshot (a CLI of release 0.5.0 must be upgraded first), or annotate the VolumeTransfer with ${ACCEPT_EMPTY}=true`
      throw badRequest(`${cause}; to restore the newer backup anyway, ${override}`)
    },
  }
}

/** Whether the controller has added the transfer to one whose whole set has passed this check. */
function followsAdmitted({ metadata, spec }: VolumeTransfer, registry: Registry): boolean {
  if (spec.group === undefined) return false
  const transfers = listStored<VolumeTransfer>(registry, VolumeTransfer, metadata.namespace)
  return transfers.some((leader) => leader.metadata.uid === spec.group?.name)
}

/** Also checks the other backups of the set, unless the data goes to another claim. */
function findReplacedData(transfer: VolumeTransfer, registry: Registry): string | undefined {
  const { namespace } = transfer.metadata
  const backups = listStored<VolumeBackup>(registry, VolumeBackup, namespace)
  const named = backups.find(({ metadata }) => metadata.name === transfer.spec.backupName)
  if (named === undefined) return undefined
  const copies = listStored<DataCopy>(registry, DataCopy, namespace)
  const own = sourceOf(named)
  const sources = isBackupOf(named, transferTarget(transfer)) ? setSources(own, named) : [own]
  for (const source of sources) {
    const history = completedBackups(backups, source)
    const backup = source.name === own.name ? named : findSetMember(history, named)
    const lastGood = backup && findLastGood(backup, history, copiesOf(copies, source))
    if (lastGood) return `${sourceKey(source)}: ${describeLastGood(backup, lastGood)}`
  }
  return undefined
}
