/** The API that streams a snapshot of the store, in the backup file format. */

export const BACKUP_PATH = '/flotilla.dev/backup'

/** A POST makes the server write a backup to its own disk, and returns an `UpgradeBackup`. */
export const UPGRADE_BACKUP_PATH = '/flotilla.dev/upgrade-backup'
export const UPGRADE_BACKUP_TIMEOUT_MS = 10 * 60_000
