import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { plan as schedule } from '../../../../controllers/scheduler/plan.ts'
import { Machine, Unit, VolumeTransfer } from '../../../../crds/index.ts'
import { INSTANCE_OF } from '../../../../crds/keys/workloads.ts'
import { AGENT_FEATURES } from '../../../../crds/machine/agent-features.ts'
import { heldBy } from '../../../../crds/machine/volume-directories.ts'
import { type Action, DAY_MS, Simulation } from './simulation.ts'

const test = suite('transfers of Units')
const MOVE = { unitName: 'db.service', machineName: 'm2' }

function addUnit(fleet: Simulation, name: string, directory: string, spec: object = {}): void {
  const content = `[Service]\nStateDirectory=${directory}\n`
  fleet.put(Unit, name, { spec: { content, desiredState: 'launched', machineName: 'm1', ...spec } })
}

const GLOBAL_INSTANCE = { metadata: { annotations: { [INSTANCE_OF]: 'x' } }, spec: { placement: { global: true } } }
const REFUSALS: Record<string, (fleet: Simulation) => unknown> = {
  'has no StateDirectory=': (fleet) => addUnit(fleet, 'db.service', ''),
  'each instance': (fleet) => addUnit(fleet, 'db.service', 'db', { replicas: 2 }),
  'no state on any machine': (fleet) =>
    addUnit(fleet, 'db.service', 'db', { desiredState: 'inactive', machineName: '' }),
  'not machine 1234': (fleet) => addUnit(fleet, 'db.service', 'db', { placement: { machineID: '12345678' } }),
  'a Global unit cannot leave': (fleet) => fleet.put(Unit, 'db.service', GLOBAL_INSTANCE),
  'also uses /var/lib/db/logs on m1': (fleet) => addUnit(fleet, 'other.service', 'db/logs'),
  'also uses /var/lib/db on m2': (fleet) => addUnit(fleet, 'other.service', 'db', { machineName: 'm2' }),
  'is on m1, which is not ready': (fleet) => fleet.setReady('m1', false),
}

for (const [message, prepare] of Object.entries(REFUSALS))
  test(`refuses: ${message}`, async () => {
    const fleet = new Simulation()
    addUnit(fleet, 'db.service', 'db')
    prepare(fleet)
    await fleet.run()
    const status = await fleet.transfer('t', MOVE)
    assert.is(status.phase, 'Failed')
    assert.match(status.message ?? '', message)
  })

test('a move avoids the machine on which another unit declares the same port', async () => {
  const fleet = new Simulation()
  const ports = [{ port: 5432, protocol: 'TCP' }]
  addUnit(fleet, 'db.service', 'db', { ports })
  addUnit(fleet, 'standby.service', 'standby', { ports, machineName: 'm2' })
  for (const name of ['a', 'b']) addUnit(fleet, `${name}.service`, name, { machineName: 'm3' })
  await fleet.run()
  const status = await fleet.transfer('t', { unitName: 'db.service' })
  assert.is(status.machineName, 'm3')
})

test('a restore gives a unit on a failed disk a limited time to stop', async () => {
  class UnconfirmedStop extends Simulation {
    protected override *agentActions(): Iterable<Action> {
      const isHeld = this.list(Unit).some(heldBy)
      if (!isHeld) yield* super.agentActions()
    }
  }
  const fleet = new UnconfirmedStop()
  fleet.put(Machine, 'm2', { status: { agentVersion: '1', agentFeatures: { version: '1', names: AGENT_FEATURES } } })
  addUnit(fleet, 'db.service', 'db')
  fleet.addBackup('db.service', 'Unit', { paths: ['/var/lib/db'] })
  await fleet.run()
  const failure = { type: 'DiskFailure', status: 'True', reason: 'Hung' }
  fleet.put(Machine, 'm1', { status: { conditions: [{ type: 'Ready', status: 'True' }, failure] } })
  const status = await fleet.transfer('t', { ...MOVE, backupName: 'db.service' })
  assert.is(status.phase, 'Stopping', status.message)
  await fleet.advance(31_000)
  assert.match(fleet.status('t').phase ?? '', /Finishing|Switching/)
})

test('the location of the state outlives the transfer', async () => {
  const fleet = new Simulation()
  fleet.progress = { replacedState: 'Absent' }
  addUnit(fleet, 'db.service', 'db')
  await fleet.run()
  const listAfterEightDays = async () => {
    fleet.nowMs += 8 * DAY_MS
    await fleet.run()
    return fleet.list(VolumeTransfer).map(({ metadata }) => metadata.name)
  }
  await fleet.transfer('first', MOVE)
  assert.equal(await listAfterEightDays(), [])
  assert.is(fleet.get(Unit, 'db.service')?.status?.state?.machineName, 'm2')
})

test('units that are tied together run only where their state is, whenever the move is canceled', async () => {
  const outcomes = new Set<string>()
  for (let faultStep = 0; faultStep < 25; faultStep++) {
    const fleet = new Simulation()
    addUnit(fleet, 'db.service', 'db', { placement: { machineOf: ['log.service'] } })
    addUnit(fleet, 'log.service', 'log', { placement: { machineOf: ['db.service'] } })
    fleet.put(Machine, 'm1', { spec: { unschedulable: true } })
    await fleet.run()
    fleet.put(VolumeTransfer, 't', { spec: MOVE })
    const listHolders = () => fleet.list(Unit).flatMap(({ status }) => status?.machineName || [])
    let stateMachine = 'm1'
    await fleet.run((step) => {
      if (step === faultStep) fleet.delete(VolumeTransfer, 't')
      const { phase, progress, stateDirectories } = fleet.status('t')
      if (progress?.completed === 'Switching') stateMachine = 'm2'
      if (phase === 'Finishing') assert.equal([listHolders(), stateDirectories?.toSorted()], [[], ['db', 'log']])
      for (const holder of listHolders()) assert.is(holder, stateMachine)
      assert.equal(schedule({ machines: fleet.list(Machine), units: fleet.list(Unit), assumed: new Map() }), [])
    }, faultStep)
    outcomes.add(listHolders().join())
  }
  assert.equal([...outcomes], ['m1,m1', 'm2,m2'])
})

test.run()
