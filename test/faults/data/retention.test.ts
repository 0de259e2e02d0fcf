// deadline: 600 s
/** The catalog and retention, with real restic. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { BackupPolicy, Namespace, VolumeBackup } from '../../../crds/index.ts'
import { ACCEPT_EMPTY, IMPORTED_SNAPSHOT } from '../../../crds/keys/backups.ts'
import { suiteOf } from '../../support/requirements.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { type BackupControlPlane, eventually, startBackupControlPlane } from './repository.ts'

const test = suiteOf('backup retention', { needs: ['restic', 'rclone'] })
const LONG_AGO = new Date(0).toISOString()
const SOURCE = { kind: 'PersistentVolumeClaim', name: 'data' } as const
const DEFAULT = { namespace: 'default' }
const CLAIM = {
  apiVersion: 'v1',
  kind: 'PersistentVolumeClaim',
  metadata: { name: 'data', ...DEFAULT },
  spec: { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '1Gi' } } },
}

function apply(fleet: BackupControlPlane, object: object, command = 'apply') {
  const file = join(tempDir(), 'object.json')
  writeFileSync(file, JSON.stringify(object))
  return fleet.flotilla(`${command} -f ${file}`)
}

function keepOne(claims: object) {
  const { apiVersion, kind } = BackupPolicy
  return { apiVersion, kind, metadata: { name: 'short' }, spec: { claims, suspend: true, retention: { keepLast: 1 } } }
}

/** Runs retention once, as if the fleet had been tracking its volumes for days. */
async function runRetention(fleet: BackupControlPlane, { isDelayOver = false } = {}) {
  const sources = (await fleet.status()).retention?.sources?.map(({ previous, ...tracked }) => ({
    ...tracked,
    sinceTime: LONG_AGO,
    previous: previous && isDelayOver ? { ...previous, untilTime: LONG_AGO } : previous,
  }))
  await fleet.restart({ retention: { sources, lastAttemptTime: null } })
  await eventually('retention', async () => (await fleet.status()).retention?.lastAttemptTime)
}

test('a shorter retention warns, and waits for a day across restarts', async () => {
  await using fleet = await startBackupControlPlane()
  await apply(fleet, CLAIM)
  const old = await fleet.backUp('default')
  const newest = await fleet.backUp('default')
  await runRetention(fleet)
  const warning = `will delete 1 backup of pvc/default/data (${old.snapshotID} of`
  assert.match(await apply(fleet, keepOne({}), 'apply --dry-run'), warning)
  const labels = { keep: 'one' }
  assert.not.match(await apply(fleet, keepOne({ selector: { matchLabels: labels } })), 'will delete')
  assert.match(await apply(fleet, { ...CLAIM, metadata: { ...CLAIM.metadata, labels } }), warning)
  await runRetention(fleet)
  assert.ok(await fleet.hasSnapshot(old.snapshotID))
  assert.match(await fleet.flotilla('why backuprepository/default'), 'takes effect for pvc/default/data')
  await runRetention(fleet, { isDelayOver: true })
  assert.not.ok(await fleet.hasSnapshot(old.snapshotID))
  await eventually('one backup', async () => (await fleet.backups('default')).length === 1)
  assert.is((await fleet.backups('default'))[0]?.status?.snapshotID, newest.snapshotID)
})

test('an empty, recreated claim is reported until accepted, and keeps its earlier backup', async () => {
  await using fleet = await startBackupControlPlane()
  await apply(fleet, keepOne({}))
  await apply(fleet, CLAIM)
  const good = await fleet.backUp('default')
  await fleet.backUp('default', 'recreated', 0)
  await runRetention(fleet)
  assert.match(await fleet.flotilla('why pvc/data'), `--snapshot ${good.snapshotID}`)
  const [empty] = await fleet.backups('default')
  const body = { metadata: { annotations: { [ACCEPT_EMPTY]: 'true' } } }
  await fleet.client.patch(VolumeBackup, empty?.metadata.name ?? '', { ...DEFAULT, type: 'merge', body })
  await runRetention(fleet, { isDelayOver: true })
  assert.not.match(await fleet.flotilla('why pvc/data'), 'suddenly empty')
  assert.ok(await fleet.hasSnapshot(good.snapshotID))
})

test('confirmed backups follow their namespace, also in a read-only fleet', async () => {
  await using fleet = await startBackupControlPlane()
  const saved = await fleet.backUp('shop')
  await fleet.upload('shop', { series: 'first', set: 'unconfirmed' })
  await fleet.patchSpec({ readOnly: true, suspend: true })
  const untilListedIn = (namespace: string) =>
    eventually(`one backup, in ${namespace}`, async () => {
      const [only, other] = await fleet.backups('shop')
      if (other || only?.metadata.namespace !== namespace || !only.status) return undefined
      // A second controller derives these reasons later, and a new record has one more.
      return { ...only.status, keptBecause: undefined }
    })
  await fleet.client.create(Namespace, { metadata: { name: 'shop' } })
  const status = await untilListedIn('shop')
  assert.equal(status, { ...status, ...saved, series: 'first', setMembers: ['data'] })
  await fleet.client.delete(Namespace, 'shop')
  assert.equal(await untilListedIn('kube-system'), status)
  assert.match(await fleet.flotilla('volume list'), 'pvc/shop/data')
  await eventually('a new namespace', () => fleet.client.create(Namespace, { metadata: { name: 'shop' } }))
  await untilListedIn('shop')

  const metadata = { name: 'foreign', ...DEFAULT, annotations: { [IMPORTED_SNAPSHOT]: saved.snapshotID } }
  const foreign = fleet.client.create(VolumeBackup, { metadata, spec: { source: { ...SOURCE, namespace: 'shop' } } })
  assert.match(await foreign.then(String, String), 'set only by the controller')
})

test('a rejection by release 0.3.0 outlives its object on append-only storage', async () => {
  await using fleet = await startBackupControlPlane(['--append-only'])
  const { client } = fleet
  const good = await fleet.upload('default')
  const bad = await fleet.upload('default')
  await client.create(VolumeBackup, { metadata: { name: 'failed', ...DEFAULT }, spec: { source: SOURCE } })
  const body = { status: { phase: 'Failed', rejectedSnapshotIDs: [bad] } }
  await client.patch(VolumeBackup, 'failed', { ...DEFAULT, type: 'merge', subresource: 'status', body })
  await fleet.restart()
  await eventually(
    'the verdict',
    async () => !(await client.get(VolumeBackup, 'failed', DEFAULT)).status?.rejectedSnapshotIDs,
  )
  await client.delete(VolumeBackup, 'failed', DEFAULT)
  await runRetention(fleet)
  assert.match((await fleet.status()).retention?.error ?? '', 'append-only')
  assert.ok(await fleet.hasSnapshot(bad))
  assert.equal(
    (await fleet.backups('default')).map(({ status }) => status?.snapshotID),
    [good],
  )
  await eventually('the size', async () => (await fleet.backups('default'))[0]?.status?.totalBytes === 1_000)
})

test.run()
