import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { Pod } from '../../../crds/kubernetes/index.ts'
import type { Unit } from '../../../crds/unit/unit.ts'
import { openOffenders } from '../../../node-agent/pressure/offenders.ts'
import {
  chooseForMemory,
  chooseForTasks,
  findMemoryShortage,
  hasHostGrown,
  type MemoryShortage,
  planContainerTasks,
  planMemoryBudget,
  planTaskBudget,
} from '../../../node-agent/pressure/policy.ts'
import { type PodControl, Workloads } from '../../../node-agent/pressure/workloads.ts'
import { confinementDropIns } from '../../../node-agent/units/confinement.ts'
import { log } from '../../support/log.ts'
import { tempDir } from '../../support/temp-dir.ts'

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
  ['nor the larger of two', [pod('leak', 1_100, { priority: 9 }), pod('db', 500)], 'Exhausted', 'Kill leak'],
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

test("a leak of the host's own makes no workload an offender", () => {
  const split = (available: number, used: number) => ({ available: available * MIB, workloadBytes: used * MIB })
  assert.ok(hasHostGrown(split(200, 450), split(90, 460)))
  assert.not(hasHostGrown(split(200, 450), split(90, 495)))
  assert.not(hasHostGrown(split(95, 450), split(90, 450)), 'too little was seen')
  assert.is(chooseForMemory([pod('db', 450)], 'Exhausted', CAPACITY, true)?.action, 'Evict')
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
  const order = '[Unit]\nBefore=flotilla-departure.service\n'
  const render = (name: string, spec = {}) => confinementDropIns(unitOf(name, spec), 2_048 * MIB)[0]?.content
  const resources = { requests: { memory: '512Mi' } }
  assert.is(render('a.service', { resources }), `${order}[Service]\nSlice=flotilla-units.slice\nOOMScoreAdjust=750\n`)
  assert.is(render('a.service', { content: '[Service]\nSlice=own.slice\n' }), `${order}[Service]\nOOMScoreAdjust=999\n`)
  assert.equal(
    ['docker.service', 'ssh.service', 'a.timer'].flatMap((name) => render(name) ?? []),
    [],
  )
})

test("a template's instances stay in their slice if the user has configured it", () => {
  const units = [unitOf('slice', { unitName: 'system-my\\x2dweb.slice' })]
  const render = (name: string) => confinementDropIns(unitOf(name, {}), 2_048 * MIB, units)[0]?.content ?? ''
  assert.not.match(render('my-web@1.service'), 'Slice=')
  assert.match(render('other@1.service'), 'Slice=')
})

test('a pod-level request protects a pod like that of a container', () => {
  const spec = { containers: [{ name: 'c' }], resources: { requests: { memory: '1Gi' } } }
  // Any text of this process's cgroup stands in for the container's ID.
  const containers = new Map([['c', [{ id: '/', pid: process.pid, state: 'running' }]]])
  const control = {
    list: () => [{ metadata: { uid: 'u' }, spec }],
    observed: () => new Map([['u', { containers }]]),
  } as unknown as PodControl
  const workloads = new Workloads({ slices: undefined, pods: () => control, units: () => [] })
  assert.is(workloads.listRunning()[0]?.requested, 1_024 * MIB)
})

const KILLED = { resource: 'memory', used: '1Gi', action: 'Killed' } as const
const LEAK = unitOf('a.service', {})

/** The agent's record, on a clock that the test advances. */
function createRecord() {
  const time = { ms: Date.now() }
  const options = {
    dataDir: tempDir(),
    events: { record: () => undefined },
    clock: { now: () => new Date(time.ms) },
    log,
  }
  return { time, dataDir: options.dataDir, open: () => openOffenders(options) }
}

test('a change of the Unit ends its report and its hold', async () => {
  const offenders = await createRecord().open()
  const changed = unitOf('a.service', {}, 2)
  offenders.report({ unit: LEAK }, KILLED)
  offenders.prune({ pods: [], units: [LEAK] })
  assert.is(offenders.list()[0]?.workload, '/Unit/a.service')
  assert.match(offenders.findUnitHold(LEAK) ?? '', 'restarts after 10 s')
  offenders.prune({ pods: [], units: [changed] })
  assert.equal([offenders.list(), offenders.findUnitHold(changed)], [[], undefined])
  await offenders.flush()
})

