import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { Unit } from '../../../crds/unit/unit.ts'
import { createOffenders } from '../../../node-agent/pressure/offenders.ts'
import {
  chooseForMemory,
  chooseForTasks,
  findMemoryShortage,
  type MemoryShortage,
  planContainerTasks,
  planMemoryBudget,
  planTaskBudget,
} from '../../../node-agent/pressure/policy.ts'
import { confinementDropIns } from '../../../node-agent/units/confinement.ts'

const test = suite('confinement of workloads')
const MIB = 2 ** 20
const CAPACITY = 2_000

const pod = (name: string, used: number, more = {}) => ({
  name,
  used,
  requested: 0,
  priority: 0,
  isEvictable: true,
  isGrowing: true,
  ...more,
})
const unit = (name: string, used: number, more = {}) => pod(name, used, { isEvictable: false, ...more })

const CHOICES: readonly [string, ReturnType<typeof pod>[], MemoryShortage, string | undefined][] = [
  ['a leaking Unit is killed, not a small pod', [pod('shop', 12), unit('leak', 1_300)], 'Exhausted', 'Kill leak'],
  ['a leaking pod is killed in place', [pod('leak', 900), unit('db', 400)], 'Exhausted', 'Kill leak'],
  ['a request protects', [pod('db', 1_000, { requested: 900 }), unit('leak', 450)], 'Exhausted', 'Kill leak'],
  ['a priority protects no leak', [pod('leak', 1_300, { priority: 9 }), pod('shop', 50)], 'Exhausted', 'Kill leak'],
  ['an overfull machine evicts', [pod('a', 300, { priority: 9 }), pod('b', 200)], 'Exhausted', 'Evict b'],
  ['a small Unit is not blamed for the host', [unit('web', 40)], 'Exhausted', undefined],
  ['stalls spare a steady database', [pod('db', 1_400, { isGrowing: false })], 'Imminent', undefined],
  ['stalls stop a growing one', [pod('leak', 1_400)], 'Imminent', 'Kill leak'],
]
for (const [name, consumers, shortage, expected] of CHOICES)
  test(name, () => {
    const verdict = chooseForMemory(consumers, shortage, CAPACITY)
    assert.is(verdict && `${verdict.action} ${verdict.consumer.name}`, expected)
  })

test('stalls count only near the threshold, and free swap postpones the shortage', () => {
  const find = (available: number, stallShare: number, freeSwap = 0) =>
    findMemoryShortage({
      available: available * MIB,
      stallShare,
      freeSwap: freeSwap * MIB,
      capacity: CAPACITY * MIB,
      threshold: 100 * MIB,
    })
  assert.equal(
    [find(99, 0), find(190, 0.1), find(190, 0.5), find(900, 1)],
    ['Exhausted', undefined, 'Imminent', undefined],
  )
  assert.is(find(150, 0), 'Imminent', 'the budget is nearly used up')
  assert.equal([find(50, 0, 1_000), find(50, 0.5, 1_000)], [undefined, 'Imminent'])
})

test('the budget does not change as a workload grows, and never falls below what the workloads hold', () => {
  assert.is(planMemoryBudget(1_500 * MIB, 0), planMemoryBudget(200 * MIB, 1_300 * MIB))
  assert.ok(planMemoryBudget(1_500 * MIB, 0) > 1_350 * MIB)
  assert.ok(planMemoryBudget(0, 500 * MIB) > 500 * MIB)
  assert.is(planTaskBudget({ available: 3_500, capacity: 4_000 }, 100), 3_400)
  assert.equal([planContainerTasks(4_000), planContainerTasks(200_000)], [3_000, 16_384])
})

test('tasks are taken from the workload with the most, if it has a share worth taking', () => {
  assert.is(chooseForTasks([{ used: 300 }, { used: 900 }], 4_000)?.used, 900)
  assert.is(chooseForTasks([{ used: 30 }], 4_000), undefined)
})

const unitOf = (name: string, spec: object, generation = 1) =>
  ({ metadata: { name, uid: name, generation }, spec: { content: '[Service]\n', ...spec } }) as Unit

test("a Unit's own settings stay, and the host's services are not confined", () => {
  const render = (name: string, spec = {}) => confinementDropIns(unitOf(name, spec), 2_048 * MIB)[0]?.content
  const resources = { requests: { memory: '512Mi' } }
  assert.is(render('a.service', { resources }), '[Service]\nSlice=flotilla-units.slice\nOOMScoreAdjust=750\n')
  assert.is(render('a.service', { content: '[Service]\nSlice=own.slice\n' }), '[Service]\nOOMScoreAdjust=999\n')
  assert.equal([render('docker.service'), render('a.timer')], [undefined, undefined])
})

test('a change of the Unit ends its report and its hold', () => {
  const offenders = createOffenders({ record: () => undefined })
  const [before, after] = [unitOf('a.service', {}), unitOf('a.service', {}, 2)]
  offenders.report({ unit: before }, { resource: 'memory', used: '1Gi', action: 'Killed' })
  offenders.hold(before, { message: 'killed', isOver: () => false })
  offenders.prune([{ unit: before }])
  assert.equal([offenders.list()[0]?.workload, offenders.findHold(before)], ['/Unit/a.service', 'killed'])
  offenders.prune([{ unit: after }])
  assert.equal([offenders.list(), offenders.findHold(after)], [[], undefined])
})

test.run()
