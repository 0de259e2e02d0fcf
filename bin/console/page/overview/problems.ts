/** Collects the fleet's problems for the overview. The instances of a set count as one problem. */
import { BROKEN, BY_STATE } from '../data/lists.ts'
import { compareNames, type Row, type Rows } from '../data/rows.ts'
import { machineState, podState, type State, unitState } from '../format/states.ts'

export interface Problem {
  readonly list: 'machines' | 'units' | 'pods'
  /** The key of its row, or the name of a set. */
  readonly name: string
  /** The first affected row. */
  readonly row: Row
  readonly state: State
  /** The number of affected instances. */
  readonly count: number
}

export interface Source {
  readonly rows: Rows
  cell(row: Row, column: string): unknown
}

export interface Sources {
  readonly machines: Source
  readonly units: Source
  readonly pods: Source
}

export interface Problems {
  readonly shown: readonly Problem[]
  readonly count: number
}

/** The states that need attention. */
export function brokenStates({ pods }: Sources): Readonly<Record<Problem['list'], readonly string[]>> {
  return {
    machines: ['not ready', 'silent'],
    units: ['failed', 'failing', 'refused', 'not placed'],
    pods: [...pods.rows.groups(BY_STATE).keys()].filter(isBrokenPod),
  }
}

/** Keys of rows; or names of sets, with their instances. */
type ProblemKeys = ReadonlySet<string> | ReadonlyMap<string, ReadonlySet<string>>

/** Machines come first, because they are often the root cause. */
function brokenIn(sources: Sources): readonly (readonly [Problem['list'], ProblemKeys])[] {
  const states = brokenStates(sources)
  const inState = (list: 'machines' | 'pods') =>
    states[list].map((state) => [list, sources[list].rows.group(BY_STATE, state)] as const)
  return [...inState('machines'), ['units', sources.units.rows.groups(BROKEN)], ...inState('pods')]
}

/** Examines at most `most` entries, because there can be thousands and this runs often. */
export function findProblems(sources: Sources, most: number): Problems {
  const all = brokenIn(sources)
  const shown: Problem[] = []
  for (const [list, problemKeys] of all) {
    const begin = shown.length
    for (const name of problemKeys.keys()) {
      if (shown.length >= most) break
      const instances = 'get' in problemKeys ? problemKeys.get(name) : undefined
      const row = sources[list].rows.get(instances?.values().next().value ?? name)
      if (row === undefined) continue
      const state = STATES[list]((column) => sources[list].cell(row, column))
      const count = instances?.size ?? 1
      shown.push({ list, name: count === 1 ? row.key : name, row, state, count })
    }
    // Sorted by name, so that an entry that fails repeatedly keeps its position.
    shown.push(...shown.splice(begin).sort((a, b) => compareNames(a.name, b.name)))
  }
  return { shown, count: all.reduce((sum, [, { size }]) => sum + size, 0) }
}

const STATES = { machines: machineState, units: unitState, pods: podState } as const

function isBrokenPod(status: string): boolean {
  return podState((column) => (column === 'Status' ? status : undefined)).tone === 'broken'
}

/** `failed on m7` */
export function describeProblem({ list, state, count }: Problem, cell: (column: string) => unknown): string {
  const machine = String(cell('Machine') ?? cell('Node') ?? '')
  if (list === 'machines')
    return state.word === 'silent' ? 'has stopped reporting; the state of its units is unknown' : 'is not ready'
  if (count > 1) return `has ${count} unhealthy instances (first: ${state.word})`
  if (state.word === 'not placed') return 'is not scheduled'
  return machine === '' || machine === '<none>' ? state.word : `${state.word} on ${machine}`
}
