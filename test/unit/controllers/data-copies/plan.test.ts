import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { planClaim } from '../../../../controllers/data-copies/claims.ts'
import type { Observed } from '../../../../controllers/data-copies/observed.ts'
import { DataCopy, Unit, VolumeTransfer } from '../../../../crds/index.ts'
import { findStartObstacle } from '../../../../node-agent/state-copies/plan.ts'
import { DAY_MS } from '../volume-transfer/simulation.ts'
import { Model, type Subject, UNIT } from './model.ts'

const test = suite('records of copies')

async function start(subject: Subject) {
  const fleet = new Model(subject)
  await fleet.run()
  fleet.findUsed()?.writes.push(1)
  fleet.nowMs += 1_000
  return fleet
}

test('an extended expiry outlives the record, and does not apply after a revert', async () => {
  const fleet = await start('claim')
  await fleet.transfer('move', { claimName: 'data', machineName: 'm2' })
  const extend = async () => {
    fleet.put(DataCopy, 'old-data', { spec: { keepUntil: new Date(fleet.nowMs + 9 * DAY_MS).toISOString() } })
    await fleet.run()
  }
  await extend()
  fleet.delete(DataCopy, 'old-data')
  await fleet.advance(8 * DAY_MS)
  assert.ok(fleet.directories.has('old-data'))

  await extend()
  await fleet.transfer('revert', { claimName: 'data', copyName: 'old-data' })
  await fleet.advance(10 * DAY_MS)
  await fleet.transfer('again', { claimName: 'data', machineName: 'm2' })
  assert.ok(fleet.directories.has('old-data'))
  await fleet.advance(7 * DAY_MS)
  assert.not.ok(fleet.directories.has('old-data'))
})

test('a restored server waits for the target of a move, until the user reverts to the source', async () => {
  const fleet = await start('none')
  const source = fleet.findUsed()
  const restoreServer = fleet.snapshot()
  await fleet.transfer('move', { unitName: UNIT, machineName: 'm2' })
  restoreServer()
  fleet.powerOff('m2')
  await fleet.run()
  assert.is(fleet.findUsed(), undefined)
  await fleet.transfer('revert', { unitName: UNIT, copyName: source?.entry.name })
  assert.is(fleet.findUsed(), source)
})

test('a move during a rollback to an older release changes the current copy', async () => {
  const fleet = await start('none')
  const phaseTime = new Date(fleet.nowMs).toISOString()
  const status = { phase: 'Succeeded', phaseTime, machineName: 'm2', sourceMachine: 'm1', progress: { version: 3 } }
  fleet.put(VolumeTransfer, 'move', { spec: { unitName: UNIT }, status })
  await fleet.run()
  assert.is(fleet.get(Unit, UNIT)?.status?.state?.machineName, 'm2')
})

test('without the server, a Unit that stays with its state starts only on files that are there', async () => {
  const unit = (await start('none')).get(Unit, UNIT) as Unit
  const facts = { unit, machineName: 'm1', isPinned: true, location: undefined, copies: [], filled: [] }
  assert.ok(findStartObstacle(facts))
  assert.not.ok(findStartObstacle({ ...facts, filled: ['db'] }))
  assert.not.ok(findStartObstacle({ ...facts, isPinned: false }))
})

test('a directory without a volume keeps its record on a machine that has joined again and not reported yet', () => {
  const name = 'pvc-00000000-0000-4000-8000-000000000000'
  const owner = { kind: 'PersistentVolumeClaim', namespace: 'shop', name: 'data' }
  const copy = { metadata: { name, namespace: 'shop' }, spec: { owner, machineName: 'm1', volumeName: name } }
  const planFor = (status: object) => {
    const machines = [{ metadata: { name: 'm1' }, status }]
    const others = { transfers: [], volumes: [], pods: [], now: new Date() }
    return planClaim({ owner, namespace: 'shop', copies: [copy], machines, ...others } as unknown as Observed)
  }
  assert.is(planFor({}), undefined)
  assert.is(planFor({ agentVersion: '0.5.0' })?.do, 'forget')
})

test.run()
