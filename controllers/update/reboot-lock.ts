/**
 * The lifecycle of a reboot lock: the machine is drained, reboots, and is uncordoned when it is healthy. Each step is
 * recorded on the Machine, so any controller can continue or undo it. Pure.
 */

import {
  AWAITED_PODS,
  DRAINED_OWNERS,
  POSTPONED_ANNOTATION,
  REBOOT_BLOCKED,
  REBOOT_LOCK_ANNOTATION,
  UPDATE_UNDO,
} from '../../crds/keys/machines.ts'
import { DRAINED, drainTaint, isDraining, withDrain, withoutDrain } from '../../crds/machine/drain.ts'
import type { Machine } from '../../crds/machine/machine.ts'
import type { WindowState } from '../../crds/update-policy/reboot-windows.ts'
import { findCondition } from '../../lib/controller/conditions.ts'
import { hasActiveRequest, hasFailedRequest } from '../../lib/domain/machines/drain-request.ts'
import { isMachineReady } from '../../lib/domain/machines/state.ts'
import { needsReboot, type Phase } from '../../lib/domain/update/members.ts'
import { type Grant, holderOf } from '../../lib/domain/update/reboot-locks.ts'
import { REBOOTING_PHASES } from '../../lib/domain/update/rebooting.ts'
import { awaitedPods, awaitedPodsPatch, drainedOwners, type ListPods } from './drained-pods.ts'

/** A machine that does not reboot within this time loses its lock. */
export const REBOOT_DEADLINE_MS = 15 * 60_000
/** Margin for clock skew: an unreachable agent may use its lock until it expires by the agent's own clock. */
export const CLOCK_SKEW_MS = 60_000

/** A budget also holds up a healthy drain, while a replacement starts. */
const BLOCKED_DRAIN_MS = 4 * 60_000

/** Final phases, which an agent reports only for the current boot. */
const ENDED: ReadonlySet<Phase | undefined> = new Set<Phase>(['Idle', 'Confirmed', 'FellBack', 'RolledBack'])
/** Phases that need an operator. */
const STUCK: ReadonlySet<Phase | undefined> = new Set<Phase>(['Failed'])

export interface RebootLockRules {
  readonly now: Date
  readonly windowState: WindowState
  readonly drains: boolean
  readonly drainTimeoutMs: number
  readonly forceOnDrainTimeout: boolean
  /** Empty if the health gates ignore workloads. */
  readonly listPods: ListPods
  /** Whether the reboot must wait, because clients may still resolve a DNSName to the machine. */
  readonly awaitsDns: (machine: Readonly<Machine>, window: WindowState) => boolean
}

export type Verdict =
  /** The lock is released. */
  | { readonly is: 'over'; readonly why: string }
  /** The unused lock is revoked. `isRetryFutile`: an immediate retry would fail the same way. */
  | { readonly is: 'withdrawn'; readonly why: string; readonly isRetryFutile: boolean }
  | { readonly is: 'leaving' }
  /** A lock that is being revoked still occupies the capacity. */
  | { readonly is: 'held up' }
  | { readonly is: 'allowed'; readonly until: Date }
  | { readonly is: 'under way' }
  /** The machine missed its deadline or cannot recover by itself. It keeps the lock until it is healthy. */
  | { readonly is: 'failed'; readonly why: string }

export interface RebootLockState {
  readonly grant: Grant
  readonly machine: Readonly<Machine> | undefined
  readonly verdict: Verdict
}

/** `objection`: a reason to revoke the lock. `machine` is undefined if it was deleted. */
export function evaluateLock(
  grant: Grant,
  machine: Readonly<Machine> | undefined,
  objection: string | undefined,
  rules: RebootLockRules,
): Verdict {
  if (machine === undefined) return { is: 'over', why: 'the machine is gone' }
  if (holderOf(machine) !== grant.holder)
    return { is: 'over', why: 'the machine was replaced by another with the same name' }
  if (hasBegun(grant, machine)) return evaluateReturn(grant, machine, rules)
  if (objection !== undefined) return { is: 'withdrawn', why: objection, isRetryFutile: false }
  if (hasActiveRequest(machine)) return { is: 'withdrawn', why: 'the machine is being emptied', isRetryFutile: false }
  const { windowState, now } = rules
  if (!windowState.isOpen) return evaluateClosedWindow(machine, now)
  if (!isMachineReady(machine)) return { is: 'withdrawn', why: 'the machine is not ready', isRetryFutile: false }
  if (isPostponed(machine, now)) return { is: 'withdrawn', why: 'the reboot lock was revoked', isRetryFutile: false }
  const { allowReboot, until } = machine.spec?.desiredUpdate ?? {}
  if (allowReboot && until !== undefined) {
    if (now.getTime() < Date.parse(until) + CLOCK_SKEW_MS) return { is: 'allowed', until: new Date(until) }
    const updateMessage = machine.status?.update?.message
    return {
      is: 'withdrawn',
      why: `the reboot lock was not used in time${updateMessage ? `: ${updateMessage}` : ''}`,
      isRetryFutile: true,
    }
  }
  return evaluateDrain(machine, rules)
}

