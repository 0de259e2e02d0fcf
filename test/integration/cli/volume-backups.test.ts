// deadline: 180 s
/** Backups of a claim with real restic, from `backups enable` to the restore of the server. No workload runs. */
import { execFileSync } from 'node:child_process'
import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { machineIdentity } from '../../../bin/up/machines.ts'
import { completedBackups, sourceFor } from '../../../crds/backup/volume-backup.ts'
import {
  BackupPolicy,
  BackupRepository,
  Event,
  Namespace,
  PersistentVolume,
  PersistentVolumeClaim,
  VolumeBackup,
} from '../../../crds/index.ts'
import { IMPORTED_SNAPSHOT } from '../../../crds/keys/backups.ts'
import { connect } from '../../../lib/client/client.ts'
import { loadRepository } from '../../../lib/domain/restic/repository.ts'
import { restoreSnapshot } from '../../../lib/domain/restic/restore.ts'
import { restic } from '../../../lib/domain/restic/run.ts'
import { type ControlPlane, startControlPlane } from '../../support/api/control-plane.ts'
import { type Storage, startRestServer } from '../../support/backups/backup-repository.ts'
import { startStorageProxy } from '../../support/backups/storage-proxy.ts'
import { runCommand } from '../../support/clients/cli.ts'
import { suiteOf } from '../../support/requirements.ts'
import { scenario } from '../../support/scenario.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'

const test = suiteOf('volume backups', { needs: ['restic', 'rclone'] })
const step = scenario(test)
const SHOP = { namespace: 'shop' }
const SOURCE = sourceFor({ ...SHOP, name: 'data' })
const SLOW = { timeoutMs: 60_000 }
const { signal } = new AbortController()
let fleet: ControlPlane
let storage: Storage
let directory: string
let key: string
let repositoryDirectory: string

const flotilla = (line: string, env = {}) => runCommand(line.split(' '), { kubeconfig: fleet.kubeconfig, env })
const completed = async () => completedBackups((await fleet.admin.list(VolumeBackup, SHOP)).items, SOURCE)
const sh = (script: string, cwd: string) => execFileSync('bash', ['-ec', script], { cwd, encoding: 'utf8' })
const describeTree = (top: string) => sh(`find . -printf '%p %y %m %U %n %l\\n' | sort; cat file`, top)
const failureOf = (work: Promise<unknown>) => work.then(() => 'no error', String)

async function warningsOfNewBackup(annotations = {}): Promise<string> {
  const { apiVersion, kind } = VolumeBackup
  const spec = { source: { kind: SOURCE.kind, name: SOURCE.name } }
  const stdin = JSON.stringify({ apiVersion, kind, metadata: { name: 'manual', ...SHOP, annotations }, spec })
  const { code, stderr } = await runCommand(['apply', '--dry-run', '-f', '-'], { kubeconfig: fleet.kubeconfig, stdin })
  assert.is(code, 0, stderr)
  return stderr
}

test.before(async () => {
  fleet = await startControlPlane()
  directory = tempDir()
  repositoryDirectory = tempDir()
  storage = await startRestServer('127.0.0.1', repositoryDirectory)
  await fleet.startMachine('m1')
  sh(`echo one >file; ln file hard; ln -s /etc outside; mkfifo pipe; echo >$'new\\nline'; chmod 2750 .`, directory)
  const common = { storageClassName: '', accessModes: ['ReadWriteOnce' as const] }
  const size = { storage: '1Gi' }
  await fleet.admin.create(Namespace, { metadata: { name: 'shop' } })
  const matchExpressions = [{ key: 'kubernetes.io/hostname', operator: 'In', values: ['m1'] }]
  const nodeAffinity = { required: { nodeSelectorTerms: [{ matchExpressions }] } }
  const spec = { ...common, capacity: size, hostPath: { path: directory }, nodeAffinity }
  await fleet.admin.create(PersistentVolume, { metadata: { name: 'data' }, spec } as never)
  const claim = { ...common, volumeName: 'data', resources: { requests: size } }
  await fleet.admin.create(PersistentVolumeClaim, { metadata: { name: 'data', ...SHOP }, spec: claim } as never)
})
test.after(async () => {
  await fleet?.[Symbol.asyncDispose]()
  await storage?.[Symbol.asyncDispose]()
})

