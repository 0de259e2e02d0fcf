// extended, deadline: 150 s
// The file is long because all its tests share one lab.
/**
 * Five machines with their own systemd become unreachable in different ways, several at a time. The state of their
 * units is verified against systemd as well as the API.
 */
import * as assert from 'uvu/assert'
import { Event } from '../../crds/kubernetes/index.ts'
import { Machine } from '../../crds/machine/machine.ts'
import { Unit } from '../../crds/unit/unit.ts'
import { FAULT_REQUIREMENTS, holdFault, type LabFaults, labFaults } from '../support/lab/lab-faults.ts'
import {
  activeCondition,
  createLabInspector,
  type LabInspector,
  SLEEPER,
  type UnitInvocation,
} from '../support/lab/lab-inspector.ts'
import { findLabResources } from '../support/lab/traces.ts'
import { type Product, startProduct } from '../support/processes/product.ts'
import { suiteOf } from '../support/requirements.ts'
import { until } from '../support/until.ts'

const MACHINES = ['m1', 'm2', 'm3', 'm4', 'm5']
const BLIP_MS = 2_000
/** Long enough for a reboot on a busy host: the units of a machine that returns in time are not moved. */
const LEASE_MS = 16_000
const test = suiteOf('unreachable machines', { needs: FAULT_REQUIREMENTS })
let product: Product
let faults: LabFaults
let inspector: LabInspector

test.before(async () => {
  product = await startProduct(['up', '--machines', '5', '--lease-duration', `${LEASE_MS / 1_000}s`])
  faults = labFaults(product)
  inspector = createLabInspector(product, faults)
  const pairs = MACHINES.flatMap((machine) =>
    ['a', 'b'].map((one) => [`u-f-${machine}-${one}.service`, machine] as const),
  )
  await Promise.all(pairs.map(([name, machineName]) => inspector.create(name, { machineName })))
  await inspector.create('u-stays-m4.service', { machineName: 'm4', failover: 'none' })
  await inspector.create('u-gone-m4.service', { machineName: 'm4', failover: 'none' })
  await inspector.create('u-everywhere.service', { content: `${SLEEPER}[X-Fleet]\nGlobal=true\n` })
  await inspector.allActive('u-f-', pairs.length)
  await inspector.allActive('u-everywhere.', MACHINES.length)
  await inspector.allActive('u-stays-', 1)
  await inspector.allActive('u-gone-', 1)
})

test.after(async () => {
  if (product === undefined) return // startup failed, which is already reported
  await faults.restore()
  await product.stop()
  assert.equal(await findLabResources(product.dataDir), [])
})

const bindings = async () =>
  new Map((await product.admin.list(Unit)).items.map((u) => [u.metadata.name, u.spec.machineName]))
const lost = ['m1', 'm2', 'm3', 'm4']

test('no kind of two-second outage moves or restarts a unit', async () => {
  const [before, bound] = [await inspector.runsOn(MACHINES, 'u-'), await bindings()]
  await Promise.all([
    faults.cut('m1', 'both'),
    faults.freeze('m2'),
    faults.cut('m3', 'in'),
    faults.cut('m4', 'out'),
    faults.stopAgent('m5'),
  ])
  await holdFault(BLIP_MS)
  await faults.restore()
  await inspector.renewed(MACHINES)
  assert.equal(await bindings(), bound)
  assert.equal(await inspector.runsOn(MACHINES, 'u-'), before)
})

let healthyRuns: UnitInvocation[] = []

test('after a power loss or a partition in either direction, units move, also from a cordoned machine', async () => {
  // Prevents a unit from moving to another lost machine that is not detected yet.
  await Promise.all(['m2', 'm3', 'm4'].map((machine) => cordon(machine, true)))
  const beganMs = performance.now()
  await Promise.all([
    faults.killMachine('m1').then(() => inspector.create('u-late.service', { machineName: 'm1' })),
    faults.cut('m2', 'in'),
    faults.cut('m3', 'out'),
    faults.cut('m4', 'both'),
  ])
  const tookMs = await Promise.all(lost.map((machine) => movedAway(machine).then(() => performance.now() - beganMs)))
  console.log(
    `active elsewhere after ms: ${lost.map((machine, i) => `${machine} ${Math.round(tookMs[i] ?? 0)}`).join(', ')}`,
  )
})

