// extended, deadline: 120 s
/**
 * Features that fleet lacked, on five real machines: scaling and rolling sets, spreading, taints, cordon and capacity.
 */
import * as assert from 'uvu/assert'
import { Machine } from '../../crds/machine/machine.ts'
import { Unit } from '../../crds/unit/unit.ts'
import { findCondition } from '../../lib/controller/conditions.ts'
import { buildUnitFile, isActive, type LabFleet, startLabFleet, type TestUnitSpec } from '../support/lab/lab-fleet.ts'
import { suiteOf } from '../support/requirements.ts'
import { until } from '../support/until.ts'

const ROLL_TIMEOUT_MS = 15_000
const test = suiteOf('sets of units', { needs: ['lab'] })
let lab: LabFleet

test.before(async () => {
  lab = await startLabFleet(5)
  await Promise.all(lab.machines.map((machine, i) => lab.label(machine, `box=${machine}`, `zone=${i < 3 ? 'a' : 'b'}`)))
})
test.after(async () => {
  await lab?.[Symbol.asyncDispose]()
})

const numbered = (prefix: string, count: number) =>
  Array.from({ length: count }, (_, i) => `${prefix}@${i + 1}.service`)
const copies = (stem: string, ...machines: readonly string[]) => machines.map((machine) => `${stem}.${machine}.service`)
const sleeping = (seconds: number) =>
  buildUnitFile({ service: [`ExecStart=/bin/sleep ${seconds}`, 'TimeoutStopSec=2'] })
const setOf = (replicas: number, wanted: TestUnitSpec = {}): TestUnitSpec => ({
  ...wanted,
  spec: { replicas, ...wanted.spec },
})

/** Waits until the set reports this for its current spec. */
function progressing(name: string, reason: string): Promise<Unit> {
  const condition = ({ status, metadata }: Unit) => {
    const reported = findCondition(status?.conditions, 'Progressing')
    return reported?.reason === reason && reported.observedGeneration === metadata.generation
  }
  return lab.waitForUnit(name, condition, ROLL_TIMEOUT_MS)
}

const change = (name: string, spec: object) =>
  lab.kubectl('patch', 'unit', name, '--type=merge', '-p', JSON.stringify({ spec }))

interface Down {
  readonly fromUs: number
  readonly toUs: number
}

/** When a unit was last down, by the host clock that all machines share. */
async function downTime(unit: string, machine: string): Promise<Down> {
  const stamp = (what: string) => lab.on(machine, `systemctl show -P ${what}TimestampMonotonic ${unit}`)
  const [fromUs = 0, toUs = 0] = (await Promise.all(['ActiveExit', 'ActiveEnter'].map(stamp))).map(Number)
  return { fromUs, toUs }
}

async function downTimes(names: readonly string[]): Promise<Down[]> {
  const running = await lab.running()
  return Promise.all(names.map((name) => downTime(name, running[name]?.[0] ?? '')))
}

/** The largest number of instances that were down simultaneously. */
function mostDown(downs: readonly Down[]): number {
  return Math.max(
    ...downs.map(({ fromUs }) => downs.filter((each) => each.fromUs <= fromUs && fromUs < each.toUs).length),
  )
}

const commandsOf = async (names: readonly string[]): Promise<string[]> => {
  const running = await lab.running()
  return Promise.all(
    names.map(async (name) => {
      const script = `tr '\\0' ' ' < /proc/$(systemctl show -P MainPID ${name})/cmdline`
      return (await lab.on(running[name]?.[0] ?? '', script)).trim()
    }),
  )
}

test('five replicas with maxPerMachine 1 run on five machines, and the status counts them', async () => {
  await lab.apply({
    'web@.service': setOf(5, {
      service: ['ExecStart=/bin/sleep 1001', 'TimeoutStopSec=2'],
      placement: { maxPerMachine: 1 },
    }),
  })
  const { status } = await progressing('web@.service', 'Complete')
  assert.equal((await lab.activeOn(...numbered('web', 5))).toSorted(), lab.machines)
  const { desiredReplicas, replicas, activeReplicas, readyReplicas, updatedReplicas } = status ?? {}
  assert.equal([desiredReplicas, replicas, activeReplicas, readyReplicas, updatedReplicas], [5, 5, 5, 5, 5])
})