step('status notes a volume without a backup, and a backup names the command that enables them', async () => {
  const notes = async () => /data: has no backup; run "flotilla backups enable"/.test((await flotilla('status')).stdout)
  await until(notes, { what: 'the notice', ...SLOW })
  assert.match((await flotilla('volume backup pvc/data -n shop')).stderr, 'backups are not enabled')
  assert.equal((await fleet.admin.list(VolumeBackup)).items, [])
})

step('the API warns of a new backup without a repository, but not of an imported one', async () => {
  assert.match(await warningsOfNewBackup(), 'this backup will fail: backups are not enabled')
  assert.not.match(await warningsOfNewBackup({ [IMPORTED_SNAPSHOT]: '0123abcd' }), 'will fail')
})

step('bad settings are refused and not stored', async () => {
  const enable = async (url: string, env = {}) => (await flotilla(`backups enable --repository ${url}`, env)).stderr
  assert.match(await enable('/srv/backups'), 'must be s3:')
  assert.match(await enable('s3:http://127.0.0.1:1/bucket'), 'S3 needs credentials')
  assert.not.match(await enable('rest:http://me:hunter2@127.0.0.1:1/'), 'hunter2')
  const denied = await enable(storage.url, { ...storage.env, RESTIC_REST_PASSWORD: 'wrong-password' })
  assert.match(denied, 'rejected the credentials')
  assert.not.match(denied, 'wrong-password')
  assert.equal((await fleet.admin.list(BackupRepository)).items, [])
})

step('"backups enable" prints the key, and the default policy takes the first backup', async () => {
  const { stdout, stderr, code } = await flotilla(`backups enable ${storage.flags.join(' ')}`)
  assert.is(code, 0, stderr)
  key = stdout.trim().split('\n').at(-1) ?? ''
  const [first] = await until(async () => (await completed()).length > 0 && completed(), { what: 'a backup', ...SLOW })
  assert.equal([first?.status?.method, first?.status?.claim?.storage], ['Freeze', '1Gi'])
  assert.match((await flotilla('volume list')).stdout, /pvc\/shop\/data +Bound .* 1 +\w+ ago/)
  assert.match((await flotilla('why pvc/shop/data')).stdout, 'was last backed up')
  assert.not.match(await warningsOfNewBackup(), 'will fail')
})

step('a restore has the same files, modes and links, and only for its own source', async () => {
  writeFileSync(join(directory, 'file'), 'two\n')
  const { stdout, stderr } = await flotilla('volume backup pvc/data -n shop -o json')
  assert.ok(stdout, stderr)
  const repository = await loadRepository(fleet.admin, signal)
  const options = { snapshotID: JSON.parse(stdout).status.snapshotID, staging: join(tempDir(), 'staging'), signal }
  const [entry] = await restoreSnapshot(repository, { ...options, source: SOURCE })
  assert.is(describeTree(entry?.restored ?? ''), describeTree(directory))
  const foreign = restoreSnapshot(repository, { ...options, source: { ...SOURCE, namespace: 'other' } })
  assert.match(await failureOf(foreign), 'has no snapshot')
})

step('a machine without a running backup can read neither the credentials nor change a result', async () => {
  const kubeconfigPath = join(tempDir(), 'kubeconfig')
  writeFileSync(kubeconfigPath, (await machineIdentity(fleet, 'm1', fleet.url, '127.0.0.1')).kubeconfig)
  const machine = connect({ kubeconfigPath })
  const patch = { ...SHOP, type: 'merge', subresource: 'status', body: { status: { snapshotID: '0' } } } as const
  const errors = [
    await failureOf(loadRepository(machine, signal)),
    await failureOf(machine.patch(VolumeBackup, (await completed())[0]?.metadata.name ?? '', patch)),
  ]
  await machine.close()
  for (const error of errors) assert.match(error, /forbidden/i)
  const events = JSON.stringify(await fleet.admin.list(Event))
  for (const secret of [key, storage.env.RESTIC_REST_PASSWORD ?? '']) assert.not.ok(events.includes(secret))
})

