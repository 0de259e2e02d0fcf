/** Chooses the instances that a rolling update or restart changes next. Pure. */

import { isDeepStrictEqual } from 'node:util'
import { MOVED_FROM } from '../../crds/keys/machines.ts'
import type { Service } from '../../crds/kubernetes/service.ts'
import type { Unit } from '../../crds/unit/unit.ts'
import { ACTIVE, READY } from '../../crds/unit/unit-conditions.ts'
import { isGlobal } from '../../crds/unit/unit-set.ts'
import { readXFleet } from '../../crds/unit/x-fleet.ts'
import { findCondition } from '../../lib/controller/conditions.ts'
import { isBetweenRuns } from '../../lib/domain/workloads/periodic-units.ts'
import { type FindMachine, isUnitCutOff } from '../../lib/domain/workloads/reachability.ts'
import { describeLostPorts } from '../../lib/domain/workloads/unit-ports.ts'
import { findUnfinishedRestart } from '../../lib/domain/workloads/unit-restart-request.ts'
import {
  failure,
  isExitedOrSkipped,
  isInDesiredState,
  isRunningUnready,
  isUnitAvailable,
  unschedulableReason,
} from '../../lib/domain/workloads/unit-state.ts'
import { type Instance, isUpToDate } from './instances.ts'

export interface Member {
  readonly instance: Instance
  /** Undefined if the instance does not exist yet. */
  readonly child: Readonly<Unit> | undefined
}

/** Determines which instances receive traffic. */
export interface Routing {
  readonly findMachine: FindMachine
  /** Lists the Services of the Units' namespace. */
  readonly listServices: () => readonly Readonly<Service>[]
}

export interface RolloutInput {
  readonly routing: Routing | undefined
  readonly parent: Readonly<Unit>
  readonly members: readonly Member[]
  readonly maxUnavailable: number
  readonly isReachable: (machine: string) => boolean
  /** Whether an available instance has been so for long enough. */
  readonly isStable: (child: Readonly<Unit>) => boolean
}

/** All lists are in the order of the instances. */
export interface Rollout {
  /** The instances to update now. */
  readonly next: ReadonlySet<Member>
  readonly updated: readonly Member[]
  /** Updated instances that are available and stable. */
  readonly done: readonly Member[]
  /** Updated instances that have failed. */
  readonly failed: readonly Member[]
  /** Instances that count against `maxUnavailable` until they are available and stable. */
  readonly awaited: readonly Member[]
  /** Outdated instances that stay on an unreachable machine. They block no others, and are updated when it returns. */
  readonly unreachable: readonly Member[]
  readonly maxUnavailable: number
  /** Existing instances are being updated, and not only created. */
  readonly isUpdate: boolean
  /** Why the remaining instances cannot be updated without losing traffic. */
  readonly blocker: string | undefined
}

/** `up`, `down`, `unplaced` and `unreachable` instances are outdated. */
type State = 'up' | 'down' | 'unplaced' | 'unreachable' | 'awaited' | 'done'
type MembersByState = Readonly<Record<State, Member[]>>

export function planRollout(input: RolloutInput): Rollout {
  const { parent, members, maxUnavailable } = input
  const updated = members.filter(isUpdated)
  const existing = members.filter(({ child }) => isPresent(child))
  const isUpdate = updated.length < existing.length || parent.status?.rollout?.isUpdate === true
  const byState: MembersByState = { up: [], down: [], unplaced: [], unreachable: [], awaited: [], done: [] }
  for (const member of members) byState[classify(member, input, isUpdate)].push(member)

  const failed = byState.awaited.filter(isUpdated).filter(({ child }) => child && failure(child) !== undefined)
  const next = maxUnavailable === 0 ? [] : selectNext(byState, failed.length > 0, input)
  const { done, awaited, unreachable } = byState
  const blocker = next.length + awaited.length === 0 ? describeBlocker(byState, input) : undefined
  return { next: new Set(next), updated, done, failed, awaited, unreachable, maxUnavailable, isUpdate, blocker }
}

export function isPresent(child: Readonly<Unit> | undefined): child is Readonly<Unit> {
  return child !== undefined && !child.metadata.deletionTimestamp
}

function isUpdated({ instance, child }: Member): boolean {
  return isPresent(child) && isUpToDate(child.spec, instance.spec)
}

