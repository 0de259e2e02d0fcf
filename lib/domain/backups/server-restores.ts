/**
 * The server's record of its restores, which tells an object that a restore has lost from one that a user has removed.
 * A PersistentVolume that the backup contained is marked with `RESTORED_FROM` instead, which agents of earlier releases
 * read.
 */

import { RestoresJson } from '../../../crds/keys/json/backups.ts'
import type { Annotated, ValueOf } from '../../../crds/keys/json/key.ts'

export const RESTORES_NAMESPACE = 'kube-system'

export type Restore = ValueOf<typeof RestoresJson>[number]

/** Ignores a damaged annotation, which the next restore replaces. */
export function readRestores(namespace: Annotated): Restore[] {
  return RestoresJson.read(namespace) ?? []
}

/** The latest restore that has lost the write with this store revision. */
export function findRestoreOfRevision(restores: readonly Restore[], revision: number): Restore | undefined {
  return restores.findLast(
    ({ backupRevision, resumedRevision = Number.POSITIVE_INFINITY }) =>
      backupRevision < revision && revision <= resumedRevision,
  )
}
