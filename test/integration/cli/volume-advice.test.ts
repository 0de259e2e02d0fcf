/** The volume commands print next steps that work for a tenant. No controller runs, so no operation ever finishes. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { BackupRepository, PersistentVolumeClaim, VolumeBackup } from '../../../crds/index.ts'
import { startTestServer, type TestServer } from '../../support/api/api-server.ts'
import { createTenant, type TestUser } from '../../support/auth/team.ts'
import { completedBackup } from '../../support/backups/backup-records.ts'
import { type RunningCommand, runCommand, startCommand } from '../../support/clients/cli.ts'
import { until } from '../../support/until.ts'

const test = suite('the advice of the volume commands')
const SHOP = { namespace: 'shop' }
let server: TestServer
let tenant: TestUser

const start = (line: string): RunningCommand => startCommand(line.split(' '), tenant)

/** Starts a backup, and reports a status for it as an agent would. */
async function startBackup(status: VolumeBackup['status']): Promise<{ command: RunningCommand; name: string }> {
  const command = start('volume backup pvc/data')
  const findNew = async () => (await server.admin.list(VolumeBackup, SHOP)).items.find((one) => !one.status?.phase)
  const { name } = (await until(findNew, { what: 'the backup' })).metadata
  await server.admin.patch(VolumeBackup, name, { ...SHOP, type: 'merge', subresource: 'status', body: { status } })
  return { command, name }
}

test.before(async () => {
  server = await startTestServer()
  tenant = await createTenant(server, 'shop')
  await server.admin.create(BackupRepository, {
    metadata: { name: 'default' },
    spec: { url: `rest:${server.url}/`, suspend: true },
  })
  const spec = { accessModes: ['ReadWriteOnce' as const], resources: { requests: { storage: '1Gi' } } }
  await server.admin.create(PersistentVolumeClaim, { metadata: { name: 'data', ...SHOP }, spec })
})
test.after(() => server?.[Symbol.asyncDispose]())

test('Ctrl-C prints commands that follow and cancel the backup', async () => {
  const { command } = await startBackup({ phase: 'Running', message: 'copying' })
  await command.waitForOutput(/copying/)
  const { code, stderr } = await command.interrupt()
  assert.is(code, 130)
  const [, follow, cancel] =
    /continues\n +to follow it: flotilla (.+)\n +to cancel it: flotilla (.+)/.exec(stderr) ?? []
  assert.ok(follow && cancel, stderr)
  const watch = start(follow)
  await watch.waitForOutput(/Running/).finally(watch.interrupt)
  await start(cancel).ended
  assert.equal((await server.admin.list(VolumeBackup, SHOP)).items, [])
})

test('a deleted backup is reported as canceled', async () => {
  const { command, name } = await startBackup({ phase: 'Running' })
  await server.admin.delete(VolumeBackup, name, SHOP)
  assert.is((await command.ended).stderr, 'error: the backup was canceled\n')
})

test('the backup of a reinitialized database is marked, and a restore must name its backup', async () => {
  const backUp = async (day: number, totalBytes: number) => {
    const snapshot = { snapshotID: String(day).repeat(8), snapshotTime: `2026-01-0${day}T00:00:00Z` }
    const replacedTime = day === 2 ? snapshot.snapshotTime : undefined
    const { command, name } = await startBackup({ phase: 'Completed', ...snapshot, totalBytes, replacedTime })
    return { name, ...(await command.ended) }
  }
  const original = await backUp(1, 100)
  const reinitialized = await backUp(2, 99)
  const listing = await start('volume list pvc/data').ended
  const restore = await start('volume restore pvc/data').ended
  const named = await start('volume restore pvc/data --snapshot 2222 --dry-run').ended
  const byTime = await start('volume restore pvc/data --at 1s --dry-run').ended
  for (const { name } of [original, reinitialized]) await server.admin.delete(VolumeBackup, name, SHOP)
  assert.not.match(original.stderr, 'warning')
  assert.match(
    reinitialized.stderr,
    /shows that the data was replaced.*volume restore pvc\/data -n shop --snapshot 11111111/,
  )
  assert.match(listing.stdout, /22222222.*shows that the data was replaced/)
  assert.not.match(listing.stdout, /11111111.*replaced/)
  assert.is(restore.code, 1)
  assert.match(restore.stderr, /choose a backup.*--snapshot 11111111.*--snapshot 22222222/)
  assert.is(named.code, 0, named.stderr)
  assert.is(byTime.code, 1)
  assert.match(byTime.stderr, /shows that the data was replaced.*--snapshot 11111111/)
})

test('a refused pause shows until when the schedule waits', async () => {
  const { command } = await startBackup({
    phase: 'Failed',
    message: 'too long',
    policyName: 'db',
    exceededPauseSeconds: 30,
  })
  assert.match((await command.ended).stderr, /too long; scheduled backups .* wait until \d{4}-/)
})

test('only a user who can open the repository is advised to print a dump with restic', async () => {
  const { command } = await startBackup(completedBackup('02T07', { method: 'Dump' }).status)
  await command.ended
  const restore = ['volume', 'restore', 'pvc/shop/data']
  assert.match((await runCommand(restore, tenant)).stderr, /with --as NAME\n$/)
  assert.match((await runCommand(restore, server)).stderr, 'flotilla backups restic dump')
})

test.run()
