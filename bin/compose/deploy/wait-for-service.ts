/** Waits until a service meets a condition, shows its progress, and gives up when Compose would. */

import type { Pod } from '../../../crds/kubernetes/index.ts'
import { isReady } from '../../../lib/domain/workloads/pod-state.ts'
import { formatCause } from '../../cli/client/diagnosis.ts'
import { isTransientError } from '../../cli/client/watch.ts'
import type { Change } from '../../cli/objects/atomic/change.ts'
import { printable } from '../../cli/terminal/output.ts'
import { checkHealth } from '../../cli/workloads/wait.ts'
import type { DependencyCondition } from '../schema.ts'
import { describeFailure, evaluateCondition, listCurrentPods } from './conditions.ts'
import type { NamespaceWatch } from './namespace-watch.ts'
import type { Operation } from './operation.ts'
import type { WaitLimits } from './wait-limits.ts'

export interface ServiceWait {
  readonly name: string
  readonly workload: Change
  readonly condition: DependencyCondition
  readonly limits: WaitLimits
  /** How long the condition must hold without a restart. */
  readonly holdMs: number
  /** On the monotonic clock. */
  readonly untilMs: number
}

const GOALS: Readonly<Record<DependencyCondition, string>> = {
  service_started: 'start',
  service_healthy: 'become healthy',
  service_completed_successfully: 'complete',
}

const PROGRESS_INTERVAL_MS = 2_000

/** Resolves to undefined on success, and otherwise to a phrase that follows the service's name. Rejects on abort. */
export async function waitForService(
  operation: Operation,
  watch: NamespaceWatch,
  wait: ServiceWait,
): Promise<string | undefined> {
  const { workload, condition, holdMs, untilMs } = wait
  const findFailure = createFailureDetector(wait)
  const reportProgress = createProgress(operation, wait)
  let nextProgressMs = performance.now() + PROGRESS_INTERVAL_MS
  const hold = createHold(holdMs)
  for (;;) {
    const nowMs = performance.now()
    const observed = watch.observe()
    const pods = listCurrentPods(workload.after, observed)
    const state = evaluateCondition(workload.after, condition, observed)
    if (state === 'failed') return describeFailure(workload.after, observed)
    const remainingMs = hold.update(state === 'met' ? pods : undefined, nowMs)
    if (remainingMs === 0) return undefined
    const failure = findFailure(pods, nowMs)
    if (failure !== undefined) return failure
    if (nowMs >= untilMs && hold.hasRelapsed()) return 'did not stay up before the timeout'
    if (remainingMs !== undefined) {
      await watch.waitForChange(remainingMs)
      continue
    }
    if (nowMs >= untilMs) return `did not ${GOALS[condition]} before the timeout`
    if (nowMs < nextProgressMs) {
      await watch.waitForChange(Math.min(nextProgressMs, untilMs) - nowMs)
    } else {
      await reportProgress(pods)
      nextProgressMs = performance.now() + PROGRESS_INTERVAL_MS
    }
  }
}

interface Hold {
  /** Takes the pods while they meet the condition, and returns how much longer they must do so. */
  update(pods: readonly Pod[] | undefined, nowMs: number): number | undefined
  hasRelapsed(): boolean
}

/** A service that has failed once must last twice as long, or a slow crash loop would eventually pass. */
function createHold(holdMs: number): Hold {
  let heldRuns: string | undefined
  let sinceMs = 0
  let hasRelapsed = false
  return {
    update: (pods, nowMs) => {
      const runs = pods?.map(runId).toSorted().join()
      if (runs !== heldRuns) {
        hasRelapsed ||= heldRuns !== undefined
        heldRuns = runs
        sinceMs = nowMs
      }
      if (pods === undefined) return undefined
      const endMs = sinceMs + (hasRelapsed ? 2 * holdMs : holdMs)
      return pods.length === 0 ? 0 : Math.max(0, endMs - nowMs)
    },
    hasRelapsed: () => hasRelapsed,
  }
}

/** Counts only what happens during the wait, so that a repeated apply gives the service a new chance. */
function createFailureDetector({ condition, limits }: ServiceWait) {
  const { unhealthyAfterMs = Number.POSITIVE_INFINITY, maxRestarts = Number.POSITIVE_INFINITY } = limits
  const limitMs = condition === 'service_healthy' ? unhealthyAfterMs : Number.POSITIVE_INFINITY
  const firstRestartCounts = new Map<string, number>()
  const unreadySinceMs = new Map<string, number>()
  return (pods: readonly Pod[], nowMs: number): string | undefined => {
    for (const pod of pods) {
      const { uid = '' } = pod.metadata
      const firstCount = firstRestartCounts.get(uid) ?? countRestarts(pod)
      firstRestartCounts.set(uid, firstCount)
      if (countRestarts(pod) - firstCount >= maxRestarts) return 'keeps crashing'
      if (isReady(pod) || !pod.status?.containerStatuses?.every(({ state }) => state?.running)) continue
      const sinceMs = unreadySinceMs.get(runId(pod)) ?? nowMs
      unreadySinceMs.set(runId(pod), sinceMs)
      if (nowMs - sinceMs > limitMs) return 'is unhealthy'
    }
    return undefined
  }
}

function countRestarts({ status }: Pod): number {
  return (status?.containerStatuses ?? []).reduce((sum, { restartCount = 0 }) => sum + restartCount, 0)
}

function runId(pod: Pod): string {
  return `${pod.metadata.uid} ${countRestarts(pod)}`
}

function describeActivity(pods: readonly Pod[]): string {
  return pods.some(({ status }) => status?.phase === 'Running') ? 'is running' : 'has no running container'
}

/** Reports the diagnosis whenever it changes. */
function createProgress(
  { transaction, report }: Operation,
  { name, workload, condition }: ServiceWait,
): (pods: readonly Pod[]) => Promise<void> {
  let shown: string | undefined
  return async (pods) => {
    const [checked] = await checkHealth(transaction.session, [workload]).catch((error: unknown) => {
      if (isTransientError(error)) return []
      throw error
    })
    if (checked === undefined) return
    const { cause, because, verdict } = checked.assessment
    // The verdict of a Job only counts its pods.
    const state = workload.after.kind === 'Job' ? describeActivity(pods) : verdict
    const detail = cause ? formatCause(cause) : printable(because[0] ?? `it ${state}`)
    if (detail !== shown) report.note(`  waiting for ${name} to ${GOALS[condition]}: ${detail}`)
    shown = detail
  }
}
