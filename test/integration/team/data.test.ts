/** The rules about data and servers reach kubectl and every role. The test writes the statuses, and plays etcd. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import type { ControlPlane } from '../../../api-server/http/routes/control-plane.ts'
import { LoadedImage } from '../../../crds/image/loaded-image.ts'
import {
  BackupPolicy,
  ClusterRole,
  DataCopy,
  Machine,
  Pod,
  Unit,
  VolumeBackup,
  VolumeTransfer,
} from '../../../crds/index.ts'
import { ACCEPT_EMPTY } from '../../../crds/keys/backups.ts'
import type { Kind } from '../../../crds/kind/kind.ts'
import type { CopyStatus } from '../../../crds/machine/data-copy.ts'
import { startTestServer, type TestServer } from '../../support/api/api-server.ts'
import { runCommand } from '../../support/clients/cli.ts'
import { type KubectlOptions, recentKubectl } from '../../support/clients/kubectl.ts'
import { etcdMembers } from '../../support/etcd/etcd-members.ts'
import { copyOn } from '../../support/objects/running-objects.ts'
import { suiteOf } from '../../support/requirements.ts'
import { tempDir } from '../../support/temp-dir.ts'

const test = suiteOf('rules about data and servers', { needs: ['kubectl 1.34'] })
const IMAGE_ID = `sha256:${'a'.repeat(64)}`
let server: TestServer
let admin: KubectlOptions
let tenant: KubectlOptions
let members = etcdMembers('+++')

const unsupported = () => Promise.reject(new Error('not supported'))
const controlPlane: ControlPlane = {
  check: { name: 'etcd', live: false, failing: () => undefined },
  quotaBytes: 2 ** 31,
  countVoters: () => members.length,
  members: async () => ({ members, conditions: [] }),
  onHostRemoved: () => {},
  credentials: unsupported,
  remove: unsupported,
  defragment: unsupported,
  disarm: unsupported,
}

const flotilla = (command: string, user: KubectlOptions) => runCommand(command.split(' '), user)

/** Resolves with the warnings and errors. */
async function dryRun(command: string, { kubeconfig }: KubectlOptions, input = ''): Promise<string> {
  const { stderr } = await recentKubectl().run([...command.split(' '), '--dry-run=server'], { kubeconfig, input })
  return stderr
}

function tryCreate({ apiVersion, kind }: Kind, spec: object, user: KubectlOptions): Promise<string> {
  const manifest = { apiVersion, kind, metadata: { name: 'test' }, spec }
  return dryRun('create --validate=false -f -', user, JSON.stringify(manifest))
}

function tryDrain(name: string, request: object, user: KubectlOptions): Promise<string> {
  const patch = { spec: { unschedulable: true, drain: { id: 'test', ...request } } }
  return dryRun(`patch machine ${name} --type=merge -p ${JSON.stringify(patch)}`, user)
}

async function store(kind: Kind, name: string, spec: object, status?: object): Promise<void> {
  const scope = kind.scope === 'Namespaced' ? { namespace: 'default' } : {}
  await server.admin.create(kind, { metadata: { name }, spec }, scope)
  if (status) await server.admin.patch(kind, name, { ...scope, type: 'merge', subresource: 'status', body: { status } })
}

async function storeCopy(machine: string, overrides?: CopyStatus): Promise<void> {
  const { metadata, spec, status } = copyOn(machine, 'pvc/default/data', overrides)
  await store(DataCopy, metadata.name, { ...spec, volumeName: metadata.name }, status)
}

async function storeBackup(name: string, day: number, status: object, claim = 'data'): Promise<void> {
  const snapshot = { snapshotID: String(day).repeat(64), snapshotTime: `2026-01-0${day}T00:00:00Z` }
  const source = { kind: 'PersistentVolumeClaim', name: claim }
  await store(VolumeBackup, name, { source }, { phase: 'Completed', ...snapshot, ...status })
}

async function createUser(args: string): Promise<KubectlOptions> {
  const kubeconfig = join(tempDir(), 'kubeconfig')
  const { code, stdout, stderr } = await flotilla(`user create ${args}`, server)
  assert.is(code, 0, stderr)
  writeFileSync(kubeconfig, stdout)
  return { kubeconfig }
}

