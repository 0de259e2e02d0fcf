// deadline: 600 s
/** Taking backups in a fleet: sets of claims, verdicts, and dumps to a slow repository. */
import { createHash } from 'node:crypto'
import { readdirSync } from 'node:fs'
import { setTimeout as delay } from 'node:timers/promises'
import * as assert from 'uvu/assert'
import { BackupPolicy, BackupRepository, PersistentVolumeClaim, VolumeBackup } from '../../../crds/index.ts'
import { type StorageProxy, startStorageProxy } from '../../support/backups/storage-proxy.ts'
import { suiteOf } from '../../support/requirements.ts'
import { until } from '../../support/until.ts'
import { type BackupLab, DATA_REQUIREMENTS, SLOW, startBackupLab } from './lab.ts'

const test = suiteOf('taking backups', { needs: DATA_REQUIREMENTS })
/** At any instant, the log is ahead of the data by at most one line. */
const WRITER = 'trap exit TERM; while :; do echo >>/wal/lines; echo >>/data/lines; /usr/bin/sleep 0.02; done'
let fleet: BackupLab
let proxy: StorageProxy

const createPolicy = (name: string, spec: object) =>
  fleet.admin.create(BackupPolicy, { metadata: { name }, spec: { claims: { namespaces: [name] }, ...spec } })
const patchRepository = (spec: object) =>
  fleet.admin.patch(BackupRepository, 'default', { type: 'merge', body: { spec } })
const readFile = async (snapshotID: string | undefined, path: string) =>
  (await fleet.attempt(`volume restic dump --no-lock ${snapshotID} ${path}`)).stdout

function untilBackups(namespace: string, phase: string, count: number): Promise<VolumeBackup[]> {
  const check = async () => {
    const { items } = await fleet.admin.list(VolumeBackup, { namespace })
    const matching = items.filter(({ status }) => status?.phase === phase)
    assert.is(matching.length, count, JSON.stringify(items.map(({ status }) => status)))
    return matching
  }
  return until(check, { what: `${count} backups are ${phase}`, ...SLOW })
}

test.before(async () => {
  fleet = await startBackupLab(1)
  proxy = await startStorageProxy(fleet.storage)
  await patchRepository({ url: proxy.url })
})
test.after(async () => {
  proxy?.[Symbol.dispose]()
  await fleet?.[Symbol.asyncDispose]()
})

test('the schedule of one claim saves all claims of its pod at one instant, as does a backup without a pod', async () => {
  const namespace = 'sets'
  const app = await fleet.startApplication(namespace, ['data', 'wal'], WRITER)
  await app.inVolume('seq 600 | split -l 1 -a 3')
  const metadata = { labels: { backup: 'yes' }, annotations: { 'meta.helm.sh/release-name': 'shop' } }
  const claim = await fleet.admin.patch(PersistentVolumeClaim, 'data', { namespace, type: 'merge', body: { metadata } })
  await createPolicy(namespace, { claims: { selector: { matchLabels: metadata.labels } }, schedule: '0 0 29 2 *' })
  const [data, wal] = (await untilBackups(namespace, 'Completed', 2)).map(({ status }) => status)
  assert.equal([data?.setID, data?.setMembers, data?.warnings], [wal?.setID, ['data', 'wal'], undefined])
  assert.equal([data?.series, data?.claim?.annotations], [claim.metadata.uid, metadata.annotations])
  const written = (await readFile(data?.snapshotID, `${(await app.locate('data')).path}/lines`)).length
  const logged = (await readFile(wal?.snapshotID, `${(await app.locate('wal')).path}/lines`)).length
  assert.ok(written > 0 && [0, 1].includes(logged - written), `${written} lines of data, and ${logged} in the log`)

  await fleet.kubectl('scale', '-n', namespace, 'statefulset/app', '--replicas=0')
  await fleet.kubectl('delete', '-n', namespace, 'pod/app-0', '--ignore-not-found')
  await fleet.backUp('pvc/sets/wal')
  const all = await untilBackups(namespace, 'Completed', 4)
  assert.is(new Set(all.map(({ status }) => status?.setID)).size, 2)
})

test('a set fails as a whole, and deleting its objects does not promote the snapshot that it has saved', async () => {
  const namespace = 'verdicts'
  await fleet.startApplication(namespace, ['data', 'wal'])
  await patchRepository({ suspend: true })
  const good = await fleet.backUp('pvc/verdicts/data')
  await untilBackups(namespace, 'Completed', 2)
  // Each restic process starts by reading the keys. This stops the first one after the set's first snapshot.
  const countSnapshots = () => readdirSync(`${fleet.repositoryDirectory}/snapshots`).length
  const before = countSnapshots()
  proxy.traffic.isUnavailable = (path) => path.includes('/keys/') && countSnapshots() > before
  await fleet.attempt('volume backup pvc/verdicts/data')
  const [failed] = await untilBackups(namespace, 'Failed', 2)
  await fleet.kubectl('delete', '-n', namespace, 'volumebackups', '--all')
  proxy.traffic.isUnavailable = () => false
  await patchRepository({ suspend: false })

  assert.is(failed?.status?.rejectedSnapshotIDs?.length, 1)
  const [data, wal] = await untilBackups(namespace, 'Completed', 2)
  assert.equal([data?.status?.snapshotID, data?.status?.setID], [good, wal?.status?.setID])
})

test('a dump is complete if restic waits for the storage when the command exits, and fails if it is empty', async () => {
  const app = await fleet.startApplication('dumps')
  await createPolicy('dumps', { suspend: true, dump: { command: ['/usr/bin/cat', '/data/export'] } })
  await app.exec(': >/data/export')
  assert.match((await fleet.attempt('volume backup pvc/dumps/data')).stderr, 'the dump command printed nothing')
  // Docker drops unread output after 2 s, if the dump is slightly larger than its buffers.
  proxy.traffic.hold = (path) => (path.endsWith('/index/') ? delay(6_000) : undefined)
  try {
    for (const size of [1_700_000, 2_000_000]) {
      const expected = await app.exec(`seq 999999 | head -c ${size} | tee /data/export | sha256sum | cut -c 1-64`)
      const saved = await readFile(await fleet.backUp('pvc/dumps/data'), '/dump')
      assert.is(createHash('sha256').update(saved).digest('hex'), expected)
    }
  } finally {
    proxy.traffic.hold = () => undefined
  }
})

test.run()
