/** Decides when a machine is taken out of service, and when it returns. Pure. */
import { REPAIRED_ANNOTATION } from '../../crds/keys/machines.ts'
import { isOutOfService } from '../../crds/machine/isolation.ts'
import type { Isolation } from '../../crds/machine/isolation-fields.ts'
import type { Machine } from '../../crds/machine/machine.ts'
import { findCondition } from '../../lib/controller/conditions.ts'
import { NETWORK_UNAVAILABLE, PEERS_REACHABLE } from '../../lib/domain/machines/network-isolation.ts'
import { formatTime } from '../../lib/time/format.ts'
import { type ConnectivityReport, type Fault, findFaults } from './faults.ts'

export interface Delays {
  readonly isolateAfterMs: number
  /** The hold-back after a first fault. */
  readonly restoreAfterMs: number
}

export interface Action {
  /**
   * `restore`: the machine has recovered. `fail-open`: it may not have, but the rest of the fleet is no better.
   * `record`: it stays in or out of service, and only its record changes.
   */
  readonly do: 'isolate' | 'hold-back' | 'restore' | 'fail-open' | 'record'
  readonly machine: Readonly<Machine>
  /** Undefined removes the record. */
  readonly isolation: Isolation | undefined
}

type Step = Omit<Action, 'machine'>

interface Context {
  readonly fault: Fault | undefined
  readonly isFleetWide: boolean
  readonly delays: Delays
  readonly now: Date
}

const SECOND_LOSS_HOLD_MS = 30_000
const MAX_HOLD_MS = 600_000
/** The time in service after which a machine's failures no longer count. */
const FORGET_AFTER_MS = 900_000
/** Outlasts the probation of the machine's address in DNS, which a declared repair ends. */
const REPAIR_KEPT_MS = 180_000

/** The probe's timeouts grow with the lease duration, so these do too. */
export function computeDelays(leaseDurationMs: number): Delays {
  return {
    // Agents notice the start and the end of a fleet-wide fault up to two probes apart.
    isolateAfterMs: 10_000 + leaseDurationMs / 4,
    // A restarted agent reports no fault until its probes have failed again, which takes about 15 s plus a lease.
    restoreAfterMs: 25_000 + 1.25 * leaseDurationMs,
  }
}

export function plan(reports: readonly ConnectivityReport[], delays: Delays, now: Date): Action[] {
  const { faults, isFleetWide } = findFaults(reports, delays.isolateAfterMs)
  return reports.flatMap((report): Action[] => {
    const { machine } = report
    const context: Context = { fault: faults.get(machine.metadata.name), isFleetWide, delays, now }
    const change = report.connectivity === 'down' ? planDown(machine, context) : planRunning(machine, context)
    const step = change ?? planConditionRepair(machine)
    return step ? [{ ...step, machine }] : []
  })
}

/** Whether a machine with this record has the condition NetworkUnavailable. */
export function needsCondition(isolation: Isolation | undefined): boolean {
  return isOutOfService(isolation) && isolation.reason === 'PodNetwork'
}

/** An agent writes the whole list of conditions from its cache, which can undo this controller's last write. */
function planConditionRepair({ status }: Readonly<Machine>): Step | undefined {
  const isolation = status?.isolation
  const hasCondition = findCondition(status?.conditions, NETWORK_UNAVAILABLE) !== undefined
  return isolation && hasCondition !== needsCondition(isolation) ? { do: 'record', isolation } : undefined
}

/** A machine that is down keeps its isolation, so that a reboot does not end it. */
function planDown(machine: Readonly<Machine>, { fault, now }: Context): Step | undefined {
  const current = machine.status?.isolation
  if (!fault?.isConfirmed || isFailing(current)) return undefined
  const isolation = recordFailure(machine, fault, now)
  return isolation.failures > 1
    ? { do: 'isolate', isolation }
    : { do: 'record', isolation: { ...isolation, phase: 'Lost' } }
}