test.before(async () => {
  server = await startTestServer({ controlPlane })
  admin = await createUser('anna --role admin')
  tenant = await createUser('ci --role edit -n default')
  await store(Machine, 'm1', {}, { addresses: [{ type: 'Hostname', address: 'm1' }] })
  await store(Machine, 'worker', {}, { loadedImages: [IMAGE_ID] })
  const image = { id: IMAGE_ID, reference: 'rare:1', sizeBytes: 1, loadedAt: new Date().toISOString() }
  await store(LoadedImage, 'rare', image)
  const content = '[Service]\nExecStart=/bin/true\nStateDirectory=db\n'
  await store(Unit, 'db.service', { content, machineName: 'worker', failover: 'none' })
  await storeCopy('worker')
  await storeCopy('m1', { role: 'Kept', reason: 'Moved', generation: 1, lastUsedTime: '2026-01-05T00:00:00Z' })
  await storeBackup('full', 1, { totalBytes: 1_000_000, series: 'a', warnings: ['a disk was skipped'] })
  await storeBackup('empty', 2, { totalBytes: 0, series: 'b' })
})
test.after(() => server[Symbol.asyncDispose]())

test('a drain warns of the data that stays, but not of the data that it moves', async () => {
  const moving = await tryDrain('worker', { moveVolumes: true }, admin)
  assert.match(moving, /claim default.data.*rare:1/s)
  assert.not.match(moving, 'stays behind on')
  const { stdout, stderr } = await flotilla('drain worker --timeout 10ms -o json', admin)
  assert.match(stderr, 'cannot run elsewhere: unit/db.service')
  const { volumes, unitState } = JSON.parse(stdout)
  assert.equal(volumes, [{ name: 'data-worker', claim: 'default/data', hasOlderCopy: true }])
  assert.equal(unitState, [{ unit: 'db.service', directories: ['/var/lib/db'] }])
})

test('every way to delete a machine names what is lost, and the copy that remains', async () => {
  const outputs = [
    await dryRun('delete node worker', server),
    await dryRun('delete machine worker', admin),
    (await flotilla('machine remove worker --force', admin)).stderr,
  ]
  for (const output of outputs)
    for (const expected of ['claim default/data', 'unit/db.service (/var/lib/db)', 'rare:1', '--copy data-m1'])
      assert.is(output.split(expected).length, 2, `${expected} appears once in: ${output}`)
})

test('the removal of a server keeps the quorum, and names a member that stays', async () => {
  const removal = { remove: true, etcdMember: '1' }
  assert.match(await tryDrain('m1', removal, server), 'one more failure loses its quorum')
  assert.match(await dryRun('delete machine m1', admin), 'flotilla etcd remove m1-abcdef')
  assert.match(await tryDrain('m1', removal, admin), 'one more failure loses its quorum')
  const rules = [{ verbs: ['get', 'patch', 'delete'], apiGroups: [Machine.group], resources: [Machine.plural] }]
  await server.admin.create(ClusterRole, { metadata: { name: 'machine-remover' }, rules })
  const remover = await createUser('machine-remover --role machine-remover')
  assert.match(await tryDrain('m1', removal, remover), 'requires a further permission')
  assert.match((await flotilla('cluster members', tenant)).stderr, /forbidden/i)
  members = etcdMembers('++-')
  assert.match(await tryDrain('m1', removal, server), /was not removed.*m3-abcdef does not/)
  assert.match((await flotilla('machine remove m1', server)).stderr, 'm3-abcdef does not')
  assert.not.ok((await server.admin.get(Machine, 'm1')).spec?.unschedulable)
  members = etcdMembers('+')
  assert.match(await tryDrain('m1', { remove: true }, admin), 'erasing it destroys the fleet')
})

test('a restore warns a tenant of an incomplete backup, and refuses an empty one unless it is accepted', async () => {
  const restore = (backupName: string) => tryCreate(VolumeTransfer, { claimName: 'data', backupName }, tenant)
  assert.match(await restore('full'), 'the backup has a warning: a disk was skipped')
  const refusal = /^Error.*is suddenly empty.*--snapshot 111.*accept-empty=true/
  assert.match(await restore('empty'), refusal)
  const metadata = { name: 'test', annotations: { [ACCEPT_EMPTY]: 'true' } }
  const { apiVersion, kind } = VolumeTransfer
  const accepted = { apiVersion, kind, metadata, spec: { claimName: 'data', backupName: 'empty' } }
  const warning = await dryRun('create --validate=false -f -', tenant, JSON.stringify(accepted))
  assert.match(warning, /^Warning.*--snapshot 111/m)
  assert.not.match(warning, 'Error')
})

