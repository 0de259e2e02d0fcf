/** A claim was moved after its last backup, and its new machine has died. The test writes the statuses. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { directoryFor } from '../../../controllers/persistent-volumes/plan.ts'
import {
  BackupRepository,
  DataCopy,
  Machine,
  PersistentVolume,
  PersistentVolumeClaim,
  VolumeBackup,
  VolumeTransfer,
} from '../../../crds/index.ts'
import { REPLACED_BY } from '../../../crds/keys/volumes.ts'
import type { Kind } from '../../../crds/kind/kind.ts'
import { type ControlPlane, startControlPlane } from '../../support/api/control-plane.ts'
import { runCommand, startCommand } from '../../support/clients/cli.ts'
import { until } from '../../support/until.ts'

const test = suite('a kept copy that is newer than the backup')
const BACKED_UP = '2026-01-01T00:00:00Z'
const MOVED = '2026-01-01T01:00:00Z'
const COPY = 'is newer than the backup'
const REVERT = 'volume revert pvc/default/data --copy alive'
const SUCCEEDED = { phase: 'Succeeded', hasReplacedData: true }
const IN_DEFAULT = { namespace: 'default' }
let fleet: ControlPlane

const flotilla = (command: string) => runCommand(command.split(' '), fleet)
const listTransfers = async () => (await fleet.admin.list(VolumeTransfer, IN_DEFAULT)).items

async function setStatus(kind: Kind, name: string, status: object): Promise<void> {
  const scope = kind.scope === 'Namespaced' ? IN_DEFAULT : {}
  await fleet.admin.patch(kind, name, { ...scope, type: 'merge', subresource: 'status', body: { status } })
}

async function recordCopy(name: string, machineName: string, status: object): Promise<void> {
  const owner = { kind: 'PersistentVolumeClaim', name: 'data', ...IN_DEFAULT } as const
  await fleet.admin.create(DataCopy, { metadata: { name }, spec: { owner, machineName, volumeName: name } }, IN_DEFAULT)
  await setStatus(DataCopy, name, { state: 'Present', lineage: { id: 'first', operation: 'Creation' }, ...status })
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
  const moved = { reason: 'Moved', replacedBy: 'move', lastUsedTime: MOVED, message: 'it is the source of a move' }
  await recordCopy('alive', 'alive', { role: 'Kept', generation: 1, ...moved })
  await recordCopy('dead', 'dead', { role: 'Current', generation: 2, state: 'Unreachable' })
})
test.after.each(() => fleet?.[Symbol.asyncDispose]())

async function assertNamesCopy(command: string): Promise<{ code: number | null; output: string }> {
  const { code, stdout, stderr } = await flotilla(command)
  const output = (stdout + stderr).replace(/\s+/g, ' ')
  for (const expected of [COPY, BACKED_UP, `flotilla ${REVERT}`])
    assert.ok(output.includes(expected), `${command}: ${output}`)
  return { code, output }
}

test('every command that leads to a restore names it, and --all does not restore the backup', async () => {
  await assertNamesCopy('why pvc/data')
  assert.match((await assertNamesCopy('machine remove dead --force')).output, 'default/data; its backup of')
  await setStatus(DataCopy, 'dead', { state: 'MachineRemoved' })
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
  const replaced = { role: 'Kept', reason: 'Replaced', message: 'other data has replaced it' }
  await setStatus(DataCopy, 'dead', { ...replaced, state: 'MachineRemoved', replacedBy: 'restore' })
  await recordCopy('restored', 'alive', { role: 'Current', generation: 3 })
  assert.match((await assertNamesCopy('volume revert pvc/data')).output, 'was on dead, which has been removed')
  assert.match((await flotilla('volume revert pvc/data --transfer other')).stderr, 'volumetransfer/other keeps no data')
  assert.is((await listTransfers()).length, 2)

  const command = startCommand('volume revert pvc/data --transfer move'.split(' '), fleet)
  const findRevert = async () => (await listTransfers()).find(({ spec }) => spec.copyName)
  const revert = await until(findRevert, { what: 'the revert' })
  const origin = { operation: 'Revert', time: MOVED, transferName: revert.metadata.name }
  await setStatus(DataCopy, 'alive', { role: 'Current', generation: 4, origin })
  await setStatus(DataCopy, 'restored', { ...replaced, state: 'Missing', replacedBy: origin.transferName })
  await setStatus(VolumeTransfer, revert.metadata.name, { ...SUCCEEDED, machineName: 'alive' })
  const { code, stderr } = await command.ended
  assert.equal([code, revert.spec.copyName], [0, 'alive'])
  assert.match(stderr, 'to delete the replaced data')
  assert.not.match(stderr, 'to switch back')
})

test('revert does not choose between the newest copy and one that was left behind', async () => {
  await setStatus(DataCopy, 'alive', { reason: 'LeftBehind', replacedBy: null })
  await setStatus(DataCopy, 'dead', { role: 'Kept', reason: 'Replaced', state: 'Present' })
  await recordCopy('restored', 'alive', { role: 'Current', generation: 3 })
  const command = startCommand(['volume', 'revert', 'pvc/data'], fleet)
  // A requested revert would never finish, because no controller runs.
  const hasDecided = async () => command.stderr().includes('error') || (await listTransfers()).length > 1
  await until(hasDecided, { what: 'a refusal or a revert' })
  const { code, stderr } = await command.interrupt()
  assert.is((await listTransfers()).length, 1, 'no revert is requested')
  assert.is(code, 1)
  assert.match(stderr, /several kept copies.*--copy dead.*--copy alive/s)
})

test('list shows each copy and why it is kept', async () => {
  for (const command of ['volume list', 'volume list pvc/data'])
    assert.match((await flotilla(command)).stdout, /^alive .* Kept +Present +it is the source of a move$/m)
  const [{ status, copies }] = JSON.parse((await flotilla('volume list -o json')).stdout)
  assert.equal([status, copies[0].role, copies[1].reason], ['Unreachable', 'Current', 'Moved'])
})

/** Runs the command, and plays the controller's part once the deletion is requested. */
async function discard(options: string[], respond: () => Promise<unknown>) {
  const command = startCommand(['volume', 'discard', 'pvc/data', ...options], fleet)
  await until(async () => (await fleet.admin.get(DataCopy, 'alive', IN_DEFAULT)).spec.discard, { what: 'the request' })
  await respond()
  return await command.ended
}

