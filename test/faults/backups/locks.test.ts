// deadline: 240 s
/** The maintenance of a repository that has a lock which the leader's host may not remove. */
import * as assert from 'uvu/assert'
import { BackupRepository } from '../../../crds/index.ts'
import { loadRepository } from '../../../lib/domain/restic/repository.ts'
import { restic } from '../../../lib/domain/restic/run.ts'
import { startRestServer } from '../../support/backups/backup-repository.ts'
import { runCommand } from '../../support/clients/cli.ts'
import { startProduct } from '../../support/processes/product.ts'
import { suiteOf } from '../../support/requirements.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'

const test = suiteOf('locks in the backup repository', { needs: ['restic', 'rclone'] })
const PATIENCE = { timeoutMs: 120_000 }
const LONG_AGO = { lastAttemptTime: new Date(0).toISOString() }
const { signal } = new AbortController()

test('a verification and a prune wait for a lock without a problem in status, and then run', async () => {
  await using storage = await startRestServer()
  await using server = await startProduct(['up', '--machines', '1', '--log-level', 'info'])
  const { admin } = server
  const enabled = await runCommand(['backups', 'enable', ...storage.flags], server)
  assert.is(enabled.code, 0, enabled.stderr)
  // A changed spec makes the controller check its tasks at once.
  const setSchedule = (verifySchedule: string) =>
    admin.patch(BackupRepository, 'default', { type: 'merge', body: { spec: { verifySchedule } } })

  const whileLocked = async () => {
    const body = { status: { verification: LONG_AGO, prune: LONG_AGO } }
    await admin.patch(BackupRepository, 'default', { type: 'merge', subresource: 'status', body })
    await setSchedule('0 3 1 1 *')
    for (const task of ['verification', 'prune'])
      await server.process.waitForLine(new RegExp(`"task":"${task}".*maintenance is postponed`), PATIENCE)
    const { stdout } = await runCommand(['status'], server)
    assert.match(stdout, 'no problems found', stdout)

    // As a new leader finds a wait that its predecessor began.
    const expired = { status: { verification: { lockedSinceTime: new Date(0).toISOString() } } }
    await admin.patch(BackupRepository, 'default', { type: 'merge', subresource: 'status', body: expired })
    await setSchedule('2 3 1 1 *')
    const hasFailed = async () => (await admin.get(BackupRepository, 'default')).status?.verification?.error
    assert.match(await until(hasFailed, { what: 'the end of the wait', ...PATIENCE }), 'locked')
    await admin.patch(BackupRepository, 'default', { type: 'merge', subresource: 'status', body })
  }
  await restic(await loadRepository(admin, signal), ['backup', tempDir()], { signal, onOpen: whileLocked })

  await setSchedule('1 3 1 1 *')
  const haveSucceeded = async () => {
    const { verification, prune } = (await admin.get(BackupRepository, 'default')).status ?? {}
    if (verification?.lockedSinceTime || prune?.lockedSinceTime) return false
    return [verification, prune].every((task) => task?.lastSuccessTime && task.lastSuccessTime === task.lastAttemptTime)
  }
  await until(haveSucceeded, { what: 'both tasks', ...PATIENCE })
})

test.run()
