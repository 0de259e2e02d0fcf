/** The keys of volume backups, and of the server's backups and restores. */
import { annotation, type KeyDeclaration } from './declaration.ts'

export const CLAIMS_ANNOTATION = 'flotilla.dev/claims'
export const PRIMARY_ANNOTATION = 'flotilla.dev/primary'
export const REPLICA_SERIES = 'flotilla.dev/replica-series'
export const REPLICA_ORDINALS = 'flotilla.dev/replica-ordinals'
export const IMPORTED_SNAPSHOT = 'flotilla.dev/imported-snapshot'
export const ACCEPT_EMPTY = 'flotilla.dev/accept-empty'
export const DEFAULT_POLICY_OFFERED = 'flotilla.dev/default-policy-offered'
export const BACKUP_STATUS_ANNOTATION = 'flotilla.dev/backup-status'
export const RESTORES = 'flotilla.dev/restores'

export function declareBackupKeys(): KeyDeclaration[] {
  return [
    annotation(
      CLAIMS_ANNOTATION,
      { on: ['StatefulSet'], writers: ['user'], value: ['replicas'], undo: 'restore', isPublic: true },
      "Declares that the claims of the set's members hold replicas of the same data.",
    ),
    annotation(
      PRIMARY_ANNOTATION,
      { on: ['StatefulSet'], writers: ['user'], value: 'text', undo: 'restore', isPublic: true },
      "A label selector for the pod of a replicated database's primary.",
    ),
    annotation(
      REPLICA_SERIES,
      { on: ['VolumeBackup'], writers: ['controller'], value: 'uid', undo: 'none' },
      'In `status.claim`: identifies the common data of the replicas, as `status.series` does for one claim.',
    ),
    annotation(
      REPLICA_ORDINALS,
      { on: ['VolumeBackup'], writers: ['controller'], value: 'list', undo: 'none' },
      "In `status.claim`: the ordinals of the set's members.",
    ),
    annotation(
      IMPORTED_SNAPSHOT,
      { on: ['VolumeBackup'], writers: ['controller'], value: 'text', undo: 'none' },
      'The ID of an existing snapshot that the object describes, instead of requesting one.',
    ),
    annotation(
      ACCEPT_EMPTY,
      {
        on: ['VolumeBackup', 'VolumeTransfer'],
        writers: ['user', 'command'],
        value: 'boolean',
        undo: 'none',
        isPublic: true,
      },
      "A backup's empty or replaced data is intended, or a transfer is meant to restore such a backup.",
    ),
    annotation(
      DEFAULT_POLICY_OFFERED,
      { on: ['BackupRepository'], writers: ['command'], value: 'boolean', undo: 'restore' },
      'The default policy was created or declined, so its absence is deliberate.',
    ),
    annotation(
      BACKUP_STATUS_ANNOTATION,
      { on: ['Lease'], writers: ['server'], value: 'json', undo: 'none' },
      "The settings and latest results of one server's scheduled backups.",
    ),
    annotation(
      RESTORES,
      { on: ['Namespace'], writers: ['command', 'server'], value: 'json', undo: 'forget' },
      "On `kube-system`: the server's latest restores, which tell a lost object from one that a user has removed.",
    ),
  ]
}
