import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { Machine, PersistentVolume, PersistentVolumeClaim, Pod, VolumeTransfer } from '../../../../crds/index.ts'
import { DATA_REPLACED_AT, TRANSFER_FINALIZER } from '../../../../crds/keys/volumes.ts'
import { isFinished } from '../../../../crds/machine/volume-transfer.ts'
import { isOpenFailure } from '../../../../lib/domain/data-copies/failed-transfers.ts'
import { INPUT_STRIDE } from '../../../support/inputs/input-counts.ts'
import { buildPodSpec, DAY_MS, Simulation } from './simulation.ts'

const test = suite('transfers of claims')
const CLAIMS = ['data', 'wal']
const MOVE = { claimName: 'data', machineName: 'm2' }
const RESTORE = { claimName: 'data', backupName: 'data' }
const fromBackup = (backupName: string) => ({ backupName, machineName: 'm2' })

/** Each creates the group `t`, whose target is m2. */
const OPERATIONS: Record<string, (fleet: Simulation) => unknown> = {
  move: (fleet) => fleet.addApplication(CLAIMS).addGroup('t', CLAIMS, () => ({ machineName: 'm2' })),
  restore: (fleet) => fleet.addApplication(CLAIMS).addGroup('t', CLAIMS, fromBackup),
  'restore of deleted claims': (fleet) => {
    for (const name of CLAIMS) fleet.addBackup(name)
    fleet.addGroup('t', CLAIMS, fromBackup)
  },
  revert: async (fleet) => {
    for (const name of CLAIMS) fleet.addClaim(name, 'm2')
    fleet.addGroup('mistake', CLAIMS, fromBackup)
    await fleet.run()
    fleet.addGroup('t', CLAIMS, (claim) => ({ revertTransferName: `mistake-${claim}` }))
  },
}
const FAULTS: Record<string, (fleet: Simulation) => unknown> = {
  'the first member is canceled': (fleet) => fleet.delete(VolumeTransfer, 't-data'),
  'the second member is canceled': (fleet) => fleet.delete(VolumeTransfer, 't-wal'),
  'one copy fails': (fleet) => fleet.put(VolumeTransfer, 't-wal', { status: { progress: { error: 'full' } } }),
  'the target is lost': (fleet) => fleet.setReady('m2', false),
}

for (const [operation, start] of Object.entries(OPERATIONS))
  for (const [fault, inject] of Object.entries(FAULTS))
    test(`a ${operation} switches all claims or none if ${fault} at any step`, async () => {
      const outcomes = new Set<number>()
      for (let faultStep = 0, lastStep = 0; faultStep <= lastStep; faultStep += INPUT_STRIDE) {
        const fleet = new Simulation()
        await start(fleet)
        const before = CLAIMS.map((claim) => fleet.mountable(claim))
        const listMountable = () => CLAIMS.flatMap((claim) => fleet.mountable(claim) ?? [])
        const countNew = () => listMountable().filter((volume) => !before.includes(volume)).length
        const steps = await fleet.run((step) => {
          if (step === faultStep) inject(fleet)
          assert.ok([0, listMountable().length].includes(countNew()), `a mix at step ${step}`)
          if (countNew() > 0) assert.not(fleet.get(Pod, 'db-0'), 'the pod still uses the old volumes')
        }, faultStep)
        lastStep = steps + INPUT_STRIDE
        await fleet.advance(60_000)
        assert.ok(fleet.list(VolumeTransfer).every(isFinished))
        assert.is(listMountable().length, fleet.list(PersistentVolumeClaim).length, 'every claim is usable')
        for (const volume of before) if (volume) assert.ok(fleet.get(PersistentVolume, volume), 'no data is deleted')
        outcomes.add(countNew())
      }
      assert.equal([...outcomes], [0, 2])
    })

test('a claim records when its data was replaced, which a move does not do', async () => {
  for (const [operation, start] of Object.entries(OPERATIONS)) {
    const fleet = new Simulation()
    await start(fleet)
    await fleet.run()
    const recorded = fleet.get(PersistentVolumeClaim, 'data')?.metadata.annotations?.[DATA_REPLACED_AT]
    assert.is(recorded, operation === 'move' ? undefined : new Date(fleet.nowMs).toISOString(), operation)
  }
})

