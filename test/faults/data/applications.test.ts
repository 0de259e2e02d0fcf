// deadline: 300 s
/** A request for one claim transfers the whole application. */
import * as assert from 'uvu/assert'
import { VolumeBackup, VolumeTransfer } from '../../../crds/index.ts'
import { suiteOf } from '../../support/requirements.ts'
import { type BackupLab, DATA_REQUIREMENTS, otherMachine, startBackupLab } from './lab.ts'

const test = suiteOf('transfers of whole applications', { needs: DATA_REQUIREMENTS })
const READ = 'cat /data/state /wal/state 2>/dev/null | xargs'
const write = (text: string): string => `echo ${text} | tee /data/state >/wal/state`
let fleet: BackupLab

test.before(async () => {
  fleet = await startBackupLab()
})
test.after(async () => fleet?.[Symbol.asyncDispose]())

test('one VolumeTransfer restores the whole set, which is reverted without the transfers', async () => {
  const inNamespace = { namespace: 'set' }
  const app = await fleet.startApplication('set', ['data', 'wal'])
  await app.exec(write('old'))
  await fleet.backUp('pvc/set/data')
  await app.exec(write('new'))
  const { items: backups } = await fleet.admin.list(VolumeBackup, inNamespace)
  const backupName = backups.find(({ spec }) => spec.source.name === 'data')?.metadata.name
  await fleet.admin.create(
    VolumeTransfer,
    { metadata: { name: 'restore' }, spec: { claimName: 'data', backupName } },
    inNamespace,
  )
  await fleet.kubectl('wait', '-n', 'set', 'volumetransfer/restore', '--for=condition=Available', '--timeout=2m')
  assert.is(await app.exec(READ), 'old old')

  await fleet.kubectl('delete', '-n', 'set', 'volumetransfers', '--all')
  await fleet.run('volume revert pvc/set/wal')
  assert.is(await app.exec(READ), 'new new')
})

test('a move includes the other claim, and a restore warns of both kept sources', async () => {
  const app = await fleet.startApplication('moved', ['data', 'wal'])
  await app.exec(write('old'))
  await fleet.backUp('pvc/moved/data')
  await app.exec(write('new'))
  assert.match(await fleet.run('volume move pvc/moved/wal --to', otherMachine(app.machine)), 'pvc/moved/data moved')
  assert.is(await app.exec(READ), 'new new')
  const output = await fleet.run('volume restore pvc/moved/data')
  for (const claim of ['data', 'wal'])
    assert.match(output, `that copy: flotilla volume revert pvc/moved/${claim} --copy`)
  assert.is(await app.exec(READ), 'old old')
})

test('a reset empties only the claims that it names, and can be reverted', async () => {
  const app = await fleet.startApplication('reset', ['data', 'wal'])
  await app.exec(write('rows'))
  assert.match((await fleet.attempt('volume reset pvc/reset/wal')).stderr, 'also use pvc/data, which has data')
  await fleet.run('volume reset pvc/reset/data pvc/reset/wal')
  assert.equal([await app.exec(READ), await app.exec('stat -c %a /data')], ['', '777'])
  assert.not.match((await fleet.attempt('status')).stdout, 'which has data')
  await fleet.run('volume revert pvc/reset/data')
  await fleet.run('volume reset pvc/reset/wal --only')
  assert.is(await app.exec(READ), 'rows')
})

test('a revert recreates the claims that were deleted in use', async () => {
  const app = await fleet.startApplication('deleted', ['data', 'wal'])
  await app.exec(write('rows'))
  await fleet.kubectl('delete', '-n', 'deleted', 'pvc', '--all', '--wait=false')
  await fleet.kubectl('delete', '-n', 'deleted', 'pod/app-0')
  await fleet.kubectl('wait', '-n', 'deleted', 'datacopies', '--all', '--for=jsonpath={.status.reason}=DeletedInUse')
  await fleet.run('volume revert pvc/deleted/data')
  assert.is(await app.exec(READ), 'rows rows')
})

test.run()