/** In a window that is shorter than the drain's timeout, a blocked drain never times out. */
function evaluateClosedWindow({ status }: Readonly<Machine>, now: Date): Verdict {
  const why = 'the maintenance window has closed'
  const drained = findCondition(status?.conditions, DRAINED)
  const isBlocked =
    drained?.reason === 'Held' && now.getTime() - Date.parse(drained.lastTransitionTime) > BLOCKED_DRAIN_MS
  return { is: 'withdrawn', why: isBlocked ? `${why}: ${drained.message}` : why, isRetryFutile: isBlocked }
}

function evaluateDrain(machine: Readonly<Machine>, rules: RebootLockRules): Verdict {
  const { windowState, now, drains, forceOnDrainTimeout, drainTimeoutMs } = rules
  const since = machine.metadata.annotations?.[REBOOT_LOCK_ANNOTATION]
  if (since === undefined) return { is: 'leaving' }
  const drained = findCondition(machine.status?.conditions, DRAINED)
  const isFresh = drained?.observedGeneration === machine.metadata.generation
  const isLate = now.getTime() - Date.parse(since) >= drainTimeoutMs
  if (drains && !(drained?.status === 'True' && isFresh) && !(isLate && forceOnDrainTimeout)) {
    const why = `the drain timed out${drained ? `: ${drained.message}` : ''}`
    return isLate ? { is: 'withdrawn', why, isRetryFutile: true } : { is: 'leaving' }
  }
  if (rules.awaitsDns(machine, windowState)) return { is: 'leaving' }
  const closesMs = (windowState.isOpen ? windowState.closesAt?.getTime() : undefined) ?? Number.POSITIVE_INFINITY
  return { is: 'allowed', until: new Date(Math.min(now.getTime() + REBOOT_DEADLINE_MS, closesMs)) }
}

function hasBegun({ bootID }: Grant, { status }: Readonly<Machine>): boolean {
  return status?.bootID !== bootID || REBOOTING_PHASES.has(status?.update?.phase)
}

/** A machine is back when it is Ready, reports a settled phase for its new boot, and runs the pods tied to it. */
function evaluateReturn(grant: Grant, machine: Readonly<Machine>, { now, listPods }: RebootLockRules): Verdict {
  const { update, bootID } = machine.status ?? {}
  const phase = update?.phase
  const isOfThisBoot = update?.bootID === undefined ? ENDED.has(phase) : update.bootID === bootID
  const isIdle = bootID !== grant.bootID && isOfThisBoot && !REBOOTING_PHASES.has(phase) && !STUCK.has(phase)
  const awaited = isIdle ? awaitedPods(machine, listPods) : undefined
  if (isIdle && isMachineReady(machine) && !awaited)
    return { is: 'over', why: update?.message ?? 'the machine is back' }
  const detail = awaited ? `drained pods are not ready: ${awaited}` : update?.message
  const updateMessage = detail ? `: ${detail}` : ''
  if (STUCK.has(phase)) return { is: 'failed', why: `its update failed${updateMessage}` }
  const isLate = grant.deadline !== undefined && !(now.getTime() < Date.parse(grant.deadline))
  return isLate ? { is: 'failed', why: `it did not become healthy in time${updateMessage}` } : { is: 'under way' }
}

type Spec = NonNullable<Machine['spec']>
export type Desired = NonNullable<Spec['desiredUpdate']>

/** The changes that a reboot lock makes to a Machine. */
export interface MachinePatch {
  readonly annotations: Readonly<Record<string, string | null>>
  readonly spec: Partial<Pick<Spec, 'unschedulable'>> & { readonly taints?: Spec['taints'] | null }
}

/** Starts the drain. Returns undefined if the lock has already begun. */
export function beginLock(
  machine: Readonly<Machine>,
  { now, drains, listPods }: RebootLockRules,
): MachinePatch | undefined {
  if (machine.metadata.annotations?.[REBOOT_LOCK_ANNOTATION] !== undefined) return undefined
  const isCordoned = machine.spec?.unschedulable === true
  const undo = isCordoned ? 'drain' : 'cordon'
  const annotations = { [REBOOT_LOCK_ANNOTATION]: now.toISOString() }
  if (!drains || isDraining(machine)) return { annotations, spec: {} }
  const taints = withDrain(machine)
  // No pod can return to a machine that a user cordoned.
  const owners = isCordoned ? undefined : drainedOwners(machine, listPods)
  const drained = { [UPDATE_UNDO]: undo, ...(owners && { [DRAINED_OWNERS]: owners }) }
  return { annotations: { ...annotations, ...drained }, spec: { unschedulable: true, taints } }
}