test('a rollout updates one instance at a time, lowest first', async () => {
  await change('web@.service', { content: sleeping(1002) })
  await progressing('web@.service', 'Complete')
  assert.equal(new Set(await commandsOf(numbered('web', 5))), new Set(['/bin/sleep 1002']))
  const downs = await downTimes(numbered('web', 5))
  assert.equal(
    downs.toSorted((a, b) => a.fromUs - b.fromUs),
    downs,
  )
  assert.is(mostDown(downs), 1)
})

test('maxUnavailable limits how many instances are down at once', async () => {
  await change('web@.service', { content: sleeping(1003), maxUnavailable: 2 })
  await progressing('web@.service', 'Complete')
  assert.ok(mostDown(await downTimes(numbered('web', 5))) <= 2)
  assert.equal(new Set(await commandsOf(numbered('web', 5))), new Set(['/bin/sleep 1003']))
})

test('maxUnavailable 0 holds a rollout until it is raised', async () => {
  const [first = ''] = await lab.activeOn('web@1.service')
  const before = await lab.mainPid('web@1.service', first)
  await change('web@.service', { content: sleeping(1004), maxUnavailable: 0 })
  await progressing('web@.service', 'Held')
  assert.is(await lab.mainPid('web@1.service', first), before)
  await change('web@.service', { maxUnavailable: '60%' })
  await progressing('web@.service', 'Complete')
  assert.equal(new Set(await commandsOf(numbered('web', 5))), new Set(['/bin/sleep 1004']))
})

/**
 * systemd reports a simple service as active before it executes the program, so a rollout may proceed at that point.
 */
const BROKEN = ['Type=exec', 'ExecStart=/no/such/program']

test('a rollout stops at the first failed instance, reports it, and leaves the others unchanged', async () => {
  await change('web@.service', { content: buildUnitFile({ service: BROKEN }), maxUnavailable: 1 })
  const stopped = await progressing('web@.service', 'InstanceFailed')
  const condition = findCondition(stopped.status?.conditions, 'Progressing')?.message ?? ''
  assert.ok(/^web@1\.service: .*1 of 5 instances updated/.test(condition), condition)
  const running = await lab.running()
  assert.equal(
    numbered('web', 5).filter((name) => running[name] !== undefined),
    numbered('web', 5).slice(1),
  )
  assert.equal(new Set(await commandsOf(numbered('web', 5).slice(1))), new Set(['/bin/sleep 1004']))
})

test('new content resumes the rollout, starting with the failed instance', async () => {
  await change('web@.service', { content: sleeping(1005) })
  await progressing('web@.service', 'Complete')
  assert.equal(new Set(await commandsOf(numbered('web', 5))), new Set(['/bin/sleep 1005']))
})

test('after scaling up, instances without a machine stay pending and report why', async () => {
  await lab.kubectl('scale', 'unit', 'web@.service', '--replicas=6')
  assert.match(
    await lab.waitUntilUnscheduled('web@6.service'),
    /0 of 5 machines are available: m1: has 1 of these already; m2: /,
  )
  assert.match(await lab.why('web@6.service'), /raise maxPerMachine above 1, or add a machine/)
})

test('scaling down removes the highest instances and touches no other', async () => {
  const [machine = ''] = await lab.activeOn('web@1.service')
  const before = await lab.mainPid('web@1.service', machine)
  await lab.kubectl('scale', 'unit', 'web@.service', '--replicas=2')
  await until(async () => (await lab.systemdUnits()).length === 2, { what: 'two to be left' })
  assert.equal(Object.keys(await lab.running()).toSorted(), numbered('web', 2))
  assert.is(await lab.mainPid('web@1.service', machine), before)
})

test('a manually deleted instance is recreated', async () => {
  const { uid } = (await lab.product.admin.get(Unit, 'web@2.service')).metadata
  await lab.kubectl('delete', 'unit', 'web@2.service', '--wait=false')
  await lab.waitForUnit('web@2.service', (unit) => unit.metadata.uid !== uid && isActive(unit))
  assert.match((await lab.activeOn('web@2.service'))[0] ?? '', /^m\d$/)
})

test('the desired state applies to all instances at once', async () => {
  await lab.setDesiredState('loaded', 'web@.service')
  const state = ({ status }: Unit) => status?.currentState
  for (const name of numbered('web', 2)) await lab.waitForUnit(name, (unit) => state(unit) === 'loaded')
  assert.equal(await lab.running(), {})
})

test('deleting a replicated unit deletes its instances', async () => {
  await lab.kubectl('delete', 'unit', 'web@.service')
  await until(async () => (await lab.kubectl('get', 'units', '-o', 'name')) === '', { what: 'no unit' })
  await until(async () => (await lab.systemdUnits()).length === 0, { what: 'its instances to leave the machines' })
})

