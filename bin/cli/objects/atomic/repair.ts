/** Restarts what a revert alone does not bring back. */
import type { StatefulSet } from '../../../../crds/kubernetes/index.ts'
import { REVISION_HASH } from '../../../../crds/kubernetes/well-known-keys.ts'
import { isApiError } from '../../../../lib/client/api-error.ts'
import { objectPath, PODS, STATEFUL_SETS } from '../../../../lib/client/resources.ts'
import { describeFailure } from '../../client/api.ts'
import { readObjectIfExists } from '../../client/objects.ts'
import { formatReference, type Reference } from '../../client/reference.ts'
import type { Session } from '../../client/session.ts'
import { isTransientError } from '../../client/watch.ts'
import { runUnitAction } from '../../units/unit-actions.ts'
import { type Instance, readInstances } from '../../workloads/instances.ts'
import type { WaitOptions } from '../../workloads/wait.ts'

export interface RepairTargets {
  /** Restored StatefulSets. Each waits forever for a pod of the failed revision instead of replacing it. */
  readonly statefulSets: readonly Reference[]
  /** Pods and units that started while the failed ConfigMap or Secret was in place, and may still use its values. */
  readonly stale: readonly Instance[]
  readonly readers: readonly Reference[]
}

/** Lets the status of a workload reflect one restart before the next one is considered. */
const RESTART_INTERVAL_MS = 2_000

export function createRepair(session: Session, damage: RepairTargets): NonNullable<WaitOptions['repair']> {
  const stale = new Map(damage.stale.map(({ runId, owner }) => [runId, owner]))
  const attempted = new Set<string>()
  let nextMs = performance.now() + RESTART_INTERVAL_MS
  const restartOnce = async (instance: Instance, reason: string): Promise<void> => {
    if (attempted.has(instance.runId)) return
    await restartInstance(session, instance, reason)
    attempted.add(instance.runId)
    stale.delete(instance.runId)
    nextMs = performance.now() + RESTART_INTERVAL_MS
  }
  const restartStale = async (reader: Reference, isHealthy: boolean): Promise<void> => {
    const all = await readInstances(session, [reader])
    const remaining = all.filter(({ runId }) => stale.has(runId))
    const runIds = new Set(remaining.map(({ runId }) => runId))
    for (const [runId, owner] of stale) if (owner === formatReference(reader) && !runIds.has(runId)) stale.delete(runId)
    // Instances that still serve are restarted one at a time, and only while the others are healthy.
    const due = isHealthy ? remaining.slice(0, 1) : remaining.filter(({ isDown }) => isDown)
    for (const instance of due) await restartOnce(instance, 'it started with the reverted configuration')
  }
  return async (healthy) => {
    const isHealthy = (reference: Reference): boolean => healthy.has(formatReference(reference))
    for (const set of damage.statefulSets.filter((each) => !isHealthy(each)))
      for (const pod of await findStuckPods(session, set)) await restartOnce(pod, 'it blocks its StatefulSet')
    if (performance.now() < nextMs) return stale.size > 0 || attempted.size > 0
    const owners = new Set(stale.values())
    for (const reader of damage.readers)
      if (owners.has(formatReference(reader))) await restartStale(reader, isHealthy(reader))
    return stale.size > 0 || performance.now() < nextMs
  }
}

async function findStuckPods(session: Session, reference: Reference): Promise<Instance[]> {
  const { api, signal } = session
  const found = await readObjectIfExists(api, STATEFUL_SETS, reference.name, { namespace: reference.namespace, signal })
  const { metadata, status } = (found ?? {}) as Partial<StatefulSet>
  if (!status?.updateRevision || status.observedGeneration !== metadata?.generation) return []
  const pods = await readInstances(session, [reference])
  return pods.filter(({ isDown, labels }) => isDown && labels[REVISION_HASH] !== status.updateRevision)
}

/** Reports a refusal instead of rejecting, so that the other workloads are still repaired. */
async function restartInstance({ api, out, signal }: Session, instance: Instance, reason: string): Promise<void> {
  const { type, namespace, name, uid } = instance
  const label = formatReference(instance)
  out.note(`  restarting ${label}, because ${reason}`)
  try {
    if (type !== PODS) await runUnitAction(api, name, { do: 'restart' }, signal)
    else await api.request('DELETE', objectPath(PODS, name, namespace), { body: { preconditions: { uid } }, signal })
  } catch (error) {
    if (signal.aborted || isTransientError(error)) throw error
    if (!isApiError(error, 404, 409)) out.note(`  ${label} was not restarted: ${describeFailure(error)}`)
  }
}