function planRunning(machine: Readonly<Machine>, context: Context): Step | undefined {
  const { fault, isFleetWide, now } = context
  const current = machine.status?.isolation
  if (current === undefined && findCondition(machine.status?.conditions, NETWORK_UNAVAILABLE)) {
    const inherited = { reason: 'PodNetwork', message: 'an earlier release found its pod network cut off' } as const
    return { do: 'record', isolation: recordFailure(machine, fault ?? inherited, now) }
  }
  if (isFleetWide && isOutOfService(current)) return { do: 'fail-open', isolation: returnToService(current, now) }
  if (fault && (fault.isConfirmed || isOutOfService(current))) {
    if (current?.phase !== 'Isolated') return { do: 'isolate', isolation: recordFailure(machine, fault, now) }
    const { reason, message } = fault
    return reason === current.reason ? undefined : { do: 'isolate', isolation: { ...current, reason, message } }
  }
  return current && planRecovery(machine, current, context)
}

function planRecovery(machine: Readonly<Machine>, current: Isolation, { delays, now }: Context): Step | undefined {
  const returning = isOutOfService(current) ? 'restore' : 'record'
  if (current.failures > 0 && machine.metadata.annotations?.[REPAIRED_ANNOTATION] === current.failedAt) {
    const isolation: Isolation = { ...current, phase: 'InService', failures: 0, until: after(now, REPAIR_KEPT_MS) }
    return { do: returning, isolation }
  }
  if (current.phase === 'InService')
    return hasPassed(current, FORGET_AFTER_MS, now) ? { do: 'record', isolation: undefined } : undefined
  const holdMs = computeHoldMs(current, delays)
  if (current.phase === 'HeldBack')
    return hasPassed(current, holdMs, now) ? { do: 'restore', isolation: returnToService(current, now) } : undefined

  if (wasOrderlyReboot(machine, current)) {
    const failures = current.failures - 1
    return { do: returning, isolation: failures > 0 ? returnToService({ ...current, failures }, now) : undefined }
  }
  if (current.phase === 'Lost') return { do: 'record', isolation: returnToService(current, now) }
  // A restarted agent does not know yet whether the fault has ended.
  if (current.reason === 'PodNetwork' && findCondition(machine.status?.conditions, PEERS_REACHABLE)) return undefined
  return { do: 'hold-back', isolation: { ...current, phase: 'HeldBack', until: after(now, holdMs) } }
}

function isFailing(isolation: Isolation | undefined): boolean {
  return isolation?.phase === 'Lost' || isolation?.phase === 'Isolated'
}

/** A fault that is found when a lost machine returns belongs to the same failure. */
function recordFailure(
  { status }: Readonly<Machine>,
  { reason, message }: Pick<Fault, 'reason' | 'message'>,
  now: Date,
): Isolation {
  const { isolation: current, bootID } = status ?? {}
  if (current?.phase === 'Lost') return { ...current, phase: 'Isolated', reason, message }
  const failures = (current?.failures ?? 0) + 1
  return { phase: 'Isolated', reason, message, failures, failedAt: now.toISOString(), ...(bootID && { bootID }) }
}

function returnToService(isolation: Isolation, now: Date): Isolation {
  return { ...isolation, phase: 'InService', until: after(now, FORGET_AFTER_MS) }
}

/** Agents up to 0.4.0 report no reason for a reboot, and get the benefit of the doubt. */
function wasOrderlyReboot({ status }: Readonly<Machine>, { reason, bootID }: Isolation): boolean {
  return reason === 'MachineLost' && status?.bootID !== bootID && status?.lastReboot?.reason !== 'Crash'
}

function computeHoldMs({ reason, failures }: Isolation, { restoreAfterMs }: Delays): number {
  if (reason === 'MachineLost') return Math.min(SECOND_LOSS_HOLD_MS * 2 ** (failures - 2), MAX_HOLD_MS)
  return Math.min(restoreAfterMs * 2 ** (failures - 1), Math.max(MAX_HOLD_MS, restoreAfterMs))
}

/** A deadline that is much further away than its period predates a step of the clock. */
function hasPassed({ until = '' }: Isolation, periodMs: number, now: Date): boolean {
  const remainingMs = Date.parse(until) - now.getTime()
  return !(remainingMs > 0 && remainingMs <= 2 * periodMs)
}

function after(now: Date, delayMs: number): string {
  return formatTime(new Date(now.getTime() + delayMs))
}
