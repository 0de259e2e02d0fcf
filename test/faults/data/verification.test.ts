// deadline: 600 s
/** Scheduled verification, damage and its repair, with real restic. */
import { randomBytes } from 'node:crypto'
import { readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { FIRST_PASS } from '../../../lib/domain/restic/snapshots.ts'
import { suiteOf } from '../../support/requirements.ts'
import { type BackupControlPlane, eventually, startBackupControlPlane } from './repository.ts'

const test = suiteOf('verification of the backup repository', { needs: ['restic', 'rclone'] })
const DUE = { lastAttemptTime: new Date(0).toISOString() }

/** Also waits for the retention that follows. */
async function verify(fleet: BackupControlPlane) {
  await fleet.restart({ verification: DUE, retention: { lastAttemptTime: null } })
  await eventually('the maintenance', async () => (await fleet.status()).retention?.lastAttemptTime)
  return (await fleet.status()).verification ?? {}
}

/** Uploads a snapshot, and overwrites a part of the pack with its data. */
async function uploadDamaged(fleet: BackupControlPlane) {
  const content = randomBytes(1_000_000)
  const snapshotID = await fleet.upload('default', {}, content)
  const data = join(fleet.directory, 'data')
  const files = readdirSync(data, { recursive: true, encoding: 'utf8' }).map((name) => join(data, name))
  const [pack = ''] = files.sort((a, b) => statSync(b).size - statSync(a).size)
  writeFileSync(pack, readFileSync(pack).fill(0, 1_000, 1_016))
  return { snapshotID, pack }
}

test('damage is found within one cycle, and stops deletions until the printed steps have repaired it', async () => {
  await using fleet = await startBackupControlPlane()
  const { snapshotID, pack } = await uploadDamaged(fleet)
  await fleet.patchSpec({ verifyDataPercent: 50 })
  assert.ok((await verify(fleet)).damage ?? (await verify(fleet)).damage)
  const leftover = await fleet.upload('default', { method: FIRST_PASS })
  await fleet.patchSpec({ verifyDataPercent: 0 })
  await verify(fleet)
  assert.match(await fleet.flotilla('status'), 'data is damaged')
  assert.ok(await fleet.hasSnapshot(leftover))
  assert.match(await fleet.flotilla('why backuprepository/default'), /rebuild-index.*find --tree.*forget/s)

  rmSync(pack)
  await fleet.restic('rebuild-index')
  const [, tree = ''] = /tree (\w+)/.exec((await verify(fleet)).damage?.message ?? '') ?? []
  assert.match(await fleet.restic('find', '--tree', tree), snapshotID)
  await fleet.restic('forget', snapshotID)
  await fleet.restart({ prune: DUE })
  await fleet.flotilla('volume enable-backups')
  await eventually('a prune', async () => (await fleet.status()).prune?.lastSuccessTime)
  assert.not.match(await fleet.flotilla('status'), 'verification')
  assert.not.ok(await fleet.hasSnapshot(leftover))
})

test('a new location clears damage, and an outage is not damage', async () => {
  await using fleet = await startBackupControlPlane()
  await uploadDamaged(fleet)
  await fleet.patchSpec({ verifyDataPercent: 100 })
  assert.ok((await verify(fleet)).damage)
  await fleet.flotilla(`volume enable-backups ${fleet.storage.flags.join(' ')} --repository ${fleet.storage.url}-new`)
  await eventually('a verification', async () => !(await fleet.status()).verification?.damage)
  await fleet.storage.process.crash()
  const { error = '', damage } = await verify(fleet)
  assert.match(error, 'not reachable')
  assert.is(damage, undefined)
})

test.run()
