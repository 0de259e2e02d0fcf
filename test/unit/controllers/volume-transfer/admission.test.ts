import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { isTransitionAllowed, meetsCondition } from '../../../../api-server/auth/authorize.ts'
import {
  Machine,
  PersistentVolume,
  PersistentVolumeClaim,
  Pod,
  StatefulSet,
  Unit,
  VolumeBackup,
  VolumeTransfer,
} from '../../../../crds/index.ts'
import { DATA_REPLACED_AT, DIRECTORY_STATE, RESTORED_FROM, SUPERSEDED_BY } from '../../../../crds/keys/volumes.ts'
import { Simulation } from './simulation.ts'

const test = suite('admission of volume transfers')
const CLAIMS = ['data', 'wal']
const MOVE = { claimName: 'data', machineName: 'm2' }
const MOVE_ALONE = { ...MOVE, group: { name: 'g', claimNames: ['data'] } }
const RESTORE = { ...MOVE, backupName: 'data' }
const LOCAL = { spec: { csi: null, local: { path: '/mnt' } } }
const EPHEMERAL = { metadata: { ownerReferences: [{ kind: 'Pod', controller: true }] } }
const UNMOUNTED = {
  status: { conditions: [{ type: 'UnmountedImageVolume', status: 'True', message: 'add a volume' }] },
}
const OUTDATED = {
  metadata: { annotations: { [RESTORED_FROM]: '1@2026-01-01T00:00:00Z', [SUPERSEDED_BY]: 'pvc-1@m3' } },
}
const MISSING = { metadata: { annotations: { [DIRECTORY_STATE]: 'Missing' } } }

function scaleToZero(fleet: Simulation, spec: object = {}): void {
  fleet.put(StatefulSet, 'db', { spec: { replicas: 0, template: { spec } } })
  fleet.delete(Pod, 'db-0')
}

const REFUSALS: readonly (readonly [string, object, (fleet: Simulation) => unknown])[] = [
  ['does not exist', { claimName: 'other' }, () => {}],
  ['has no volume', MOVE, (fleet) => fleet.put(PersistentVolume, 'old-data', { spec: { claimRef: { uid: 'other' } } })],
  ['only a volume that Flotilla has provisioned', MOVE, (fleet) => fleet.put(PersistentVolume, 'old-data', LOCAL)],
  ['missing on m1; to use a backup', MOVE, (fleet) => fleet.put(PersistentVolume, 'old-data', MISSING)],
  ['would leave data behind: add a volume', MOVE, (fleet) => fleet.put(Pod, 'db-0', UNMOUNTED)],
  ['has newer data', MOVE, (fleet) => fleet.put(PersistentVolume, 'old-data', OUTDATED)],
  ['ephemeral', MOVE, (fleet) => fleet.put(PersistentVolumeClaim, 'data', EPHEMERAL)],
  ['flotilla volume restore pvc/data -n shop', MOVE, (fleet) => fleet.setReady('m1', false)],
  ['no other machine', { claimName: 'data' }, (fleet) => ['m2', 'm3'].map((name) => fleet.delete(Machine, name))],
  ['unsuitable for pod db-0', MOVE, (fleet) => fleet.put(Pod, 'db-0', { spec: { nodeSelector: { name: 'm1' } } })],
  ['unsuitable for pod db:', MOVE, (fleet) => scaleToZero(fleet, { nodeSelector: { name: 'm1' } })],
  ['its template sets nodeName m1', MOVE, (fleet) => scaleToZero(fleet, { nodeName: 'm1' })],
  ['first is in progress', MOVE, (fleet) => fleet.put(VolumeTransfer, 'first', { spec: MOVE })],
  ['pvc/wal, which would stay behind', MOVE_ALONE, (fleet) => scaleToZero(fleet.addApplication(CLAIMS))],
  ['transfer them together', RESTORE, (fleet) => fleet.addApplication(CLAIMS)],
  ['tied to its machine', MOVE, (fleet) => fleet.addApplication(CLAIMS).put(PersistentVolume, 'old-wal', LOCAL)],
  ['its group has no transfer of wal', { ...MOVE, group: { name: 'g', claimNames: CLAIMS } }, () => {}],
  ['no completed backup data in this namespace', RESTORE, (fleet) => fleet.delete(VolumeBackup, 'data')],
  ['a backup of the Unit', RESTORE, (fleet) => fleet.addBackup('data', 'Unit')],
  ['is a dump', RESTORE, (fleet) => fleet.put(VolumeBackup, 'data', { status: { method: 'Dump' } })],
  ['deleted namespace', RESTORE, (fleet) => fleet.put(VolumeBackup, 'data', { spec: { source: { namespace: 'x' } } })],
  ['volumetransfer/x does not exist', { claimName: 'data', revertTransferName: 'x' }, () => {}],
]

