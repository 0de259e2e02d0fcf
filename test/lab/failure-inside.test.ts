// extended, deadline: 120 s
// The file is long because all its tests share one lab.
/**
 * Failures inside a running machine (agent, D-Bus, systemd, journal, disk) and a frozen control plane. None of them may
 * affect units.
 */
import * as assert from 'uvu/assert'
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
import { flotilla, type Product, startProduct } from '../support/processes/product.ts'
import { suiteOf } from '../support/requirements.ts'
import { until } from '../support/until.ts'

const MACHINES = ['m1', 'm2', 'm3']
const LEASE_MS = 8_000
const test = suiteOf('failures inside machines', { needs: FAULT_REQUIREMENTS })
let product: Product
let faults: LabFaults
let inspector: LabInspector

test.before(async () => {
  product = await startProduct(['up', '--machines', '3'])
  faults = labFaults(product)
  inspector = createLabInspector(product, faults)
  const pairs = MACHINES.flatMap((machine) =>
    ['a', 'b', 'c'].map((one) => [`u-${machine}-${one}.service`, machine] as const),
  )
  await Promise.all(pairs.map(([name, machineName]) => inspector.create(name, { machineName })))
  await inspector.allActive('u-', pairs.length)
})

test.after(async () => {
  if (product === undefined) return // startup failed, which is already reported
  await faults.restore()
  await product.stop()
  assert.equal(await findLabResources(product.dataDir), [])
})

async function isActive(name: string): Promise<boolean> {
  return (await inspector.active(name)).has(name)
}

/** Waits for systemd's result in the status, which proves that the machine's agent observes and reports again. */
async function createdAndActive(name: string, machineName: string): Promise<void> {
  await inspector.create(name, { machineName })
  await until(() => isActive(name), { what: `${name} active`, timeoutMs: 10_000 })
}

async function expectExitReported(name: string, machine: string): Promise<void> {
  await faults.inside(machine, `systemctl kill --signal=KILL ${name}`)
  const isReported = async () => activeCondition(await inspector.unit(name))?.reason === 'Failed'
  await until(isReported, { what: `${name} said to have failed`, timeoutMs: 5_000 })
}

let caughtUp: { readonly before: readonly UnitInvocation[]; readonly after: readonly UnitInvocation[] }

test('changes made while an agent hung and then died are applied by its successor', async () => {
  const before = await inspector.runs('m1', 'u-m1-')
  await faults.stopAgent('m1')
  await product.admin.delete(Unit, 'u-m1-b.service')
  const content = SLEEPER.replace('infinity', '100000')
  await product.admin.patch(Unit, 'u-m1-c.service', { type: 'merge', body: { spec: { content } } })
  await inspector.create('u-m1-d.service', { machineName: 'm1' })
  await faults.killAgent('m1')
  const isDone = async () => {
    const units = (await inspector.runs('m1', 'u-m1-')).map(({ unit }) => unit)
    return units.join(' ') === 'u-m1-a.service u-m1-c.service u-m1-d.service'
  }
  await until(isDone, { what: 'the changes on m1', timeoutMs: 10_000 })
  await until(() => isActive('u-m1-d.service'), { what: 'u-m1-d.service active' })
  const runs = async () => (await faults.inside('m1', 'systemctl show -P ExecStart u-m1-c.service')).includes('100000')
  await until(runs, { what: 'the new content to run' })
  caughtUp = { before, after: await inspector.runs('m1', 'u-m1-') }
})

test('a new agent adopts running units without restarting them', () => {
  const a = ({ unit }: UnitInvocation) => unit === 'u-m1-a.service'
  assert.equal(caughtUp.after.find(a), caughtUp.before.find(a))
})

test('an agent that is stopped cleanly leaves its units running, and finds them again', async () => {
  const before = await inspector.runs('m2', 'u-')
  await faults.inside('m2', 'systemctl stop flotilla-agent.service')
  assert.equal(await inspector.runs('m2', 'u-'), before)
  await faults.inside('m2', 'systemctl start flotilla-agent.service')
  await createdAndActive('u-m2-d.service', 'm2')
  assert.equal((await inspector.runs('m2', 'u-')).slice(0, before.length), before)
})

test('each unit is started once if the agent dies while twenty units are being created', async () => {
  const names = Array.from({ length: 20 }, (_, i) => `many-${i}.service`)
  const [half, rest] = [names.slice(0, 10), names.slice(10)]
  const create = (all: readonly string[]) =>
    Promise.all(all.map((name) => inspector.create(name, { machineName: 'm3' })))
  await create(half)
  await Promise.all([faults.killAgent('m3'), create(rest)])
  await inspector.allActive('many-', names.length)
  const starts = await faults.inside('m3', "journalctl -q -o cat -u 'many-*' | grep -c ^Started")
  assert.is(Number(starts), names.length)
  await Promise.all(names.map((name) => product.admin.delete(Unit, name)))
})

