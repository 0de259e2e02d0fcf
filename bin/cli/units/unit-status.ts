/**
 * Renders a unit in the style of `systemctl status`, from the machine's own output if available and otherwise from the
 * API, with fleet-level rows added. Also renders sets.
 */

import { INSTANCE_OF } from '../../../crds/keys/workloads.ts'
import { age } from '../../../crds/kind/age.ts'
import type { Unit } from '../../../crds/unit/unit.ts'
import { findAwaitedTrigger } from '../../../crds/unit/unit-conditions.ts'
import { isGlobal } from '../../../crds/unit/unit-set.ts'
import { findCondition } from '../../../lib/controller/conditions.ts'
import { describeRestartProgress } from '../../../lib/domain/diagnosis/restart.ts'
import { holderOf } from '../../../lib/domain/operations/units/units.ts'
import { findUnfinishedRestart } from '../../../lib/domain/workloads/unit-restart-request.ts'
import { isRunningUnready } from '../../../lib/domain/workloads/unit-state.ts'
import { printable } from '../../../lib/util/printable.ts'
import type { Paint, Tone } from '../terminal/output.ts'

export interface UnitView {
  readonly unit: Readonly<Unit>
  /** The output of `systemctl status` on the machine, if available. */
  readonly machineText: string | undefined
}

export function renderUnitStatus({ unit, machineText }: UnitView, paint: Paint, now: Date): string {
  const [head, ...rows] =
    machineText === undefined ? knownRows(unit, now) : machineText.trimEnd().split('\n').map(printable)
  const { tone } = statusSymbolOf(unit)
  const lines = [
    headLine(head ?? '', unit, paint),
    ...fleetRows(unit),
    ...rows.map((row) => coloured(row, tone, paint)),
    ...conditionRows(unit),
  ]
  return `${lines.join('\n')}\n`
}

/** `systemctl status` exits with 3 for an inactive unit. */
export function isActive({ status }: Readonly<Unit>): boolean {
  return ['active', 'reloading'].includes(status?.systemd?.activeState ?? '')
}

function headLine(head: string, unit: Readonly<Unit>, paint: Paint): string {
  const { tone, mark } = statusSymbolOf(unit)
  const title = head.replace(/^\S+ /, '') || unit.metadata.name
  const { name } = unit.metadata
  return `${paint(tone, mark)} ${paint('bold', title)}${title.startsWith(name) ? '' : ` (unit/${name})`}`
}

function fleetRows({ metadata, spec, status }: Readonly<Unit>): string[] {
  const machine = status?.machineName || spec.machineName
  const holds = status?.machineName ? '' : ' (not yet claimed by its agent)'
  const set = metadata.annotations?.[INSTANCE_OF]
  const trigger = findAwaitedTrigger(status)
  return [
    row('Machine', machine ? `${machine}${holds}` : 'none'),
    row('Desired', `${spec.desiredState}${spec.failover === 'reschedule' ? '' : `, failover ${spec.failover}`}`),
    ...(set === undefined ? [] : [row('Set', set)]),
    ...(trigger === undefined ? [] : [row('State', printable(`waiting for ${trigger}`))]),
  ]
}

function row(label: string, text: string): string {
  return `${label.padStart(11)}: ${text}`
}

/** Rows derived from the API object alone. */
function knownRows(unit: Readonly<Unit>, now: Date): string[] {
  const { loadState, mainPID = 0, restarts = 0, exitStatus = 0 } = unit.status?.systemd ?? {}
  return [
    `- ${unit.metadata.name}`,
    ...(loadState ? [row('Loaded', loadState)] : []),
    row('Active', activeText(unit) + since(unit, now)),
    ...(mainPID > 0 ? [row('Main PID', String(mainPID))] : []),
    ...(restarts > 0 ? [row('Restarts', String(restarts))] : []),
    ...(exitStatus > 0 ? [row('Exit', String(exitStatus))] : []),
  ]
}

/** False conditions that the other rows do not already show. */
function conditionRows({ status }: Readonly<Unit>): string[] {
  const wrong = (status?.conditions ?? []).filter((each) => each.status === 'False' && !SHOWN_REASONS.has(each.reason))
  return wrong.map(({ type, reason, message }) => row(type, printable(`${reason}: ${message}`)))
}

const SHOWN_REASONS = new Set(['Failed', 'Starting', 'Stopped', 'Completed'])

