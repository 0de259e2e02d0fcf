// deadline: 120 s
/** `flotilla volume import` and `export`, through the server, the controllers and an agent without pods. */
import { createReadStream, existsSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { PassThrough, type Readable } from 'node:stream'
import * as assert from 'uvu/assert'
import {
  DataCopy,
  Namespace,
  PersistentVolume,
  PersistentVolumeClaim,
  RoleBinding,
  VolumeTransfer,
} from '../../../crds/index.ts'
import { isFinished } from '../../../crds/machine/volume-transfer.ts'
import { editableContent } from '../../../lib/domain/history/content.ts'
import { type ControlPlane, startControlPlane } from '../../support/api/control-plane.ts'
import { createOddFiles, describeFiles, shell } from '../../support/backups/odd-files.ts'
import { type CommandResult, runCommand, startCommand } from '../../support/clients/cli.ts'
import { claimWorkloads } from '../../support/lab/claim-workloads.ts'
import { suiteOf } from '../../support/requirements.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'

const test = suiteOf('importing and exporting volumes', { needs: ['root', 'attr'] })
let fleet: ControlPlane
let volumes: string
let original: string

test.before(async () => {
  fleet = await startControlPlane()
  volumes = join((await fleet.startMachine('m1')).dataDir, 'agent', 'volumes')
  original = await createOddFiles(tempDir())
})
test.after(() => fleet?.[Symbol.asyncDispose]())

function attempt(command: string, options: { stdin?: Readable; kubeconfig?: string } = {}): Promise<CommandResult> {
  return runCommand(command.split(' '), { kubeconfig: fleet.kubeconfig, ...options })
}

async function run(command: string, options: Parameters<typeof attempt>[1] = {}): Promise<string> {
  const { code, stdout, stderr } = await attempt(command, options)
  assert.is(code, 0, stdout + stderr)
  return stdout
}

async function assertFails(command: string, message: RegExp, options: Parameters<typeof attempt>[1] = {}) {
  const { code, stderr } = await attempt(command, options)
  assert.match(stderr, message)
  assert.is(code, 1)
}

async function locate(namespace: string, claim: string): Promise<string> {
  return join(volumes, (await claimWorkloads(fleet.admin, namespace).locate(claim)).volumeName)
}

/** The user may also view all namespaces. Returns the path of the kubeconfig. */
async function createUser(name: string, role: string, namespace: string): Promise<string> {
  const kubeconfig = join(tempDir(), 'kubeconfig')
  writeFileSync(kubeconfig, await run(`user create ${name} --role view`))
  const apiGroup = 'rbac.authorization.k8s.io'
  const binding = {
    subjects: [{ apiGroup, kind: 'User', name }],
    roleRef: { apiGroup, kind: 'ClusterRole', name: role },
  }
  await fleet.admin.create(RoleBinding, { metadata: { name }, ...binding }, { namespace })
  return kubeconfig
}

test('files survive an import into a new namespace, an export and another import', async () => {
  const expected = await describeFiles(original)
  const output = await run(`volume import pvc/data -n shop --from ${original} -m m1`)
  assert.match(output, /namespace\/shop created[\s\S]*imported: .*owner 999:70000 and mode 700/)
  assert.is(await describeFiles(await locate('shop', 'data')), expected)

  const exports = tempDir()
  await run(`volume export pvc/shop/data --to ${exports}/copy`)
  assert.is(await describeFiles(join(exports, 'copy')), expected)
  await run(`volume export pvc/shop/data --to ${exports}/copy.tgz`)
  await run('volume import pvc/shop/second --from - -m m1', { stdin: createReadStream(join(exports, 'copy.tgz')) })
  assert.is(await describeFiles(await locate('shop', 'second')), expected)

  for (const name of ['copy', 'copy.tgz'])
    await assertFails(`volume export pvc/shop/data --to ${exports}/${name}`, /already exists/)
  assert.equal(readdirSync(exports).sort(), ['copy', 'copy.tgz'])
})

test('a failed or interrupted import changes nothing, and a successful one can be reverted', async () => {
  const files = tempDir()
  await shell(files, 'echo new >f; head -c 1M /dev/zero >g; tar -cf whole.tar f g; head -c 1024 whole.tar >cut.tar')
  await run(`volume import pvc/undo/data --from ${original} -m m1`)
  const before = await locate('undo', 'data')
  await assertFails(`volume import pvc/undo/data --from ${files}/cut.tar`, /not imported: m1: the archive is truncated/)

  // The agent refuses this one while the client is still sending.
  await shell(files, 'touch postmaster.pid; truncate -s 32M large; tar -cf live.tar postmaster.pid large')
  await assertFails(`volume import pvc/undo/data --from ${files}/live.tar`, /not imported: m1: .*PostgreSQL is running/)

  const stdin = new PassThrough()
  stdin.write(readFileSync(join(files, 'whole.tar')))
  const stalled = startCommand('volume import pvc/undo/data --from -'.split(' '), { ...fleet, stdin })
  const staging = join(volumes, '.transfers')
  const isStaged = () => readdirSync(staging).some((name) => existsSync(join(staging, name, 'upload', 'g')))
  await until(isStaged, { what: 'the upload' })
  assert.is((await stalled.interrupt()).code, 130)
  await until(() => readdirSync(staging).length === 0, { what: 'the removal of the staged files' })
  assert.is(await locate('undo', 'data'), before)

  const output = await run(`volume import pvc/undo/data --from ${files}/whole.tar --owner 70:71`)
  assert.match(output, /owner 70:71 and mode 777; warning: the archive lacks its root directory/)
  assert.is(await shell(await locate('undo', 'data'), 'cat f; stat -c %u:%g f'), 'new\n70:71\n')
  await run('volume revert pvc/undo/data')
  assert.is(await locate('undo', 'data'), before)
})

test('a directory that changes after it was checked is not imported, and no failure leaves an object', async () => {
  const source = tempDir()
  writeFileSync(join(source, 'log'), 'first')
  await fleet.stopControllers()
  const command = startCommand(`volume import pvc/busy --from ${source} -m m1`.split(' '), fleet)
  const listTransfers = async () => (await fleet.admin.list(VolumeTransfer, { namespace: 'default' })).items
  await until(async () => (await listTransfers()).length > 0, { what: 'the transfer' })
  writeFileSync(join(source, 'log'), 'second')
  fleet.startControllers()
  const { code, stderr } = await command.ended
  assert.match(stderr, /not imported: ".*\/log" changed while it was read/)
  assert.is(code, 1)
  await assertFails(`volume import pvc/busy --from ${source} -m m9`, /machine m9 does not exist/)
  await until(async () => (await listTransfers()).length === 0, { what: 'the transfers are removed' })
  assert.equal((await fleet.admin.list(PersistentVolumeClaim, { namespace: 'default' })).items, [])
})

test('an editor reaches only the claims of its namespace, a viewer none, and the audit log has both', async () => {
  await run(`volume import pvc/theirs/data --from ${original} -m m1`)
  await run(`volume import pvc/ours/data --from ${original} -m m1`)
  const editor = await createUser('erin', 'edit', 'ours')
  const viewer = await createUser('vera', 'view', 'ours')
  const exports = tempDir()

  await run(`volume export pvc/ours/data --to ${exports}/own.tar`, { kubeconfig: editor })
  await run(`volume import pvc/ours/copy --from ${exports}/own.tar -m m1`, { kubeconfig: editor })
  await assertFails(`volume export pvc/ours/data --to ${exports}/viewer`, /Forbidden.*export/, { kubeconfig: viewer })
  await assertFails(`volume import pvc/ours/data --from ${original}`, /Forbidden/, { kubeconfig: viewer })
  await assertFails(`volume export pvc/theirs/data --to ${exports}/other`, /Forbidden/, { kubeconfig: editor })
  await assertFails(`volume import pvc/theirs/data --from ${original}`, /Forbidden/, { kubeconfig: editor })

  const { volumeName } = await claimWorkloads(fleet.admin, 'theirs').locate('data')
  const { accessModes, capacity } = (await fleet.admin.get(PersistentVolume, volumeName)).spec
  const spec = { accessModes, resources: { requests: capacity }, volumeName }
  await fleet.admin.create(PersistentVolumeClaim, { metadata: { name: 'alias' }, spec }, { namespace: 'ours' })
  await assertFails(`volume export pvc/ours/alias --to ${exports}/alias.tar`, /has no data/, { kubeconfig: editor })
  assert.equal(readdirSync(exports), ['own.tar'])

  const isAudited = (...words: string[]): boolean =>
    readFileSync(join(fleet.dataDir, 'audit.log'), 'utf8')
      .split('\n')
      .some((line) => words.every((word) => line.includes(word)))
  const hasAll = () =>
    isAudited('erin', 'export', '101') && isAudited('erin', 'import', '101') && isAudited('vera', 'export')
  await until(hasAll, { what: 'the audit records' })
})

const SLOW = { timeoutMs: 30_000 }
const CHART = { labels: { 'app.kubernetes.io/managed-by': 'Helm' }, annotations: { 'meta.helm.sh/release-name': 'db' } }
const readClaim = async (namespace: string) =>
  editableContent(await fleet.admin.get(PersistentVolumeClaim, 'data', { namespace }))

/** Resolves with the name of its volume. */
async function installClaim(namespace: string): Promise<string> {
  await run(`volume import pvc/${namespace}/data --from ${original} -m m1`)
  await fleet.admin.patch(PersistentVolumeClaim, 'data', { namespace, type: 'merge', body: { metadata: CHART } })
  return (await claimWorkloads(fleet.admin, namespace).locate('data')).volumeName
}

async function awaitDeletedCopy(namespace: string, name: string): Promise<void> {
  const isKept = async () => {
    const { status } =
      (await fleet.admin.list(DataCopy, { namespace })).items.find(({ metadata }) => metadata.name === name) ?? {}
    return status?.role === 'Kept' && status.state === 'Present' && status.report?.volume?.state === 'Deleted'
  }
  await until(isKept, { what: `the kept copy in ${namespace}`, ...SLOW })
}

async function recreateNamespace(name: string): Promise<void> {
  await fleet.admin.delete(Namespace, name)
  await until(() => fleet.admin.create(Namespace, { metadata: { name } }), { what: 'a new namespace', ...SLOW })
}

test('a tenant gets a deleted claim back as it was, also if a restored server has no record of it', async () => {
  const namespace = 'chart'
  const volumeName = await installClaim(namespace)
  const tenant = { kubeconfig: await createUser('tina', 'edit', namespace) }
  const before = await readClaim(namespace)
  await fleet.admin.delete(PersistentVolumeClaim, 'data', { namespace })
  await awaitDeletedCopy(namespace, volumeName)
  await run('volume revert pvc/chart/data', tenant)
  assert.equal(await readClaim(namespace), before)

  await fleet.admin.delete(PersistentVolumeClaim, 'data', { namespace })
  await awaitDeletedCopy(namespace, volumeName)
  // A restored server would not have the import either.
  for (const { metadata } of (await fleet.admin.list(VolumeTransfer, { namespace })).items)
    await fleet.admin.delete(VolumeTransfer, metadata.name, { namespace })
  const hasNoTransfers = async () => (await fleet.admin.list(VolumeTransfer, { namespace })).items.length === 0
  await until(hasNoTransfers, { what: 'no transfers', ...SLOW })
  await fleet.admin.delete(DataCopy, volumeName, { namespace })
  await awaitDeletedCopy(namespace, volumeName)
  await run('volume revert pvc/chart/data', tenant)
  assert.is(await locate(namespace, 'data'), join(volumes, volumeName))
})

test("the next tenant of a namespace's name can neither revert to nor discard its data, but an administrator can", async () => {
  const namespace = 'reused'
  const volumeName = await installClaim(namespace)
  const before = await readClaim(namespace)
  await recreateNamespace(namespace)
  const tenant = { kubeconfig: await createUser('nora', 'edit', namespace) }
  await awaitDeletedCopy(namespace, volumeName)

  await assertFails('volume revert pvc/reused/data', /predates the namespace.*to run: flotilla volume revert/, tenant)
  await assertFails(`volume discard pvc/reused/data --copy ${volumeName}`, /predates the namespace/, tenant)
  await run('volume revert pvc/reused/data')
  assert.equal(await readClaim(namespace), before)
  await run('volume reset pvc/reused/data', tenant)
  await run('volume revert pvc/reused/data', tenant)
  assert.is(await locate(namespace, 'data'), join(volumes, volumeName))
})

test('an import brings back a deleted namespace with its labels and its tenant', async () => {
  const namespace = 'returning'
  await installClaim(namespace)
  const tenant = { kubeconfig: await createUser('rita', 'edit', namespace) }
  await fleet.admin.patch(Namespace, namespace, { type: 'merge', body: { metadata: { labels: { team: 'blue' } } } })
  const find = async () => (await fleet.admin.list(Namespace)).items.find(({ metadata }) => metadata.name === namespace)
  const isRelocated = async () => {
    const copies = (await fleet.admin.list(DataCopy)).items.filter(({ spec }) => spec.owner.namespace === namespace)
    const areKept = copies.every(({ metadata, status }) => metadata.namespace !== namespace && status?.role === 'Kept')
    return copies.length > 0 && areKept && !(await find())
  }
  await fleet.admin.delete(Namespace, namespace)
  await until(isRelocated, { what: 'the deletion', ...SLOW })
  await assertFails('volume revert pvc/returning/data', /run "flotilla undo namespace\/returning" first/)
  assert.match(
    await run(`volume import pvc/returning/data --from ${original} -m m1`),
    /^namespace\/returning created$/m,
  )
  assert.is((await find())?.metadata.labels?.team, 'blue')
  await run(`volume export pvc/returning/data --to ${tempDir()}/copy`, tenant)
})

/** Resolves once the record of the volume is in the system namespace. */
async function deleteNamespace(namespace: string, volumeName: string): Promise<void> {
  const isRelocated = async () => {
    const { items } = await fleet.admin.list(DataCopy, { namespace: 'kube-system' })
    const isKept = items.some(({ metadata, status }) => metadata.name === volumeName && status?.role === 'Kept')
    return isKept && !(await fleet.admin.list(Namespace)).items.some(({ metadata }) => metadata.name === namespace)
  }
  await fleet.admin.delete(Namespace, namespace)
  await until(isRelocated, { what: 'the deletion', ...SLOW })
}

test('a revert directly after the undo of its namespace waits for the record of the copy', async () => {
  const namespace = 'hasty'
  const volumeName = await installClaim(namespace)
  await deleteNamespace(namespace, volumeName)

  await fleet.stopControllers()
  await run('undo namespace/hasty')
  const revert = startCommand(['volume', 'revert', 'pvc/hasty/data'], { kubeconfig: fleet.kubeconfig })
  try {
    await until(() => revert.stderr() !== '', { what: 'the first message of the revert', ...SLOW })
  } finally {
    fleet.startControllers()
  }
  const { code, stderr } = await revert.ended
  assert.is(code, 0, stderr)
  assert.is(await locate(namespace, 'data'), join(volumes, volumeName))
})

test('a VolumeTransfer that is created directly after the undo of its namespace waits too', async () => {
  const namespace = 'direct'
  const volumeName = await installClaim(namespace)
  await deleteNamespace(namespace, volumeName)

  await fleet.stopControllers()
  try {
    await run('undo namespace/direct')
    const revert = { metadata: { name: 'back' }, spec: { claimName: 'data', copyName: volumeName } }
    await fleet.admin.create(VolumeTransfer, revert, { namespace })
  } finally {
    fleet.startControllers()
  }
  const readRevert = () => fleet.admin.get(VolumeTransfer, 'back', { namespace })
  await until(async () => isFinished(await readRevert()), { what: 'the end of the revert', ...SLOW })
  const { status } = await readRevert()
  assert.is(status?.phase, 'Succeeded', status?.message)
  assert.is(await locate(namespace, 'data'), join(volumes, volumeName))
})

test('the next tenant cannot revert to a retained volume while it has no record', async () => {
  const namespace = 'unrecorded'
  const volumeName = await installClaim(namespace)
  const retained = { spec: { persistentVolumeReclaimPolicy: 'Retain' } }
  await fleet.admin.patch(PersistentVolume, volumeName, { type: 'merge', body: retained })
  await deleteNamespace(namespace, volumeName)

  await fleet.stopControllers()
  try {
    await fleet.admin.create(Namespace, { metadata: { name: namespace } })
    const tenant = { kubeconfig: await createUser('uma', 'edit', namespace) }
    await fleet.admin.delete(DataCopy, volumeName, { namespace: 'kube-system' })
    const manifest = join(tempDir(), 'revert.json')
    const revert = { metadata: { name: 'back', namespace }, spec: { claimName: 'data', copyName: volumeName } }
    writeFileSync(manifest, JSON.stringify({ apiVersion: 'flotilla.dev/v1', kind: 'VolumeTransfer', ...revert }))
    await assertFails(`apply -f ${manifest}`, /predates the namespace/, tenant)
  } finally {
    fleet.startControllers()
  }
})

test.run()
