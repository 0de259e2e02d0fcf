/** Records when a current copy became unreachable, so that its agent can later check it for writes since then. Pure. */
import type { Copy } from '../../lib/domain/data-copies/copies.ts'
import { isReplicaReset } from '../../lib/domain/data-copies/second-writer.ts'
import { isMachineReady } from '../../lib/domain/machines/state.ts'
import { findMachine, findReplacingTransfer, isBeingTransferred, type Observed } from './observed.ts'
import { record, type Step } from './steps.ts'

/** An agent renews four times per lease, so a machine that lost power was off well before this share had passed. */
const SILENT_LEASE_SHARE = 0.5

/** The lease has the machine's own clock, which also dates its files. */
export function findUnreachableTime({ spec, status }: Copy, observed: Observed): string | undefined {
  if (status?.unreachableTime) return status.unreachableTime
  if (status?.role !== 'Current' || isMachineReady(findMachine(spec.machineName, observed))) return undefined
  const { renewTime, leaseDurationSeconds } = observed.findLease?.(spec.machineName)?.spec ?? {}
  const silentMs = Date.parse(renewTime ?? '') + (leaseDurationSeconds ?? 0) * 1_000 * SILENT_LEASE_SHARE
  return new Date(silentMs || observed.now).toISOString()
}

/** Requires up-to-date roles. A restore that began during the outage may still replace the copy. */
export function endOutage(copy: Copy, observed: Observed): Step | undefined {
  if (copy.status?.unreachableTime === undefined) return undefined
  const isStillUsed = copy.status?.role === 'Current' && !isBeingTransferred(observed)
  const hasReturned = isStillUsed && isMachineReady(findMachine(copy.spec.machineName, observed))
  const transfer = findReplacingTransfer(copy, observed)
  const isRebuilt = transfer !== undefined && isReplicaReset(transfer, observed.listSets?.() ?? [])
  return hasReturned || isRebuilt ? record(copy, { unreachableTime: undefined, hasSurvivor: undefined }) : undefined
}