function coloured(line: string, tone: Tone | undefined, paint: Paint): string {
  return line.replace(/^(\s*Active: )(\S+ \([^)]*\))/, (_, label: string, state: string) => label + paint(tone, state))
}

export function statusSymbolOf({ status }: Readonly<Unit>): { readonly tone: Tone | undefined; readonly mark: string } {
  switch (status?.systemd?.activeState) {
    case 'active':
    case 'reloading':
      return { tone: 'good', mark: '●' }
    case 'failed':
      return { tone: 'bad', mark: '×' }
    case 'activating':
    case 'deactivating':
      return { tone: 'warn', mark: '●' }
    default:
      return { tone: undefined, mark: '○' }
  }
}

function activeText({ status }: Readonly<Unit>): string {
  const { activeState, subState, result } = status?.systemd ?? {}
  if (activeState === undefined) return status?.currentState ?? 'inactive'
  const why = result && result !== 'success' ? ` (Result: ${result})` : ''
  return `${activeState} (${subState})${why}`
}

export function since({ status }: Readonly<Unit>, now: Date): string {
  const active = findCondition(status?.conditions, 'Active')
  return active ? ` since ${active.lastTransitionTime}; ${age(active.lastTransitionTime, now)} ago` : ''
}

/** Instances shown without --all. Inactive ones are listed first. */
const SHOWN = 20

interface SetView {
  readonly set: Readonly<Unit>
  readonly instances: readonly Readonly<Unit>[]
  readonly isAll: boolean
}

export function isSetHealthy({ status, spec }: Readonly<Unit>): boolean {
  const { readyReplicas = 0, desiredReplicas = spec.replicas ?? 0 } = status ?? {}
  return readyReplicas >= desiredReplicas
}

export function renderSetStatus({ set, instances, isAll }: SetView, paint: Paint, now: Date): string {
  const tone = isSetHealthy(set) ? 'good' : 'warn'
  const what = isGlobal(set.spec) ? 'on every machine that matches' : `${set.spec.replicas} replicas`
  const ordered = isAll ? instances : [...instances.filter((unit) => !isActive(unit)), ...instances.filter(isActive)]
  const shown = isAll ? ordered : ordered.slice(0, SHOWN)
  const width = Math.max(0, ...shown.map(({ metadata }) => metadata.name.length))
  const lines = [
    `${paint(tone, '●')} ${paint('bold', set.metadata.name)}: a set, ${what}`,
    `    Desired: ${set.spec.desiredState}`,
    `  Instances: ${paint(tone, counts(set))}`,
    ...rollRow(set),
    ...restartRow(set),
    ...(shown.length > 0 ? [''] : []),
    ...shown.map((unit) => instanceLine(unit, width, paint, now)),
    ...(shown.length < instances.length ? [`  and ${instances.length - shown.length} more: --all`] : []),
  ]
  return `${lines.join('\n')}\n`
}

function counts({ status, spec }: Readonly<Unit>): string {
  const { replicas = 0, activeReplicas = 0, readyReplicas = 0, updatedReplicas = 0 } = status ?? {}
  const desired = status?.desiredReplicas ?? spec.replicas ?? 0
  const parts = [`${readyReplicas} of ${desired} ready`, `${activeReplicas} active`]
  if (updatedReplicas < desired) parts.push(`${updatedReplicas} up to date`)
  if (replicas !== desired) parts.push(`${replicas} existing`)
  return parts.join(', ')
}

function rollRow({ status }: Readonly<Unit>): string[] {
  const roll = findCondition(status?.conditions, 'Progressing')
  return roll ? [`       Roll: ${printable(`${roll.reason}: ${roll.message}`)}`] : []
}

function restartRow(set: Readonly<Unit>): string[] {
  const restart = findUnfinishedRestart(set)
  return restart
    ? [`    Restart: ${restart.phase}: ${describeRestartProgress(set)}; ${printable(restart.message)}`]
    : []
}

function instanceLine(unit: Readonly<Unit>, width: number, paint: Paint, now: Date): string {
  const { tone, mark } = statusSymbolOf(unit)
  const where = holderOf(unit) ?? 'not scheduled'
  const readiness = isRunningUnready(unit) ? ', not ready' : ''
  const state = `${paint(tone, activeText(unit))}${since(unit, now)}${readiness}`
  return `  ${paint(tone, mark)} ${unit.metadata.name.padEnd(width)}  ${where}  ${printable(state)}`
}
