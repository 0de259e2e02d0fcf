/** The API that streams a snapshot of the store, in the backup file format. */

export const BACKUP_PATH = '/flotilla.dev/backup'