async function cordon(machine: string, unschedulable: true | null): Promise<void> {
  await product.admin.patch(Machine, machine, { type: 'merge', body: { spec: { unschedulable } } })
}

async function movedAway(machine: string): Promise<void> {
  const elsewhere = async () =>
    [...(await inspector.active(`u-f-${machine}-`)).values()].filter((at) => at !== machine).length === 2
  await until(elsewhere, { what: `units of ${machine} active elsewhere`, timeoutMs: 20_000 })
}

test('every kind of partition ends with Ready=Unknown and all units on the reachable machine', async () => {
  const ready = await Promise.all(lost.map(inspector.ready))
  assert.equal(ready, ['Unknown', 'Unknown', 'Unknown', 'Unknown'])
  healthyRuns = await inspector.runs('m5', 'u-f-')
  assert.is(healthyRuns.length, 2 * MACHINES.length)
  assert.equal(new Set((await inspector.active('u-f-')).values()), new Set(['m5']))
})

test('a unit scheduled to a machine just after it failed also moves', async () => {
  await until(async () => (await inspector.active('u-late.')).get('u-late.service') === 'm5', { what: 'u-late on m5' })
})

test('a unit with failover none stays on its lost machine, and its state becomes unknown', async () => {
  const unit = await inspector.unit('u-stays-m4.service')
  assert.is(unit.spec.machineName, 'm4')
  assert.is(activeCondition(unit)?.status, 'Unknown')
  const events = await product.admin.list(Event, { namespace: 'default' })
  const recorded = events.items.find(
    ({ involvedObject, reason }) => involvedObject?.name === 'u-stays-m4.service' && reason === 'NotMoved',
  )
  assert.match(recorded?.message ?? '', /failover is none/)
})

test('a Global unit counts only reachable machines', async () => {
  assert.is((await inspector.unit('u-everywhere.service')).status?.activeReplicas, 1)
})

test('a partition stops nothing on the machine itself', async () => {
  const names = async (machine: string) => (await inspector.runs(machine, 'u-f-')).map(({ unit }) => unit)
  assert.equal(await names('m2'), ['u-f-m2-a.service', 'u-f-m2-b.service'])
  assert.equal(await names('m4'), ['u-f-m4-a.service', 'u-f-m4-b.service'])
  assert.is((await inspector.runs('m4', 'u-stays-')).length, 1)
})

test('changes made during a partition wait until the machine returns', async () => {
  const content = SLEEPER.replace('infinity', '100000')
  await product.admin.patch(Unit, 'u-stays-m4.service', { type: 'merge', body: { spec: { content } } })
  await product.admin.delete(Unit, 'u-gone-m4.service')
  assert.is((await inspector.runs('m4', 'u-gone-')).length, 1)
})

test('returning machines stop all moved units within seconds', async () => {
  await using statuses = await watchStatuses()
  const beganMs = performance.now()
  await faults.healAll()
  const none = async () => (await inspector.runsOn(['m2', 'm3', 'm4'], 'u-f-')).length === 0
  await until(none, { what: 'the old copies to stop', timeoutMs: 10_000 })
  console.log(`old copies stopped ${Math.round(performance.now() - beganMs)} ms after the return`)
  await until(
    async () => (await Promise.all(['m2', 'm3', 'm4'].map(inspector.ready))).every((reported) => reported === 'True'),
    {
      what: 'the machines Ready again',
    },
  )
  await inspector.renewed(MACHINES.slice(1))
  assert.equal(
    statuses.seen.filter(({ holder, active }) => holder !== 'm5' || active !== 'True'),
    [],
  )
})

/** Records every subsequent status of a moved unit. */
async function watchStatuses() {
  const stop = new AbortController()
  const seen: { name: string; holder: string | undefined; active: string | undefined }[] = []
  const { metadata } = await product.admin.list(Unit)
  const done = product.admin.watch(Unit, {
    resourceVersion: metadata.resourceVersion,
    signal: stop.signal,
    onEvent: ({ type, object }) => {
      const unit = object as Unit
      if (type === 'BOOKMARK' || !unit.metadata.name.startsWith('u-f-')) return
      seen.push({ name: unit.metadata.name, holder: unit.status?.machineName, active: activeCondition(unit)?.status })
    },
  })
  return {
    seen,
    async [Symbol.asyncDispose]() {
      stop.abort()
      await done
    },
  }
}

