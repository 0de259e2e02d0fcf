/** Measures one long-lived scheduler without an API server, fed with changes as informers would deliver them. */

import { type Cache, createCache } from '../../controllers/scheduler/cache/index.ts'
import { createMessageRateLimiter } from '../../controllers/scheduler/index.ts'
import { type Action, planRound } from '../../controllers/scheduler/plan.ts'
import type { Machine } from '../../crds/machine/machine.ts'
import type { Unit } from '../../crds/unit/unit.ts'
import { setCondition } from '../../lib/controller/conditions.ts'
import { machine, unit } from '../support/objects/objects.ts'
import { collectGarbage } from '../support/processes/memory.ts'
import { atLeast, atMost, type Benchmark } from './harness/figure.ts'
import { type Collector, rounds } from './harness/rounds.ts'
import { percentile } from './harness/statistics.ts'

const MACHINES = 5_000
const UNITS = 100_000
/** Number of units that arrive at once. */
const BATCH = 5_000
const WAITING = 1_000
const EVENTS = 200
/** Nomad's C1M challenge: a million containers in 266 s. */
const C1M = atLeast(3_750)
/** From the event to the decision, excluding the write. */
const FEW_MS = atMost(5_000)
const FLAT = atLeast(0.8)

type Placement = NonNullable<Unit['spec']['placement']>
type UnitFactory = (number: number) => Unit

const KINDS: readonly { readonly who: string; readonly make: UnitFactory }[] = [
  { who: 'plain units', make: (n) => unit(`u${n}.service`) },
  { who: 'units with rules', make: withRules },
  {
    who: 'soft spread',
    make: (n) => inApp(n, { spread: [{ topologyKey: 'rack', maxSkew: 1, whenUnsatisfiable: 'ScheduleAnyway' }] }),
  },
  {
    who: 'preferred',
    make: (n) => inApp(n, { preferred: [{ weight: 10, machineSelector: { matchLabels: { disk: 'ssd' } } }] }),
  },
]

export const scheduler: Benchmark = {
  name: 'scheduler',
  asks: `scheduler throughput for ${UNITS} units on ${MACHINES} machines, in batches of ${BATCH}`,
  async run({ quick, report }) {
    const units = quick ? 2 * BATCH : UNITS
    const figures = await rounds(1, 0, async (collect) => {
      for (const { who, make } of KINDS) {
        report(`scheduler: ${who}`)
        fill(collect, who, make, units)
      }
    })
    return {
      figures,
      references: [{ what: "Nomad's C1M: 1 000 000 containers in 266 s, 3 750/s", source: 'HashiCorp, 2016' }],
      notes: [
        'decisions only, without API or writes; includes ingesting units and bindings; measured in CPU time because the host is shared',
        'units with rules: a tenth each with metadata, conflicts, spread over 50 racks, maxPerMachine, requests; the rest plain',
        `pending: ${WAITING} unschedulable units of ten kinds, while others arrive one by one`,
      ],
    }
  },
}

function fill(collect: Collector, who: string, create: UnitFactory, total: number): void {
  collectGarbage()
  const cache = createCache()
  for (let n = 0; n < MACHINES; n++) cache.setMachine(simulated(n))
  const rates: number[] = []
  for (let first = 0; first < total; first += BATCH) {
    const pending = Array.from({ length: BATCH }, (_, at) => create(first + at))
    const start = process.cpuUsage()
    for (const each of pending) cache.setUnit(each)
    const actions = planRound(cache)
    const bound = actions.flatMap(afterwards)
    for (const each of bound) cache.setUnit(each)
    rates.push(BATCH / cpuSeconds(start))
    if (bound.length !== BATCH) throw new Error(`${BATCH - bound.length} units of a round fitted nowhere`)
  }
  const [first = 0, last = 0] = [rates[0], rates.at(-1)]
  collect.add(who, `the first ${BATCH}`, '/s', first, C1M)
  collect.add(who, `the last ${BATCH}`, '/s', last, C1M)
  collect.add(who, 'the slowest batch', '/s', Math.min(...rates), C1M)
  collect.add(who, 'the median batch', '/s', percentile(rates, 50), C1M)
  collect.add(who, 'last ÷ first', '×', last / first, FLAT)
  oneByOne(collect, who, cache, 0)
  oneByOne(collect, who, cache, WAITING)
  collect.add(who, 'process, resident', 'MB', process.memoryUsage().rss / 1e6)
}

