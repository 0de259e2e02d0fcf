/** A taint that is tolerated for some seconds, by the clock of the scheduler. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { type Cache, createCache } from '../../../../controllers/scheduler/cache/index.ts'
import { type Action, planRound } from '../../../../controllers/scheduler/plan.ts'
import { diagnose, findDaemonMachines, machinesForGlobal } from '../../../../controllers/scheduler/simulate.ts'
import type { Machine } from '../../../../crds/machine/machine.ts'
import type { Unit } from '../../../../crds/unit/unit.ts'
import { machine, unit } from '../../../support/objects/objects.ts'

const test = suite('tolerationSeconds')
const WALL_MS = Date.UTC(2026, 0, 1)
const gpu = { key: 'gpu', effect: 'NoExecute' as const }
const tainted = (name: string, timeAdded?: string) =>
  machine(name, { spec: { taints: [{ ...gpu, ...(timeAdded && { timeAdded }) }] } })
const tolerant = (name: string, seconds: readonly (number | undefined)[], machineName = 'm1'): Unit => {
  const tolerations = seconds.map((each) => ({ key: 'gpu', ...(each !== undefined && { tolerationSeconds: each }) }))
  return unit(name, { spec: { machineName, placement: { tolerations } } })
}
const brief = ({ do: what, unit: { metadata }, ...rest }: Action): string =>
  `${what} ${metadata.name} ${'machine' in rest ? rest.machine : rest.reason}`

function at(cache: Cache, ms: number): string[] {
  cache.setTime(ms, WALL_MS + ms)
  return cache.isDue ? planRound(cache).map(brief) : []
}

function begin(...objects: readonly Unit[]): Cache {
  const cache = createCache()
  cache.setTime(1_000, WALL_MS + 1_000)
  for (const each of [machine('m1'), machine('m2')]) cache.setMachine(each)
  for (const each of objects) cache.setUnit(each)
  planRound(cache)
  return cache
}

test('a unit is evicted when its tolerationSeconds have elapsed, not before', () => {
  const cache = begin(tolerant('a.service', [30]), tolerant('b.service', [undefined]))
  cache.setMachine(tainted('m1'))
  assert.equal(at(cache, 2_000), [])
  assert.is(cache.dueAtMs, 31_000)
  assert.equal(at(cache, 30_999), [])
  assert.equal(at(cache, 31_000), ['bind a.service m2'])
  assert.is(cache.dueAtMs, Number.POSITIVE_INFINITY)
})

test('the shortest toleration applies, and zero seconds evicts immediately', () => {
  const cache = begin(tolerant('a.service', [undefined, 5]), tolerant('b.service', [0]))
  cache.setMachine(tainted('m1'))
  assert.equal(at(cache, 1_000), ['bind b.service m2'])
  assert.equal(at(cache, 6_000), ['bind a.service m2'])
})

test('a taint that is removed in time evicts nothing, and adding it again restarts the timer', () => {
  const cache = begin(tolerant('a.service', [30]))
  cache.setMachine(tainted('m1'))
  assert.equal(at(cache, 20_000), [])
  cache.setMachine(machine('m1'))
  assert.equal(at(cache, 40_000), [])
  cache.setMachine(tainted('m1'))
  assert.equal(at(cache, 69_999), [])
  assert.equal(at(cache, 70_000), ['bind a.service m2'])
})

test('timeAdded prevents a new leader from extending a toleration, and a future value counts as now', () => {
  const cache = begin(tolerant('a.service', [30]), tolerant('b.service', [30], 'm2'))
  cache.setMachine(tainted('m1', new Date(WALL_MS - 19_000).toISOString()))
  cache.setMachine(tainted('m2', new Date(WALL_MS + 99_000).toISOString()))
  cache.setMachine(machine('m3'))
  assert.equal(at(cache, 10_999), [])
  assert.equal(at(cache, 11_000), ['bind a.service m3'])
  assert.equal(at(cache, 31_000), ['bind b.service m3'])
})

test('a machine rejects a new unit whose toleration has expired, with that reason', () => {
  const cache = begin()
  cache.removeMachine('m2')
  cache.setMachine(tainted('m1'))
  at(cache, 1_000)
  cache.setUnit(tolerant('a.service', [30], ''))
  assert.equal(at(cache, 1_000), ['bind a.service m1'])
  cache.setUnit(tolerant('b.service', [7], ''))
  assert.equal(at(cache, 9_000), [
    'explain b.service 0 of 1 machines are available: m1: tainted gpu:NoExecute for longer than the 7 s that it tolerates',
  ])
})

const [AT_FIVE, AT_EIGHT] = [new Date(WALL_MS + 5_000), new Date(WALL_MS + 8_000)]
const reported = (untimed: Machine, now: Date) =>
  diagnose(tolerant('a.service', [7], ''), { machines: [untimed], units: [], now })?.machines.flatMap(({ refusals }) =>
    refusals.map(({ reason }) => reason),
  )

test('a diagnosis reports an expired toleration as the scheduler does', () => {
  const since = tainted('m1', new Date(WALL_MS).toISOString())
  assert.equal(reported(since, AT_FIVE), [])
  assert.equal(reported(since, AT_EIGHT), ['tainted gpu:NoExecute for longer than the 7 s that it tolerates'])
})

test('a taint without timeAdded uses the time of the last write to the taints', () => {
  const entry = (field: string, ms: number) => ({
    manager: 'kubectl',
    operation: 'Update',
    time: new Date(WALL_MS + ms).toISOString(),
    fieldsV1: { 'f:spec': { [field]: {} } },
  })
  const object = tainted('m1')
  const managedFields = [entry('f:taints', 0), entry('f:unschedulable', 7_000)]
  const written = { ...object, metadata: { ...object.metadata, managedFields } }
  assert.equal(reported(written, AT_FIVE), [])
  assert.equal(reported(written, AT_EIGHT)?.length, 1)
  assert.equal(reported(object, AT_EIGHT), [])
})

test('a DaemonSet pod leaves a machine when its toleration expires', () => {
  const machines = [tainted('m1', new Date(WALL_MS).toISOString())]
  const wanted = (now: Date) => [...findDaemonMachines(tolerant('a.service', [7], ''), machines, now).wanted]
  assert.equal([wanted(AT_FIVE), wanted(AT_EIGHT)], [['m1'], []])
})

test('a Global unit ignores tolerationSeconds, as its PlacementSupported condition reports', () => {
  const base = tolerant('a.service', [7], '')
  const parent = { ...base, spec: { ...base.spec, content: '[X-Fleet]\nGlobal=true\n' } }
  const machines = [tainted('m1', new Date(WALL_MS).toISOString())]
  const response = machinesForGlobal({ parent, machines, units: [parent], present: new Set(['m1']), now: AT_EIGHT })
  assert.equal(response.machines, ['m1'])
})

test.run()