function classify(member: Member, { parent, isReachable, isStable }: RolloutInput, isUpdate: boolean): State {
  const { child } = member
  if (!isPresent(child)) return 'awaited'
  const { desiredState, machineName, failover } = child.spec
  if (isUpdated(member)) {
    if (desiredState === 'inactive') return 'done'
    // The instances of a periodic service may never run all at once, so a restart awaits only one run of each.
    if (findUnfinishedRestart(parent) && isBetweenRuns(child)) return 'done'
    return isUnitAvailable(child) && (!isUpdate || isStable(child)) ? 'done' : 'awaited'
  }
  if (desiredState === 'inactive' || isMoving(child)) return 'down'
  if (!machineName) return 'unplaced'
  if (!isReachable(machineName)) return failover === 'reschedule' ? 'awaited' : 'unreachable'
  if (!isInDesiredState(child) || isRunningUnready(child)) return 'down'
  // Until the agent has reported on the current generation, the instance may be serving or restarting.
  return isUnitAvailable(child) ? 'up' : 'awaited'
}

/** A drained instance counts as down until it is healthy on another machine, regardless of its status. */
function isMoving(child: Readonly<Unit>): boolean {
  return child.metadata.annotations?.[MOVED_FROM] !== undefined && unschedulableReason(child) === undefined
}

/** Instances that are down go first, because updating them costs no availability. */
function selectNext(byState: MembersByState, hasFailure: boolean, input: RolloutInput): Member[] {
  const { up, down, unplaced, awaited, done } = byState
  const isVersionProven = done.some(({ child }) => child && !isExitedOrSkipped(child))
  if (hasFailure) return isVersionProven ? down : []

  // Otherwise each good instance that fails one probe, or is drained, would get a version that may never be ready.
  const isVersionSuspect = !isVersionProven && awaited.some(isUpdated)
  const lastProgressTime = input.parent.status?.rollout?.lastProgressTime
  const replaceable = isVersionSuspect ? down.filter((member) => wasDownAt(member, lastProgressTime)) : down

  // Other unscheduled instances may stay pending for long, so they are updated last.
  const unscheduled = up.length + down.length === 0 ? unplaced : findStranded(unplaced, [...up, ...down])
  const budget = input.maxUnavailable - down.length - awaited.length - unscheduled.length
  return [...replaceable, ...unscheduled, ...selectAvailable(byState, budget, input)]
}

/** An isolated instance is no substitute for a reachable one, but its own update is judged as if it were reachable. */
function selectAvailable(byState: MembersByState, budget: number, input: RolloutInput): Member[] {
  const cutOff = listCutOff(byState, input)
  const candidates = byState.up.filter((member) => describeLostPort(member, input) === undefined)
  const isolated = candidates.filter((member) => cutOff.includes(member))
  const reachable = candidates.filter((member) => !cutOff.includes(member))
  return [...isolated.slice(0, Math.max(0, budget)), ...reachable.slice(0, Math.max(0, budget - cutOff.length))]
}

/** A Global instance cannot be drained, so it blocks no others, as on a machine that is down. */
function listCutOff({ up, done }: MembersByState, { parent, routing }: RolloutInput): Member[] {
  if (routing === undefined || isGlobal(parent.spec)) return []
  return [...up, ...done].filter(({ child }) => child && isUnitCutOff(child, routing.findMachine))
}

function describeLostPort({ child }: Member, { parent, routing }: RolloutInput): string | undefined {
  return child && routing && describeLostPorts(child, parent, routing.listServices)[0]
}

function describeBlocker(byState: MembersByState, input: RolloutInput): string | undefined {
  const [outdated] = byState.up
  if (outdated === undefined) return undefined
  const lostPort = describeLostPort(outdated, input)
  if (lostPort !== undefined) return lostPort
  const cutOff = listCutOff(byState, input)[0]?.child
  return cutOff && `${cutOff.metadata.name} is on the isolated machine ${cutOff.spec.machineName}; repair or drain it`
}

function wasDownAt({ child }: Member, time: string | undefined): boolean {
  const conditions = child?.status?.conditions
  const condition = findCondition(conditions, READY) ?? findCondition(conditions, ACTIVE)
  if (condition === undefined || time === undefined) return true
  return condition.status !== 'True' && Date.parse(condition.lastTransitionTime) <= Date.parse(time)
}

/** The instances that an earlier update has left without a machine: no placed instance has their constraints. */
function findStranded(unplaced: readonly Member[], placed: readonly Member[]): Member[] {
  const readConstraints = ({ child }: Member): unknown[] => [
    child?.spec.placement,
    readXFleet(child?.spec.content ?? ''),
  ]
  return unplaced.filter((member) => {
    const constraints = readConstraints(member)
    return !placed.some((other) => isDeepStrictEqual(readConstraints(other), constraints))
  })
}
