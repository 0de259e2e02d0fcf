// deadline: 90 s
/** The incrementally updated cache gives the same results as one built from scratch. */
import fc from 'fast-check'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { type Cache, createCache } from '../../../../controllers/scheduler/cache/index.ts'
import { type Action, plan, planRound } from '../../../../controllers/scheduler/plan.ts'
import type { Machine } from '../../../../crds/machine/machine.ts'
import type { Unit } from '../../../../crds/unit/unit.ts'
import { setCondition } from '../../../../lib/controller/conditions.ts'
import { propertyRuns } from '../../../support/inputs/input-counts.ts'
import {
  machineArb,
  machineObject,
  NAMES,
  PATTERNS,
  type ProblemMachine,
  type ProblemUnit,
  resolvable,
  unitArb,
  unitObject,
} from './problem.ts'

const test = suite('scheduler cache')
const HISTORIES = 200
const SEED = 19
const MACHINES = ['m0', 'm1', 'm2', 'm3']

type Change = (history: History) => void

/** The informers' view of the cluster, the cache built from it, and the decisions that are not written yet. */
interface History {
  readonly cache: Cache
  readonly machines: Map<string, Machine>
  readonly units: Map<string, Unit>
  readonly open: Map<string, Action>
  versions: number
}

function put(history: History, unit: Unit): void {
  const resourceVersion = String(++history.versions)
  const shown = { ...unit, metadata: { ...unit.metadata, resourceVersion } }
  history.units.set(unit.metadata.name, shown)
  history.open.delete(unit.metadata.name)
  history.cache.setUnit(shown)
}

/** Another manager's write: the binding stays unless it is changed on purpose. */
function change(history: History, problem: ProblemUnit, rebinds: boolean): void {
  const before = history.units.get(problem.name)?.spec.machineName ?? ''
  put(history, unitObject(problem, rebinds ? (MACHINES[problem.at ?? -1] ?? '') : before))
}

function carryOut(history: History, action: Action): void {
  const { name } = action.unit.metadata
  const unit = history.units.get(name)
  if (!unit) return
  if (action.do !== 'explain') {
    const machineName = action.do === 'bind' ? action.machine : ''
    put(history, { ...unit, spec: { ...unit.spec, machineName } })
    return
  }
  const [condition] = action.conditions
  if (!condition) return
  put(history, { ...unit, status: { ...unit.status, conditions: setCondition([], condition, new Date(0)) } })
}

type Facts = Omit<ProblemMachine, 'name'>
type Requirements = Omit<ProblemUnit, 'name'>

/** Problems in which nearly all units have inter-unit rules and few other constraints. */
interface Emphasis {
  readonly title: string
  readonly machine: fc.Arbitrary<Facts>
  readonly asks: fc.Arbitrary<Requirements>
}
const kind = machineArb.map((facts): Facts => ({ ...facts, ready: true, cordoned: false, taint: undefined }))
const undemanding = unitArb.map(
  (requests): Requirements => ({ ...requests, machineId: undefined, metadata: [], zones: undefined }),
)
const counting = undemanding.map(
  (requests): Requirements => ({ ...requests, peers: [], conflicts: [], replaces: [], maxSkew: requests.maxSkew ?? 1 }),
)
const following = fc
  .tuple(undemanding, fc.subarray(NAMES, { maxLength: 2 }), fc.subarray(PATTERNS, { maxLength: 2 }))
  .map(
    ([requests, peers, replaces]): Requirements =>
      resolvable({ ...requests, peers, replaces, conflicts: [], maxSkew: undefined, maxPerMachine: undefined }),
  )
const EMPHASES: readonly Emphasis[] = [
  { title: 'all rules', machine: machineArb, asks: unitArb },
  { title: 'units that share a count limit', machine: kind, asks: counting },
  { title: 'units that follow and replace each other', machine: kind, asks: following },
]

const name = fc.constantFrom(...NAMES)
const oneOfOpen = fc.nat(5)
const changesOf = ({ machine: machineFacts, asks: unitAsks }: Emphasis): fc.Arbitrary<Change> =>
  fc.oneof(
    fc.tuple(fc.constantFrom(...MACHINES), machineFacts).map(([machine, facts]) => (history: History) => {
      const object = machineObject({ ...facts, name: machine })
      history.machines.set(machine, object)
      history.cache.setMachine(object)
    }),
    fc.constantFrom(...MACHINES).map((machine) => (history: History) => {
      history.machines.delete(machine)
      history.cache.removeMachine(machine)
    }),
    {
      weight: 4,
      arbitrary: fc.tuple(name, unitAsks, fc.nat(2)).map(
        ([unit, requests, n]) =>
          (history: History) =>
            change(history, { ...requests, name: unit }, n === 0),
      ),
    },
    fc
      .tuple(name, fc.constantFrom('inactive', 'loaded', 'launched'))
      .map(([unit, desiredState]) => (history: History) => {
        const object = history.units.get(unit)
        if (object) put(history, { ...object, spec: { ...object.spec, desiredState } })
      }),
    name.map((unit) => (history: History) => {
      const object = history.units.get(unit)
      if (object)
        put(history, { ...object, metadata: { ...object.metadata, deletionTimestamp: '2026-01-01T00:00:00Z' } })
    }),
    name.map((unit) => (history: History) => {
      history.units.delete(unit)
      history.open.delete(unit)
      history.cache.removeUnit(unit)
    }),
    {
      weight: 4,
      arbitrary: oneOfOpen.map((n) => (history: History) => {
        const action = [...history.open.values()][n]
        if (action) carryOut(history, action)
      }),
    },
    oneOfOpen.map((n) => (history: History) => {
      const unit = [...history.open.keys()][n]
      if (unit === undefined) return
      history.open.delete(unit)
      history.cache.forget(unit)
    }),
  )

function brief(action: Action): string {
  const what = action.do === 'explain' ? action.reason : `${action.machine} ${action.reason}`
  return `${action.do} ${action.unit.metadata.name} ${what}`
}

function target(action: Action): string {
  if (action.do === 'bind') return action.machine
  return action.do === 'unbind' ? '' : (action.unit.spec.machineName ?? '')
}

function planBoth({ cache, machines, units, open }: History): void {
  const [allMachines, allUnits] = [[...machines.values()], [...units.values()]]
  assert.is(cache.findInconsistency(allMachines, allUnits), undefined)
  const assumed = new Map([...open].map(([unit, action]) => [unit, target(action)]))
  const recomputed = plan({ machines: allMachines, units: allUnits, assumed })
  const wasDue = cache.isDue
  const kept = planRound(cache)
  assert.equal(kept.map(brief), recomputed.map(brief))
  assert.ok(wasDue || kept.length === 0, 'there was something to do that the cache was not due for')
  for (const action of kept) open.set(action.unit.metadata.name, action)
}

function check(rounds: readonly (readonly Change[])[]): void {
  const history: History = {
    cache: createCache(),
    machines: new Map(),
    units: new Map(),
    open: new Map(),
    versions: 0,
  }
  for (const each of rounds) {
    for (const change of each) change(history)
    planBoth(history)
  }
}

for (const emphasis of EMPHASES)
  test(`random histories, ${emphasis.title}: each round matches a round on a fresh cache`, () => {
    const round = fc.array(changesOf(emphasis), { minLength: 1, maxLength: 8 })
    const histories = fc.array(round, { minLength: 2, maxLength: 12 })
    fc.assert(fc.property(histories, check), propertyRuns(HISTORIES, SEED))
  })

test.run()
