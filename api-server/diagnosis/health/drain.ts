/** The health of drains, removals and volume transfers. */
import { UPDATE_UNDO } from '../../../crds/keys/machines.ts'
import { REQUESTED_BY } from '../../../crds/keys/volumes.ts'
import { DRAINED, isDraining } from '../../../crds/machine/drain.ts'
import type { Machine } from '../../../crds/machine/machine.ts'
import { isFinished, transferOperation, VolumeTransfer } from '../../../crds/machine/volume-transfer.ts'
import { findCondition } from '../../../lib/controller/conditions.ts'
import { findLaterAttempt, isOpenFailure, wasRefused } from '../../../lib/domain/data-copies/failed-transfers.ts'
import { drainOperation } from '../../../lib/domain/diagnosis/drain.ts'
import type { Assessment } from '../../../lib/domain/diagnosis/report.ts'
import { hasActiveRequest, hasFailedRequest, requestStatus } from '../../../lib/domain/machines/drain-request.ts'
import type { View } from '../view.ts'
import {
  afterGrace,
  failed,
  HEALTHY,
  type HealthResult,
  PROGRESSING,
  toBriefAssessment,
  withOperation,
} from './result.ts'

/** How long a drain may be blocked before it is a problem. */
export const DRAIN_GRACE_MS = 10 * 60_000
const NOT_STARTED = 'waiting for the controllers'

export function checkDrainRequest(machine: Readonly<Machine>, view: View): HealthResult {
  const { phase, phaseTime: since, message } = requestStatus(machine) ?? {}
  const details = { machine: machine.metadata.name, since, inputs: [] }
  const type = machine.spec?.drain?.remove ? 'Removal' : 'Drain'
  const subject = `its ${type.toLowerCase()}`
  if (phase === 'Failed') return failed(machine, `${type}Failed`, `${subject} has failed: ${message}`, details)
  if (!hasActiveRequest(machine)) return HEALTHY
  if (phase !== 'Waiting' && phase !== 'Removing') return PROGRESSING
  return afterGrace(failed(machine, 'DrainBlocked', `${subject} is blocked: ${message}`, details), DRAIN_GRACE_MS, view)
}

/** Adds the drain or removal that a user has requested, if it is unfinished or has failed. */
export function explainDrain(machine: Readonly<Machine>, assessment: Assessment): Assessment {
  const { metadata, spec, status } = machine
  const drained = findCondition(status?.conditions, DRAINED)
  if (!hasActiveRequest(machine) && !hasFailedRequest(machine)) {
    const isForUpdate = metadata.annotations?.[UPDATE_UNDO] !== undefined
    const isInProgress = isDraining(machine) && drained?.status === 'False' && !isForUpdate
    return isInProgress ? { ...assessment, operation: drainOperation(metadata.name) } : assessment
  }
  const operation = drainOperation(metadata.name, spec?.drain)
  const { phase, message = NOT_STARTED } = requestStatus(machine) ?? {}
  if (phase === 'Failed') {
    const because = [...assessment.because, `${operation.type}: Failed: ${message}`]
    return { ...assessment, because, next: [`fix the cause, then retry: ${operation.follow}`, ...assessment.next] }
  }
  const progress = phase === 'Draining' && drained ? drained.message : message
  const activity = `is being ${spec?.drain?.remove ? 'removed' : 'drained'}: ${progress}`
  const explained = assessment.cause ? { because: [...assessment.because, `it ${activity}`] } : { verdict: activity }
  const next = assessment.next.filter((step) => step !== operation.cancel)
  return withOperation({ ...assessment, ...explained, next }, operation)
}

/** The unfinished transfers, and the failed ones that were the last attempt for their data. */
export function listOpenTransfers(view: View): Readonly<VolumeTransfer>[] {
  const all = view.list<VolumeTransfer>(VolumeTransfer)
  const failures = all.filter(isOpenFailure).filter(hasOwnFailure)
  return [
    ...all.filter((transfer) => !isFinished(transfer)),
    ...failures.filter((failure) => findLaterAttempt(failure, all) === undefined),
  ]
}

/** A drain reports the failure of its transfers, and the first transfer of a group that of the others. */
function hasOwnFailure({ metadata, spec }: Readonly<VolumeTransfer>): boolean {
  const isFollower = spec.group !== undefined && spec.group.claimNames[0] !== spec.claimName
  return !isFollower && metadata.annotations?.[REQUESTED_BY] === undefined
}

const TRANSFER_VERBS = {
  Move: 'moving',
  Restore: 'restoring',
  Revert: 'reverting',
  Import: 'importing into',
  Reset: 'resetting',
} as const

export function assessTransfer(transfer: Readonly<VolumeTransfer>): Assessment {
  const { metadata, spec, status: { phase = NOT_STARTED, message = '' } = {} } = transfer
  const object = `volumetransfer ${metadata.name} -n ${metadata.namespace}`
  const subject = spec.unitName ? `unit/${spec.unitName}` : `pvc/${spec.claimName}`
  const activity = `${TRANSFER_VERBS[transferOperation(transfer)]} ${subject}`
  if (phase === 'Failed') {
    const cause = `${activity} failed and is not retried; the cause at that time: ${message}`
    const failure = failed(transfer, 'TransferFailed', cause, { since: transfer.status?.phaseTime, inputs: [] })
    const outcome = wasRefused(transfer) ? 'was refused' : 'has failed'
    return toBriefAssessment(transfer, outcome, failure, [`try again, or dismiss it: kubectl delete ${object}`])
  }
  if (isFinished(transfer)) return toBriefAssessment(transfer, `has succeeded: ${message}`, HEALTHY)
  const progress = message ? `${phase}: ${message}` : phase
  const verdict = `is ${activity}: ${progress}`
  return withOperation(toBriefAssessment(transfer, verdict, PROGRESSING), {
    type: 'VolumeTransfer',
    follow: `kubectl get ${object} --watch`,
    cancel: phase === 'Switching' ? undefined : `kubectl delete ${object}`,
  })
}
