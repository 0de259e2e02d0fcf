/** A restore or revert of one claim of a set. No controller runs, so a command that proceeds only creates its transfer. */
import { Readable } from 'node:stream'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { BackupRepository, DataCopy, PersistentVolumeClaim, VolumeBackup, VolumeTransfer } from '../../../crds/index.ts'
import type { Kind } from '../../../crds/kind/kind.ts'
import { Deployment } from '../../../crds/kubernetes/index.ts'
import { startTestServer, type TestServer } from '../../support/api/api-server.ts'
import { createTenant, type TestUser } from '../../support/auth/team.ts'
import { startCommand } from '../../support/clients/cli.ts'
import { until } from '../../support/until.ts'

const test = suite('claims that a command does not name')
const SHOP = { namespace: 'shop' }
const TIME = '2026-01-01T00:00:00Z'
const CLAIMS = ['db', 'uploads', 'wal']
let server: TestServer
let tenant: TestUser

async function setStatus(kind: Kind, name: string, status: object): Promise<void> {
  await server.admin.patch(kind, name, { ...SHOP, type: 'merge', subresource: 'status', body: { status } })
}

async function createWorkload(name: string, claimNames: readonly string[], readOnly = false): Promise<void> {
  const volumes = claimNames.map((claimName) => ({ name: claimName, persistentVolumeClaim: { claimName } }))
  const volumeMounts = claimNames.map((claim) => ({ name: claim, mountPath: `/${claim}`, readOnly }))
  const template = {
    metadata: { labels: { name } },
    spec: { volumes, containers: [{ name, image: 'x', volumeMounts }] },
  }
  const spec = { selector: { matchLabels: { name } }, template }
  await server.admin.create(Deployment, { metadata: { name }, spec }, SHOP)
}

/** With `answer`, standard input is a terminal. */
async function run(line: string, answer?: string): Promise<{ hasStarted: boolean; stderr: string }> {
  const stdin = answer === undefined ? '' : Object.assign(Readable.from([`${answer}\n`]), { isTTY: true })
  const command = startCommand(line.split(' '), { ...tenant, stdin })
  let hasEnded = false
  void command.ended.then(() => {
    hasEnded = true
  })
  const findTransfer = async () => (await server.admin.list(VolumeTransfer, SHOP)).items[0]
  await until(async () => hasEnded || (await findTransfer()), { what: 'a transfer or a refusal' })
  const transfer = await findTransfer()
  const { code, stderr } = await command.interrupt()
  if (transfer) await server.admin.delete(VolumeTransfer, transfer.metadata.name, SHOP)
  else assert.is(code, 1, stderr)
  return { hasStarted: transfer !== undefined, stderr }
}

test.before(async () => {
  server = await startTestServer()
  tenant = await createTenant(server, 'shop')
  const { admin } = server
  await admin.create(BackupRepository, {
    metadata: { name: 'default' },
    spec: { url: `rest:${server.url}/`, suspend: true },
  })
  for (const name of CLAIMS) {
    const spec = {
      accessModes: ['ReadWriteOnce' as const],
      resources: { requests: { storage: '1Gi' } },
      volumeName: name,
    }
    await admin.create(PersistentVolumeClaim, { metadata: { name }, spec }, SHOP)
    const source = { kind: 'PersistentVolumeClaim', name } as const
    await admin.create(VolumeBackup, { metadata: { name }, spec: { source } }, SHOP)
    const snapshot = { snapshotID: 'a'.repeat(64), snapshotTime: TIME }
    await setStatus(VolumeBackup, name, { phase: 'Completed', ...snapshot, setID: 'one', setMembers: CLAIMS })
    const owner = { ...source, ...SHOP }
    await admin.create(
      DataCopy,
      { metadata: { name }, spec: { owner, machineName: 'm1', volumeName: `old-${name}` } },
      SHOP,
    )
    const origin = { operation: 'Creation', time: new Date().toISOString() }
    const kept = { role: 'Kept', state: 'Present', reason: 'DeletedInUse', lastUsedTime: TIME }
    await setStatus(DataCopy, name, { ...kept, origin })
  }
  await createWorkload('archiver', CLAIMS, true)
  await createWorkload('db', ['db', 'wal'])
})
test.after(() => server?.[Symbol.asyncDispose]())

test('at a terminal, a restore or revert names the other claims, and starts only after "yes"', async () => {
  for (const verb of ['restore', 'revert']) {
    const declined = await run(`volume ${verb} pvc/db`, 'no')
    assert.match(declined.stderr, /this also .* pvc\/uploads, pvc\/wal.*Type "yes".*canceled/s)
    assert.not(declined.hasStarted)
    assert.ok((await run(`volume ${verb} pvc/db`, 'yes')).hasStarted)
    assert.ok((await run(`volume ${verb} pvc/db --yes`, 'no')).hasStarted)
  }
  assert.ok((await run('volume restore pvc/db --as old', 'no')).hasStarted)
})

test("a script needs --yes only to rewind another workload's data", async () => {
  const refused = await run('volume restore pvc/uploads')
  assert.match(refused.stderr, /another workload writes to pvc\/db, pvc\/wal.*--yes/)
  assert.not(refused.hasStarted)
  assert.ok((await run('volume restore pvc/uploads --yes')).hasStarted)
  const { hasStarted, stderr } = await run('volume restore pvc/db')
  assert.ok(hasStarted)
  assert.is(stderr.split('this also rewinds pvc/uploads, pvc/wal').length, 2, stderr)
  assert.ok((await run('volume revert pvc/uploads')).hasStarted)
})

test('the server warns other clients', async () => {
  const body = { metadata: { name: 'direct' }, spec: { claimName: 'uploads', backupName: 'uploads' } }
  const path = '/apis/flotilla.dev/v1/namespaces/shop/volumetransfers?dryRun=All'
  assert.match(String((await server.request('POST', path, { body })).headers.warning), 'rewinds pvc/db, pvc/wal')
})

test.run()
