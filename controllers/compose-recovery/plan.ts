/** Tracks the period in which the fleet has displaced services of a project, and finds the failures that it caused. Pure. */

import type { DisplacementJson } from '../../crds/keys/json/compose.ts'
import type { ValueOf } from '../../crds/keys/json/key.ts'
import { INTERRUPTED_CONDITION } from '../../crds/keys/workloads.ts'
import type { Deployment, Job, Pod, StatefulSet } from '../../crds/kubernetes/index.ts'
import { findDisruptionTarget } from '../../lib/domain/workloads/disruption-target.ts'
import { findPodCondition, isFailure, listExits, type ReplicaExit } from '../../lib/domain/workloads/exits.ts'
import {
  hasLostContainers,
  isActive,
  isOnLostMachine,
  isPodAvailable,
  isTerminal,
} from '../../lib/domain/workloads/pod-state.ts'
import { wasStableRun } from '../../lib/domain/workloads/restart-policy.ts'
import { finalCondition } from '../workloads/job/observed.ts'
import { shortestDelay } from '../workloads/shared/values.ts'

export type Displacement = ValueOf<typeof DisplacementJson>

export interface Service {
  readonly workload: Readonly<Deployment | StatefulSet | Job>
  readonly pods: readonly Readonly<Pod>[]
}

export interface Observed {
  readonly services: readonly Service[]
  /** The latest one, as recorded. */
  readonly displacement: Displacement | undefined
  readonly findLastHeartbeat: (machine: string) => string | null | undefined
  readonly nowMs: number
}

export interface Restart extends Service {
  readonly exits: readonly ReplicaExit[]
}

export interface Plan {
  readonly displacement: Displacement | undefined
  readonly restarts: readonly Restart[]
  readonly requeueAfterMs?: number | undefined
}

/** A client notices a broken connection only when it uses it. */
const AFTERMATH_MS = 10_000
/** A database without a health check is ready before it accepts connections. */
const WARM_UP_MS = 60_000
/** A service that is unready for longer has a fault of its own, which must not excuse all later failures. */
const READINESS_TIMEOUT_MS = 900_000
const RETRY_MS = 3_000
/** A displaced service may need the failed one to become ready, so the failed one is also retried in the meantime. */
const EARLY_RETRY = { minMs: 30_000, maxMs: 300_000 }
/** SIGKILL comes from a user or for lack of memory. */
const KILLED = 137

export function plan(observed: Observed): Plan {
  const { services, nowMs } = observed
  const displacement = trackDisplacement(observed)
  if (displacement === undefined) return { displacement, restarts: [] }
  const victims = services.flatMap((service) => {
    const { workload, pods } = service
    const exits = listExits(workload, pods).filter((exit) => isCausedBy(displacement, workload.metadata.name, exit))
    if (exits.length === 0 || countWanted(service) === 0) return []
    const dueMs = Math.min(...exits.map((exit) => findRetryTimeMs(exit, displacement)))
    return [{ ...service, exits, delayMs: dueMs - nowMs }]
  })
  const { runningSinceMs } = displacement
  const untilTimeoutMs = runningSinceMs === undefined ? undefined : runningSinceMs + READINESS_TIMEOUT_MS - nowMs
  return {
    displacement: { ...displacement, restarted: addNames(displacement.restarted, victims) },
    restarts: victims.filter(({ delayMs }) => delayMs <= 0),
    requeueAfterMs: shortestDelay([untilTimeoutMs, ...victims.map(({ delayMs }) => delayMs)]),
  }
}

function trackDisplacement(observed: Observed): Displacement | undefined {
  let current = observed.displacement
  for (const service of observed.services) {
    const times = service.pods.flatMap((pod) => findDisplacementTimesMs(pod, observed))
    if (times.length === 0) continue
    const sinceMs = Math.min(...times)
    const continued = sinceMs <= (current?.untilMs ?? Number.POSITIVE_INFINITY) + AFTERMATH_MS ? current : undefined
    current = {
      sinceMs: Math.min(sinceMs, continued?.sinceMs ?? sinceMs),
      displaced: addNames(continued?.displaced ?? [], [service]),
      restarted: continued?.restarted ?? [],
    }
  }
  if (current === undefined || current.untilMs !== undefined) return current
  return trackReturn(current, observed)
}