test('after D-Bus is killed, nothing stops and the agent reconnects', async () => {
  const before = await inspector.runs('m3', 'u-')
  await faults.killDbus('m3')
  await createdAndActive('u-m3-d.service', 'm3')
  await expectExitReported('u-m3-d.service', 'm3')
  assert.equal(await inspector.runs('m3', 'u-'), before)
  await until(async () => (await inspector.ready('m3')) === 'True', { what: 'm3 Ready' })
})

test('after systemd re-executes, nothing stops and its signals are still received', async () => {
  const before = await inspector.runs('m1', 'u-')
  await faults.inside('m1', 'systemctl daemon-reexec')
  await createdAndActive('u-m1-e.service', 'm1')
  await expectExitReported('u-m1-e.service', 'm1')
  assert.equal(await inspector.runs('m1', 'u-'), before)
})

test('after journald is killed, units keep running and their later logs are served', async () => {
  const before = await inspector.runs('m2', 'u-')
  await faults.inside('m2', 'systemctl kill --signal=KILL systemd-journald.service')
  const content = '[Service]\nType=oneshot\nRemainAfterExit=yes\nExecStart=/bin/echo said after the journal died\n'
  await inspector.create('u-m2-e.service', { machineName: 'm2', content })
  await until(() => isActive('u-m2-e.service'), { what: 'u-m2-e.service active' })
  const journal = async () => (await flotilla(['journal', 'u-m2-e.service'], product)).stdout
  await until(async () => (await journal()).includes('said after the journal died'), {
    what: 'the line in the journal',
  })
  assert.equal(
    (await inspector.runs('m2', 'u-')).filter(({ unit }) => unit !== 'u-m2-e.service'),
    before,
  )
})

test('a unit that cannot run keeps its machine, reports the reason and blocks no other unit', async () => {
  const bad = { 'f-exits.service': '/bin/false', 'f-gone.service': '/no/such/program' }
  await Promise.all(
    Object.entries(bad).map(([name, program]) =>
      inspector.create(name, { machineName: 'm1', content: `[Service]\nExecStart=${program}\n` }),
    ),
  )
  await createdAndActive('f-good.service', 'm1')
  await until(async () => activeCondition(await inspector.unit('f-exits.service'))?.reason === 'Failed', {
    what: 'f-exits failed',
  })
  assert.match(activeCondition(await inspector.unit('f-exits.service'))?.message ?? '', /status(=|.*)1/)
  await until(
    async () => /no\/such\/program/.test(activeCondition(await inspector.unit('f-gone.service'))?.message ?? ''),
    {
      what: 'the program named that is not there',
    },
  )
  for (const name of Object.keys(bad)) assert.is((await inspector.unit(name)).spec.machineName, 'm1')
})

let beforeFull: UnitInvocation[] = []

test('on a full disk, running units continue and new ones fail with a clear message', async () => {
  beforeFull = await inspector.runs('m3', 'u-')
  await faults.fillDisk('m3')
  await inspector.create('u-m3-f.service', { machineName: 'm3' })
  const refused = async () => /no space/i.test(activeCondition(await inspector.unit('u-m3-f.service'))?.message ?? '')
  await until(refused, { what: 'the refusal', timeoutMs: 5_000 })
  assert.equal(await inspector.runs('m3', 'u-'), beforeFull)
})

test('units can be stopped on a full disk', async () => {
  await product.admin.delete(Unit, 'u-m3-c.service')
  const stopped = async () => (await inspector.runs('m3', 'u-m3-c')).length === 0
  await until(stopped, { what: 'u-m3-c.service to stop', timeoutMs: 5_000 })
})

test('failed units start automatically when disk space is available again', async () => {
  await faults.emptyDisk('m3')
  await until(() => isActive('u-m3-f.service'), { what: 'u-m3-f.service active', timeoutMs: 10_000 })
  const runs = await inspector.runs('m3', 'u-')
  for (const run of beforeFull)
    if (run.unit !== 'u-m3-c.service')
      assert.ok(
        runs.some((now) => now.invocation === run.invocation),
        run.unit,
      )
})

