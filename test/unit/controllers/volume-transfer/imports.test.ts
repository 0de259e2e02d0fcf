import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { DEFAULT_CLASS } from '../../../../controllers/persistent-volumes/plan.ts'
import { PersistentVolumeClaim, StorageClass, Unit, VolumeTransfer } from '../../../../crds/index.ts'
import type { ApiObject } from '../../../../crds/kind/kind.ts'
import { Simulation } from './simulation.ts'

const test = suite('imports')
const IMPORT = { claimName: 'data', import: {} }

test('an import creates a missing claim with the default class, and with room to grow', async () => {
  const fleet = new Simulation()
  fleet.put(StorageClass, 'local-path', { metadata: { annotations: { [DEFAULT_CLASS]: 'true' } } })
  fleet.progress = { bytes: 1.2 * 2 ** 30 }
  await fleet.transfer('first', IMPORT)
  await fleet.transfer('second', { claimName: 'sized', import: { storage: '50Gi' } })
  const [data, sized] = ['data', 'sized'].map((name) => fleet.get(PersistentVolumeClaim, name)?.spec)
  assert.is(fleet.mountable('data'), 'pvc-first')
  assert.is(data?.storageClassName, 'local-path')
  assert.equal([data?.resources?.requests?.storage, sized?.resources?.requests?.storage], ['3Gi', '50Gi'])
})

test('an import binds a claim that has no volume yet', async () => {
  const fleet = new Simulation()
  fleet.put(PersistentVolumeClaim, 'data', { spec: {} })
  assert.is((await fleet.transfer('t', IMPORT)).hasReplacedData, false)
  assert.is(fleet.mountable('data'), 'pvc-t')
})

test('imports into one namespace go to one machine, even if another has become less busy', async () => {
  const fleet = new Simulation()
  await fleet.transfer('first', { ...IMPORT, machineName: 'm2' })
  fleet.put(Unit, 'busy', { spec: { content: '', machineName: 'm2' }, status: { machineName: 'm2' } })
  await fleet.transfer('second', { claimName: 'wal', import: {} })
  assert.is(fleet.locate('wal'), 'm2')
})

test('an import follows another that is still uploading', async () => {
  const fleet = new Simulation()
  fleet.put(VolumeTransfer, 'slow', { spec: IMPORT, status: { phase: 'Copying', machineName: 'm3' } })
  fleet.put(VolumeTransfer, 'second', { spec: { claimName: 'wal', import: {} } })
  await fleet.run()
  assert.is(fleet.locate('wal'), 'm3')
})

test('an import stays on the machine of its application, restarts it, and can be reverted', async () => {
  const fleet = new Simulation().addApplication(['data', 'wal'])
  await fleet.transfer('away', { ...IMPORT, machineName: 'm2' })
  await fleet.advance(10_000)
  assert.match(fleet.status('away').message ?? '', 'pvc/wal, which would stay behind')
  assert.is((await fleet.transfer('t', IMPORT)).phase, 'Succeeded')
  assert.equal([fleet.locate('data'), fleet.stoppedPods], ['m1', ['db-0']])
  await fleet.transfer('back', { claimName: 'data', revertTransferName: 't' })
  assert.is(fleet.mountable('data'), 'old-data')
})

for (const [cause, progress, message] of [
  ['a refused archive', { error: 'the archive is truncated' }, 'm1: the archive is truncated'],
  ['an older agent', { version: 2 }, 'too old to import files'],
] as const)
  test(`${cause} stops no pod and creates no claim`, async () => {
    const fleet = new Simulation().addApplication(['data'])
    fleet.progress = progress
    assert.match((await fleet.transfer('t', IMPORT)).message ?? '', message)
    assert.is((await fleet.transfer('u', { claimName: 'new', import: {} })).phase, 'Failed')
    assert.equal([fleet.mountable('data'), fleet.stoppedPods], ['old-data', []])
    assert.not(fleet.get(PersistentVolumeClaim, 'new'))
  })

test('an import has no other source, and no Unit as its target', () => {
  const check = (spec: object) => {
    const transfer = { metadata: { name: 't', namespace: 'kube-system' }, spec } as unknown as ApiObject
    return VolumeTransfer.check?.(transfer, undefined).length
  }
  assert.is(check(IMPORT), 0)
  assert.is(check({ ...IMPORT, backupName: 'b' }), 1)
  assert.is(check({ ...IMPORT, revertTransferName: 'r' }), 1)
  assert.is(check({ unitName: 'db.service', import: {} }), 1)
})

test.run()