test('reports and backoffs outlast a restart of the agent, and then expire', async () => {
  const { time, open } = createRecord()
  const first = await open()
  first.report({ unit: LEAK }, KILLED)
  await first.flush()
  const second = await open()
  second.prune({ pods: undefined, units: undefined })
  assert.equal(second.list(), JSON.parse(JSON.stringify(first.list())))
  assert.match(second.findUnitHold(LEAK) ?? '', 'after 10 s')
  time.ms += 10_000
  assert.is(second.findUnitHold(LEAK), undefined)
  second.report({ unit: LEAK }, KILLED)
  assert.match(second.findUnitHold(LEAK) ?? '', 'after 20 s')
  time.ms += 3_600_001
  second.prune({ pods: [], units: [LEAK] })
  assert.equal(second.list(), [])
  await second.flush()
})

test('a Unit that runs once is named, but not started again', async () => {
  const offenders = await createRecord().open()
  const migration = unitOf('migrate.service', { content: '[Service]\nType=oneshot\n' })
  offenders.report({ unit: migration }, KILLED)
  assert.equal([offenders.list().length, offenders.findUnitHold(migration)], [1, undefined])
  await offenders.flush()
})

test('a Unit whose file has become invalid is held like any other', async () => {
  const offenders = await createRecord().open()
  const invalid = unitOf('a.service', { content: '[Service\n' })
  offenders.report({ unit: invalid }, KILLED)
  assert.match(offenders.findUnitHold(invalid) ?? '', 'restarts after 10 s')
  await offenders.flush()
})

test('each stored offense holds its pod in its own way', async () => {
  const { time, dataDir, open } = createRecord()
  const filled = { type: 'data', path: '/data', identity: '1 0', message: 'stopped' }
  const offenses = {
    throttled: { offender: { resource: 'tasks', action: 'Throttled' } },
    container: { offender: KILLED },
    tmpfs: { offender: { ...KILLED, volume: 'cache' } },
    layer: { offender: { resource: 'inodes', action: 'Killed' } },
    waiting: { offender: { resource: 'disk', action: 'Stopped' }, filled },
    released: { offender: { resource: 'disk', action: 'Stopped' } },
  }
  const entries = Object.entries(offenses).map(([uid, details]) => {
    const offender = { workload: uid, used: '1Gi', time: new Date(time.ms).toISOString(), ...details.offender }
    return { ...details, offender, isUnit: false, subjectKey: uid, template: uid, atMs: time.ms, repeats: 0 }
  })
  mkdirSync(join(dataDir, 'agent'))
  writeFileSync(join(dataDir, 'agent', 'offenders.json'), JSON.stringify(entries))
  const offenders = await open()
  const backoffs = Object.keys(offenses).flatMap((uid) => {
    const hold = offenders.findPodBackoff({ metadata: { uid } } as Pod)
    return hold ? `${uid} ${hold.reason} ${hold.discards}` : []
  })
  assert.equal(backoffs, ['tmpfs MemoryExhausted false', 'layer DiskExhausted true'])
  const reported = offenders.list().map(({ workload }) => workload)
  assert.equal(reported, ['throttled', 'container', 'tmpfs', 'layer', 'waiting'])
  const listHeld = (): string[] => offenders.listHeld().map(({ subjectKey }) => subjectKey)
  assert.equal(listHeld(), ['container', 'tmpfs', 'layer', 'waiting'])
  time.ms += 10_000
  assert.equal(listHeld(), ['waiting'])
})

test('a clock that is set back does not prolong a backoff', async () => {
  const { time, open } = createRecord()
  const offenders = await open()
  offenders.report({ unit: LEAK }, KILLED)
  time.ms -= 86_400_000
  assert.is(offenders.findUnitHold(LEAK), undefined)
  await offenders.flush()
})

test('a damaged record does not keep the agent from starting', async () => {
  const { dataDir, open } = createRecord()
  mkdirSync(join(dataDir, 'agent'))
  writeFileSync(join(dataDir, 'agent', 'offenders.json'), '[{"offen')
  assert.equal((await open()).list(), [])
})

test.run()
