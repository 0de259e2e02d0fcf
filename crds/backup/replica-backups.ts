/**
 * The backup of one replica is valid for all members of its StatefulSet. It records this among the annotations of its
 * claim, which the agents of every release store in the repository. Imports no schemas, so that the console can use it.
 */

import { REPLICA_ORDINALS, REPLICA_SERIES } from '../keys/backups.ts'
import { type BackupSource, sourceKey } from './source-key.ts'

/** The fields of a VolumeBackup that identify the sources it covers. */
interface Backup {
  readonly metadata: { readonly namespace?: string | undefined }
  readonly spec: { readonly source: Omit<BackupSource, 'namespace'> & { readonly namespace?: string | undefined } }
  readonly status?: BackupStatus | undefined
}

interface BackupStatus {
  readonly claim?: { readonly annotations?: Readonly<Record<string, string>> | undefined } | undefined
  readonly setMembers?: readonly string[] | undefined
}

export function replicaSeries({ status }: Backup): string | undefined {
  return status?.claim?.annotations?.[REPLICA_SERIES]
}

export function isReplicaBackup(backup: Backup): boolean {
  return replicaSeries(backup) !== undefined
}

export function replicaOrdinals({ status }: Backup): number[] {
  return status?.claim?.annotations?.[REPLICA_ORDINALS]?.split(',').map(Number) ?? []
}

export function claimOrdinal(claimName: string): number | undefined {
  const digits = /-(\d{1,10})$/.exec(claimName)?.[1]
  return digits === undefined ? undefined : Number(digits)
}

/** The corresponding claim of another member. A name without an ordinal is returned unchanged. */
export function withOrdinal(claimName: string, ordinal: number): string {
  return claimName.replace(/-\d{1,10}$/, `-${ordinal}`)
}

/** Whether the names differ at most in their ordinals. */
export function haveSameTemplate(claimName: string, otherName: string): boolean {
  return withOrdinal(claimName, 0) === withOrdinal(otherName, 0)
}

/** An index key that is equal for all sources that may share backups. */
export function templateKey(source: BackupSource): string {
  return sourceKey({ ...source, name: withOrdinal(source.name, 0) })
}

/** Whether the backup was taken of the source, or of a replica of it. */
export function isBackupOf(backup: Backup, { kind, namespace, name }: BackupSource): boolean {
  const { source } = backup.spec
  if (source.kind !== kind || (source.namespace ?? backup.metadata.namespace ?? '') !== namespace) return false
  return source.name === name || (isReplicaBackup(backup) && haveSameTemplate(source.name, name))
}

/** The names of the sources that were saved together, followed by those of their replicas. */
export function listRestorableSources(backup: Backup): string[] {
  const saved = backup.status?.setMembers ?? [backup.spec.source.name]
  const replicas = replicaOrdinals(backup).flatMap((ordinal) => saved.map((name) => withOrdinal(name, ordinal)))
  return [...new Set([...saved, ...replicas])]
}

/** The claim that receives the data of `savedName` when `backup`, of the same set, is restored into `targetName`. */
export function findReceiverName(savedName: string, backup: Backup, targetName: string): string {
  return backup.spec.source.name === targetName ? savedName : withOrdinal(savedName, claimOrdinal(targetName) ?? 0)
}
