/** The backoff of failing image backups and restores. */
import { test } from 'uvu'
import * as assert from 'uvu/assert'
import { type Failures, runTask } from '../../../../controllers/backups/images/task.ts'

const MINUTE_MS = 60_000

/** Runs a failing task `elapsedMinutes` after its last attempt, and returns the minutes until the next one. */
async function retry(failures: Failures, elapsedMinutes: number, { id = 'a', error = 'failed' } = {}): Promise<number> {
  const lastAttemptTime = new Date(Date.now() - elapsedMinutes * MINUTE_MS).toISOString()
  const client = { get: async () => ({ status: { imageBackup: { error, lastAttemptTime } } }), patch: async () => {} }
  const work = () => Promise.reject(new Error('failed'))
  const task = { name: 'imageBackup', hasWork: true, jobs: [{ image: { spec: { id } } }], failures, work }
  const { requeueAfterMs = 0 } = await runTask(task as never, { client } as never, new AbortController().signal)
  return Math.round(requeueAfterMs / MINUTE_MS)
}

test('the delay doubles up to an hour, and an early reconcile only waits', async () => {
  const failures: Failures = { count: 0, imageIds: [] }
  for (const minutes of [1, 2, 4, 8, 16, 32, 60, 60]) assert.is(await retry(failures, 61), minutes)
  assert.is(await retry(failures, 10), 50)
})

test('a new image or a cleared error resets the backoff', async () => {
  assert.is(await retry({ count: 9, imageIds: ['a'] }, 2, { id: 'b' }), 1)
  assert.is(await retry({ count: 9, imageIds: ['a'] }, 0, { error: '' }), 1)
})

test.run()
