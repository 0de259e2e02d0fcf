/** Waits until a service meets a condition, shows its progress, and gives up when Compose would. */

import type { Pod } from '../../../../crds/kubernetes/index.ts'
import { isReady } from '../../../../lib/workloads/pod-state.ts'
import { formatCause } from '../../client/diagnosis.ts'
import { isTransientError } from '../../client/watch.ts'
import type { Change } from '../../objects/atomic/change.ts'
import { printable } from '../../terminal/output.ts'
import { checkHealth } from '../../workloads/wait.ts'
import { parseDurationMs } from '../mapping/duration.ts'
import type { ComposeService, DependencyCondition } from '../schema.ts'
import { describeFailure, evaluateCondition, listCurrentPods } from './conditions.ts'
import type { NamespaceWatch } from './namespace-watch.ts'
import type { Operation } from './operation.ts'

export interface ServiceWait {
  readonly name: string
  readonly workload: Change
  readonly condition: DependencyCondition
  readonly healthcheck: ComposeService['healthcheck']
  /** How long the condition must hold without a restart. */
  readonly holdMs: number
  /** The wait fails after this many restarts of a container. */
  readonly maxRestarts: number
  /** On the monotonic clock. */
  readonly untilMs: number
}

const GOALS: Readonly<Record<DependencyCondition, string>> = {
  service_started: 'start',
  service_healthy: 'become healthy',
  service_completed_successfully: 'complete',
}

const PROGRESS_INTERVAL_MS = 2_000
/** Allows for the agent's reports. */
const HEALTH_CHECK_MARGIN_MS = 5_000
const DOCKER_INTERVAL_MS = 30_000
const DOCKER_RETRIES = 3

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
  let held: { readonly runs: string; readonly endMs: number } | undefined
  for (;;) {
    const nowMs = performance.now()
    const observed = watch.observe()
    const pods = listCurrentPods(workload.after, observed)
    const state = evaluateCondition(workload.after, condition, observed)
    if (state === 'failed') return describeFailure(workload.after, observed)
    if (state === 'met') {
      const runs = pods.map(runId).join()
      if (held?.runs !== runs) held = { runs, endMs: nowMs + holdMs }
      if (nowMs >= held.endMs || pods.length === 0) return undefined
      await watch.waitForChange(held.endMs - nowMs)
      continue
    }
    held = undefined
    const failure = findFailure(pods, nowMs)
    if (failure !== undefined) return failure
    if (nowMs >= untilMs) return `did not ${GOALS[condition]} before the timeout`
    if (nowMs < nextProgressMs) {
      await watch.waitForChange(Math.min(nextProgressMs, untilMs) - nowMs)
    } else {
      await reportProgress()
      nextProgressMs = performance.now() + PROGRESS_INTERVAL_MS
    }
  }
}

/** How long Docker may take to call a container unhealthy. Infinite if the file does not say. */
function healthCheckLimitMs(healthcheck: ComposeService['healthcheck']): number {
  if (healthcheck?.test === undefined) return Number.POSITIVE_INFINITY
  const startPeriodMs = parseDurationMs(healthcheck.start_period) ?? 0
  const intervalMs = parseDurationMs(healthcheck.interval) || DOCKER_INTERVAL_MS
  const attemptMs = intervalMs + (parseDurationMs(healthcheck.timeout) ?? 0)
  const retries = Number(healthcheck.retries) || DOCKER_RETRIES
  return startPeriodMs + (retries + 1) * attemptMs + HEALTH_CHECK_MARGIN_MS
}

/** Counts only what happens during the wait, so that a repeated apply gives the service a new chance. */
function createFailureDetector({ condition, healthcheck, maxRestarts }: ServiceWait) {
  const limitMs = condition === 'service_healthy' ? healthCheckLimitMs(healthcheck) : Number.POSITIVE_INFINITY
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

/** Reports the diagnosis whenever it changes. */
function createProgress(
  { transaction, report }: Operation,
  { name, workload, condition }: ServiceWait,
): () => Promise<void> {
  let shown: string | undefined
  return async () => {
    const [checked] = await checkHealth(transaction.session, [workload]).catch((error: unknown) => {
      if (isTransientError(error)) return []
      throw error
    })
    if (checked === undefined) return
    const { cause, because, verdict } = checked.assessment
    const detail = cause ? formatCause(cause) : printable(because[0] ?? `it ${verdict}`)
    if (detail !== shown) report.note(`  waiting for ${name} to ${GOALS[condition]}: ${detail}`)
    shown = detail
  }
}
