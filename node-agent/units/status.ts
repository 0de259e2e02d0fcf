/**
 * Derives a Unit's status from its observed state. Pure, so that an unchanged state never causes a second write. The
 * reasons of the Active condition are a stable interface: scripts wait on them.
 */
import type { UnitSockets } from '../../crds/machine/listening-sockets.ts'
import type { ActiveReason } from '../../crds/unit/unit-conditions.ts'
import type { SystemdStatus } from '../../crds/unit/unit-systemd.ts'
import type { Trigger } from '../../crds/unit/unit-trigger.ts'
import {
  describeInactiveReason,
  describeJobResult,
  type InactiveReason,
  isRunning,
  isStopping,
  type ObservedUnit,
  toSystemdStatus,
} from '../../lib/domain/agent-api/observed-unit.ts'
import type { AgentState, UnitRecord } from './agent-state.ts'
import type { DesiredUnit } from './plan.ts'

interface ActiveVerdict {
  readonly status: 'True' | 'False'
  readonly reason: ActiveReason
  readonly message: string
}

export interface UnitReportInput {
  readonly unit: DesiredUnit
  readonly observed: ObservedUnit | undefined
  readonly record: UnitRecord | undefined
  readonly installedHash: string | undefined
  /** The manager's error, if it rejected the unit. */
  readonly refusal: string | undefined
  /** Name of the older Unit that has this unit's name on this machine. */
  readonly conflictingUnit: string | undefined
  /** The unit stops or restarts as soon as it has left its Services. */
  readonly isDeparting?: boolean
  readonly trigger?: Trigger | undefined
}

export interface UnitReport {
  /** See `ObservedUnit.isRetry`. */
  readonly isRetry?: boolean | undefined
  readonly currentState: 'inactive' | 'loaded' | 'launched'
  readonly systemd: SystemdStatus | undefined
  /** Hash of the installed content, if any. */
  readonly hash: string | undefined
  readonly active: ActiveVerdict
  /** The active timer, socket or path unit that starts the unit. */
  readonly trigger?: Trigger | undefined
  /** Undefined if the unit has no sockets; absent before the first scan. */
  readonly listens?: UnitSockets | undefined
  /** The generation of the spec that the report describes. */
  readonly generation: number | undefined
  /** The manager may have more detail than the verdict. */
  readonly needsExplanation: boolean
  /** The manager no longer knows why the unit is inactive, so the previous status is more accurate. */
  readonly isGuess: boolean
}

/**
 * Builds the report for a held unit; `owner` is the Unit entitled to its name. Returns undefined while the first start
 * is pending.
 */
export function buildUnitReport(
  unit: DesiredUnit,
  owner: DesiredUnit | undefined,
  state: AgentState,
  trigger?: Trigger,
): UnitReport | undefined {
  const conflictingUnit = owner === undefined || owner.uid === unit.uid ? undefined : owner.name
  const record = state.records.get(unit.uid)
  const refused = state.refusals.get(unit.uid)
  const refusal = refused?.preventsRunning ? refused.text : undefined
  const isWaiting = unit.hold !== undefined || (unit.missing !== undefined && !unit.missing.isPending)
  const isDecided =
    unit.unsupported !== undefined || conflictingUnit !== undefined || refusal !== undefined || isWaiting
  if (!isDecided && isStartPending(unit, state)) return undefined
  return report({
    unit,
    record,
    refusal,
    conflictingUnit,
    trigger,
    isDeparting: state.departingSinceMs.has(unit.uid),
    observed: state.observed.get(unit.unitName),
    installedHash: record ? state.installed.get(unit.unitName)?.contentHash : undefined,
  })
}

function isStartPending(unit: DesiredUnit, { records, observed, justStarted }: AgentState): boolean {
  const record = records.get(unit.uid)
  if (record === undefined) return unit.desiredState !== 'inactive'
  const isStartDue = unit.desiredState === 'launched' && !record.started
  return isStartDue || !observed.has(unit.unitName) || justStarted.has(unit.uid)
}