test('a restore is refused if another backup of its set has replaced data', async () => {
  const set = { setID: 'set', setMembers: ['data', 'uploads'], totalBytes: 1_000_000 }
  await storeBackup('replaced', 3, { ...set, replacedTime: '2026-01-03T00:00:00Z' })
  await storeBackup('uploads', 3, set, 'uploads')
  const restoreInto = (claimName: string) => tryCreate(VolumeTransfer, { claimName, backupName: 'uploads' }, tenant)
  assert.match(await restoreInto('uploads'), /^Error.*pvc\/default\/data: the backup shows that the data was replaced/)
  assert.not.match(await restoreInto('copy'), 'Error')

  const scope = { namespace: 'default' }
  const metadata = { name: 'accepted', annotations: { [ACCEPT_EMPTY]: 'true' } }
  const accept = (claimName: string, backupName: string) =>
    server.admin.create(VolumeTransfer, { metadata, spec: { claimName, backupName } }, scope)
  assert.match(await accept('uploads', 'uploads').then(JSON.stringify, String), 'restore the claim that lacks data')

  // As the controller adds the other claims to an accepted restore.
  const leader = await accept('data', 'replaced')
  const addToGroup = (name = '') => {
    const member = { claimName: 'uploads', backupName: 'uploads', group: { name, claimNames: ['data', 'uploads'] } }
    return tryCreate(VolumeTransfer, member, tenant)
  }
  assert.not.match(await addToGroup(leader.metadata.uid), 'Error')
  assert.match(await addToGroup('other'), 'Error')
  await server.admin.delete(VolumeTransfer, 'accepted', scope)
})

test('a reset names the replica that it stops', async () => {
  const volumes = [{ name: 'data', persistentVolumeClaim: { claimName: 'data' } }]
  const spec = { nodeName: 'm1', containers: [{ name: 'db', image: 'db:1' }], volumes }
  await store(Pod, 'db', spec, { phase: 'Running', conditions: [{ type: 'Ready', status: 'True' }] })
  assert.match(
    await tryCreate(VolumeTransfer, { claimName: 'data', empty: true }, tenant),
    'pod/default/db will be stopped',
  )
})

test('a schedule without a repository gets a warning', async () => {
  assert.match(await tryCreate(BackupPolicy, { claims: {} }, admin), 'has no effect')
  assert.match((await flotilla('volume schedule --all', admin)).stderr, 'has no effect')
})

test('a list of volumes says what it could not check', async () => {
  assert.match((await flotilla('volume list', tenant)).stderr, /only the namespace default.*overdue backups/s)
  assert.not.match((await flotilla('volume list pvc/data', tenant)).stderr, 'may not list')
})

test('a role without DataCopies still drains and restores, and learns what was not checked', async () => {
  const resources = ['machines', 'units', 'pods', 'persistentvolumeclaims', 'volumebackups']
  const rules = [{ apiGroups: ['*'], resources, verbs: ['get', 'list', 'watch', 'patch'] }]
  await server.admin.create(ClusterRole, { metadata: { name: 'operator' }, rules })
  const operator = await createUser('otto --role operator')
  await store(Machine, 'spare', {})
  const { stdout, stderr } = await flotilla('drain spare --timeout 10ms -o json', operator)
  assert.match(stdout, '"machine": "spare"', stderr)
  assert.match(stderr, /not all data on spare is listed.*datacopies/)
  const restore = await flotilla('volume restore pvc/data', operator)
  assert.match(restore.stderr, /copies are not considered.*whether the namespace default exists/s)
})

test('a forced removal lists more volumes than fit into a warning', async () => {
  await store(Machine, 'full', {})
  const claims = Array.from({ length: 12 }, (_, index) => `default/many-${index}`)
  for (const claim of claims) {
    const { metadata, spec, status } = copyOn('full', `pvc/${claim}`)
    await store(DataCopy, metadata.name, { ...spec, volumeName: metadata.name }, status)
  }
  const { stderr } = await flotilla('machine remove full --force', admin)
  for (const claim of claims) assert.match(stderr, `(claim ${claim})`)
})

test.run()
