/** Derives the displayed state of a unit, machine or pod from its Table row. */

/** Determines a state's shape and color. */
export type Tone = 'well' | 'working' | 'warning' | 'broken' | 'unknown' | 'quiet'

export interface State {
  readonly word: string
  readonly tone: Tone
}

const URGENT_FIRST: readonly Tone[] = ['broken', 'unknown', 'warning', 'working', 'quiet', 'well']

/** Lower is more urgent. */
export function urgencyOf({ tone }: State): number {
  return URGENT_FIRST.indexOf(tone)
}

type Cell = (column: string) => unknown

const ACTIVE: Readonly<Record<string, State>> = {
  active: { word: 'running', tone: 'well' },
  reloading: { word: 'reloading', tone: 'working' },
  activating: { word: 'starting', tone: 'working' },
  deactivating: { word: 'stopping', tone: 'working' },
  failed: { word: 'failed', tone: 'broken' },
  inactive: { word: 'stopped', tone: 'warning' },
}

/** Machines that have stopped reporting; the state of their units is unknown. Maintained by feeds.ts. */
export const silentMachines = new Set<string>()

export function unitState(cell: Cell): State {
  const active = textOf(cell('Active'))
  const [, ready, wanted] = /^(\d+)\/(\d+)$/.exec(active) ?? []
  if (wanted !== undefined) return setState(Number(ready), Number(wanted))
  const reason = textOf(cell('Reason'))
  const isLost = /^MachineLost/.test(reason) || silentMachines.has(textOf(cell('Machine')))
  if (isLost) return { word: 'unknown', tone: 'unknown' }
  if (textOf(cell('Desired')) === 'inactive' && active !== 'active') return { word: 'not wanted', tone: 'quiet' }
  if (textOf(cell('Machine')) === '') return { word: 'not placed', tone: 'broken' }
  if (/^(?:Refused|NotSupported)/.test(reason)) return { word: 'refused', tone: 'broken' }
  // A crash loop: systemd keeps restarting the unit.
  if (active === 'activating' && /^Starting: ./.test(reason)) return { word: 'failing', tone: 'broken' }
  if (active === 'inactive' && /^(?:Completed|Loaded)/.test(reason)) return { word: 'done', tone: 'quiet' }
  return ACTIVE[active] ?? { word: 'waiting', tone: 'working' }
}

function setState(ready: number, wanted: number): State {
  if (ready >= wanted) return { word: 'running', tone: 'well' }
  return ready === 0 ? { word: 'down', tone: 'broken' } : { word: 'degraded', tone: 'warning' }
}

export function machineState(cell: Cell): State {
  const readyText = textOf(cell('Ready'))
  if (readyText !== 'True')
    return readyText === 'False' ? { word: 'not ready', tone: 'broken' } : { word: 'silent', tone: 'unknown' }
  return textOf(cell('Cordoned')) === 'true' ? { word: 'cordoned', tone: 'warning' } : { word: 'ready', tone: 'well' }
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
}

export function podState(cell: Cell): State {
  const word = textOf(cell('Status'))
  const [ready = '', all = ''] = textOf(cell('Ready')).split('/')
  if (word === 'Running' && ready !== all) return { word, tone: 'warning' }
  return { word, tone: POD[word] ?? (/^Init:\d/.test(word) ? 'working' : 'broken') }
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
  return { word: phase, tone: VOLUME[phase] ?? 'working' }
}

function textOf(value: unknown): string {
  return value === undefined || value === null || value === '<none>' ? '' : String(value)
}