const BAD_LOAD_STATES = new Set(['not-found', 'bad-setting', 'error', 'masked'])

export function report(facts: UnitReportInput): UnitReport {
  const isHere = facts.installedHash !== undefined && facts.conflictingUnit === undefined
  const active = verdict(facts, isHere)
  return {
    currentState: isHere ? (isLaunched(facts) ? 'launched' : 'loaded') : 'inactive',
    systemd: isHere && facts.observed ? toSystemdStatus(facts.observed) : undefined,
    hash: isHere ? facts.installedHash : undefined,
    active,
    trigger: facts.trigger,
    isRetry: facts.observed?.isRetry,
    generation: facts.unit.generation,
    needsExplanation:
      (active.reason === 'Failed' && facts.unit.hold === undefined) ||
      (active.reason === 'Refused' && facts.conflictingUnit === undefined),
    isGuess: active.status === 'False' && facts.observed?.rest?.isGuess === true,
  }
}

/** A stopping unit stays `launched` until it has stopped, because fleetctl waits for that transition. */
function isLaunched({ record, observed }: UnitReportInput): boolean {
  return record?.started === true || isStopping(observed)
}

function verdict(facts: UnitReportInput, isHere: boolean): ActiveVerdict {
  const { unit, observed, refusal, conflictingUnit } = facts
  if (unit.unsupported !== undefined) return activeFalse('NotSupported', unit.unsupported)
  if (conflictingUnit !== undefined)
    return activeFalse('Refused', `the name ${unit.unitName} belongs to the older Unit ${conflictingUnit} here`)
  if (refusal !== undefined) return activeFalse('Refused', appendStillRunning(withHint(refusal, unit.unitName), facts))
  if (unit.hold !== undefined) return activeFalse('Failed', unit.hold)
  if (isBlockedBySource(facts)) return activeFalse(unit.missing?.reason ?? 'ConfigMissing', missingText(facts))
  if (!isHere || observed === undefined) return activeFalse('Stopped', isHere ? 'not running' : 'not installed yet')
  if (BAD_LOAD_STATES.has(observed.loadState)) return activeFalse('Refused', `the unit file is ${observed.loadState}`)
  if (facts.isDeparting) return activeFalse('Stopped', 'stopping (leaving its Services)')
  return byActiveState(observed, facts)
}

/** systemd knows only its own machine, but the required unit may run on another. */
function withHint(refusal: string, unitName: string): string {
  const [, needed] = /^Unit (\S+) not found\.?$/.exec(refusal) ?? []
  if (needed === undefined || needed === unitName) return refusal
  return `Unit ${needed} not found here: if it is a fleet unit, add [X-Fleet] MachineOf=${needed} to schedule both on one machine`
}

/** A unit that is already running with the same spec is not blocked, and reports its own state. */
function isBlockedBySource({ unit, record, observed }: UnitReportInput): boolean {
  if (unit.missing === undefined || unit.missing.isPending) return false
  return record?.hash !== unit.hash || !record.started || !isRunning(observed)
}

function missingText(facts: UnitReportInput): string {
  return appendStillRunning(facts.unit.missing?.message ?? '', facts)
}

/** A rejected update does not stop the running unit. */
function appendStillRunning(text: string, { observed }: UnitReportInput): string {
  if (observed === undefined || !isRunning(observed)) return text
  const process = observed.mainPID > 0 ? ` as process ${observed.mainPID}` : ''
  return `${text.replace(/\.$/, '')}; the previous version is still running${process}`
}

function byActiveState(seen: ObservedUnit, facts: UnitReportInput): ActiveVerdict {
  switch (seen.activeState) {
    case 'active':
      return seen.subState === 'exited'
        ? activeTrue('Completed', 'finished successfully and remains active')
        : running(seen)
    case 'reloading':
    case 'refreshing':
      return running(seen)
    case 'activating':
      return activeFalse(
        'Starting',
        seen.subState === 'auto-restart' ? restarting(seen) : `starting (${seen.subState})`,
      )
    case 'deactivating':
      return activeFalse('Stopped', `stopping (${seen.subState})`)
    case 'failed':
      return activeFalse('Failed', `failed: ${seen.result}${exitText(seen)}`)
    default:
      return inactiveVerdict(seen, facts)
  }
}

