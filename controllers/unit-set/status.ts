/** Plans the status of a set. Pure. The size of the status is independent of the number of instances. */
import { isDeepStrictEqual } from 'node:util'
import type { Unit } from '../../crds/unit/unit.ts'
import { BLOCKED, DEADLINE_EXCEEDED, PROGRESSING } from '../../crds/unit/unit-conditions.ts'
import type { RolloutStatus } from '../../crds/unit/unit-rollout.ts'
import { isGlobal, isParent } from '../../crds/unit/unit-set.ts'
import { findCondition, hasSameCondition, type NewCondition } from '../../lib/controller/conditions.ts'
import { findUnfinishedRestart, type Restart } from '../../lib/domain/workloads/unit-restart-request.ts'
import {
  failure,
  isActive,
  isExitedOrSkipped,
  isUnitAvailable,
  unschedulableReason,
} from '../../lib/domain/workloads/unit-state.ts'
import { abbreviateList } from '../../lib/util/text.ts'
import { deadlineSeconds, isDeadlineExceeded, trackProgress } from './deadline.ts'
import type { Instance } from './instances.ts'
import { isPresent, type Member, type Rollout } from './rollout.ts'

export interface SetState {
  readonly parent: Readonly<Unit>
  readonly members: readonly Member[]
  /** Surplus instances that keep running in place of unavailable members. */
  readonly retained: readonly Readonly<Unit>[]
  readonly rollout: Rollout
  readonly desired: number
  /** Instances whose names other units occupy. */
  readonly nameConflicts: readonly Instance[]
  readonly invalid: readonly Instance[]
  /** Writes are pending, so the instances' statuses do not reflect the desired state yet. */
  readonly isChanging: boolean
}

interface Counts {
  readonly desiredReplicas: number
  readonly replicas: number
  /** Running, at any version. */
  readonly activeReplicas: number
  /** Running and available, at any version. */
  readonly readyReplicas: number
  /** With the parent's current content, and reached by its restart. */
  readonly updatedReplicas: number
}

/** Has no status fields if the unit is no longer a parent. */
export interface ParentStatusReport {
  readonly counts?: Counts
  readonly condition?: NewCondition
  readonly rollout?: RolloutStatus | undefined
  readonly restart?: Restart | undefined
  /** The change deserves an Event. */
  readonly shouldRecordEvent: boolean
}

type Problem = Pick<NewCondition, 'reason' | 'message'>

const MAX_LISTED = 3

/** Undefined if the status is up to date. */
export function planStatus(set: SetState, now: Date): ParentStatusReport | undefined {
  const { parent, rollout } = set
  const { metadata, status } = parent
  if (!isParent(parent)) return status?.desiredReplicas === undefined ? undefined : { shouldRecordEvent: false }

  const hasWork = !isHeld(set) && (set.isChanging || rollout.awaited.length > 0)
  const progress = hasWork ? trackProgress(parent, rollout, set.desired, now) : undefined
  const obstacle = findObstacle(set, isDeadlineExceeded(parent, rollout, progress, now))
  const counts = countInstances(set)
  const condition = buildCondition(set, obstacle)
  const restart = advanceRestart(set, obstacle)

  const isReported =
    status?.observedGeneration === metadata.generation &&
    hasSameCondition(status?.conditions, condition) &&
    isDeepStrictEqual([status?.rollout, status?.restart], [progress, restart]) &&
    Object.entries(counts).every(([name, count]) => status?.[name as keyof Counts] === count)
  if (isReported) return undefined
  const shouldRecordEvent = findCondition(status?.conditions, PROGRESSING)?.reason !== condition.reason
  return { counts, condition, rollout: progress, restart, shouldRecordEvent }
}

function isHeld({ rollout, members }: SetState): boolean {
  return rollout.maxUnavailable === 0 && rollout.updated.length < members.length
}

/** The reason why the rollout has stopped, if it has. */
function findObstacle(set: SetState, isOverdue: boolean): Problem | undefined {
  const { parent, rollout } = set
  const failed = rollout.failed[0]?.child
  if (failed) return { reason: 'InstanceFailed', message: `${failed.metadata.name}: ${failure(failed)}` }
  if (isHeld(set)) return { reason: 'Held', message: 'spec.maxUnavailable is 0' }
  if (rollout.blocker) return { reason: BLOCKED, message: rollout.blocker }
  if (!isOverdue) return undefined
  const message = `${listMembers(rollout.awaited)} did not become available within ${deadlineSeconds(parent)} s`
  return { reason: DEADLINE_EXCEEDED, message }
}