test('a Global unit runs on all five machines and is updated one machine at a time', async () => {
  const service = ['ExecStart=/bin/sleep 2001', 'TimeoutStopSec=2']
  await lab.apply({ 'all.service': { service, placement: { global: true } } })
  const names = copies('all', ...lab.machines)
  await progressing('all.service', 'Complete')
  assert.equal((await lab.running())['all.service'], lab.machines)
  await change('all.service', { content: sleeping(2002) })
  await progressing('all.service', 'Complete')
  await Promise.all(names.map((name) => lab.waitForUnit(name, isActive)))
  const downs = await Promise.all(lab.machines.map((machine) => downTime('all.service', machine)))
  assert.is(mostDown(downs), 1)
})

test('a Global unit on a cordoned machine stays there', async () => {
  const before = await lab.mainPid('all.service', 'm5')
  await lab.kubectl('cordon', 'm5')
  await lab.apply({ 'all-too.service': { placement: { global: true } } })
  await progressing('all-too.service', 'Complete')
  const running = await lab.running()
  assert.equal([running['all.service'], running['all-too.service']], [lab.machines, ['m1', 'm2', 'm3', 'm4']])
  assert.is(await lab.mainPid('all.service', 'm5'), before)
  await lab.kubectl('uncordon', 'm5')
  await lab.waitForUnit('all-too.m5.service', isActive)
  await lab.clear()
})

const taint = (machine: string, effect?: string) =>
  lab.kubectl(
    'patch',
    'machine',
    machine,
    '--type=merge',
    '-p',
    JSON.stringify({ spec: { taints: effect ? [{ key: 'gpu', value: 'yes', effect }] : null } }),
  )
const TOLERANT: TestUnitSpec = { placement: { tolerations: [{ key: 'gpu', operator: 'Exists' }] } }
const at = (machine: string, wanted: TestUnitSpec = {}): TestUnitSpec => ({
  ...wanted,
  xFleet: `MachineMetadata=box=${machine}`,
})

test('a cordoned machine keeps its units and gets no new ones; after uncordon it is used again and nothing moves', async () => {
  await lab.apply({ 'was.service': at('m1') })
  await lab.activeOn('was.service')
  const before = await lab.mainPid('was.service', 'm1')
  await lab.kubectl('cordon', 'm1')
  await lab.apply({ 'pinned.service': at('m1'), 'else.service': {} })
  assert.match(await lab.waitUntilUnscheduled('pinned.service'), /m1: cordoned/)
  assert.match(await lab.why('pinned.service'), /kubectl uncordon m1/)
  assert.is.not((await lab.activeOn('else.service'))[0], 'm1')
  await lab.kubectl('uncordon', 'm1')
  assert.equal(await lab.activeOn('pinned.service', 'was.service'), ['m1', 'm1'])
  assert.is(await lab.mainPid('was.service', 'm1'), before)
})

test('NoSchedule rejects new units without a toleration and keeps existing ones', async () => {
  await taint('m1', 'NoSchedule')
  await lab.apply({ 'plain.service': at('m1'), 'tolerant.service': at('m1', TOLERANT) })
  assert.match(await lab.waitUntilUnscheduled('plain.service'), /m1: tainted gpu=yes:NoSchedule/)
  assert.equal(await lab.activeOn('tolerant.service', 'was.service'), ['m1', 'm1'])
})

test('NoExecute evicts units without a toleration', async () => {
  await lab.apply({
    'mover.service': { placement: { preferred: [{ weight: 1, machineSelector: { matchLabels: { box: 'm2' } } }] } },
  })
  assert.equal(await lab.activeOn('mover.service'), ['m2'])
  await taint('m1', 'NoExecute')
  await taint('m2', 'NoExecute')
  await lab.waitForUnit('mover.service', (unit) => unit.spec.machineName !== 'm2' && isActive(unit))
  assert.match(await lab.waitUntilUnscheduled('was.service'), /m1: tainted gpu=yes:NoExecute/)
  await until(async () => (await lab.running())['was.service'] === undefined, { what: 'was.service to stop' })
  assert.equal(await lab.activeOn('tolerant.service'), ['m1'])
})

