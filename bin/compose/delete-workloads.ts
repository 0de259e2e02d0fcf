/** Deletes the workloads of services, and waits for their containers unless a lost machine makes that futile. */

import type { Pod } from '../../crds/kubernetes/index.ts'
import { childController } from '../../lib/async/abort.ts'
import { PODS } from '../../lib/client/resources.ts'
import { follow } from '../../lib/domain/operations/client/follow.ts'
import { listObjects, type ObjectList } from '../../lib/domain/operations/client/objects.ts'
import { ProjectError } from '../../lib/domain/operations/compose/error.ts'
import type { Listed } from '../../lib/domain/operations/rollout/references.ts'
import type { Session } from '../cli/client/session.ts'
import { type DeleteOptions, deleteTargets, shouldWait } from '../cli/objects/delete.ts'
import { describeUnstoppable } from './lost-machines.ts'

/** A machine is found lost only after many seconds, so more frequent checks gain nothing. */
const CHECK_INTERVAL_MS = 1_000

/** A machine that has just failed is found lost only when its lease expires, which may be during the wait. */
export async function deleteWorkloads(
  session: Session,
  namespace: string,
  workloads: readonly Listed[],
  options: DeleteOptions,
): Promise<void> {
  if (!shouldWait(options)) return await deleteTargets(session, workloads, options, 'Foreground')
  const stop = childController(session.signal)
  const waiting = { ...session, signal: stop.signal }
  try {
    await Promise.race([
      deleteTargets(waiting, workloads, options, 'Foreground'),
      rejectWhenUnstoppable(waiting, namespace, workloads),
    ])
  } finally {
    stop.abort()
  }
}

async function rejectWhenUnstoppable(
  session: Session,
  namespace: string,
  workloads: readonly Listed[],
): Promise<never> {
  const { api, signal } = session
  const objects = workloads.map(({ object }) => object)
  const formatted = 'the deletion is incomplete; the remaining services and all volumes were kept'
  return await follow<Pick<ObjectList<Pod>, 'items'>, never>(session, {
    subject: 'the pods',
    // Lets the deletion send its requests before the first check.
    initial: { items: [] },
    // The deletion reports an unreachable server itself.
    read: () => listObjects(api, PODS, { namespace, signal }).catch(() => ({ items: [] })),
    check: ({ items }) => {
      const problems = describeUnstoppable(objects, items)
      if (problems.length > 0) throw new ProjectError([...problems, { formatted }])
      return undefined
    },
    minIntervalMs: CHECK_INTERVAL_MS,
  })
}
