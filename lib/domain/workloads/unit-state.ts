/** Predicates over a Unit's status: availability, and the progress of a move. */

import { MOVED_FROM, MOVED_UNREADY } from '../../../crds/keys/machines.ts'
import { PREVIOUSLY_EXITED_ANNOTATION } from '../../../crds/keys/workloads.ts'
import type { Condition } from '../../../crds/kind/metadata.ts'
import { heldBy } from '../../../crds/machine/volume-directories.ts'
import type { Unit } from '../../../crds/unit/unit.ts'
import { ACTIVE, type ActiveReason, READY, SCHEDULED } from '../../../crds/unit/unit-conditions.ts'
import { findCondition, type NewCondition, setCondition } from '../../controller/conditions.ts'

/** Reasons for a unit that is neither running nor failed, and will stay so. */
const AT_REST = new Set<string>(['Skipped', 'Exited'] satisfies ActiveReason[])
const BROKEN = new Set<string>(['Failed', 'Refused', 'NotSupported'] satisfies ActiveReason[])

export function isExitedOrSkipped({ status }: Readonly<Unit>): boolean {
  const active = findCondition(status?.conditions, ACTIVE)
  return active?.status === 'False' && AT_REST.has(active.reason)
}

function isStillAtRest(unit: Readonly<Unit>): boolean {
  return isExitedOrSkipped(unit) && unit.metadata.annotations?.[PREVIOUSLY_EXITED_ANNOTATION] === 'true'
}

/** Whether the unit is in its desired state, in any generation. */
export function isInDesiredState({ spec, status }: Readonly<Unit>): boolean {
  if (spec.desiredState === 'inactive') return true
  if (spec.desiredState === 'loaded') return status?.currentState === 'loaded'
  const active = findCondition(status?.conditions, ACTIVE)
  return active?.status === 'True' || (active?.status === 'False' && active.reason === 'Completed')
}

/** Whether the status describes the current generation. */
function isCurrent({ metadata, status }: Readonly<Unit>): boolean {
  const reportedGeneration = findCondition(status?.conditions, ACTIVE)?.observedGeneration ?? status?.observedGeneration
  return reportedGeneration === metadata.generation
}

/** Whether the unit is in its desired state in the current generation. */
export function isSettled(unit: Readonly<Unit>): boolean {
  return unit.spec.desiredState === 'inactive' || (isCurrent(unit) && (isInDesiredState(unit) || isStillAtRest(unit)))
}

/** The message of a persistent failure in the current generation, if any. */
export function failure(unit: Readonly<Unit>): string | undefined {
  const active = findCondition(unit.status?.conditions, ACTIVE)
  if (unit.spec.desiredState === 'inactive' || active?.status !== 'False' || !isCurrent(unit)) return undefined
  if (isStillAtRest(unit)) return undefined
  // A crash-looping service never reaches the failed state.
  const isRestarting = unit.status?.systemd?.subState === 'auto-restart'
  return BROKEN.has(active.reason) || AT_REST.has(active.reason) || isRestarting ? active.message : undefined
}

export function isActive({ status }: Readonly<Unit>): boolean {
  return findCondition(status?.conditions, ACTIVE)?.status === 'True'
}

/** Whether the unit should receive traffic: active, and ready if it has a probe. */
export function isServing(unit: Readonly<Unit>): boolean {
  const isProbed = unit.spec.readinessProbe !== undefined
  return isActive(unit) && (!isProbed || findCondition(unit.status?.conditions, READY)?.status === 'True')
}

/** Whether the machine that runs the unit is about to stop it. */
export function isLeavingMachine(unit: Readonly<Unit>): boolean {
  const isStopRequested = unit.metadata.deletionTimestamp !== undefined || unit.spec.desiredState === 'inactive'
  return isStopRequested || Boolean(heldBy(unit)) || !isOnScheduledMachine(unit)
}

/** Whether the unit was launched and runs, but does not pass its readiness probe. */
export function isRunningUnready(unit: Readonly<Unit>): boolean {
  return unit.spec.desiredState !== 'loaded' && isActive(unit) && !isServing(unit)
}

/**
 * The definition of an available unit, for every operation that disrupts units or waits for them. Its current
 * generation is in its desired state on its scheduled machine, passes its readiness probe, and is not being deleted
 * or stopped for a volume transfer. A unit that is only loaded, or a completed one-shot, has no process to probe.
 *
 * Agents write Ready together with Active, so the generation and the machine of Active also apply to Ready. On a lost
 * machine, Active is Unknown.
 */
export function isUnitAvailable(unit: Readonly<Unit>): boolean {
  return !isLeavingMachine(unit) && isSettled(unit) && !isRunningUnready(unit)
}

/** Whether the unit is available on its new machine, has failed there, or is as unready as it was before. */
export function isMoveFinished(unit: Readonly<Unit>): boolean {
  if (unit.metadata.deletionTimestamp || unit.spec.desiredState === 'inactive') return true
  if (!isOnScheduledMachine(unit)) return false
  const wasUnready = unit.metadata.annotations?.[MOVED_UNREADY] !== undefined
  return isUnitAvailable(unit) || failure(unit) !== undefined || (wasUnready && isSettled(unit))
}

function isOnScheduledMachine({ spec, status }: Readonly<Unit>): boolean {
  return Boolean(spec.machineName) && status?.machineName === spec.machineName
}

/** Sets Active for a unit that no agent reports on any more. Ready follows it, so that it does not stay True. */
export function setNotActive(list: readonly Condition[] | undefined, active: NewCondition, now: Date): Condition[] {
  const conditions = setCondition(list, active, now)
  return findCondition(list, READY) ? setCondition(conditions, { ...active, type: READY }, now) : conditions
}

/** The scheduler's reason why the current generation is unschedulable, if it is. */
export function unschedulableReason({ metadata, spec, status }: Readonly<Unit>): string | undefined {
  if (spec.machineName || status?.machineName) return undefined
  const scheduled = findCondition(status?.conditions, SCHEDULED)
  if (scheduled?.status !== 'False' || scheduled.observedGeneration !== metadata.generation) return undefined
  return scheduled.message
}

export function isMovingFrom(unit: Readonly<Unit>, from: string): boolean {
  return (
    unit.metadata.annotations?.[MOVED_FROM] === from && !isMoveFinished(unit) && unschedulableReason(unit) === undefined
  )
}

/** The machine that the unit is bound to, and the one that it still runs on. */
export function machinesOfUnit({ spec, status }: Readonly<Unit>): string[] {
  return [spec.machineName, status?.machineName].flatMap((name) => name || [])
}
