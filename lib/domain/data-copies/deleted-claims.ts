/** What a volume records about the deletion of its claim, which decides how its data is kept. */

import { DELETED_IN_USE, SCRATCH } from '../../../crds/keys/volumes.ts'
import type { PersistentVolume, PersistentVolumeClaim } from '../../../crds/kubernetes/index.ts'
import { isErasedWithClaim } from '../../../crds/machine/volume-directories.ts'

type Volume = Readonly<PersistentVolume>

/** How long a machine keeps a deleted directory, so that the deletion can be undone. */
export const UNDO_PERIOD_MS = 7 * 86_400_000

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
