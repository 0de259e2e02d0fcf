/** A claim was moved after its last backup, and its new machine has died. The test writes the statuses. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { directoryFor } from '../../../controllers/persistent-volumes/plan.ts'
import {
  BackupRepository,
  Machine,
  PersistentVolume,
  PersistentVolumeClaim,
  VolumeBackup,
  VolumeTransfer,
} from '../../../crds/index.ts'
import type { Kind } from '../../../crds/kind/kind.ts'
import { REPLACED_BY } from '../../../crds/machine/volume-directories.ts'
import { runCommand, startCommand } from '../../support/cli.ts'
import { type ControlPlane, startControlPlane } from '../../support/control-plane.ts'
import { until } from '../../support/until.ts'

const test = suite('a kept copy that is newer than the backup')
const BACKED_UP = '2026-01-01T00:00:00Z'
const MOVED = '2026-01-01T01:00:00Z'
const COPY = `alive keeps a copy from the move at ${MOVED}, which is newer than the backup of ${BACKED_UP}`
const REVERT = 'volume revert pvc/default/data --transfer move'
const SUCCEEDED = { phase: 'Succeeded', hasReplacedData: true }
const IN_DEFAULT = { namespace: 'default' }
let fleet: ControlPlane

const flotilla = (command: string) => runCommand(command.split(' '), fleet)
const listTransfers = async () => (await fleet.admin.list(VolumeTransfer, IN_DEFAULT)).items

async function setStatus(kind: Kind, name: string, status: object): Promise<void> {
  const scope = kind.scope === 'Namespaced' ? IN_DEFAULT : {}
  await fleet.admin.patch(kind, name, { ...scope, type: 'merge', subresource: 'status', body: { status } })
}

test.before.each(async () => {
  fleet = await startControlPlane({ controllers: false })
  const { admin } = fleet
  const spec = {
    accessModes: ['ReadWriteOnce' as const],
    resources: { requests: { storage: '1Mi' } },
    volumeName: 'dead',
  }
  const claim = await admin.create(PersistentVolumeClaim, { metadata: { name: 'data' }, spec }, IN_DEFAULT)
  await setStatus(PersistentVolumeClaim, 'data', { phase: 'Bound' })
  for (const name of ['alive', 'dead']) {
    await admin.create(Machine, { metadata: { name } })
    const status = name === 'alive' ? 'True' : 'Unknown'
    const ready = { type: 'Ready', status, reason: 'Test', message: 'test', lastTransitionTime: MOVED }
    await setStatus(Machine, name, { conditions: [ready] })
    await admin.create(
      PersistentVolume,
      directoryFor(claim, { name, machine: name, state: 'Created', reclaimPolicy: 'Retain' }),
    )
  }
  await admin.patch(PersistentVolume, 'alive', {
    type: 'merge',
    body: { metadata: { annotations: { [REPLACED_BY]: 'dead' } } },
  })
  await setStatus(PersistentVolume, 'alive', { phase: 'Released' })
  await admin.create(BackupRepository, { metadata: { name: 'default' }, spec: { url: 'rest:http://127.0.0.1:1/' } })
  const source = { kind: 'PersistentVolumeClaim', name: 'data' } as const
  await admin.create(VolumeBackup, { metadata: { name: 'nightly' }, spec: { source } }, IN_DEFAULT)
  await setStatus(VolumeBackup, 'nightly', {
    phase: 'Completed',
    snapshotID: 'a'.repeat(64),
    snapshotTime: BACKED_UP,
    machineName: 'alive',
  })
  await admin.create(VolumeTransfer, { metadata: { name: 'move' }, spec: { claimName: 'data' } }, IN_DEFAULT)
  await setStatus(VolumeTransfer, 'move', {
    ...SUCCEEDED,
    phaseTime: MOVED,
    machineName: 'dead',
    sourceMachine: 'alive',
    sourceVolume: 'alive',
  })
})
test.after.each(() => fleet?.[Symbol.asyncDispose]())

async function assertNamesCopy(command: string): Promise<{ code: number | null; output: string }> {
  const { code, stdout, stderr } = await flotilla(command)
  const output = (stdout + stderr).replace(/\s+/g, ' ')
  for (const expected of [COPY, `flotilla ${REVERT}`]) assert.ok(output.includes(expected), `${command}: ${output}`)
  return { code, output }
}

test('every command that leads to a restore names it, and --all does not restore the backup', async () => {
  await assertNamesCopy('why pvc/data')
  assert.match((await assertNamesCopy('machine remove dead --force')).output, 'stores the only current copy')
  for (const command of ['why pvc/data', 'volume restore pvc/data --dry-run']) await assertNamesCopy(command)
  await setStatus(PersistentVolume, 'dead', { phase: 'Bound', reason: 'MachineRemoved' })
  for (const command of ['volume list', 'volume list pvc/data']) await assertNamesCopy(command)
  for (const command of ['volume restore --all --dry-run', 'volume restore --all'])
    assert.is((await assertNamesCopy(command)).code, 1)
  assert.is((await listTransfers()).length, 1)
})

test('after a restore, revert refuses the removed machine, and its advice reverts the move', async () => {
  await fleet.admin.delete(Machine, 'dead')
  const restore = { metadata: { name: 'restore' }, spec: { claimName: 'data', backupName: 'nightly' } }
  await fleet.admin.create(VolumeTransfer, restore, IN_DEFAULT)
  await setStatus(VolumeTransfer, 'restore', {
    ...SUCCEEDED,
    phaseTime: '2026-01-01T02:00:00Z',
    machineName: 'alive',
    sourceVolume: 'dead',
  })
  assert.match((await assertNamesCopy('volume revert pvc/data')).output, 'was on dead, which has been removed')
  assert.match((await flotilla('volume revert pvc/data --transfer other')).stderr, 'volumetransfer/other keeps no data')
  assert.is((await listTransfers()).length, 2)

  const command = startCommand(REVERT.split(' '), fleet)
  const findRevert = async () => (await listTransfers()).find(({ spec }) => spec.revertTransferName)
  const revert = await until(findRevert, { what: 'the revert' })
  await setStatus(VolumeTransfer, revert.metadata.name, { ...SUCCEEDED, machineName: 'alive', sourceVolume: 'dead' })
  const { code, stderr } = await command.ended
  assert.equal([code, revert.spec.revertTransferName], [0, 'move'])
  assert.match(stderr, 'to delete the replaced data')
  assert.not.match(stderr, 'to switch back')
})

test.run()
