/** Docker's restart policies and backoff. They act only on a container's own exit, never on an interruption. Pure. */

import { LABEL } from '../../crds/keys/containers.ts'
import { EXITED_CONDITION, INTERRUPTED_CONDITION } from '../../crds/keys/workloads.ts'
import type { Pod } from '../../crds/kubernetes/index.ts'
import type { PodCondition } from '../../crds/kubernetes/pod/status.ts'
import { isTerminal } from '../../lib/domain/workloads/pod-state.ts'
import { findRetryLimit, restartsLikeDocker, wasStableRun } from '../../lib/domain/workloads/restart-policy.ts'
import { formatTime } from '../../lib/time/format.ts'
import type { EngineContainer } from './engine.ts'
import { attemptOf, hasExited, hasSucceeded, isExitUnknown, isRunning, type ObservedPod } from './observed-pod.ts'
import { isRestartDue } from './resize/plan.ts'

const FIRST_BACKOFF_MS = 100
const MAX_BACKOFF_MS = 60_000
/** The host and Docker signal all containers at once. A sandbox ignores that, and is killed within this time. */
const SANDBOX_KILL_MS = 120_000

/**
 * Adds `interruptedAt` and `failures` to a run. An exit is classified once, when it is first observed, because the agent
 * itself stops the sandbox afterwards. `live` and `recorded` are the pod's containers in Docker and in the record.
 */
export function classifyExit(
  pod: Readonly<Pod> | undefined,
  run: EngineContainer,
  live: readonly EngineContainer[],
  recorded: readonly EngineContainer[],
): EngineContainer {
  const name = run.labels[LABEL.container]
  const entry = recorded.find(({ id }) => id === run.id)
  const known = withClassification(run, entry)
  const isNewExit = name !== undefined && hasExited(run) && !hasExited(entry)
  if (!isNewExit || pod === undefined || !restartsLikeDocker(pod) || isTerminal(pod)) return known

  const isInterrupted = pod.metadata.deletionTimestamp !== undefined || hasStoppedWithSandbox(run, live)
  const interruptedAt = known.interruptedAt ?? (isInterrupted ? run.finishedAt : undefined)
  const classified = interruptedAt === undefined ? run : { ...run, interruptedAt }
  const earlier = recorded.filter((one) => one.labels[LABEL.container] === name && attemptOf(one) < attemptOf(run))
  const earlierFailures = Math.max(0, ...earlier.map(({ failures = 0 }) => failures))
  const hasFailed = isOwnExit(pod, classified) && !hasSucceeded(run)
  return { ...classified, failures: earlierFailures + (hasFailed ? 1 : 0) }
}

function withClassification(run: EngineContainer, entry: EngineContainer | undefined): EngineContainer {
  const { interruptedAt, failures } = entry ?? {}
  if (interruptedAt === undefined && failures === undefined) return run
  return { ...run, ...(interruptedAt && { interruptedAt }), ...(failures !== undefined && { failures }) }
}

function hasStoppedWithSandbox(run: EngineContainer, live: readonly EngineContainer[]): boolean {
  const sandbox = live.find(({ id }) => id === run.labels[LABEL.sandbox])
  const outlivedMs = Date.parse(sandbox?.finishedAt ?? '') - Date.parse(run.finishedAt ?? '') || 0
  return !isRunning(sandbox) && outlivedMs <= SANDBOX_KILL_MS
}

function isOwnExit(pod: Readonly<Pod>, run: EngineContainer): boolean {
  // A server that Docker could not start has not run, and the cause may be its machine.
  const isStartRetried = run.error !== '' && pod.spec.restartPolicy === 'Always'
  const wasStopped = run.interruptedAt !== undefined || isExitUnknown(run) || isRestartDue(pod, run)
  return hasExited(run) && !wasStopped && !isStartRetried
}

/** Whether the container has exited by itself, and the policy leaves it stopped. */
export function isFinalExit(pod: Readonly<Pod>, run: EngineContainer | undefined): boolean {
  const limit = findRetryLimit(pod)
  if (run === undefined || limit === undefined || !isOwnExit(pod, run)) return false
  return hasSucceeded(run) || (run.failures ?? 1) > limit
}

export function haveAllExited(pod: Readonly<Pod>, { containers }: ObservedPod): boolean {
  return pod.spec.containers.every(({ name }) => isFinalExit(pod, containers.get(name)?.[0]))
}

/** The delay after the run `ended`, given the delay that preceded it. */
export function dockerBackoffMs(ended: EngineContainer, previousMs: number | undefined): number {
  if (previousMs === undefined || wasStableRun(ended) || ended.interruptedAt) return FIRST_BACKOFF_MS
  return Math.min(2 * previousMs, MAX_BACKOFF_MS)
}

/** The pod's conditions, with those that tell the controllers how its containers have stopped. */
export function withExitConditions(pod: Readonly<Pod>, observed: ObservedPod, now: Date): PodCondition[] {
  const conditions = new Map((pod.status?.conditions ?? []).map((condition) => [condition.type, condition]))
  const set = (type: string, time: Date): void => {
    conditions.set(type, { type, status: 'True', lastProbeTime: null, lastTransitionTime: formatTime(time) })
  }
  // The reason is set if the agent has evicted the pod.
  const isOwnEnd = isTerminal(pod) && pod.status?.reason === undefined && haveAllExited(pod, observed)
  if (isOwnEnd && !conditions.has(EXITED_CONDITION)) set(EXITED_CONDITION, now)
  const runs = [...observed.containers.values()].flat()
  const interruptions = runs.flatMap(({ interruptedAt }) => (interruptedAt ? Date.parse(interruptedAt) : []))
  if (interruptions.length > 0 && !pod.metadata.deletionTimestamp)
    set(INTERRUPTED_CONDITION, new Date(Math.max(...interruptions)))
  return [...conditions.values()]
}