test('an agent that does not compare fails a move before the pod is stopped, but can restore', async () => {
  const fleet = new Simulation().addApplication(['data'])
  fleet.progress = { version: undefined, compared: undefined }
  assert.match((await fleet.transfer('move', MOVE)).message ?? '', 'upgrade Flotilla there')
  assert.equal(fleet.stoppedPods, [])
  assert.is((await fleet.transfer('restore', RESTORE)).phase, 'Succeeded')
})

const LONG_AGO = '2020-01-01T00:00:00Z'
const FAILURES = {
  'has not started to copy': { phase: 'Copying', phaseTime: LONG_AGO, progress: undefined },
  budget: { phase: 'Stopping', phaseTime: LONG_AGO, message: 'budget', pods: [{ uid: 'db-0' }] },
  'started during the final copy': { phase: 'Finishing' },
  'has not compared the copy': { phase: 'Finishing', progress: { version: 2, completed: 'Finishing' } },
  'm3 is not ready': { phase: 'Finishing', sourceMachine: 'm3' },
}

for (const [message, status] of Object.entries(FAILURES))
  test(`a move fails: ${message}`, async () => {
    const fleet = new Simulation().addApplication(['data'])
    const progress = { version: 2, completed: 'Copying' }
    const moving = { machineName: 'm2', sourceMachine: 'm1', sourceVolume: 'old-data', progress }
    fleet.setReady('m3', false)
    fleet.put(VolumeTransfer, 't', { metadata: { finalizers: [TRANSFER_FINALIZER] }, status: { ...moving, ...status } })
    assert.match((await fleet.transfer('t', MOVE)).message ?? '', message)
    assert.equal([fleet.status('t').phase, fleet.mountable('data')], ['Failed', 'old-data'])
  })

test('a pod without a controller is stopped once and recreated without a machine', async () => {
  const fleet = new Simulation().addApplication(CLAIMS)
  fleet.put(Pod, 'bare', { spec: buildPodSpec(CLAIMS, { nodeName: 'm1' }) })
  fleet.addGroup('t', CLAIMS)
  await fleet.run()
  assert.equal([fleet.stoppedPods, fleet.get(Pod, 'bare')?.spec], [['db-0', 'bare'], buildPodSpec(CLAIMS)])
})

test('a restore stops a pod that has got an empty volume meanwhile, and reports the note of its agent', async () => {
  const fleet = new Simulation()
  fleet.progress = { note: '2 files are missing' }
  fleet.addBackup('data')
  fleet.put(PersistentVolumeClaim, 'data', { spec: {} })
  fleet.put(VolumeTransfer, 't', { spec: RESTORE })
  await fleet.run(() => {
    if (fleet.status('t').phase === 'Finishing') fleet.addApplication(['data'])
  })
  assert.equal([fleet.stoppedPods, fleet.mountable('data')], [['db-0'], 'pvc-t'])
  assert.match(fleet.status('t').message ?? '', '2 files are missing')
})

test('the source of a deleted move is kept for seven days, and for as long as the copy is lost', async () => {
  const fleet = new Simulation().addApplication(['data'])
  assert.is((await fleet.transfer('t', MOVE)).hasReplacedData, true)
  fleet.delete(VolumeTransfer, 't')
  await fleet.advance(7 * DAY_MS - 1)
  assert.not(fleet.get(VolumeTransfer, 't'))
  fleet.setReady('m2', false)
  await fleet.advance(1)
  assert.ok(fleet.get(PersistentVolume, 'old-data'))
  fleet.setReady('m2', true)
  await fleet.run()
  assert.not(fleet.get(PersistentVolume, 'old-data'))
})

