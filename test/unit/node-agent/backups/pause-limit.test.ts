import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { retryOnce } from '../../../../node-agent/backups/frozen.ts'
import { describePrimaryLimit, PauseLimitError } from '../../../../node-agent/backups/pause-limit.ts'

const test = suite('the remedies for a long pause')
const errorFor = (expectedMs: number, watchdogLimitMs = Number.POSITIVE_INFINITY) =>
  new PauseLimitError({ policies: [{ name: 'db', maxPauseSeconds: 30 }], watchdogLimitMs, expectedMs })

test('a refusal names each setting that is too low, with a valid value', () => {
  assert.match(errorFor(40_000).message, 'limit of 30 s; set "maxPauseSeconds: 120" in backuppolicy/db, keep')
  assert.match(errorFor(6_000, 4_000).message, 'limit of 4 s; set WatchdogSec=45 in the Unit, keep')
  assert.match(errorFor(20_000, 4_000).message, '"maxPauseSeconds: 60" in backuppolicy/db and WatchdogSec=150')
  assert.not.match(errorFor(4_000_000).message, 'maxPauseSeconds')
  assert.match(
    describePrimaryLimit(errorFor(40_000)),
    'maxPrimaryPauseSeconds and maxPauseSeconds of at least 120 in backuppolicy/db',
  )
})

test('a refusal names every policy of the set that is too low, and advises no dump in the default policy', () => {
  const refuse = (...limits: [string | undefined, number][]): string => {
    const policies = limits.map(([name, maxPauseSeconds]) => ({ name, maxPauseSeconds }))
    return new PauseLimitError({ policies, watchdogLimitMs: Number.POSITIVE_INFINITY, expectedMs: 70_000 }).message
  }
  assert.match(refuse(['a', 600], ['b', 30], ['b', 30], ['c', 60]), '210" in backuppolicy/b and backuppolicy/c, keep')
  assert.match(refuse(['default', 30]), /210" in backuppolicy\/default, .*dump\.command in a new BackupPolicy/)
  assert.match(refuse([undefined, 30]), '210" in a new BackupPolicy')
})

test('a pause that was expected to fit is not reported as refused', () => {
  assert.match(errorFor(1_000).message, /^copying the changed files did not finish within the pause limit of 30 s/)
})

test('only a rehearsal far above the limit prevents the pause, and the refusal names a method without one', () => {
  assert.not.ok(errorFor(60_000).isRefused)
  assert.ok(errorFor(61_000).isRefused)
  assert.match(errorFor(61_000).message, /^the application was not paused.*dump\.command/)
})

test('a pause that reaches the limit is repeated once, and only if its rehearsal fit', async () => {
  const countAttempts = async (expectedMs: number): Promise<number> => {
    let attempts = 0
    await retryOnce(async () => {
      attempts++
      throw errorFor(expectedMs)
    }).catch(() => {})
    return attempts
  }
  assert.equal(await Promise.all([0, 5_000, 40_000, 90_000].map(countAttempts)), [1, 2, 1, 1])
})

test.run()