function trackReturn({ sinceMs, displaced, restarted }: Displacement, observed: Observed): Displacement {
  const { nowMs } = observed
  const open = { sinceMs, displaced, restarted }
  const services = observed.services.filter(({ workload }) => displaced.includes(workload.metadata.name))
  if (!services.every((service) => isBack(service, isRunning))) return open
  const runningSinceMs = observed.displacement?.runningSinceMs ?? nowMs
  const areAllReady = services.every((service) => isBack(service, isPodAvailable))
  const isOver = areAllReady || nowMs - runningSinceMs >= READINESS_TIMEOUT_MS
  return isOver ? { ...open, untilMs: nowMs } : { ...open, runningSinceMs }
}

/** When the fleet took the pod out of service. Omits what an earlier displacement has covered. */
function findDisplacementTimesMs(pod: Readonly<Pod>, { displacement, findLastHeartbeat, nowMs }: Observed): number[] {
  const toMs = (time: string | null | undefined): number => Date.parse(time ?? '') || 0
  const coveredMs = displacement?.untilMs ?? displacement?.sinceMs ?? 0
  if (isOnLostMachine(pod)) {
    const noticedMs = toMs(pod.status?.conditions?.find(({ type }) => type === 'Ready')?.lastTransitionTime)
    const lostMs = toMs(findLastHeartbeat(pod.spec.nodeName ?? '')) || noticedMs
    return isActive(pod) || noticedMs >= coveredMs ? [Math.min(lostMs, noticedMs)] : []
  }
  const evictedMs = toMs(findDisruptionTarget(pod.status)?.lastTransitionTime)
  if (evictedMs > 0 && !isTerminal(pod)) return [evictedMs]
  const interruptedMs = toMs(findPodCondition(pod, INTERRUPTED_CONDITION)?.lastTransitionTime)
  // A terminal pod may be older than the first record.
  const recentEvictionMs = nowMs - evictedMs < WARM_UP_MS ? evictedMs : 0
  return [interruptedMs, recentEvictionMs].filter((ms) => ms > 0 && ms >= coveredMs && ms <= nowMs)
}

function isRunning(pod: Readonly<Pod>): boolean {
  return isActive(pod) && pod.status?.phase === 'Running' && !hasLostContainers(pod)
}

function isBack(service: Service, isUp: (pod: Readonly<Pod>) => boolean): boolean {
  const { workload, pods } = service
  const isLeaving = (pod: Readonly<Pod>): boolean =>
    isOnLostMachine(pod) ? isActive(pod) : !isTerminal(pod) && findDisruptionTarget(pod.status) !== undefined
  if (pods.some(isLeaving)) return false
  if (workload.kind === 'Job' && finalCondition(workload as Job) !== undefined) return true
  return pods.filter(isUp).length + listExits(workload, pods).length >= countWanted(service)
}

function countWanted({ workload }: Service): number {
  if (workload.metadata.deletionTimestamp) return 0
  if (workload.kind !== 'Job') return (workload as Deployment).spec.replicas ?? 1
  const { suspend, parallelism = 1 } = (workload as Job).spec
  return suspend ? 0 : parallelism
}

function isCausedBy(displacement: Displacement, name: string, exit: ReplicaExit): boolean {
  const { sinceMs, untilMs = Number.POSITIVE_INFINITY, displaced, restarted } = displacement
  const failedMs = Date.parse(exit.finishedAt ?? '')
  const isOtherDisplaced = displaced.some((other) => other !== name)
  if (!isFailure(exit) || exit.exitCode === KILLED || !isOtherDisplaced || failedMs < sinceMs) return false
  if (Date.parse(exit.startedAt ?? '') <= untilMs) return failedMs <= untilMs + AFTERMATH_MS
  return restarted.includes(name) && !wasStableRun(exit) && failedMs <= untilMs + WARM_UP_MS
}

function findRetryTimeMs({ finishedAt = '' }: ReplicaExit, { sinceMs, untilMs }: Displacement): number {
  const failedMs = Date.parse(finishedAt)
  if (untilMs !== undefined) return failedMs + RETRY_MS
  return failedMs + Math.min(Math.max(failedMs - sinceMs, EARLY_RETRY.minMs), EARLY_RETRY.maxMs)
}

function addNames(names: readonly string[], services: readonly Service[]): string[] {
  return [...new Set([...names, ...services.map(({ workload }) => workload.metadata.name)])]
}
