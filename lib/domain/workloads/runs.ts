/** Reads from the status of a pod or Unit what `judgeStartup` needs to know about it. Pure. */
import type { Pod } from '../../../crds/kubernetes/index.ts'
import { RESIZED } from '../../../crds/kubernetes/pod/resize.ts'
import type { Unit } from '../../../crds/unit/unit.ts'
import { ACTIVE, READY } from '../../../crds/unit/unit-conditions.ts'
import { findCondition } from '../../controller/conditions.ts'
import { isInterruption } from './exits.ts'
import { isBetweenRuns, mayRunPeriodically } from './periodic-units.ts'
import { isPodAvailable } from './pod-state.ts'
import { isCountedAsActive } from './replacement.ts'
import type { Run, RunState } from './startup.ts'
import { isActive, isExitedOrSkipped, isRunningUnready, isUnitAvailable } from './unit-state.ts'

/** Returns the time that a machine's own clock shows now, or undefined if that is unknown. */
export type MachineClock = (machineName: string) => number | undefined

/** Times are recorded in whole seconds, so the event may have been almost this much later. */
const TIMESTAMP_RESOLUTION_MS = 1_000

/** The runs of the pods that their workload counts, and of the Units that should run. */
export function listRuns(members: readonly (Readonly<Pod> | Readonly<Unit>)[], clock?: MachineClock): Run[] {
  return members.flatMap((member) => {
    if (!isUnit(member)) return isCountedAsActive(member) ? toPodRun(member, clock) : []
    const shouldRun = member.spec.desiredState === 'launched' && !member.metadata.deletionTimestamp
    return shouldRun ? toUnitRun(member, clock) : []
  })
}

function isUnit(member: Readonly<Pod> | Readonly<Unit>): member is Readonly<Unit> {
  return member.kind === 'Unit'
}

/** For a pod that has not ended. */
export function toPodRun(pod: Readonly<Pod>, clock?: MachineClock): Run {
  const { namespace, name, uid } = pod.metadata
  const { conditions, initContainerStatuses = [], containerStatuses = [] } = pod.status ?? {}
  const sidecars = initContainerStatuses.filter(({ state }) => state?.running)
  const containers = [...sidecars, ...containerStatuses]
  const restarts = containers.reduce((sum, { restartCount = 0 }) => sum + restartCount, 0)
  const readyTime = conditions?.find(({ type }) => type === 'Ready')?.lastTransitionTime
  const startTimes = containers.map(({ state }) => state?.running?.startedAt)
  const runState = classifyPod(pod)
  // A health check's allowance counts from the start, even if the container was ready for a while.
  const times = runState === 'unready' ? startTimes : [readyTime, ...startTimes]
  return {
    name: `pod/${namespace}/${name}`,
    id: [uid, restarts, readyTime].join(' '),
    state: runState,
    restarts,
    hasCrashed: containers.some(
      ({ restartCount, lastState }) => restartCount > 0 && isCrash(lastState?.terminated?.reason),
    ),
    ageMs: measureAgeMs(times, clock?.(pod.spec.nodeName ?? '')),
    machineName: pod.spec.nodeName,
  }
}

function isCrash(exitReason: string | undefined): boolean {
  return !isInterruption(exitReason) && exitReason !== RESIZED
}

function classifyPod(pod: Readonly<Pod>): RunState {
  if (isPodAvailable(pod)) return 'available'
  if (pod.status?.phase !== 'Running') return 'starting'
  return pod.status.containerStatuses?.every(({ state }) => state?.running) ? 'unready' : 'restarting'
}

export function toUnitRun(unit: Readonly<Unit>, clock?: MachineClock): Run {
  const { name, uid } = unit.metadata
  const { machineName = '', conditions, systemd } = unit.status ?? {}
  const { mainPID, restarts = 0 } = systemd ?? {}
  const times = [ACTIVE, READY].map((type) => findCondition(conditions, type)?.lastTransitionTime)
  return {
    name: `unit/${name}`,
    id: [uid, machineName, mainPID, restarts, ...times].join(' '),
    state: classifyUnit(unit),
    restarts,
    hasCrashed: restarts > 0 && !mayRunPeriodically(unit),
    ageMs: measureAgeMs(times, clock?.(machineName)),
    machineName,
  }
}

function classifyUnit(unit: Readonly<Unit>): RunState {
  if (isExitedOrSkipped(unit)) return 'exited'
  if (isBetweenRuns(unit)) return 'completed'
  if (isUnitAvailable(unit)) return isActive(unit) ? 'available' : 'completed'
  if (isRunningUnready(unit)) return 'unready'
  return unit.status?.systemd?.subState === 'auto-restart' ? 'restarting' : 'starting'
}

/** The time since the latest of a machine's timestamps, by that machine's clock. */
function measureAgeMs(times: readonly (string | null | undefined)[], nowMs: number | undefined): number | undefined {
  const timesMs = times.map((time) => Date.parse(time ?? '')).filter(Number.isFinite)
  if (nowMs === undefined || timesMs.length === 0) return undefined
  return Math.max(0, nowMs - Math.max(...timesMs) - TIMESTAMP_RESOLUTION_MS)
}
