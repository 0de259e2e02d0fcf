/** Prints the output of a Rollout until it ends, and passes on Ctrl-C. */

import { ROLLOUT_FINALIZER } from '../../../crds/keys/workloads.ts'
import type { Rollout } from '../../../crds/rollout/rollout.ts'
import { ignoreApiError } from '../../../lib/client/api-error.ts'
import { objectPath, ROLLOUTS } from '../../../lib/client/resources.ts'
import { follow } from '../../../lib/domain/operations/client/follow.ts'
import {
  callRoute,
  deleteObject,
  patchObject,
  type Route,
  readObject,
} from '../../../lib/domain/operations/client/objects.ts'
import { TransactionFailure } from '../../../lib/domain/operations/rollout/failure.ts'
import { isFinalPhase, type LogPage } from '../../../lib/domain/rollouts/state.ts'
import { scaledTimeout } from '../../../lib/time/timeouts.ts'
import type { Session } from '../client/session.ts'
import { Termination } from '../terminal/io.ts'

/** The controllers may be down, busy, or of an earlier release than the server. */
const ACCEPT_TIMEOUT_MS = 5_000

/** The server is responsible for the changes, so a transaction of the command does not revert them. */
export class RolloutFailure extends TransactionFailure {
  /** The cause, if nothing was changed. */
  readonly rejection?: string | undefined

  constructor({ messages, rejection }: Pick<RolloutFailure, 'messages' | 'rejection'>) {
    super(rejection === undefined ? 'Failed' : 'Rejected', messages)
    this.rejection = rejection
  }
}

/** `flotilla apply --attach`. */
export async function attachToRollout(session: Session, word: string): Promise<void> {
  const { api, signal } = session
  const name = word.replace(/^rollout\//, '')
  await followRollout(session, await readObject(api, ROLLOUTS, name, { namespace: api.namespace, signal }))
}

/**
 * Rejects with a `RolloutFailure` if it fails. Only its creator passes `interrupted`, which then cancels the Rollout;
 * otherwise Ctrl-C detaches. The creator also withdraws one that no controller accepts, or whose plan is outdated.
 */
export async function followRollout(
  session: Session,
  { metadata: { name, namespace, uid }, spec: { onFailure } }: Rollout,
  interrupted?: AbortSignal,
): Promise<'Succeeded' | 'Outdated' | 'Withdrawn'> {
  const { api, out } = session
  const signal = interrupted ? toDetachSignal(interrupted, onFailure) : session.signal
  const log: Route<LogPage> = { method: 'GET', path: `${objectPath(ROLLOUTS, name, namespace)}/log` }
  const patchSpec = (spec: object) =>
    patchObject(api, ROLLOUTS, name, { namespace, body: { metadata: { uid }, spec }, signal })
  const result: string[] = []
  let printed = 0
  let isCanceled = false
  let isWithdrawing = false
  let queuedUntilMs = 0
  // A controller accepts a Rollout by adding a finalizer, so the precondition decides who runs the apply.
  const withdraw = async (): Promise<void> => {
    const { metadata, status } = await readObject(api, ROLLOUTS, name, { namespace })
    const { resourceVersion, finalizers = [] } = metadata
    isWithdrawing = status?.phase === undefined && !finalizers.includes(ROLLOUT_FINALIZER)
    if (isWithdrawing) await deleteObject(api, ROLLOUTS, name, { namespace, preconditions: { uid, resourceVersion } })
  }
  const read = async (): Promise<LogPage | undefined> => {
    if (interrupted?.aborted && !signal.aborted && !isCanceled) {
      await patchSpec({ canceled: true }).catch(ignoreApiError(404))
      isCanceled = true
    }
    return await callRoute(api, log, { query: { from: String(printed) }, signal }).catch(ignoreApiError(404))
  }
  const relay = async ({ entries }: LogPage): Promise<void> => {
    printed += entries.length
    for (const { to, text } of entries)
      if (to === 'stdout') await out.write(text)
      else if (to === 'stderr') out.note(text)
      else if (to === 'result') result.push(text)
  }
  const last = await follow<LogPage, LogPage | 'withdrawn'>(
    { out, signal },
    {
      subject: `rollout/${namespace}/${name}`,
      read,
      check: async (page, { elapsedMs }) => {
        await relay(page)
        if (isFinalPhase(page.phase)) return page
        isWithdrawing = false
        if (page.waitsFor !== undefined) queuedUntilMs = elapsedMs
        const isLate = page.lacksControllers || elapsedMs - queuedUntilMs >= scaledTimeout(ACCEPT_TIMEOUT_MS)
        const isOverdue = interrupted && (interrupted.aborted || isLate)
        if (page.phase === undefined && isOverdue) await withdraw().catch(ignoreApiError(404, 409))
        return undefined
      },
      describe: ({ waitsFor }) =>
        waitsFor &&
        `waiting for rollout/${namespace}/${waitsFor}, which changes the same objects; to cancel that one, run: flotilla delete rollout/${waitsFor} -n ${namespace}`,
      onDeleted: () => {
        if (!isWithdrawing) throw new Error(`rollout/${namespace}/${name} was deleted, which cancels it`)
        return 'withdrawn'
      },
      continuation: {
        follow: `flotilla apply --attach ${name} -n ${namespace}`,
        cancel: `flotilla delete rollout/${name} -n ${namespace}`,
      },
    },
  )
  if (last === 'withdrawn') return 'Withdrawn'
  if (last.phase === 'Succeeded') return 'Succeeded'
  if (interrupted && last.isOutdated) {
    await deleteObject(api, ROLLOUTS, name, { namespace, preconditions: { uid } }).catch(() => undefined)
    return 'Outdated'
  }
  // Whoever has started it now knows of the failure. An incomplete revert stays a problem.
  if (interrupted && last.phase !== 'RevertFailed') await patchSpec({ acknowledged: true }).catch(() => undefined)
  const messages = result.length > 0 ? result : [`error: ${last.message}`]
  throw new RolloutFailure({ messages, rejection: last.phase === 'Rejected' ? messages[0] : undefined })
}

/** Without a revert, a cancellation leaves part of a release. A closed terminal or a stopped CI job must not do that. */
function toDetachSignal(interrupted: AbortSignal, onFailure: Rollout['spec']['onFailure']): AbortSignal {
  const detach = new AbortController()
  const onInterruption = (): void => {
    if (onFailure === 'Keep' && interrupted.reason instanceof Termination) detach.abort(interrupted.reason)
  }
  if (interrupted.aborted) onInterruption()
  else interrupted.addEventListener('abort', onInterruption, { once: true })
  return detach.signal
}