/** The agent's command line, with another machine's name and credentials. */
const IMPOSTOR = `agent=$(systemctl show -P MainPID flotilla-agent.service)
command=$(tr '\\0' ' ' </proc/$agent/cmdline | sed -e 's,--name m2,--name m1,' -e 's,/etc/flotilla/kubeconfig,/run/impostor.kubeconfig,' \
  -e 's,/var/lib/flotilla,/run/impostor,' -e 's,--listen [^ ]*,--listen 127.0.0.1:0,')
systemd-run --quiet --unit=impostor $command`

test('a second machine with the same name runs no units', async () => {
  const kubeconfig = await faults.inside('m1', 'base64 -w0 /etc/flotilla/kubeconfig')
  await faults.inside('m2', `echo ${kubeconfig} | base64 -d >/run/impostor.kubeconfig\n${IMPOSTOR}`)
  await createdAndActive('u-m1-f.service', 'm1')
  assert.is((await inspector.runs('m2', 'u-m1-')).length, 0)
})

const READ_JOURNAL = 'journalctl -q -o cat -u impostor.service'

let moved: UnitInvocation[] = []

test('the units of a hung agent or frozen machine move after the lease expires', async () => {
  const names = (await inspector.runsOn(['m2', 'm3'], 'u-')).map(({ unit }) => unit)
  const beganMs = performance.now()
  await Promise.all([faults.stopAgent('m2'), faults.freeze('m3')])
  const onM1 = async () =>
    names.filter(
      (
        (active) => (name) =>
          active.get(name) === 'm1'
      )(await inspector.active('u-')),
    ).length
  await until(async () => (await onM1()) === names.length, { what: 'all active on m1', timeoutMs: 15_000 })
  console.log(`hung and frozen: active elsewhere after ${Math.round(performance.now() - beganMs)} ms`)
  moved = await inspector.runs('m1', 'u-')
  assert.ok((await inspector.runs('m2', 'u-')).length > 0, 'a hung agent stops nothing')
})

test('the duplicate machine runs nothing while the original is alive, and reports why', async () => {
  assert.is((await inspector.runs('m2', 'u-m1-')).length, 0)
  const isLogged = async () => /another running machine uses this name/.test(await faults.inside('m2', READ_JOURNAL))
  await until(isLogged, { what: 'the reason', timeoutMs: 10_000 })
  await faults.inside('m2', 'systemctl stop impostor.service')
  const ids = [
    await faults.inside('m1', 'cat /etc/machine-id'),
    (await product.admin.get(Machine, 'm1')).status?.machineID,
  ]
  assert.is(ids[0], ids[1])
})

test('when the agent and machine resume, the old copies stop within seconds and the new ones are unaffected', async () => {
  const beganMs = performance.now()
  await Promise.all([faults.continueAgent('m2'), faults.thaw('m3')])
  const none = async () => (await inspector.runsOn(['m2', 'm3'], 'u-')).length === 0
  await until(none, { what: 'the old copies to stop', timeoutMs: 5_000 })
  console.log(`hung and frozen: old copies stopped after ${Math.round(performance.now() - beganMs)} ms`)
  await inspector.renewed(MACHINES)
  assert.equal(await inspector.runs('m1', 'u-'), moved)
  assert.equal(new Set((await inspector.active('u-')).values()), new Set(['m1']))
})

test('a control plane frozen for longer than a lease stops nothing, moves nothing and marks no machine lost', async () => {
  await createdAndActive('u-m2-g.service', 'm2')
  const before = await inspector.runsOn(MACHINES, 'u-')
  faults.pauseControlPlane()
  await holdFault(LEASE_MS + 1_000)
  assert.equal(await inspector.runsOn(MACHINES, 'u-'), before)
  faults.resumeControlPlane()
  await inspector.renewed(MACHINES, 2)
  assert.equal(await inspector.runsOn(MACHINES, 'u-'), before)
  const { items } = await product.admin.list(Machine)
  for (const { metadata } of items) assert.is(await inspector.ready(metadata.name), 'True')
  assert.is((await inspector.active('u-')).get('u-m2-g.service'), 'm2')
})

test('fifty units deleted at once are also removed from their machines', async () => {
  const names = Array.from({ length: 50 }, (_, i) => `d-${i}.service`)
  await Promise.all(names.map((name) => inspector.create(name)))
  await inspector.allActive('d-', names.length, 20_000)
  await Promise.all(names.map((name) => product.admin.delete(Unit, name)))
  await until(async () => (await inspector.runsOn(MACHINES, 'd-')).length === 0, { what: 'none to run' })
  const left =
    'ls /run/systemd/system /run/systemd/transient /var/lib/flotilla/agent/units 2>/dev/null | grep ^d- || true'
  await until(async () => (await Promise.all(MACHINES.map((m) => faults.inside(m, left)))).join('') === '', {
    what: 'no file of theirs left',
  })
})

test.run()
