/** Decides the next write for the copies of one claim or Unit. Pure. */

import type { CopyStatus } from '../../crds/machine/data-copy.ts'
import { directoryState } from '../../crds/machine/volume-directories.ts'
import {
  type Copy,
  expiryTime,
  findCurrent,
  hasLateWrites,
  isDeletedUnused,
  isKept,
  isLost,
  isUnknownData,
  mayBeNewerThan,
} from '../../lib/domain/data-copies/copies.ts'
import { mayDelete } from '../../lib/domain/data-copies/deletion.ts'
import { isMachineReadable, isMachineReady, isMachineWritable } from '../../lib/domain/machines/state.ts'
import { firstResult } from '../../lib/util/first-result.ts'
import { planClaim } from './claims.ts'
import { planDeletion } from './deletion.ts'
import { findMachine, findReplacingTransfer, findVolume, type Observed } from './observed.ts'
import { endOutage, findUnreachableTime } from './outage.ts'
import { record, type Step } from './steps.ts'
import { planUnit } from './units.ts'

const REASON_TEXTS = {
  Moved: 'it is the source of a move',
  Replaced: 'other data has replaced it',
  LeftBehind: 'the unit has continued without it',
  DeletedInUse: 'its claim was deleted while in use',
  OwnerDeleted: 'its owner was deleted or no longer uses it',
} as const

/** Each stage relies on the records that the earlier ones have completed. Returns undefined if nothing is due. */
export function plan(observed: Observed): Step | undefined {
  const { owner, copies } = observed
  return (
    firstResult(copies, (copy) =>
      record(copy, {
        state: findState(copy, observed),
        hasFailedDisk: hasFailedDisk(copy, observed),
        unreachableTime: findUnreachableTime(copy, observed),
      }),
    ) ??
    (owner.kind === 'Unit' ? planUnit(observed) : planClaim(observed)) ??
    firstResult(copies, (copy) => endOutage(copy, observed)) ??
    firstResult(copies.filter(isKept), (copy) => relateToCurrent(copy, observed)) ??
    firstResult(copies, (copy) => record(copy, { message: explain(copy, observed) })) ??
    planDeletion(observed)
  )
}

/** Recorded for tenants, who cannot read the Machine. */
function hasFailedDisk({ spec }: Copy, observed: Observed): true | undefined {
  const machine = findMachine(spec.machineName, observed)
  return (isMachineReady(machine) && !isMachineWritable(machine)) || undefined
}

function findState(copy: Copy, observed: Observed): CopyStatus['state'] {
  const machine = findMachine(copy.spec.machineName, observed)
  if (machine === undefined) return 'MachineRemoved'
  if (!isMachineReadable(machine)) return 'Unreachable'
  const volume = findVolume(copy, observed)
  // An older agent reports a missing directory only on the volume.
  const isMissing = copy.status?.report?.state === 'Missing' || (volume && directoryState(volume) === 'Missing')
  return isMissing ? 'Missing' : 'Present'
}

/** Records the facts that a deletion depends on, because later transfers change the current copy. */
function relateToCurrent(copy: Copy, observed: Observed): Step | undefined {
  const { origin, lineage } = findCurrent(observed.copies)?.status ?? {}
  const own = copy.status ?? {}
  if (lineage === undefined || own.lineage?.id === lineage.id) return undefined
  // The source of a move that preceded the records has never been recorded as current.
  const isSource = own.reason === 'Moved' && own.replacedBy !== undefined && own.replacedBy === origin?.transferName
  if (isSource && own.lineage === undefined) return record(copy, { lineage })
  if ((lineage.followsLoss || hasUnknownHistory(copy, observed)) && !own.precedesLoss)
    return record(copy, { precedesLoss: true })
  const { backupTime } = lineage
  const isNewer = backupTime !== undefined && !own.newerThanBackup && mayBeNewerThan(copy, backupTime)
  return isNewer ? record(copy, { newerThanBackup: backupTime }) : undefined
}

/** Older controllers have recorded neither lineages nor the time of a restored backup. */
function hasUnknownHistory(copy: Copy, observed: Observed): boolean {
  const { reason, lineage, replacedBy } = copy.status ?? {}
  if (reason === 'Moved') return lineage === undefined
  const transfer = findReplacingTransfer(copy, observed)
  const isUndatedRestore = transfer?.spec.backupName !== undefined && transfer.status?.backupTime === undefined
  return replacedBy === undefined || isUndatedRestore
}

function explain(copy: Copy, { copies }: Observed): string | undefined {
  const { role, reason, newerThanBackup, isRetained, report } = copy.status ?? {}
  if (role === 'Discarded') return report?.message ?? `waiting for ${copy.spec.machineName} to delete it`
  if (role !== 'Kept' || reason === undefined) return report?.message
  const cause = describeCause(copy, reason)
  if (isRetained) return `${cause}; kept until an administrator deletes its volume and files`
  if (isLost(copy)) return `${cause}; its files are unavailable, and it stays listed in case they return`
  const expiry = expiryTime(copy)
  if (expiry === undefined) {
    const comparison = newerThanBackup ? `, and it is newer than the restored backup of ${newerThanBackup}` : ''
    return `${cause}${comparison}; kept until it is discarded`
  }
  const verdict = mayDelete(copy, copies, 'Expiry')
  return verdict.isAllowed ? `${cause}; kept until ${expiry}` : `${cause}, and does not expire: ${verdict.refusal}`
}

function describeCause(copy: Copy, reason: keyof typeof REASON_TEXTS): string {
  if (hasLateWrites(copy)) return 'it was replaced, but written to while unreachable'
  if (isUnknownData(copy)) return 'it was in use later than the server knows'
  return isDeletedUnused(copy) ? 'its claim was deleted' : REASON_TEXTS[reason]
}
