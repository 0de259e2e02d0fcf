/** Refuses the restore of a backup that is suddenly empty or has replaced data, unless the request accepts that. */

import { isBackupOf } from '../../crds/backup/replica-backups.ts'
import { type BackupSource, completedBackups, sourceKey, sourceOf } from '../../crds/backup/volume-backup.ts'
import { DataCopy, VolumeBackup, VolumeTransfer } from '../../crds/index.ts'
import { ACCEPT_EMPTY } from '../../crds/keys/backups.ts'
import { transferTarget } from '../../crds/machine/volume-transfer.ts'
import { findSetMember, setSources } from '../../lib/domain/backups/backup-set.ts'
import { describeLastGood, findLastGood } from '../../lib/domain/backups/default-backup.ts'
import { copiesOf } from '../../lib/domain/data-copies/copies.ts'
import type { AdmissionPlugin } from '../registry/admission.ts'
import { badRequest } from '../registry/errors.ts'
import type { Registry } from '../registry/registry.ts'
import type { PluginContext } from './dynamic/context.ts'
import { listStored, visibleTo } from './visible-objects.ts'

interface Finding {
  readonly source: BackupSource
  /** False for another backup of the named one's set. */
  readonly isNamed: boolean
  readonly description: string
}

export function replacedDataAdmission(context: PluginContext): AdmissionPlugin {
  const { registry } = context
  return {
    handles: (kind, { operation }) => kind.key === VolumeTransfer.key && operation === 'CREATE',
    validate: (object, request) => {
      const transfer = object as VolumeTransfer
      const { metadata, spec } = transfer
      if (spec.backupName === undefined || followsAdmitted(transfer, registry)) return
      const findings = findReplacedData(transfer, registry)
      const [first] = findings
      // Naming one claim's good backup does not accept the replaced data of another claim in its set.
      const concernsNamed = findings.some(({ isNamed }) => isNamed)
      if (first === undefined || (concernsNamed && metadata.annotations?.[ACCEPT_EMPTY] === 'true')) return
      const maySeeBackups = visibleTo(request, context)(VolumeBackup, metadata.namespace) !== undefined
      const cause = maySeeBackups
        ? `${sourceKey(first.source)}: ${first.description}`
        : 'the backup may lack data, and an earlier backup has it'
      const subject = concernsNamed ? 'name it' : 'restore the claim that lacks data, and name its backup'
      const override = `${subject} with --snapshot (a CLI of release 0.5.0 must be upgraded first), or annotate the VolumeTransfer with ${ACCEPT_EMPTY}=true`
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
function findReplacedData(transfer: VolumeTransfer, registry: Registry): Finding[] {
  const { namespace } = transfer.metadata
  const backups = listStored<VolumeBackup>(registry, VolumeBackup, namespace)
  const named = backups.find(({ metadata }) => metadata.name === transfer.spec.backupName)
  if (named === undefined) return []
  const copies = listStored<DataCopy>(registry, DataCopy, namespace)
  const own = sourceOf(named)
  const sources = isBackupOf(named, transferTarget(transfer)) ? setSources(own, named) : [own]
  return sources.flatMap((source) => {
    const history = completedBackups(backups, source)
    const isNamed = source.name === own.name
    const backup = isNamed ? named : findSetMember(history, named)
    const lastGood = backup && findLastGood(backup, history, copiesOf(copies, source))
    return lastGood ? { source, isNamed, description: describeLastGood(backup, lastGood) } : []
  })
}
