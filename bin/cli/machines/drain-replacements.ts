/** Waits for the replacements of the Compose containers that a drain has stopped. */

import { isServiceObject, MANAGED_BY, MANAGED_BY_LABEL } from '../../../crds/kubernetes/compose-labels.ts'
import type { Pod } from '../../../crds/kubernetes/index.ts'
import { PODS } from '../../../lib/client/resources.ts'
import { warnIfForbidden } from '../../../lib/domain/operations/client/forbidden.ts'
import { listObjects } from '../../../lib/domain/operations/client/objects.ts'
import { controllerUid } from '../../../lib/domain/workloads/owner-references.ts'
import { isPodAvailable, isUnschedulable } from '../../../lib/domain/workloads/pod-state.ts'
import { isCountedAsActive } from '../../../lib/domain/workloads/replacement.ts'
import { type Replica, toPodReplica } from '../../../lib/domain/workloads/volume-replicas.ts'
import type { Session } from '../client/session.ts'
import type { Print } from '../volumes/transfers.ts'
import { awaitReplicas, noteUnavailable } from '../workloads/await-replicas.ts'

/** Only warns of those that are not ready in time, because the machine is drained either way. */
export type AwaitReplacements = (timeoutMs: number, print: Print) => Promise<void>

const MAX_WAIT_MS = 60_000

/** Call it before the drain starts. */
export async function trackReplacements(session: Session, machine: string): Promise<AwaitReplacements> {
  const before = (await listPods(session).catch(warnIfForbidden(session, 'Compose services are not checked'))) ?? []
  const leaving = before.filter((pod) => pod.spec.nodeName === machine && isPodAvailable(pod))
  const owners = new Set(leaving.flatMap((pod) => controllerUid(pod) ?? []))
  const oldUids = new Set(before.map(({ metadata }) => metadata.uid))
  const isReplacement = (pod: Pod): boolean => owners.has(controllerUid(pod) ?? '') && !oldUids.has(pod.metadata.uid)
  return async (timeoutMs, print) => {
    if (owners.size === 0) return
    const read = async (): Promise<Replica[]> => {
      const pods = (await listPods(session)).filter(isReplacement)
      const replicas = pods.map((pod) => ({ ...toPodReplica(pod), hasFailed: isUnschedulable(pod) }))
      const awaited = replicas.find(isStarting)
      if (awaited) await print(`waiting: ${awaited.name} ${awaited.problem}`)
      return replicas
    }
    const isDone = (replicas: readonly Replica[]): boolean => !replicas.some(isStarting)
    try {
      const replicas = await awaitReplicas(session, { read, isDone, timeoutMs: Math.min(timeoutMs, MAX_WAIT_MS) })
      noteUnavailable(session, 'warning: ', replicas)
    } catch (error) {
      if (session.signal.aborted) throw error
      session.out.note('warning: the moved Compose services could not be checked; run: flotilla status')
    }
  }
}

function isStarting({ isAvailable, hasFailed, hasFailedToStart }: Replica): boolean {
  return !isAvailable && !hasFailed && !hasFailedToStart
}

async function listPods({ api, signal }: Session): Promise<Pod[]> {
  const { items } = await listObjects(api, PODS, { labelSelector: `${MANAGED_BY_LABEL}=${MANAGED_BY}`, signal })
  return items.filter((pod) => isServiceObject(pod) && isCountedAsActive(pod))
}
