/** Refuses a request to discard data that `mayDelete` protects, so that every client gets the reason at once. */
import { CONTROLLERS_USER } from '../../crds/access/identity.ts'
import { DataCopy, PersistentVolume, VolumeTransfer } from '../../crds/index.ts'
import { listSwitchedTogether } from '../../crds/machine/volume-transfer.ts'
import { type Copy, copiesOf, formatDiscardCommand, isKept, ownerKey } from '../../lib/domain/data-copies/copies.ts'
import { type DeletionRequest, mayDelete } from '../../lib/domain/data-copies/deletion.ts'
import { firstResult } from '../../lib/util/first-result.ts'
import { type AdmissionPlugin, rejection } from '../registry/admission.ts'
import { objectOf } from '../registry/entry.ts'
import type { Registry } from '../registry/registry.ts'
import { createRelatedLookup } from '../registry/related-objects.ts'

export function discardAdmission(registry: Registry): AdmissionPlugin {
  return {
    handles: (kind) => kind.key === DataCopy.key || kind.key === VolumeTransfer.key,
    validate: (object, { kind, namespace, previous, author, warn }) => {
      if (previous === undefined || author?.user === CONTROLLERS_USER) return
      const copies = createRelatedLookup(registry, namespace).list(DataCopy) as DataCopy[]
      const refusal =
        kind.key === DataCopy.key
          ? checkCopy(object as DataCopy, previous as DataCopy, copies)
          : checkTransfer(object as VolumeTransfer, previous as VolumeTransfer, copies)
      if (refusal) throw rejection(kind, object, refusal)
      const discarded =
        kind.key === DataCopy.key
          ? listDiscardedByCopy(object as DataCopy, previous as DataCopy)
          : listDiscardedByTransfer(object as VolumeTransfer, previous as VolumeTransfer, copies)
      for (const warning of discarded.flatMap((copy) => describeSiblings(copy, copies, registry))) warn(warning)
    },
    validateDelete: (_, { kind, warn }) => {
      if (kind.key === DataCopy.key)
        warn('this deletes no data, and the record returns while the data exists; use "flotilla volume discard"')
    },
  }
}

function checkCopy({ spec }: Copy, previous: Copy, copies: readonly Copy[]): string | undefined {
  if (spec.keepUntil && spec.keepUntil !== previous.spec.keepUntil && !previous.status?.keepUntil)
    return 'spec.keepUntil applies only to a kept copy that expires'
  if (spec.discard === previous.spec.discard) return undefined
  if (previous.status?.role === 'Discarded') return spec.discard ? undefined : 'its deletion has already begun'
  return spec.discard && findRefusal(previous, copies, spec.discard)
}

function checkTransfer(
  transfer: VolumeTransfer,
  previous: VolumeTransfer,
  copies: readonly Copy[],
): string | undefined {
  const replaced = listDiscardedByTransfer(transfer, previous, copies)
  return firstResult(replaced, (copy) => findRefusal(copy, copies, 'Transfer'))
}

function listDiscardedByCopy({ spec }: Copy, previous: Copy): Copy[] {
  return spec.discard && !previous.spec.discard ? [previous] : []
}

function listDiscardedByTransfer(transfer: VolumeTransfer, previous: VolumeTransfer, copies: readonly Copy[]): Copy[] {
  if (!transfer.spec.discardReplaced || previous.spec.discardReplaced) return []
  return copies.filter((copy) => isKept(copy) && copy.status?.replacedBy === transfer.metadata.name)
}

/** One warning for each kept copy of another claim that can be reverted only together with `copy`. */
function describeSiblings(copy: Copy, copies: readonly Copy[], registry: Registry): string[] {
  const name = copy.spec.volumeName
  const entry = name && registry.find({ kind: PersistentVolume, namespace: undefined, name })
  if (!entry) return []
  const others = listSwitchedTogether(objectOf(entry)).filter(({ volumeName }) => volumeName !== name)
  return copies
    .filter(({ spec }) => others.some(({ volumeName }) => volumeName === spec.volumeName))
    .filter((sibling) => isKept(sibling) && !sibling.spec.discard)
    .map(
      (sibling) =>
        `${ownerKey(sibling)} was switched together with ${ownerKey(copy)}, so its kept copy can no longer be reverted; ` +
        `to delete it too: ${formatDiscardCommand(sibling)}`,
    )
}

function findRefusal(copy: Copy, copies: readonly Copy[], request: DeletionRequest): string | undefined {
  const verdict = mayDelete(copy, copiesOf(copies, copy.spec.owner), request)
  if (verdict.isAllowed) return undefined
  const refusal = `the copy on ${copy.spec.machineName} is kept: ${verdict.refusal}`
  return verdict.canForce ? `${refusal}; to delete it anyway: ${formatDiscardCommand(copy)}` : refusal
}
