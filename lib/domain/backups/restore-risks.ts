/** The reasons why a backup may not have the data that its user expects. Pure. */
import { backupTimeMs, type VolumeBackup } from '../../../crds/backup/volume-backup.ts'
import { type Copy, findNewerCopy, ownerKey } from '../data-copies/copies.ts'
import { describeNewerCopy } from '../data-copies/messages.ts'
import { chooseDefaultBackup, describeSnapshot } from './default-backup.ts'

type Backup = Readonly<VolumeBackup>

const OWN_INSTANT =
  'release 0.3.0 took this backup; if the pod has other claims, their backups are from other instants and may not match it'

/** The risks that result from how the backup was taken. */
export function listCaptureRisks({ spec, status }: Backup): string[] {
  const warnings = (status?.warnings ?? []).map((warning) => `the backup has a warning: ${warning}`)
  const isFromOwnInstant = spec.source.kind !== 'Unit' && status?.method === 'Freeze' && status.setID === undefined
  return isFromOwnInstant ? [...warnings, OWN_INSTANT] : warnings
}

/** `history` has the completed backups of the same owner, newest first, and `copies` has its copies. */
export function describeMissingData(
  backup: Backup,
  history: readonly Backup[],
  copies: readonly Copy[],
): string | undefined {
  const choice = chooseDefaultBackup(history, copies)
  if (choice === undefined) return undefined
  if (backupTimeMs(backup) > backupTimeMs(choice.backup))
    return `the backup was taken after data was lost or replaced; an earlier one has ${describeSnapshot(choice.backup)}`
  const isDefault = backup.metadata.name === choice.backup.metadata.name
  return isDefault && !choice.skipsNewest ? choice.note : undefined
}

/** Names a kept copy that is newer than the backup that a restore would use. */
export function offerNewerCopy(history: readonly Backup[], copies: readonly Copy[]): string | undefined {
  const backup = chooseDefaultBackup(history, copies)?.backup
  const newer = findNewerCopy(copies, backup?.status?.snapshotTime)
  return newer && `${ownerKey(newer)}: ${describeNewerCopy(newer, backup)}`
}