function countInstances({ members, retained, rollout, desired }: SetState): Counts {
  const present = members.map(({ child }) => child).filter(isPresent)
  const active = present.filter(isActive)
  return {
    desiredReplicas: desired,
    replicas: present.length + retained.length,
    activeReplicas: active.length + retained.length,
    readyReplicas: active.filter(isUnitAvailable).length,
    updatedReplicas: rollout.updated.length,
  }
}

function buildCondition(set: SetState, obstacle: Problem | undefined): NewCondition {
  const { parent, rollout, members, retained, desired } = set
  const { generation } = parent.metadata
  const common = { type: PROGRESSING, ...(generation === undefined ? {} : { observedGeneration: generation }) }
  const specProblem = findSpecProblem(set)
  if (specProblem) return { ...common, status: 'False', ...specProblem }

  const progress = `${rollout.updated.length} of ${desired} instances updated`
  const surplus =
    retained.length === 0
      ? ''
      : `; kept in place of unavailable instances: ${listNames(retained.map(({ metadata }) => metadata))}`
  if (obstacle)
    return {
      ...common,
      status: 'False',
      reason: obstacle.reason,
      message: `${obstacle.message}; ${progress}${surplus}`,
    }
  if (!set.isChanging && rollout.done.length === members.length)
    return {
      ...common,
      status: 'True',
      reason: 'Complete',
      message: `all instances are up to date${describeExited(members)}`,
    }
  const pending = [...rollout.awaited, ...rollout.unreachable]
  const waiting = pending.length === 0 ? '' : `, waits for ${listMembers(pending)}`
  return { ...common, status: 'True', reason: 'RollingOut', message: `${progress}${waiting}${surplus}` }
}

function findSpecProblem({ parent, nameConflicts, invalid }: SetState): Problem | undefined {
  if (parent.spec.replicas !== undefined && isGlobal(parent.spec))
    return { reason: 'Contradiction', message: 'Global and spec.replicas are mutually exclusive; remove one of them' }
  if (nameConflicts.length > 0)
    return {
      reason: 'NameTaken',
      message: `instance names are used by other units: ${listNames(nameConflicts)}; delete or rename them`,
    }
  if (invalid.length > 0) return { reason: 'NameInvalid', message: `invalid instance names: ${listNames(invalid)}` }
  return undefined
}

/** Lists the instances that were skipped or have exited, as they did before the update. */
function describeExited(members: readonly Member[]): string {
  const exited = members.filter(({ child }) => child && isExitedOrSkipped(child))
  return exited.length === 0 ? '' : `; still not running, as before the update: ${listMembers(exited)}`
}

function advanceRestart(set: SetState, obstacle: Problem | undefined): Restart | undefined {
  const { parent, rollout } = set
  const restart = findUnfinishedRestart(parent)
  if (restart === undefined) return parent.status?.restart
  if (parent.spec.desiredState !== 'launched') return { ...restart, phase: 'Canceled', message: 'the unit was stopped' }
  return { ...restart, ...findRestartPhase(set, obstacle), restartedReplicas: rollout.done.length }
}

function findRestartPhase(
  { members, rollout }: SetState,
  obstacle: Problem | undefined,
): Pick<Restart, 'phase' | 'message'> {
  const { done, failed, awaited, next, unreachable } = rollout
  // An unschedulable instance has no process to restart.
  const unschedulable = members.filter(({ child }) => child && unschedulableReason(child) !== undefined)
  const remaining = members.length - unschedulable.length - done.length
  if (remaining <= 0) return { phase: 'Complete', message: '' }
  if (remaining === unreachable.length)
    return { phase: 'Stalled', message: `the machine of ${listMembers(unreachable)} is not ready` }
  const mayRecover = failed.length > 0 && failed.every(awaitsFirstRetry)
  if (obstacle) return { phase: mayRecover ? 'Running' : 'Stalled', message: obstacle.message }
  return { phase: 'Running', message: `waiting for ${listMembers([...awaited, ...next])}` }
}

function awaitsFirstRetry({ child }: Member): boolean {
  const { subState, restarts = 0 } = child?.status?.systemd ?? {}
  return subState === 'auto-restart' && restarts === 0
}

function listMembers(members: readonly Member[]): string {
  return listNames(members.map(({ instance }) => instance))
}

function listNames(objects: readonly { readonly name: string }[]): string {
  return abbreviateList(
    objects.map(({ name }) => name),
    MAX_LISTED,
  )
}
