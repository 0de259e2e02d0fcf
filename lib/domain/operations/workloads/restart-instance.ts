/** Restarts one pod or unit that a revert has left broken. */
import { isApiError } from '../../../client/api-error.ts'
import { PODS } from '../../../client/resources.ts'
import { describeFailure } from '../client/failure.ts'
import { deleteObject } from '../client/objects.ts'
import { formatReference } from '../client/reference.ts'
import type { ApiSession } from '../client/session.ts'
import { isTransientError } from '../client/watch.ts'
import { runUnitAction } from '../units/unit-actions.ts'
import type { Instance } from './instances.ts'

/** Reports a refusal instead of rejecting, so that the other workloads are still repaired. */
export async function restartInstance(
  { api, out, signal }: ApiSession,
  instance: Instance,
  reason: string,
): Promise<void> {
  const { type, namespace, name, uid } = instance
  const label = formatReference(instance)
  out.note(`  restarting ${label}, because ${reason}`)
  try {
    if (type !== PODS) await runUnitAction(api, name, { do: 'restart' }, signal)
    else await deleteObject(api, PODS, name, { namespace, preconditions: { uid }, signal })
  } catch (error) {
    if (signal.aborted || isTransientError(error)) throw error
    if (!isApiError(error, 404, 409)) out.note(`  ${label} was not restarted: ${describeFailure(error)}`)
  }
}
