/** Recognizes crashes, OOM kills and evictions in the status of pods and units. Pure. */

import type { Pod } from '../../crds/kubernetes/index.ts'
import { RESIZED } from '../../crds/kubernetes/pod/resize.ts'
import type { Machine } from '../../crds/machine/machine.ts'
import type { Unit } from '../../crds/unit/unit.ts'
import { ACTIVE } from '../../crds/unit/unit-conditions.ts'
import { findCondition } from '../../lib/controller/conditions.ts'
import { describeResult } from '../../lib/domain/agent-api/observed-unit.ts'
import { isMachineReady } from '../../lib/domain/machines/state.ts'
import { isInterruption } from '../../lib/domain/workloads/exits.ts'
import { controllerKind } from '../../lib/domain/workloads/owner-references.ts'
import { mayRunPeriodically } from '../../lib/domain/workloads/periodic-units.ts'
import { isTerminal } from '../../lib/domain/workloads/pod-state.ts'
import { finishedAt } from '../workloads/shared/pods.ts'

export interface Failure {
  readonly instance: Readonly<Pod | Unit>
  readonly container?: string
  readonly atMs: number
  readonly message: string
  /** A restart of the host or of Docker looks the same, so it does not add up with the failures of other replicas. */
  readonly isAmbiguous?: boolean
  /** A unit's restart counter once it has been restarted after this failure. */
  readonly restartNumber?: number
  /** Only the restart counter shows it, so it may continue a series but not start one. */
  readonly isInferred?: boolean
}

type ContainerStatus = NonNullable<NonNullable<Pod['status']>['containerStatuses']>[number]

/** A shorter run has failed to start, often for lack of a dependency. The status shows that as a crash loop. */
export const MIN_RUN_MS = 10_000
/** A clean exit, SIGKILL, SIGTERM, and Docker's code for a container that it has lost. */
const SHUTDOWN_EXIT_CODES: ReadonlySet<number> = new Set([0, 137, 143, 255])

/** The latest failure that the pod's status shows. A Job limits its retries itself. */
export function findPodFailure(pod: Readonly<Pod>, machine: Readonly<Machine> | undefined): Failure | undefined {
  const { reason, message, containerStatuses = [], initContainerStatuses = [] } = pod.status ?? {}
  if (pod.metadata.deletionTimestamp || controllerKind(pod) === 'Job') return undefined
  if (reason === 'Evicted') {
    const text = `pod ${pod.metadata.name} was evicted: ${message}`
    return isTerminal(pod) ? { instance: pod, atMs: finishedAt(pod), message: text } : undefined
  }
  if (isTerminal(pod)) return undefined
  const [latest] = [...initContainerStatuses, ...containerStatuses]
    .flatMap((container) => findCrash(pod, container) ?? [])
    .sort((a, b) => b.atMs - a.atMs)
  return latest && machine && wasInService(machine, latest.atMs) ? latest : undefined
}

function findCrash(pod: Readonly<Pod>, { name, lastState }: ContainerStatus): Failure | undefined {
  const exit = lastState?.terminated
  if (!exit?.startedAt || !exit.finishedAt || exit.reason === RESIZED || isInterruption(exit.reason)) return undefined
  const atMs = Date.parse(exit.finishedAt)
  if (atMs - Date.parse(exit.startedAt) < MIN_RUN_MS) return undefined
  // A container that fails its liveness probe may still shut down cleanly.
  const isProbed = pod.spec.containers.some((container) => container.name === name && container.livenessProbe)
  if (exit.exitCode === 0 && !isProbed) return undefined
  const isOutOfMemory = exit.reason === 'OOMKilled'
  const outcome = isOutOfMemory ? 'ran out of memory (OOMKilled)' : `exited with code ${exit.exitCode}`
  return {
    instance: pod,
    container: name,
    atMs,
    message: `container ${name} of pod ${pod.metadata.name} ${outcome}`,
    isAmbiguous: !isOutOfMemory && SHUTDOWN_EXIT_CODES.has(exit.exitCode),
  }
}

function wasInService(machine: Readonly<Machine>, atMs: number): boolean {
  if (!isMachineReady(machine) || machine.spec?.desiredUpdate?.allowReboot) return false
  return Date.parse(findCondition(machine.status?.conditions, 'Ready')?.lastTransitionTime ?? '') <= atMs
}

/** systemd forgets a result when it restarts the service, so a crash shows only as a change of the status. */
export function findUnitFailure(previous: Readonly<Unit>, unit: Readonly<Unit>, nowMs: number): Failure | undefined {
  const { activeState, subState, result = 'success', exitStatus = 0, restarts = 0 } = unit.status?.systemd ?? {}
  const before = previous.status?.systemd
  // Each run of a timer has a result of its own.
  if (before === undefined || unit.status?.trigger?.intervalSeconds !== undefined) return undefined
  const active = findCondition(previous.status?.conditions, ACTIVE)
  if (active?.status !== 'True' || nowMs - Date.parse(active.lastTransitionTime) < MIN_RUN_MS) return undefined

  const failure = { instance: unit, atMs: nowMs, restartNumber: subState === 'auto-restart' ? restarts + 1 : restarts }
  const { name } = unit.metadata
  if (subState === 'auto-restart' || activeState === 'failed')
    return result === 'success' ? undefined : { ...failure, message: `${name}: ${describeResult(result, exitStatus)}` }
  const hasRestarted = restarts > (before.restarts ?? 0) && !mayRunPeriodically(unit)
  return hasRestarted ? { ...failure, message: `${name} exited and was restarted` } : undefined
}

/** The latest automatic restart of a running unit, which may have happened while no controller was watching. */
export function inferUnitFailure(unit: Readonly<Unit>): Failure | undefined {
  const restarts = unit.status?.systemd?.restarts ?? 0
  const active = findCondition(unit.status?.conditions, ACTIVE)
  if (restarts === 0 || active?.status !== 'True' || mayRunPeriodically(unit)) return undefined
  return {
    instance: unit,
    atMs: Date.parse(active.lastTransitionTime),
    message: `${unit.metadata.name} exited and was restarted`,
    restartNumber: restarts,
    isInferred: true,
  }
}
