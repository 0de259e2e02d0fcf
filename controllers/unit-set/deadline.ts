/** The progress deadline of a rollout. Its start is stored in the set's status, so a new leader keeps it. */
import type { Unit } from '../../crds/unit/unit.ts'
import { DEADLINE_EXCEEDED, PROGRESSING } from '../../crds/unit/unit-conditions.ts'
import type { RolloutStatus } from '../../crds/unit/unit-rollout.ts'
import { findCondition } from '../../lib/controller/conditions.ts'
import { isUnitAvailable } from '../../lib/domain/workloads/unit-state.ts'
import type { Member, Rollout } from './rollout.ts'

/** As for a Deployment. */
const DEFAULT_DEADLINE_SECONDS = 600

export function deadlineSeconds({ spec }: Readonly<Unit>): number {
  return spec.progressDeadlineSeconds ?? DEFAULT_DEADLINE_SECONDS
}

/**
 * Returns the new `status.rollout` of a set that is changing or awaiting instances. As in a Deployment, an instance
 * that becomes unavailable after a rollout starts no deadline, and one that flaps does not extend it.
 */
export function trackProgress(
  parent: Readonly<Unit>,
  rollout: Rollout,
  desired: number,
  now: Date,
): RolloutStatus | undefined {
  const { metadata, status } = parent
  const { updated, isUpdate } = rollout
  const previous = status?.rollout
  const hasNewTarget =
    status?.observedGeneration !== metadata.generation ||
    status?.desiredReplicas !== desired ||
    status?.restart?.phase === 'Pending'
  if (previous === undefined && !hasNewTarget && !isUpdate) return undefined
  const steps = updated.length + updated.filter(isAvailable).length
  if (previous && !hasNewTarget && steps <= previous.steps) return { ...previous, isUpdate }
  return { lastProgressTime: now.toISOString(), steps, isUpdate }
}

function isAvailable({ child }: Member): boolean {
  return child !== undefined && isUnitAvailable(child)
}

/** Waiting for `minReadySeconds` does not exceed the deadline, but neither does it end the report. */
export function isDeadlineExceeded(
  parent: Readonly<Unit>,
  { awaited }: Rollout,
  progress: RolloutStatus | undefined,
  now: Date,
): boolean {
  if (progress === undefined || awaited.length === 0 || remainingMs(parent, progress, now) > 0) return false
  const wasExceeded = findCondition(parent.status?.conditions, PROGRESSING)?.reason === DEADLINE_EXCEEDED
  return wasExceeded || !awaited.every(isAvailable)
}

/** Undefined if the set has no deadline ahead. */
export function untilDeadlineMs(parent: Readonly<Unit>, now: Date): number | undefined {
  const progress = parent.status?.rollout
  const ms = progress ? remainingMs(parent, progress, now) : 0
  return ms > 0 ? ms : undefined
}

function remainingMs(parent: Readonly<Unit>, { lastProgressTime }: RolloutStatus, now: Date): number {
  return Date.parse(lastProgressTime) + deadlineSeconds(parent) * 1_000 - now.getTime()
}