test('the replacement units are unaffected when the lost machines return', async () => {
  assert.equal(await inspector.runs('m5', 'u-f-'), healthyRuns)
})

test('a returning machine applies the updates and deletions that it missed', async () => {
  const command = () => faults.inside('m4', 'systemctl show -P ExecStart u-stays-m4.service')
  await until(async () => (await command()).includes('100000'), { what: 'the new content on m4' })
  await until(async () => (await inspector.runs('m4', 'u-gone-')).length === 0, { what: 'u-gone-m4 to stop' })
})

test('units that stayed on their machine report their state again', async () => {
  await inspector.allActive('u-stays-', 1)
  await until(async () => ((await inspector.unit('u-everywhere.service')).status?.activeReplicas ?? 0) >= 4, {
    what: 'the Global unit counted on four machines',
  })
})

test('a machine that lost power returns without units, and none moves back to it', async () => {
  await until(async () => (await inspector.ready('m1')) === 'True', { what: 'm1 Ready again', timeoutMs: 40_000 })
  await inspector.allActive('u-everywhere.', MACHINES.length)
  assert.is(
    await faults.inside('m1', "journalctl -b -q -o cat -u 'u-f-*'"),
    '',
    'nothing of what was moved was started',
  )
  assert.equal(new Set((await inspector.active('u-f-')).values()), new Set(['m5']))
  assert.equal(await inspector.runs('m5', 'u-f-'), healthyRuns)
})

let awayBefore: UnitInvocation[] = []
let awayBound: Map<string, string | undefined>
let m1Booted: UnitInvocation[] = []

test('without the control plane, a rebooted machine starts its units from its own disk', async () => {
  await Promise.all(['m2', 'm3', 'm4'].map((machine) => cordon(machine, null)))
  await Promise.all(lost.map((machineName) => inspector.create(`u-g-${machineName}.service`, { machineName })))
  await inspector.allActive('u-g-', lost.length)
  ;[awayBefore, awayBound] = [await inspector.runsOn(['m3', 'm4', 'm5'], 'u-'), await bindings()]
  await faults.cutControlPlane()
  const awayFor = holdFault(LEASE_MS + 4_000)
  await Promise.all([faults.reboot('m1'), faults.reboot('m2', { abrupt: true }), faults.killAgent('m3')])
  const started = async () => (await inspector.runsOn(['m1', 'm2'], 'u-g-')).length === 2
  await until(started, { what: 'u-g-m1 and u-g-m2 started without a server', timeoutMs: 25_000 })
  m1Booted = await inspector.runs('m1', 'u-')
  await awayFor
})

test('when all machines are unreachable at once, nothing moves or stops', async () => {
  assert.equal(await bindings(), awayBound)
  assert.equal(await inspector.runsOn(['m3', 'm4', 'm5'], 'u-'), awayBefore)
})

test('when the control plane returns, nothing moves or restarts and the status is accurate again', async () => {
  await faults.healAll()
  await inspector.renewed(MACHINES, 5) // longer than a lease
  assert.equal(await bindings(), awayBound)
  assert.equal(await inspector.runsOn(['m3', 'm4', 'm5'], 'u-'), awayBefore)
  assert.equal(await inspector.runs('m1', 'u-'), m1Booted)
  const [run] = await inspector.runs('m2', 'u-g-')
  assert.is((await inspector.unit('u-g-m2.service')).status?.systemd?.mainPID, run?.pid)
})

test('after a clean reboot or a brief crash, the units run there again and no other unit is affected', async () => {
  const [before, bound] = [await inspector.runsOn(['m3', 'm4', 'm5'], 'u-'), await bindings()]
  const invocations = (await inspector.runsOn(['m1', 'm2'], 'u-g-')).map(({ invocation }) => invocation)
  await Promise.all([faults.reboot('m1'), faults.reboot('m2', { abrupt: true })])
  const again = async () =>
    (await inspector.runsOn(['m1', 'm2'], 'u-g-')).filter((run) => !invocations.includes(run.invocation)).length === 2
  await until(again, { what: 'u-g-m1 and u-g-m2 run again', timeoutMs: 25_000 })
  await inspector.allActive('u-g-', lost.length)
  assert.equal(await bindings(), bound)
  assert.equal(await inspector.runsOn(['m3', 'm4', 'm5'], 'u-'), before)
})

test.run()
