// deadline: 400 s
/** What an operator sees, and can do, when a disk is absent or has been rolled back. */
import * as assert from 'uvu/assert'
import { PersistentVolume, Unit } from '../../../crds/index.ts'
import { suiteOf } from '../../support/requirements.ts'
import { until } from '../../support/until.ts'
import { type BackupLab, DATA_REQUIREMENTS, SLOW, startBackupLab } from './lab.ts'

const test = suiteOf('disks of applications', { needs: DATA_REQUIREMENTS })
const COUNTERS = '/var/lib/flotilla/agent/copy-counters'
let fleet: BackupLab

test.before(async () => {
  fleet = await startBackupLab(1)
})
test.after(() => fleet?.[Symbol.asyncDispose]())

function untilOutput(command: string, expected: RegExp): Promise<unknown> {
  const matches = async (): Promise<boolean> => {
    const { stdout } = await fleet.attempt(command)
    if (expected.test(stdout.replace(/\s+/g, ' '))) return true
    throw new Error(stdout)
  }
  return until(matches, { what: `${command} prints ${expected}`, ...SLOW })
}

test('a local volume without its disk is reported and not backed up, and its pod starts with the disk', async () => {
  await fleet.on('m1', 'mkdir /var/disk /var/db; mount -t tmpfs disk /var/disk; mount --bind /var/disk /var/db')
  const matchFields = [{ key: 'metadata.name', operator: 'In' as const, values: ['m1'] }]
  const spec = {
    local: { path: '/var/db' },
    storageClassName: 'local-path',
    claimRef: { namespace: 'absent', name: 'data' },
    capacity: { storage: '1Gi' },
    accessModes: ['ReadWriteOnce'],
    nodeAffinity: { required: { nodeSelectorTerms: [{ matchFields }] } },
  }
  await fleet.admin.create(PersistentVolume, { metadata: { name: 'disk' }, spec })
  const app = await fleet.startApplication('absent')
  await app.exec('echo precious >/data/file')
  await fleet.backUp('pvc/absent/data')

  await fleet.on('m1', 'umount /var/db')
  await fleet.kubectl('delete', 'pod', '-n', 'absent', 'app-0')
  await untilOutput('status', /the disk at \/var\/db is not mounted/)
  assert.is.not((await fleet.attempt('volume backup pvc/absent/data')).code, 0)
  assert.is(await fleet.on('m1', 'ls -A /var/db'), '')
  await fleet.on('m1', 'mount --bind /var/disk /var/db')
  assert.is(await app.exec('ls -A /data; cat /data/file'), 'file\nprecious')
})

test('a recreated directory is not used until the claim is reset', async () => {
  const app = await fleet.startApplication('recreated')
  const { path } = await app.locate('data')
  await fleet.on('m1', `rm -r ${path}; mkdir -m 777 ${path}`)
  await fleet.kubectl('delete', 'pod', '-n', 'recreated', 'app-0')
  await untilOutput('why pvc/recreated/data', /flotilla volume reset/)
  await fleet.run('volume reset pvc/recreated/data')
  assert.is(await app.exec('ls -A /data'), '')
})

test('a rollback to before a backup is reported for a claim and a Unit, until it is accepted', async () => {
  const app = await fleet.startApplication('snapshot')
  await app.exec('echo 1 >/data/file')
  const content = '[Service]\nStateDirectory=db\nExecStart=/bin/sh -c "echo 1 >/var/lib/db/file; exec sleep 10000"\n'
  await fleet.admin.create(Unit, { metadata: { name: 'db.service' }, spec: { content, failover: 'none' } })
  await untilOutput('get datacopies -n kube-system', /Current Present/)
  const owners = ['pvc/snapshot/data', 'unit/db.service']
  await fleet.on('m1', `cp -a ${COUNTERS} /var/snapshot`)
  for (const owner of owners) await fleet.backUp(owner)
  await fleet.on('m1', `cp -a /var/snapshot/. ${COUNTERS}`)
  for (const owner of owners) {
    await untilOutput(`why ${owner}`, /flotilla volume accept/)
    await fleet.run(`volume accept ${owner}`)
    assert.not.match((await fleet.attempt(`why ${owner}`)).stdout, 'volume accept')
  }
})

test.run()
