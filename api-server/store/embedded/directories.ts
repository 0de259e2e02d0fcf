/** The directories of the embedded store. Importing this file does not load lmdb. */
import { join } from 'node:path'

export function storeDirectory(dataDir: string): string {
  return join(dataDir, 'store')
}

/** The staging directory of a restore. Exists only while a restore is running or after it was interrupted. */
export function restoringDirectory(dataDir: string): string {
  return `${storeDirectory(dataDir)}.restoring`
}

/** Where the embedded store is kept after a migration to etcd. */
export function migratedStoreDirectory(dataDir: string): string {
  return `${storeDirectory(dataDir)}.moved-to-etcd`
}