for (const [message, spec, prepare] of REFUSALS)
  test(`refuses: ${message}`, async () => {
    const fleet = new Simulation().addApplication(['data'])
    prepare(fleet)
    await fleet.transfer('t', spec)
    await fleet.advance(60_000)
    assert.is(fleet.status('t').phase, 'Failed')
    assert.match(fleet.status('t').message ?? '', message)
  })

test("separate moves of all of a pod's claims form a group", async () => {
  const fleet = new Simulation().addApplication(CLAIMS)
  for (const claimName of CLAIMS) await fleet.transfer(`move-${claimName}`, { claimName })
  assert.equal([fleet.locate('data'), fleet.locate('wal'), fleet.stoppedPods], ['m2', 'm2', ['db-0']])
})

test('a group reunites claims that are on different machines', async () => {
  const fleet = new Simulation().addApplication(CLAIMS)
  fleet.addClaim('wal', 'm3')
  fleet.addGroup('move', CLAIMS, () => ({ machineName: 'm3' }))
  await fleet.run()
  assert.equal([fleet.locate('data'), fleet.status('move-wal').message], ['m3', 'the data is already on m3'])
})

test('a restore stays on a ready machine even if that is cordoned', async () => {
  const fleet = new Simulation().addApplication(CLAIMS)
  fleet.put(Machine, 'm1', { spec: { unschedulable: true } })
  assert.is((await fleet.transfer('t', { claimName: 'data', backupName: 'data' })).machineName, 'm1')
})

test('separate restores from a lost machine land on one machine', async () => {
  const fleet = new Simulation().addApplication(CLAIMS)
  fleet.setReady('m1', false)
  await fleet.transfer('first', { ...RESTORE, machineName: 'm3' })
  assert.is((await fleet.transfer('second', { claimName: 'wal', backupName: 'wal' })).machineName, 'm3')
})

test('copies of one set land on one machine, and only the original name gets the annotations', async () => {
  const fleet = new Simulation()
  const annotations = { 'meta.helm.sh/release-name': 'db' }
  for (const name of CLAIMS) fleet.addBackup(name, 'PersistentVolumeClaim', { claim: { annotations } })
  await fleet.transfer('first', { ...RESTORE, machineName: 'm3' })
  await fleet.transfer('second', { claimName: 'copy', backupName: 'wal' })
  assert.is(fleet.locate('copy'), 'm3')
  const replaced = { [DATA_REPLACED_AT]: new Date(fleet.nowMs).toISOString() }
  assert.equal(fleet.get(PersistentVolumeClaim, 'data')?.metadata.annotations, { ...annotations, ...replaced })
  assert.equal(fleet.get(PersistentVolumeClaim, 'copy')?.metadata.annotations, replaced)
})

test("a Unit's dump is restored into a new claim, and its files into another Unit", async () => {
  const fleet = new Simulation()
  fleet.addBackup('dump', 'Unit', { method: 'Dump' })
  fleet.addBackup('files', 'Unit')
  fleet.put(Unit, 'db.service', { spec: { content: '[Service]\nStateDirectory=db', machineName: 'm1' } })
  assert.is((await fleet.transfer('first', { claimName: 'dump', backupName: 'dump' })).phase, 'Succeeded')
  assert.is((await fleet.transfer('second', { unitName: 'db.service', backupName: 'files' })).phase, 'Succeeded')
})

test('only the receiving machine has access, and it can change only the progress', () => {
  const identity = (name: string) => ({ user: `machine:${name}`, groups: ['flotilla:machines'] })
  const transfer = { status: { machineName: 'm2', sourceMachine: 'm1', phase: 'Copying' } }
  assert.equal(
    ['m1', 'm2'].map((name) => meetsCondition(identity(name), 'receives-transfer', transfer)),
    [false, true],
  )
  const mayWrite = (change: object) =>
    isTransitionAllowed(identity('m2'), 'receives-transfer', transfer, { status: { ...transfer.status, ...change } })
  assert.equal([{ progress: {} }, { sourceVolume: 'other' }, { pods: [] }].map(mayWrite), [true, false, false])
})

test.run()
