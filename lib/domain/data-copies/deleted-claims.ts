/** What a volume records about the deletion of its claim, which decides how its data is kept. */
import type { PersistentVolume, PersistentVolumeClaim } from '../../../crds/kubernetes/index.ts'
import { isErasedWithClaim } from '../../../crds/machine/volume-directories.ts'

type Volume = Readonly<PersistentVolume>

/** How long a machine keeps a deleted directory, so that the deletion can be undone. */
export const UNDO_PERIOD_MS = 7 * 86_400_000

/** Volume annotation: the uid of its claim, which was deleted while in use. The binder acts on it at the release. */
export const DELETED_IN_USE = 'flotilla.dev/deleted-in-use'
/** Volume annotation: when the pods of that claim had stopped. Unlike the DataCopy, it outlives the namespace. */
export const RELEASE_TIME = 'flotilla.dev/release-time'

/**
 * Annotation of a claim or its namespace. With the value `true`, the data is erased with the claim. The API server then
 * gives the volume the same annotation, with the claim's uid.
 */
export const SCRATCH = 'flotilla.dev/scratch'

export function isScratchVolume({ metadata, spec }: Volume): boolean {
  const uid = spec.claimRef?.uid
  return uid !== undefined && metadata.annotations?.[SCRATCH] === uid
}

export function isDeletedInUse({ metadata, spec }: Volume): boolean {
  const uid = spec.claimRef?.uid
  return uid !== undefined && metadata.annotations?.[DELETED_IN_USE] === uid
}

/**
 * Whether the volume of a claim that is deleted while in use still needs that annotation. A claim that a pod owns is
 * ephemeral, or belongs to a replica that its StatefulSet has removed.
 */
export function needsDeletionMark({ metadata }: Readonly<PersistentVolumeClaim>, volume: Volume): boolean {
  if (metadata.ownerReferences?.some(({ kind }) => kind === 'Pod')) return false
  const isMarked = isDeletedInUse(volume) || isScratchVolume(volume)
  return volume.spec.claimRef?.uid === metadata.uid && isErasedWithClaim(volume) && !isMarked
}
