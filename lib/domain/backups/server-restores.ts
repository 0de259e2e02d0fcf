/**
 * The server's record of its restores, which tells an object that a restore has lost from one that a user has removed.
 * A PersistentVolume that the backup contained is marked with `RESTORED_FROM` instead, which agents of earlier releases
 * read.
 */
import * as z from 'zod'
import type { Metadata } from '../../../crds/kind/kind.ts'

/** An annotation of `RESTORES_NAMESPACE`: the latest `Restore`s, as JSON. */
export const RESTORES = 'flotilla.dev/restores'
export const RESTORES_NAMESPACE = 'kube-system'

const Restore = z.object({
  time: z.string(),
  /** The writes between these two revisions were lost. */
  backupRevision: z.int(),
  /** Set when the server first runs. */
  resumedRevision: z.int().optional(),
  /** The `toNameHash` of each image from before the restore that the server has had since. */
  known: z.array(z.string()),
})
export type Restore = z.output<typeof Restore>

export function readRestores({ metadata }: { readonly metadata: Pick<Metadata, 'annotations'> }): Restore[] {
  try {
    return z.array(Restore).parse(JSON.parse(metadata.annotations?.[RESTORES] ?? '[]'))
  } catch {
    return [] // a damaged annotation is replaced by the next restore
  }
}

/** The latest restore that has lost the write with this store revision. */
export function findRestoreOfRevision(restores: readonly Restore[], revision: number): Restore | undefined {
  return restores.findLast(
    ({ backupRevision, resumedRevision = Number.POSITIVE_INFINITY }) =>
      backupRevision < revision && revision <= resumedRevision,
  )
}
