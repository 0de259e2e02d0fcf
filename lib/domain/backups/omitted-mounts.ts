/** The warning of a backup that lacks a file system that is mounted inside its volume. Pure. */
import type { VolumeBackup } from '../../../crds/backup/volume-backup.ts'

/** Stored backups are recognized by this text, so it must not change. */
const OMITTED = 'is another file system and was not backed up'

export function describeOmittedMount(path: string): string {
  return `${JSON.stringify(path)} ${OMITTED}; give it a volume of its own`
}

export function findOmittedMountWarning({ status }: Readonly<VolumeBackup>): string | undefined {
  return status?.warnings?.find((warning) => warning.includes(OMITTED))
}
