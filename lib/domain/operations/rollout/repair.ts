/** Restarts what a revert alone does not bring back. */
import { formatReference, type Reference } from '../client/reference.ts'
import type { ApiSession } from '../client/session.ts'
import { type Instance, readInstances } from '../workloads/instances.ts'
import { restartInstance } from '../workloads/restart-instance.ts'
import { BLOCKS_ITS_SET, findStuckPods } from '../workloads/stuck-pods.ts'
import type { WaitOptions } from '../workloads/wait.ts'

export interface RepairTargets {
  /** Restored StatefulSets. Each waits forever for a pod of the failed revision instead of replacing it. */
  readonly statefulSets: readonly Reference[]
  /** Pods and units that started while the failed ConfigMap or Secret was in place, and may still use its values. */
  readonly stale: readonly Instance[]
  readonly readers: readonly Reference[]
}

/** Lets the status of a workload reflect one restart before the next one is considered. */
const RESTART_INTERVAL_MS = 2_000

export function createRepair(session: ApiSession, damage: RepairTargets): NonNullable<WaitOptions['repair']> {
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
      for (const pod of await findStuckPods(session, set)) await restartOnce(pod, BLOCKS_ITS_SET)
    if (performance.now() < nextMs) return stale.size > 0 || attempted.size > 0
    const owners = new Set(stale.values())
    for (const reader of damage.readers)
      if (owners.has(formatReference(reader))) await restartStale(reader, isHealthy(reader))
    return stale.size > 0 || performance.now() < nextMs
  }
}