test('PreferNoSchedule is avoided while there is another machine', async () => {
  await taint('m1')
  await taint('m2')
  for (const machine of ['m1', 'm2', 'm3', 'm4']) await taint(machine, 'PreferNoSchedule')
  await lab.apply({ 'shy@1.service': {}, 'shy@2.service': {}, 'shy@3.service': {}, 'brave.service': at('m1') })
  assert.equal(await lab.activeOn(...numbered('shy', 3), 'brave.service'), ['m5', 'm5', 'm5', 'm1'])
  for (const machine of ['m1', 'm2', 'm3', 'm4']) await taint(machine)
  await lab.clear()
})

test('spread: zones stay even, although they have different numbers of machines', async () => {
  const placement = { spread: [{ topologyKey: 'zone', maxSkew: 1, whenUnsatisfiable: 'DoNotSchedule' as const }] }
  await lab.apply({ 'even@.service': setOf(6, { placement }) })
  await progressing('even@.service', 'Complete')
  const machines = await lab.activeOn(...numbered('even', 6))
  assert.is(machines.filter((machine) => machine === 'm4' || machine === 'm5').length, 3, machines.join())
})

test('spread: a unit that would exceed the skew waits, unless it has ScheduleAnyway', async () => {
  const spread = (whenUnsatisfiable: 'DoNotSchedule' | 'ScheduleAnyway') => ({
    placement: { spread: [{ topologyKey: 'zone', maxSkew: 1, whenUnsatisfiable }] },
  })
  await lab.apply({
    'guard-4.service': { xFleet: ['MachineMetadata=box=m4', 'Conflicts=hard@* soft@*'] },
    'guard-5.service': { xFleet: ['MachineMetadata=box=m5', 'Conflicts=hard@* soft@*'] },
  })
  await lab.activeOn('guard-4.service', 'guard-5.service')
  await lab.apply({ 'hard@1.service': spread('DoNotSchedule'), 'soft@1.service': spread('ScheduleAnyway') })
  await lab.activeOn('hard@1.service', 'soft@1.service')
  await lab.apply({ 'hard@2.service': spread('DoNotSchedule'), 'soft@2.service': spread('ScheduleAnyway') })
  assert.match((await lab.activeOn('soft@2.service'))[0] ?? '', /^m[123]$/)
  assert.match(
    await lab.waitUntilUnscheduled('hard@2.service'),
    /m1: zone=a would have more than 1 above the smallest domain/,
  )
  await lab.kubectl('delete', 'unit', 'guard-4.service')
  assert.equal(await lab.activeOn('hard@2.service'), ['m4'])
  await lab.clear()
})

test('countBy groups units by label, regardless of their names', async () => {
  const wanted = { labels: { team: 'blue' }, placement: { maxPerMachine: 1, countBy: 'team' } }
  const names = ['ant', 'bee', 'cat', 'dog', 'elk', 'fox'].map((name) => `${name}.service`)
  await lab.apply(Object.fromEntries(names.slice(0, 5).map((name) => [name, wanted])))
  assert.equal((await lab.activeOn(...names.slice(0, 5))).toSorted(), lab.machines)
  await lab.apply({ 'fox.service': wanted })
  assert.match(await lab.waitUntilUnscheduled('fox.service'), /m1: has 1 of these already/)
  await lab.clear()
})

test('requests never exceed capacity, and a unit that does not fit reports the free amount', async () => {
  const { status } = await lab.product.admin.get(Machine, 'm1')
  const kibibytes = Math.floor((Number(/^\d+/.exec(String(status?.allocatable?.memory))?.[0]) * 6) / 10)
  const unit = /[A-Za-z]*$/.exec(String(status?.allocatable?.memory))?.[0] ?? ''
  const spec = { resources: { requests: { memory: `${kibibytes}${unit}` } } }
  await lab.apply(Object.fromEntries(numbered('big', 5).map((name) => [name, { spec }])))
  assert.equal((await lab.activeOn(...numbered('big', 5))).toSorted(), lab.machines)
  await lab.apply({ 'big@6.service': { spec }, 'small.service': {} })
  assert.match(await lab.waitUntilUnscheduled('big@6.service'), /m1: has insufficient memory for/)
  assert.match(await lab.why('big@6.service'), /free\)/)
  await lab.activeOn('small.service')
})

test('the pending unit starts when capacity is freed', async () => {
  const freed = (await lab.product.admin.get(Unit, 'big@3.service')).spec.machineName
  await lab.kubectl('delete', 'unit', 'big@3.service')
  assert.equal(await lab.activeOn('big@6.service'), [freed])
})

test('list-units and systemd agree on every unit of every machine', async () => {
  assert.equal(await lab.disagreements(), [])
})

test.run()
