/** Refuses a request to discard data that `mayDelete` protects, so that every client gets the reason at once. */
import { CONTROLLERS_USER } from '../../crds/access/identity.ts'
import { DataCopy, VolumeTransfer } from '../../crds/index.ts'
import { type Copy, copiesOf, formatDiscardCommand, isKept } from '../../lib/data-copies/copies.ts'
import { type DeletionRequest, mayDelete } from '../../lib/data-copies/deletion.ts'
import { firstResult } from '../../lib/util/first-result.ts'
import { type AdmissionPlugin, rejection } from '../registry/admission.ts'
import type { Registry } from '../registry/registry.ts'
import { createRelatedLookup } from '../registry/related-objects.ts'

export function discardAdmission(registry: Registry): AdmissionPlugin {
  return {
    handles: (kind) => kind.key === DataCopy.key || kind.key === VolumeTransfer.key,
    validate: (object, { kind, namespace, previous, author }) => {
      if (previous === undefined || author?.user === CONTROLLERS_USER) return
      const copies = createRelatedLookup(registry, namespace).list(DataCopy) as DataCopy[]
      const refusal =
        kind.key === DataCopy.key
          ? checkCopy(object as DataCopy, previous as DataCopy, copies)
          : checkTransfer(object as VolumeTransfer, previous as VolumeTransfer, copies)
      if (refusal) throw rejection(kind, object, refusal)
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
  if (!transfer.spec.discardReplaced || previous.spec.discardReplaced) return undefined
  const replaced = copies.filter((copy) => isKept(copy) && copy.status?.replacedBy === transfer.metadata.name)
  return firstResult(replaced, (copy) => findRefusal(copy, copies, 'Transfer'))
}

function findRefusal(copy: Copy, copies: readonly Copy[], request: DeletionRequest): string | undefined {
  const verdict = mayDelete(copy, copiesOf(copies, copy.spec.owner), request)
  if (verdict.isAllowed) return undefined
  const refusal = `the copy on ${copy.spec.machineName} is kept: ${verdict.refusal}`
  return verdict.canForce ? `${refusal}; to delete it anyway: ${formatDiscardCommand(copy)}` : refusal
}