function running(seen: ObservedUnit): ActiveVerdict {
  if (seen.mainPID > 0) return activeTrue('Running', `running as process ${seen.mainPID}`)
  // A busy mount that fails to be replaced stays mounted.
  return activeTrue(
    'Running',
    isHealthy(seen) ? seen.subState : `${seen.subState}; its last change failed: ${seen.result}`,
  )
}

function isHealthy({ result }: ObservedUnit): boolean {
  return result === 'success' || result === ''
}

function inactiveVerdict(seen: ObservedUnit, { unit, record, trigger }: UnitReportInput): ActiveVerdict {
  // A run that could not begin leaves the unit inactive. After `failed`, it is inactive only if a user has reset it.
  if (trigger && seen.jobResult !== undefined && seen.jobResult !== 'failed')
    return activeFalse('Failed', describeJobResult(seen.jobResult))
  if (unit.desiredState === 'loaded')
    return activeFalse('Stopped', trigger ? `waiting for ${trigger.name}` : 'loaded, not started')
  if (!record?.started) return activeFalse('Stopped', 'not started yet')
  if (seen.jobResult !== undefined) return activeFalse('Failed', describeJobResult(seen.jobResult))
  if (!isHealthy(seen) && seen.rest?.how !== 'skipped') return activeFalse('Stopped', `not started: ${seen.result}`)
  const rest = seen.rest ?? { how: 'stopped' }
  return activeFalse(REASONS[rest.how], describeInactiveReason(rest, seen.exitStatus))
}

const REASONS: Readonly<Record<InactiveReason['how'], ActiveReason>> = {
  skipped: 'Skipped',
  done: 'Completed',
  exited: 'Exited',
  stopped: 'Stopped',
}

function restarting(seen: ObservedUnit): string {
  return `waiting for restart ${seen.restarts + 1}: ${seen.result}${exitText(seen)}`
}

function exitText(seen: ObservedUnit): string {
  return seen.exitStatus === 0 ? '' : `, exit status ${seen.exitStatus}`
}

function activeTrue(reason: ActiveReason, message: string): ActiveVerdict {
  return { status: 'True', reason, message }
}

function activeFalse(reason: ActiveReason, message: string): ActiveVerdict {
  return { status: 'False', reason, message }
}

export interface UnitEvent {
  readonly type: 'Normal' | 'Warning'
  readonly reason:
    | ('Started' | 'Stopped' | 'Skipped' | 'UnitFailed' | 'UnitRefused' | 'NotSupported' | 'ConfigMissing')
    | 'Unhealthy'
    | 'StateMissing'
}

const EVENTS: Readonly<Record<ActiveReason, UnitEvent | undefined>> = {
  Running: { type: 'Normal', reason: 'Started' },
  Completed: undefined,
  Exited: { type: 'Normal', reason: 'Stopped' },
  Skipped: { type: 'Warning', reason: 'Skipped' },
  Starting: undefined,
  Failed: { type: 'Warning', reason: 'UnitFailed' },
  Refused: { type: 'Warning', reason: 'UnitRefused' },
  Stopped: { type: 'Normal', reason: 'Stopped' },
  NotSupported: { type: 'Warning', reason: 'NotSupported' },
  StateMissing: { type: 'Warning', reason: 'StateMissing' },
  ConfigMissing: { type: 'Warning', reason: 'ConfigMissing' },
}

/** The Event for a change of the Active reason. A unit that never ran emits no Stopped event. */
export function eventForTransition(before: string | undefined, after: ActiveReason): UnitEvent | undefined {
  if (before === after) return undefined
  if (after === 'Stopped' && before !== 'Running') return undefined
  return EVENTS[after]
}