step('a shorter retention deletes the older backup when its delay is over', async () => {
  const [newest] = await completed()
  const retention = { keepLast: 1, keepDaily: null, keepWeekly: null, keepMonthly: null }
  await fleet.admin.patch(BackupPolicy, 'default', { type: 'merge', body: { spec: { retention } } })
  const readDelayed = async () => {
    const sources = (await fleet.admin.get(BackupRepository, 'default')).status?.retention?.sources
    return sources?.some(({ source, requested }) => source === 'pvc/shop/data' && requested.keepLast === 1) && sources
  }
  const delayed = await until(readDelayed, { what: 'the delayed retention', ...SLOW })
  assert.is((await completed()).length, 2)
  const sources = delayed.map(({ source, requested }) => ({ source, requested, sinceTime: new Date(0).toISOString() }))
  const body = { status: { retention: { sources } } }
  await fleet.admin.patch(BackupRepository, 'default', { type: 'merge', subresource: 'status', body })
  await until(async () => (await completed()).length === 1, { what: 'one backup', ...SLOW })
  assert.is((await completed())[0]?.status?.snapshotID, newest?.status?.snapshotID)
  const hasReason = async () => (await completed())[0]?.status?.keptBecause?.join() === 'keepLast'
  await until(hasReason, { what: 'the reason for the remaining backup', ...SLOW })
})

step('a missing directory fails the backup, and status reports it', async () => {
  sh(`mv "$PWD" "$PWD.away"`, directory)
  const { stderr } = await flotilla('volume backup pvc/data -n shop')
  sh(`mv "$PWD" ${directory}`, `${directory}.away`)
  assert.match(stderr, `${directory} does not exist on m1`)
  const { stdout } = await flotilla('status')
  assert.match(stdout, /shop\/data: the backup failed: .* does not exist/, stdout)
})

step('the backups of a deleted namespace return with it', async () => {
  const [before] = await completed()
  await fleet.admin.delete(Namespace, 'shop')
  await until(() => fleet.admin.create(Namespace, { metadata: { name: 'shop' } }), {
    what: 'a new namespace',
    ...SLOW,
  })
  const after = await until(async () => (await completed())[0], { what: 'the import', ...SLOW })
  assert.equal([after.status?.snapshotID, after.status?.claim], [before?.status?.snapshotID, before?.status?.claim])
  assert.is(before?.status?.copy?.name, 'data')
  assert.equal(after.status?.copy, before?.status?.copy)
  assert.match((await flotilla('volume list -n shop')).stdout, /pvc\/shop\/data +Deleted/)
})

step('the server is restored from the repository with the key, and with no other', async () => {
  const dataDir = tempDir()
  const restore = (text: string) => {
    writeFileSync(join(dataDir, 'key'), `${text}\r\n`)
    return flotilla(`restore latest ${storage.flags.join(' ')} --decrypt-with ${dataDir}/key --data-dir ${dataDir}`)
  }
  assert.match((await restore('not the key of this fleet')).stderr, 'created with another key')
  assert.not.ok(existsSync(join(dataDir, 'store')))
  const { code, stderr } = await restore(key)
  assert.is(code, 0, stderr)
  assert.is(readFileSync(join(dataDir, 'pki/backup.key'), 'utf8').trim(), key)
})

step('a command survives a lock that another client removes just after it was listed', async () => {
  const listings = [[{ name: 'a'.repeat(64), size: 150 }]]
  using proxy = await startStorageProxy(storage)
  proxy.traffic.stubListing = (path) => (path.endsWith('/locks/') ? listings.pop() : undefined)
  const repository = { ...(await loadRepository(fleet.admin, signal)), url: proxy.url }
  assert.match(await restic(repository, ['cat', 'config'], { signal }), 'chunker_polynomial')
  assert.equal(listings, [])
})

step('the repository is verified when its schedule is due, and status reports damaged data', async () => {
  let minute = 0
  const verify = async () => {
    const lastAttemptTime = new Date(0).toISOString()
    const body = { status: { verification: { lastAttemptTime } } }
    await fleet.admin.patch(BackupRepository, 'default', { type: 'merge', subresource: 'status', body })
    // A changed spec makes the controller check the schedule at once.
    const spec = { verifySchedule: `${minute++} 3 1 1 *`, verifyDataPercent: 100 }
    await fleet.admin.patch(BackupRepository, 'default', { type: 'merge', body: { spec } })
    const result = async () => {
      const { verification } = (await fleet.admin.get(BackupRepository, 'default')).status ?? {}
      return verification?.lastAttemptTime !== lastAttemptTime && verification
    }
    return until(result, { what: 'the verification', ...SLOW })
  }
  assert.is((await verify()).error, undefined)
  sh(
    'for pack in $(find fleet/data -type f); do printf damaged | dd of=$pack conv=notrunc status=none; done',
    repositoryDirectory,
  )
  await until(async () => (await verify()).error, { what: 'a failed verification', ...SLOW })
  const isReported = async () => (await flotilla('status')).stdout.includes('has failed its verification')
  await until(isReported, { what: 'the problem in status', ...SLOW })
})

test.run()