/** With a full fleet and many pending units, adds units and changes machines one at a time. */
function oneByOne(collect: Collector, who: string, cache: Cache, waiting: number): void {
  for (let n = 0; n < waiting; n++) cache.setUnit(hopeless(n))
  for (const each of planRound(cache).flatMap(afterwards)) cache.setUnit(each)
  const coming = Array.from({ length: EVENTS }, (_, n) => () => cache.setUnit(unit(`late${waiting}-${n}.service`)))
  collect.add(who, `one more unit, ${waiting} pending: p50`, 'µs', percentile(eachRound(cache, coming), 50), FEW_MS)
  const turning = Array.from({ length: EVENTS }, (_, n) => () => cache.setMachine(simulated(n, 'False')))
  collect.add(
    who,
    `a machine changes, ${waiting} pending: p50`,
    'µs',
    percentile(eachRound(cache, turning), 50),
    FEW_MS,
  )
  for (let n = 0; n < EVENTS; n++) cache.setMachine(simulated(n))
}

/** CPU time per event, in microseconds. */
function eachRound(cache: Cache, events: readonly (() => void)[]): number[] {
  const rewording = createMessageRateLimiter()
  return events.map((happen) => {
    const start = process.cpuUsage()
    happen()
    rewording.begin(performance.now())
    const actions = planRound(cache, rewording.allow)
    rewording.end()
    for (const each of actions.flatMap(afterwards)) cache.setUnit(each)
    return cpuSeconds(start) * 1e6
  })
}

function cpuSeconds(start: NodeJS.CpuUsage): number {
  const { user, system } = process.cpuUsage(start)
  return (user + system) / 1e6
}

let versions = 1

/** The unit as the informer shows it once the decision is written. */
function afterwards(action: Action): Unit[] {
  const metadata = { ...action.unit.metadata, resourceVersion: String(++versions) }
  if (action.do === 'bind')
    return [{ ...action.unit, metadata, spec: { ...action.unit.spec, machineName: action.machine } }]
  const [condition] = action.do === 'explain' ? action.conditions : []
  if (!condition) return []
  return [{ ...action.unit, metadata, status: { conditions: setCondition([], condition, new Date(0)) } }]
}

function simulated(number: number, ready: 'True' | 'False' = 'True'): Machine {
  const object = machine(`m${number}`, { ready })
  const labels = { rack: `r${number % 50}`, disk: number % 2 === 0 ? 'ssd' : 'hdd' }
  const allocatable = { cpu: '32', memory: '64Gi', units: '500' }
  return { ...object, metadata: { ...object.metadata, labels }, status: { ...object.status, allocatable } }
}

function withRules(number: number): Unit {
  const app = Math.floor(number / 100)
  const placement: Readonly<Record<number, Placement>> = {
    0: { machineMetadata: ['disk=ssd'] },
    1: { conflicts: [`a${app}@1*.service`] },
    2: { spread: [{ topologyKey: 'rack', maxSkew: 1, whenUnsatisfiable: 'DoNotSchedule' }] },
    3: { maxPerMachine: 1 },
  }
  const own = placement[number % 10]
  const resources = number % 10 === 4 ? { resources: { requests: { cpu: '250m', memory: '64Mi' } } } : {}
  return unit(`a${app}@${number}.service`, { spec: { ...(own && { placement: own }), ...resources } })
}

/** A hundred instances per app. */
function inApp(number: number, placement: Placement): Unit {
  return unit(`a${Math.floor(number / 100)}@${number}.service`, { spec: { placement } })
}

function hopeless(number: number): Unit {
  const kind = number % 10
  if (kind % 2 === 0)
    return unit(`wait${number}.service`, { spec: { placement: { machineMetadata: [`disk=none${kind}`] } } })
  return unit(`wait${number}.service`, { spec: { resources: { requests: { cpu: String(64 + kind) } } } })
}
