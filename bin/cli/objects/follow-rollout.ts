/** Prints the output of a Rollout until it ends, and passes on Ctrl-C. */
import type { Metadata } from '../../../crds/kind/kind.ts'
import { ignoreApiError } from '../../../lib/client/api-error.ts'
import { objectPath, ROLLOUTS } from '../../../lib/client/resources.ts'
import { CommandFailure } from '../../../lib/domain/operations/client/command-failure.ts'
import { follow } from '../../../lib/domain/operations/client/follow.ts'
import { callRoute, patchObject, type Route, readObject } from '../../../lib/domain/operations/client/objects.ts'
import { isFinalPhase, type LogPage } from '../../../lib/domain/rollouts/state.ts'
import type { Session } from '../client/session.ts'

export interface Following {
  /** Cancels the Rollout, which is still followed to its end. Without it, Ctrl-C only detaches. */
  readonly interrupted?: AbortSignal
  /** Called while no controller has accepted the Rollout. Ends the wait by returning true. */
  readonly withdraw?: (elapsedMs: number) => Promise<boolean>
}

/** `flotilla apply --attach`. */
export async function attachToRollout(session: Session, word: string): Promise<void> {
  const { api, signal } = session
  const name = word.replace(/^rollout\//, '')
  const { metadata } = await readObject(api, ROLLOUTS, name, { namespace: api.namespace, signal })
  await followRollout(session, metadata)
}

/** Resolves with false if it was withdrawn. Rejects with the explanation of a failure. */
export async function followRollout(
  session: Session,
  { name, namespace, uid }: Metadata,
  { interrupted, withdraw }: Following = {},
): Promise<boolean> {
  const { api, out } = session
  const signal = interrupted ? new AbortController().signal : session.signal
  const log: Route<LogPage> = { method: 'GET', path: `${objectPath(ROLLOUTS, name, namespace)}/log` }
  const patchSpec = (spec: object) =>
    patchObject(api, ROLLOUTS, name, { namespace, body: { metadata: { uid }, spec }, signal })
  const result: string[] = []
  let printed = 0
  let isCanceled = false
  const read = async (): Promise<LogPage | undefined> => {
    if (interrupted?.aborted && !isCanceled) {
      await patchSpec({ canceled: true }).catch(ignoreApiError(404))
      isCanceled = true
    }
    return await callRoute(api, log, { query: { from: String(printed) }, signal }).catch(ignoreApiError(404))
  }
  const last = await follow<LogPage, LogPage | 'withdrawn'>(
    { out, signal },
    {
      subject: `rollout/${namespace}/${name}`,
      read,
      check: async (page, { elapsedMs }) => {
        printed += page.entries.length
        for (const { to, text } of page.entries)
          if (to === 'stdout') await out.write(text)
          else if (to === 'stderr') out.note(text)
          else if (to === 'result') result.push(text)
        if (isFinalPhase(page.phase)) return page
        return page.phase === undefined && (await withdraw?.(elapsedMs)) ? 'withdrawn' : undefined
      },
      continuation: {
        follow: `flotilla apply --attach ${name} -n ${namespace}`,
        cancel: `flotilla delete rollout/${name} -n ${namespace}`,
      },
    },
  )
  if (last === 'withdrawn') return false
  if (last.phase === 'Succeeded') return true
  // Whoever has started it now knows of the failure. An incomplete revert stays a problem.
  if (interrupted && last.phase !== 'RevertFailed') await patchSpec({ acknowledged: true }).catch(() => undefined)
  throw new CommandFailure(result.length > 0 ? result : [`error: ${last.message}`])
}
