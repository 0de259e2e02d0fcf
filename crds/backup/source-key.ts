/** The name of a claim's data or a Unit's state. Has no imports, so that the console can use it. */

/** A claim or Unit, by name: its backups also belong to a later object of the same name. */
export interface BackupSource {
  readonly kind: 'PersistentVolumeClaim' | 'Unit'
  /** `UNIT_BACKUP_NAMESPACE` for a Unit. */
  readonly namespace: string
  readonly name: string
}

/** `pvc/NAMESPACE/NAME` or `unit/NAME`. Commands accept it, and snapshots are tagged with it. */
export function sourceKey({ kind, namespace, name }: BackupSource): string {
  return kind === 'Unit' ? `unit/${name}` : `pvc/${namespace}/${name}`
}

/** The start of a VolumeBackup's name. Unit names allow more characters than other names. */
export function backupNamePrefix({ name }: BackupSource): string {
  return `${(name.toLowerCase().match(/[a-z0-9]+/g) ?? ['unit']).join('-').slice(0, 50)}-`
}