test('the data that a restore replaces is kept until it is discarded, also after release 0.3.0', async () => {
  const fleet = new Simulation().addApplication(['data'])
  await fleet.transfer('t', RESTORE)
  fleet.put(VolumeTransfer, 't', { status: { hasReplacedData: null, members: null } })
  await fleet.advance(30 * DAY_MS)
  assert.is(fleet.status('t').hasReplacedData, true)
  await fleet.transfer('t', { discardReplaced: true })
  assert.equal([fleet.get(PersistentVolume, 'old-data'), fleet.list(VolumeTransfer)], [undefined, []])
})

test('a reverted move does not expire, has its reclaim policy back, and can be reverted again', async () => {
  const fleet = new Simulation().addApplication(['data'])
  await fleet.transfer('move', MOVE)
  await fleet.transfer('back', { claimName: 'data', revertTransferName: 'move' })
  assert.is(fleet.status('move').hasReplacedData, false)
  await fleet.advance(8 * DAY_MS)
  assert.is(fleet.get(PersistentVolume, 'old-data')?.spec.persistentVolumeReclaimPolicy, 'Delete')
  await fleet.transfer('again', { claimName: 'data', revertTransferName: 'back' })
  assert.is(fleet.mountable('data'), 'pvc-move')
})

const LOSSES: Record<string, (fleet: Simulation) => void> = {
  dead: (fleet) => fleet.setReady('m2', false),
  removed: (fleet) => fleet.delete(Machine, 'm2'),
}

for (const [state, loseTarget] of Object.entries(LOSSES))
  test(`a move whose target is ${state} can be reverted`, async () => {
    const fleet = new Simulation().addApplication(['data'])
    await fleet.transfer('move', MOVE)
    fleet.put(Pod, 'db-0', { spec: buildPodSpec(['data'], { nodeName: 'm2' }), status: { phase: 'Running' } })
    loseTarget(fleet)
    const { phase } = await fleet.transfer('back', { claimName: 'data', revertTransferName: 'move' })
    assert.equal([phase, fleet.mountable('data')], ['Succeeded', 'old-data'])
  })

test('the source of a move outlives a restore of its lost copy, and can still be reverted to', async () => {
  const fleet = new Simulation().addApplication(['data'])
  await fleet.transfer('move', MOVE)
  fleet.delete(Machine, 'm2')
  await fleet.transfer('restore', RESTORE)
  await fleet.advance(8 * DAY_MS)
  const { message } = await fleet.transfer('refused', { claimName: 'data', revertTransferName: 'restore' })
  assert.match(message ?? '', 'was on m2, which has been removed')
  await fleet.transfer('back', { claimName: 'data', revertTransferName: 'move' })
  assert.is(fleet.mountable('data'), 'old-data')
})

test('the source of a move expires if its copy has moved on before that machine was removed', async () => {
  const fleet = new Simulation().addApplication(['data'])
  await fleet.transfer('move', MOVE)
  await fleet.transfer('onward', { claimName: 'data', machineName: 'm3' })
  fleet.delete(Machine, 'm2')
  await fleet.advance(7 * DAY_MS)
  assert.not(fleet.get(PersistentVolume, 'old-data'))
})

test('a revert of one claim includes the others of its group', async () => {
  const fleet = new Simulation().addApplication(CLAIMS)
  fleet.addGroup('t', CLAIMS, (backupName) => ({ backupName }))
  await fleet.run()
  await fleet.transfer('back', { claimName: 'data', revertTransferName: 't-data' })
  await fleet.advance(60_000)
  assert.equal([fleet.mountable('data'), fleet.mountable('wal')], ['old-data', 'old-wal'])
})

test('deleting a failed transfer does not reopen an earlier failure', async () => {
  const fleet = new Simulation().addApplication(['data'])
  const listOpen = () => fleet.list(VolumeTransfer).flatMap((one) => (isOpenFailure(one) ? one.metadata.name : []))
  fleet.progress = { error: 'full' }
  await fleet.transfer('older', MOVE)
  await fleet.advance(60_000)
  await fleet.transfer('newer', MOVE)
  await fleet.transfer('refused', { ...MOVE, machineName: 'unknown' })
  assert.equal(listOpen(), ['newer'])
  fleet.delete(VolumeTransfer, 'newer')
  await fleet.run()
  assert.equal(listOpen(), [])
})

test.run()
