/** Derives and describes the effects of a write on units and pods. Pure. */

import { isActiveUnit } from '../../controllers/scheduler/cache/index.ts'
import { buildUnschedulableCondition } from '../../controllers/scheduler/conditions.ts'
import { POD_PREFIX } from '../../controllers/scheduler/rules/rule.ts'
import type { Diagnosis } from '../../controllers/scheduler/simulate.ts'
import type { Unit } from '../../crds/unit/unit.ts'
import { NEVER_RESTARTED_TYPES, restartHash } from '../../lib/domain/workloads/unit-hash.ts'
import type { Placement } from './simulator.ts'

/** A unit, or a pod as the scheduler sees it, before and after the write. */
export interface Pair {
  readonly before: Readonly<Unit> | undefined
  readonly after: Readonly<Unit> | undefined
}

type Verb = 'start' | 'restart' | 'stop' | 'move'

export type Effect =
  | { readonly do: Verb; readonly name: string; readonly machine: string; readonly from?: string }
  | { readonly do: 'wait'; readonly name: string; readonly from: string | undefined; readonly why: Diagnosis }

/** Returns undefined if nothing starts, stops or moves. `place` is undefined for a unit that would not be scheduled. */
export function effectOf({ before, after }: Pair, place: Placement | undefined): Effect | undefined {
  const name = (after ?? before)?.metadata.name ?? ''
  const holder = before && holderOf(before)
  const stop = holder && isRunning(before) ? ({ do: 'stop', name, machine: holder } as const) : undefined
  if (after === undefined || !isActiveUnit(after) || place === undefined) return stop
  if (typeof place !== 'string') return { do: 'wait', name, from: stop?.machine, why: place }
  if (after.spec.desiredState === 'loaded') return stop
  if (holder === undefined || !before || !isActiveUnit(before)) return { do: 'start', name, machine: place }
  if (holder !== place) return { do: stop ? 'move' : 'start', name, machine: place, from: holder }
  const isSame = before.spec.desiredState === 'launched' && restartHash(before) === restartHash(after)
  if (isSame || NEVER_RESTARTED_TYPES.has(name.slice(name.lastIndexOf('.') + 1))) return undefined
  return { do: stop ? 'restart' : 'start', name, machine: place }
}

const holderOf = ({ spec, status }: Readonly<Unit>) => status?.machineName || spec.machineName || undefined

/** A pod has no systemd state and counts as running while it exists. */
function isRunning({ metadata, spec, status }: Readonly<Unit>): boolean {
  if (metadata.name.startsWith(POD_PREFIX)) return true
  const { activeState = 'inactive' } = status?.systemd ?? {}
  return spec.desiredState === 'launched' && activeState !== 'inactive' && activeState !== 'failed'
}

const MAX_NAMED = 5
const VERBS: readonly Verb[] = ['stop', 'restart', 'move', 'start']

/** `pace` describes how many instances of a set restart or move at a time. */
export function describeEffects(effects: readonly Effect[], pace = ''): string[] {
  const summaries = VERBS.flatMap((verb) => {
    const matching = effects.flatMap((effect) => (effect.do === verb ? effect : []))
    const isSequential = matching.length > 1 && (verb === 'restart' || verb === 'move')
    return matching.length === 0
      ? []
      : `would ${verb} ${listed(matching.map(describeEffect))}${isSequential ? pace : ''}`
  })
  const waiting = effects.flatMap((effect) => (effect.do === 'wait' ? effect : []))
  const [first] = waiting
  if (first === undefined) return summaries
  const stopped = waiting.flatMap(({ name, from }) => (from === undefined ? [] : `${shown(name)} on ${from}`))
  return [
    ...summaries,
    ...(stopped.length > 0 ? [`would stop ${listed(stopped)}, with no other machine available`] : []),
    `${listed(waiting.map(({ name }) => shown(name)))} would wait: ${explainUnschedulable(first.why)}`,
  ]
}

function describeEffect({ do: verb, name, machine, from }: Extract<Effect, { do: Verb }>): string {
  return verb === 'move' ? `${shown(name)} from ${from} to ${machine}` : `${shown(name)} on ${machine}`
}

/** Shortens the scheduler's `pod/NAMESPACE/NAME`. */
const shown = (name: string) => (name.startsWith(POD_PREFIX) ? `pod ${name.slice(name.lastIndexOf('/') + 1)}` : name)

export function listed(items: readonly string[]): string {
  const named = items.slice(0, items.length > MAX_NAMED ? MAX_NAMED - 1 : MAX_NAMED)
  const last = items.length > named.length ? `${items.length - named.length} more` : named.pop()
  return named.length === 0 ? (last ?? '') : `${named.join(', ')} and ${last}`
}

/** The scheduler's message, plus the smallest change that would make the unit fit. */
export function explainUnschedulable({ machines, smallest }: Diagnosis): string {
  const named = machines.map(({ machine, refusals: [first] }) => ({ host: machine, reason: first?.reason ?? '' }))
  const counts = new Map<string, number>()
  for (const { reason } of named) counts.set(reason, (counts.get(reason) ?? 0) + 1)
  const summaries = Array.from(counts, ([text, count]) => ({ text, count }))
  const { message } = buildUnschedulableCondition(machines.length, summaries, () => named)
  const fixes = [...new Set(smallest?.refusals.map(({ fix }) => fix))]
  return fixes.length === 0 ? message : `${message}; the smallest change: ${fixes.join(' and ')}`
}
