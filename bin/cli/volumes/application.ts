/** Reports how a transfer affects the application that uses the data. */
import { sourceKey } from '../../../crds/backup/volume-backup.ts'
import {
  type Availability,
  findAvailability,
  transferOperation,
  transferTarget,
  type VolumeTransfer,
  wasUnnecessary,
} from '../../../crds/machine/volume-transfer.ts'
import { follow } from '../../../lib/domain/operations/client/follow.ts'
import { isTransientError } from '../../../lib/domain/operations/client/watch.ts'
import { RELAPSE_FACTOR, STABILITY_PERIOD_MS } from '../../../lib/domain/workloads/startup.ts'
import { printable } from '../../../lib/util/printable.ts'
import type { Session } from '../client/session.ts'
import { transferSubject } from './transfers.ts'

/** An application that was down may have a fault that no data repairs, so it does not get the whole timeout. */
const MAX_WAIT_IF_DOWN_MS = 60_000
/** How long after the timeout the controller may take for its first report, or to confirm a recovery. */
const VERDICT_GRACE_MS = RELAPSE_FACTOR * STABILITY_PERIOD_MS + 8_000

/**
 * Waits for the condition Available of one application's transfers, which have succeeded. Resolves with false, after
 * printing why, if the application is less available than before. One that was down before gets only a warning.
 */
export async function awaitApplication(
  session: Session,
  transfers: readonly VolumeTransfer[],
  timeoutMs: number,
): Promise<boolean> {
  const { out } = session
  const transfer = transfers.find((member) => !wasUnnecessary(member)) ?? transfers[0]
  const volumes = transfers.map(transferTarget).map(sourceKey).join(', ')
  const baseline = transfer?.status?.baseline
  if (transfer === undefined || baseline === undefined) {
    out.note(`warning: the controllers are too old to check the application of ${volumes}; run: flotilla status`)
    return true
  }

  const isMove = transferOperation(transfer) === 'Move'
  const wasDown = baseline.availableReplicas === 0
  const waitIfDownMs = isMove ? 0 : Math.min(timeoutMs, MAX_WAIT_IF_DOWN_MS)
  const waitMs = wasDown ? waitIfDownMs : timeoutMs
  if (baseline.replicas > 0 && waitMs > 0) out.note(`waiting for the application of ${volumes} to become available`)
  const availability = await awaitAvailability(session, transfer, waitMs)
  if (availability?.status === 'True') return true

  const outcome = isMove ? 'has moved' : 'was replaced'
  if (wasDown) out.note(`warning: the application of ${volumes} was down before, and is not available yet`)
  else out.note(`error: the data of ${volumes} ${outcome}, but its application is not available`)
  const problems = availability?.message ?? 'the controllers have not reported on it; run: flotilla status'
  for (const problem of problems.split('\n')) out.note(printable(`  ${problem}`))
  return wasDown
}

/** Resolves with the last report, also at the timeout or if the server does not return: the transfer has succeeded. */
async function awaitAvailability(
  session: Session,
  finished: VolumeTransfer,
  timeoutMs: number,
): Promise<Availability | undefined> {
  let availability: Availability | undefined
  try {
    await follow(session, {
      ...transferSubject(session, finished),
      subject: 'the start of the application',
      check: (transfer, { elapsedMs }) => {
        availability = findAvailability(transfer)
        const isDecided = availability?.status === 'True' || availability?.reason === 'StartFailed'
        const isOverdue = availability?.status === 'False' && elapsedMs >= timeoutMs
        return isDecided || isOverdue ? transfer : undefined
      },
      timeoutMs: timeoutMs + VERDICT_GRACE_MS,
      onTimeout: (transfer) => transfer,
      continuation: { follow: 'flotilla status' },
    })
  } catch (error) {
    if (session.signal.aborted || !isTransientError(error)) throw error
  }
  return availability
}