/** Publishes the awaited pods, and uncordons the rebooted machine for them. Returns undefined if nothing changes. */
export function followDrainedPods(
  grant: Grant,
  machine: Readonly<Machine>,
  { listPods }: RebootLockRules,
): MachinePatch | undefined {
  const annotations = awaitedPodsPatch(machine, listPods)
  if (annotations) return { annotations, spec: {} }
  const { [AWAITED_PODS]: awaited, [UPDATE_UNDO]: undo } = machine.metadata.annotations ?? {}
  const isRebooted = machine.status?.bootID !== grant.bootID && isMachineReady(machine)
  return awaited && undo && isRebooted
    ? { annotations: { [UPDATE_UNDO]: null }, spec: undoDrain(machine, undo) }
    : undefined
}

function undoDrain(machine: Readonly<Machine>, undo: string): MachinePatch['spec'] {
  // A request that was made during the reboot takes over the cordon and the drain.
  const isRequested = machine.spec?.drain !== undefined
  if (isRequested && !hasFailedRequest(machine)) return {}
  const left = withoutDrain(machine)
  const taints = drainTaint(machine) && { taints: left.length > 0 ? left : null }
  return { ...taints, ...(undo === 'cordon' && !isRequested && { unschedulable: false }) }
}

/** Undoes `begin`. Returns undefined if there is nothing to undo. */
export function restoreMachine(machine: Readonly<Machine>): MachinePatch | undefined {
  const { [REBOOT_LOCK_ANNOTATION]: lockStart, [UPDATE_UNDO]: undo } = machine.metadata.annotations ?? {}
  if (lockStart === undefined) return undefined
  const keys = [REBOOT_LOCK_ANNOTATION, UPDATE_UNDO, POSTPONED_ANNOTATION, DRAINED_OWNERS, AWAITED_PODS]
  const annotations = Object.fromEntries(keys.map((key) => [key, null]))
  return { annotations, spec: undo === undefined ? {} : undoDrain(machine, undo) }
}

/**
 * Longer than any request. A lagging controller may still try to allow the reboot; writing the postponement to the
 * Machine before its lock is reassigned makes that write conflict.
 */
const SETTLED_MS = 30_000

/** Returns undefined if the lock is already revoked. */
export function revokeLock(
  machine: Readonly<Machine>,
  { now, drainTimeoutMs }: RebootLockRules,
  { why, isRetryFutile }: Extract<Verdict, { is: 'withdrawn' }>,
): MachinePatch | undefined {
  const marks = restoreMachine(machine)
  if (marks === undefined && isPostponed(machine, now)) return undefined
  const postponedTo = new Date(now.getTime() + (isRetryFutile ? Math.max(drainTimeoutMs, SETTLED_MS) : SETTLED_MS))
  return {
    spec: {},
    ...marks,
    annotations: {
      ...marks?.annotations,
      [POSTPONED_ANNOTATION]: postponedTo.toISOString(),
      ...(isRetryFutile && { [REBOOT_BLOCKED]: why }),
    },
  }
}

/** Returns undefined unless the machine has the record of a blocked reboot that it no longer needs. */
export function clearBlockedReboot(machine: Readonly<Machine>): MachinePatch | undefined {
  const isOutdated = machine.metadata.annotations?.[REBOOT_BLOCKED] !== undefined && !needsReboot(machine)
  return isOutdated ? { annotations: { [REBOOT_BLOCKED]: null }, spec: {} } : undefined
}

/** Whether the lock has been cleaned off the machine and the machine can no longer use it. */
export function isLockReleasable({ machine, verdict }: RebootLockState, now: Date): boolean {
  if (verdict.is !== 'over' && verdict.is !== 'withdrawn') return false
  if (machine === undefined) return true
  const isClean = restoreMachine(machine) === undefined && machine.spec?.desiredUpdate?.until === undefined
  return isClean && (verdict.is === 'over' || isPostponed(machine, now))
}

/** Whether a revocation is effective: the agent has acknowledged it, or the permission has expired anyway. */
export function hasAcknowledged({ metadata, spec, status }: Readonly<Machine>, now: Date): boolean {
  const { allowReboot, until } = spec?.desiredUpdate ?? {}
  if (until === undefined || now.getTime() >= Date.parse(until) + CLOCK_SKEW_MS) return true
  return !allowReboot && (status?.update?.observedGeneration ?? 0) >= (metadata.generation ?? 0)
}

export function isPostponed({ metadata }: Readonly<Machine>, now: Date): boolean {
  return now.getTime() < Date.parse(metadata.annotations?.[POSTPONED_ANNOTATION] ?? '')
}
