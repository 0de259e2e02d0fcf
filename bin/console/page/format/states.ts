/** Derives the displayed state of a unit, machine or pod from its Table row. */
import type { Extent } from '../../../../lib/domain/diagnosis/report.ts'

/** Determines a state's shape and color. */
export type Tone = 'well' | 'working' | 'warning' | 'broken' | 'unknown' | 'quiet'

export interface State {
  readonly label: string
  readonly tone: Tone
}

const DOWN: State = { label: 'down', tone: 'broken' }
const DEGRADED: State = { label: 'degraded', tone: 'warning' }

/** Undefined if the diagnosis calls the object neither down nor degraded. */
export function availabilityState({ isDown, isDegraded }: Extent): State | undefined {
  if (isDown) return DOWN
  return isDegraded ? DEGRADED : undefined
}

const URGENT_FIRST: readonly Tone[] = ['broken', 'unknown', 'warning', 'working', 'quiet', 'well']

/** Lower is more urgent. */
export function urgencyOf({ tone }: State): number {
  return URGENT_FIRST.indexOf(tone)
}

type Cell = (column: string) => unknown

const ACTIVE: Readonly<Record<string, State>> = {
  active: { label: 'running', tone: 'well' },
  reloading: { label: 'reloading', tone: 'working' },
  activating: { label: 'starting', tone: 'working' },
  deactivating: { label: 'stopping', tone: 'working' },
  failed: { label: 'failed', tone: 'broken' },
  inactive: { label: 'stopped', tone: 'warning' },
}

/** Machines that have stopped reporting; the state of their units is unknown. Maintained by feeds.ts. */
export const unreachableMachines = new Set<string>()

export function unitState(cell: Cell): State {
  const active = textOf(cell('Active'))
  const [, ready, wanted] = /^(\d+)\/(\d+)$/.exec(active) ?? []
  if (wanted !== undefined) return setState(Number(ready), Number(wanted))
  const reason = textOf(cell('Reason'))
  const isLost = /^MachineLost/.test(reason) || unreachableMachines.has(textOf(cell('Machine')))
  if (isLost) return { label: 'unknown', tone: 'unknown' }
  if (textOf(cell('Desired')) === 'inactive' && active !== 'active') return { label: 'not wanted', tone: 'quiet' }
  if (textOf(cell('Machine')) === '') return { label: 'not placed', tone: 'broken' }
  if (/^(?:Refused|NotSupported)/.test(reason)) return { label: 'refused', tone: 'broken' }
  // A crash loop: systemd keeps restarting the unit.
  if (active === 'activating' && /^Starting: ./.test(reason)) return { label: 'failing', tone: 'broken' }
  if (active === 'inactive' && cell('Sub') === 'waiting') return { label: 'waiting', tone: 'quiet' }
  if (active === 'inactive' && cell('Desired') === 'loaded' && reason === 'Stopped')
    return { label: 'loaded', tone: 'quiet' }
  if (active === 'inactive' && /^(?:Completed|Loaded)/.test(reason)) return { label: 'done', tone: 'quiet' }
  if (active === 'active' && /^(?:ProbeFailed|NotAnswered)/.test(reason)) return { label: 'not ready', tone: 'warning' }
  return ACTIVE[active] ?? { label: 'pending', tone: 'working' }
}

function setState(ready: number, wanted: number): State {
  if (ready >= wanted) return { label: 'running', tone: 'well' }
  return ready === 0 ? DOWN : DEGRADED
}

export function machineState(cell: Cell): State {
  const readyText = textOf(cell('Ready'))
  if (readyText !== 'True')
    return readyText === 'False' ? { label: 'not ready', tone: 'broken' } : { label: 'silent', tone: 'unknown' }
  if (textOf(cell('Fault'))) return { label: 'faulty', tone: 'broken' }
  return textOf(cell('Cordoned')) === 'true' ? { label: 'cordoned', tone: 'warning' } : { label: 'ready', tone: 'well' }
}

const POD: Readonly<Record<string, Tone>> = {
  Running: 'well',
  Completed: 'quiet',
  Succeeded: 'quiet',
  Pending: 'working',
  ContainerCreating: 'working',
  PodInitializing: 'working',
  Terminating: 'working',
  Unknown: 'unknown',
  NodeLost: 'unknown',
}

export function podState(cell: Cell): State {
  const label = textOf(cell('Status'))
  const [ready = '', all = ''] = textOf(cell('Ready')).split('/')
  if (label === 'Running' && ready !== all) return { label, tone: 'warning' }
  return { label, tone: POD[label] ?? (/^Init:\d/.test(label) ? 'working' : 'broken') }
}

const VOLUME: Readonly<Record<string, Tone>> = {
  Bound: 'well',
  Available: 'quiet',
  Released: 'warning',
  Lost: 'broken',
  Failed: 'broken',
}

/** For claims and volumes. */
export function volumeState(phase: string): State {
  return { label: phase, tone: VOLUME[phase] ?? 'working' }
}

function textOf(value: unknown): string {
  return value === undefined || value === null || value === '<none>' ? '' : String(value)
}
