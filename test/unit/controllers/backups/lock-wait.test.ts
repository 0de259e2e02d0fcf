import { test } from 'uvu'
import * as assert from 'uvu/assert'
import { createLockWait } from '../../../../controllers/backups/repository/lock-wait.ts'
import { ResticError } from '../../../../lib/restic/run.ts'

const MINUTE_MS = 60_000
const LOCKED = new ResticError('Locked', 'the repository is locked')

test('a task waits until the lock of a crashed host has expired, and then fails', () => {
  const wait = createLockWait()
  const answers = [0, 31, 35, 90].map((minute) => wait.postpones('retention', LOCKED, minute * MINUTE_MS))
  assert.equal(answers, [true, true, false, false])
})

test('any other outcome is recorded at once, and ends the wait of its own task', () => {
  for (const outcome of [undefined, new ResticError('Denied', 'denied'), new Error('refused')]) {
    const wait = createLockWait()
    wait.postpones('retention', LOCKED, 0)
    wait.postpones('prune', LOCKED, 0)
    assert.not.ok(wait.postpones('retention', outcome, MINUTE_MS))
    assert.ok(wait.postpones('retention', LOCKED, 60 * MINUTE_MS))
    assert.not.ok(wait.postpones('prune', LOCKED, 60 * MINUTE_MS))
  }
})

test('a waiting task is retried until an attempt falls after the limit', () => {
  const wait = createLockWait()
  assert.is(wait.retryAfterMs(0), Number.POSITIVE_INFINITY)
  wait.postpones('verification', LOCKED, 0)
  assert.is(wait.retryAfterMs(34 * MINUTE_MS), 5 * MINUTE_MS)
  assert.is(wait.retryAfterMs(40 * MINUTE_MS), Number.POSITIVE_INFINITY)
})

test.run()
