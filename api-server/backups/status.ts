/** The state of scheduled backups. Each server that takes them publishes one Lease in kube-system. */

import { BackupStatusJson } from '../../crds/keys/json/backups.ts'
import type { ValueOf } from '../../crds/keys/json/key.ts'
import type { ApiObject } from '../../crds/kind/kind.ts'

export const BACKUP_LEASE_NAMESPACE = 'kube-system'
export const BACKUP_LEASE_PREFIX = 'flotilla-backup-'

export type BackupStatus = ValueOf<typeof BackupStatusJson>

/** Undefined for any other Lease, and for one whose annotation is invalid. */
export function readBackupStatus({ metadata }: Pick<ApiObject, 'metadata'>): BackupStatus | undefined {
  if (metadata.namespace !== BACKUP_LEASE_NAMESPACE || !metadata.name.startsWith(BACKUP_LEASE_PREFIX)) return undefined
  return BackupStatusJson.read({ metadata })
}