test('discard reports a refusal by admission or by the controller, with the command that overrides it', async () => {
  const immediate = await flotilla('volume discard pvc/data')
  await setStatus(DataCopy, 'dead', { state: 'Present' })
  const later = await discard([], async () => {
    await setStatus(DataCopy, 'dead', { state: 'Missing' })
    await fleet.admin.patch(DataCopy, 'alive', { ...IN_DEFAULT, type: 'merge', body: { spec: { discard: null } } })
  })
  for (const { code, stdout, stderr } of [immediate, later]) {
    assert.equal([code, stdout], [1, ''])
    assert.match(stderr, /may be the only copy.*\n.*flotilla volume discard pvc\/default\/data --copy alive/)
  }
  assert.match((await flotilla('volume discard pvc/data --copy dead')).stderr, 'it is the current copy')
})

test('discard checks all names first, and does not report data as deleted while it exists', async () => {
  assert.match((await flotilla('volume discard pvc/data --copy alive --copy typo')).stderr, 'has no copy "typo"')
  assert.is((await fleet.admin.get(DataCopy, 'alive', IN_DEFAULT)).spec.discard, undefined)
  const slow = await flotilla('volume discard pvc/data --copy alive --timeout 1s')
  assert.equal([slow.code, slow.stdout], [1, ''])
  const down = await discard([], () => setStatus(DataCopy, 'alive', { role: 'Discarded', state: 'Unreachable' }))
  assert.match(down.stdout, 'deletes it when it returns')
})

test('accept resolves a rollback, but no other problem', async () => {
  assert.is((await flotilla('volume accept pvc/data')).code, 1)
  await setStatus(DataCopy, 'dead', { state: 'Present', report: { rollback: { detectionTime: MOVED } } })
  assert.match((await flotilla('volume accept pvc/data')).stdout, 'accepted')
  assert.match((await flotilla('volume accept pvc/data')).stdout, 'unchanged')
})

test.run()
