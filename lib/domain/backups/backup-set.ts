/** A set consists of the backups of several claims that were taken at the same instant. */
import type { BackupSource, VolumeBackup } from '../../../crds/backup/volume-backup.ts'

/** The source, followed by the others that were saved with this backup. */
export function setSources(source: BackupSource, { status }: Readonly<VolumeBackup>): BackupSource[] {
  const names = new Set([source.name, ...(status?.setMembers ?? [])])
  return [...names].map((name) => ({ ...source, name }))
}

/** Finds the backup in another source's `history` that belongs to the same set as `backup`. */
export function findSetMember(
  history: readonly Readonly<VolumeBackup>[],
  backup: Readonly<VolumeBackup>,
): Readonly<VolumeBackup> | undefined {
  return history.find(({ status }) => status?.setID === backup.status?.setID)
}
