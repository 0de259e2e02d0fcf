import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { describePrimaryLimit, PauseLimitError } from '../../../../node-agent/backups/pause-limit.ts'

const test = suite('the remedies for a long pause')
const errorFor = (expectedMs: number, watchdogLimitMs = Number.POSITIVE_INFINITY) =>
  new PauseLimitError({ maxPauseSeconds: 30, watchdogLimitMs, expectedMs })

test('a refusal names each setting that is too low, with a valid value', () => {
  assert.match(errorFor(40_000).message, 'limit of 30 s; set "maxPauseSeconds: 120" in the BackupPolicy, keep')
  assert.match(errorFor(6_000, 4_000).message, 'limit of 4 s; set WatchdogSec=45 in the Unit, keep')
  assert.match(errorFor(20_000, 4_000).message, '"maxPauseSeconds: 60" in the BackupPolicy and WatchdogSec=150')
  assert.not.match(errorFor(4_000_000).message, 'maxPauseSeconds')
  assert.match(describePrimaryLimit(errorFor(40_000)), 'maxPrimaryPauseSeconds and maxPauseSeconds of at least 120')
})

test('a pause that was expected to fit is not reported as refused', () => {
  assert.match(errorFor(1_000).message, /^copying the changed files did not finish within the pause limit of 30 s/)
})

test.run()
