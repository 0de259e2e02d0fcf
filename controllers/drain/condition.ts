/** Describes the progress of a drain in the Machine's condition Drained. Pure. */
import { MOVED_FROM } from '../../crds/keys/machines.ts'
import { AWAITING_DNS, DRAINED, type DrainGroup } from '../../crds/machine/drain.ts'
import { isMirror } from '../../crds/machine/mirror.ts'
import type { Unit } from '../../crds/unit/unit.ts'
import { isBoundByOwner } from '../../crds/unit/unit-set.ts'
import type { NewCondition } from '../../lib/controller/conditions.ts'
import type { DrainPods } from '../../lib/domain/workloads/draining-pods.ts'
import { isRunningUnready, unschedulableReason } from '../../lib/domain/workloads/unit-state.ts'

export interface BlockedUnits {
  readonly units: readonly Readonly<Unit>[]
  readonly reason: string
}

export interface Drain {
  readonly name: string
  readonly units: readonly Readonly<Unit>[]
  /** False if only individually evicted units leave. */
  readonly isFullDrain: boolean
  readonly leaving: readonly Readonly<Unit>[]
  readonly staying: readonly DrainGroup[]
  /** Units that must leave but are blocked. */
  readonly blocked: readonly BlockedUnits[]
  /** Includes the units that start moving in this reconcile. */
  readonly inProgress: readonly Readonly<Unit>[]
  readonly pods: DrainPods
  /** False while the moves in progress use up the concurrency limit. */
  readonly mayEvictPods: boolean
}

/** Builds the Drained condition, with a message of bounded length. Returns undefined if nothing is being drained. */
export function buildDrainedCondition(drain: Drain, dnsWait: string | undefined): NewCondition | undefined {
  const { name, units, blocked, inProgress, isFullDrain, pods } = drain
  const here = units.filter((unit) => isOn(unit, name))
  const left = leftOf(drain, here)
  if (!isFullDrain && left.length === 0) return undefined
  const podsLeft = pods.toEvict.length + pods.terminating.length
  const waiting = new Set(blocked.flatMap((each) => each.units))
  const moving = [...new Set([...left, ...inProgress])].filter((unit) => !waiting.has(unit)).toSorted(byName)
  const unplaced = units
    .filter(({ metadata }) => metadata.annotations?.[MOVED_FROM] === name)
    .filter(unschedulableReason)
    .toSorted(byName)
  const bound = isFullDrain ? here.filter(isBoundByOwner) : []
  const mirrors = bound.filter(isMirror).length
  const globals = bound.length - mirrors
  const parts = [
    toGo(left.length, podsLeft),
    listed(
      'moving',
      moving.map((unit) => `${unit.metadata.name} (${describeMove(unit, name)})`),
    ),
    listed('waiting', [...blocked.map((each) => `${named(each.units)} (${each.reason})`), ...pods.blocked]),
    listed(
      'on no machine',
      unplaced.map((unit) => `${unit.metadata.name} (${unschedulableReason(unit)})`),
    ),
    listed('staying', [
      ...(isFullDrain ? drain.staying : []).map(
        (unitGroup) => `${named(unitGroup.units)} (${unitGroup.blockedReason})`,
      ),
      ...pods.staying.map((pod) => `${pod.name} (${pod.reason})`),
    ]),
    globals === 0 ? '' : `staying: ${count(globals)} of Global units`,
    mirrors + pods.mirrorPodCount === 0 ? '' : `staying: ${mirrors + pods.mirrorPodCount} from the machine's own files`,
  ]
  const message = parts.filter(Boolean).join('; ')
  if (left.length + podsLeft === 0) {
    if (dnsWait !== undefined) return { type: DRAINED, status: 'False', reason: AWAITING_DNS, message: dnsWait }
    return { type: DRAINED, status: 'True', reason: 'Drained', message }
  }
  const isMovingUnits = moving.some((unit) => isOn(unit, name) || !isRunningUnready(unit))
  const isMovingPods = pods.terminating.length > 0 || (drain.mayEvictPods && pods.toEvict.length > pods.blocked.length)
  return { type: DRAINED, status: 'False', reason: isMovingUnits || isMovingPods ? 'Draining' : 'Held', message }
}

/** Returns the units that must leave and are still on the machine. */
function leftOf(
  { isFullDrain, leaving, inProgress, staying }: Drain,
  here: readonly Readonly<Unit>[],
): Readonly<Unit>[] {
  const requested = new Set([...leaving, ...inProgress])
  const stay = new Set(staying.flatMap((unitGroup) => unitGroup.units))
  return here.filter((unit) => (isFullDrain ? !stay.has(unit) && !isBoundByOwner(unit) : requested.has(unit)))
}

function byName(a: Readonly<Unit>, b: Readonly<Unit>): number {
  return a.metadata.name < b.metadata.name ? -1 : 1
}

function isOn({ spec, status }: Readonly<Unit>, machine: string): boolean {
  return spec.machineName === machine || status?.machineName === machine
}

function describeMove(unit: Readonly<Unit>, from: string): string {
  const { spec } = unit
  if (isOn(unit, from)) return 'stopping'
  if (isRunningUnready(unit)) return `not ready on ${spec.machineName}`
  return spec.machineName ? `starting on ${spec.machineName}` : 'to be placed'
}

function toGo(units: number, pods: number): string {
  const parts = [...(units > 0 ? [count(units)] : []), ...(pods > 0 ? [pods === 1 ? '1 pod' : `${pods} pods`] : [])]
  return parts.length === 0 ? 'nothing is left to move' : `${parts.join(' and ')} to go`
}

function count(units: number): string {
  return units === 1 ? '1 unit' : `${units} units`
}

const SHOWN = 5
/** Longer reasons are truncated. `flotilla why` shows them in full. */
const MAX_LENGTH = 300

function listed(what: string, texts: readonly string[]): string {
  if (texts.length === 0) return ''
  const shown = texts.slice(0, SHOWN).map((text) => (text.length > MAX_LENGTH ? `${text.slice(0, MAX_LENGTH)}…` : text))
  const more = texts.length - shown.length
  return `${what}: ${shown.join(', ')}${more > 0 ? ` and ${more} more` : ''}`
}

function named(units: readonly Readonly<Unit>[]): string {
  const names = units.slice(0, SHOWN).map(({ metadata }) => metadata.name)
  return `${names.join(' + ')}${units.length > SHOWN ? ` + ${units.length - SHOWN} more` : ''}`
}
