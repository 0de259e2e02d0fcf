import { test } from 'uvu'
import * as assert from 'uvu/assert'
import { isPostponed, lockRetryAfterMs } from '../../../../controllers/backups/repository/lock-wait.ts'

const MINUTE_MS = 60_000
const lockedSinceTime = new Date(0).toISOString()

test('a task waits until the lock of a crashed host has expired, and then fails', () => {
  const answers = [0, 31, 35, 90].map((minute) => isPostponed(lockedSinceTime, minute * MINUTE_MS))
  assert.equal(answers, [true, true, false, false])
})

test('a waiting task is retried until an attempt falls after the limit', () => {
  assert.is(lockRetryAfterMs({ status: {} }, 0), Number.POSITIVE_INFINITY)
  const waiting = { status: { verification: { lockedSinceTime } } }
  assert.is(lockRetryAfterMs(waiting, 34 * MINUTE_MS), 5 * MINUTE_MS)
  assert.is(lockRetryAfterMs(waiting, 40 * MINUTE_MS), Number.POSITIVE_INFINITY)
})

test.run()
