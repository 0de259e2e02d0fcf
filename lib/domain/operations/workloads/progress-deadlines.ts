/** Detects Deployments that miss their progress deadline, which the diagnosis omits while a pod is the cause. */

import { forEachConcurrently } from '../../../async/concurrently.ts'
import { DEPLOYMENTS } from '../../../client/resources.ts'
import { warnIfForbidden } from '../client/forbidden.ts'
import { readObjectIfExists } from '../client/objects.ts'
import { formatReference, type Reference } from '../client/reference.ts'
import type { ApiSession } from '../client/session.ts'
import { isSameType } from './members.ts'

const AT_ONCE = 8

/**
 * The returned function resolves with the references of those `failing` Deployments that have missed their deadline
 * since its first call. An earlier miss does not count, because the change may be its repair.
 */
export function trackProgressDeadlines(
  session: ApiSession,
  targets: readonly Reference[],
): (failing: readonly Reference[]) => Promise<Set<string>> {
  let earlier: ReadonlyMap<string, string> | undefined
  return async (failing) => {
    earlier ??= await readMissTimes(session, targets)
    const missed = new Set<string>()
    const awaited = failing.filter((each) => targets.includes(each))
    for (const [name, time] of await readMissTimes(session, awaited)) if (earlier.get(name) !== time) missed.add(name)
    return missed
  }
}

/** By reference, for the Deployments that are past their deadline. */
async function readMissTimes(
  { api, out, signal }: ApiSession,
  targets: readonly Reference[],
): Promise<Map<string, string>> {
  const times = new Map<string, string>()
  const deployments = targets.filter(({ type }) => isSameType(type, DEPLOYMENTS))
  await forEachConcurrently(deployments, AT_ONCE, async (target) => {
    const { name, namespace } = target
    const found = await readObjectIfExists(api, DEPLOYMENTS, name, { namespace, signal }).catch(
      warnIfForbidden({ out }, 'the progress deadline is not checked'),
    )
    const { conditions = [] } = found?.status ?? {}
    const miss = conditions.find(({ reason }) => reason === 'ProgressDeadlineExceeded')
    if (miss) times.set(formatReference(target), miss.lastTransitionTime ?? '')
  })
  return times
}
