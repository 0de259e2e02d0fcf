import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { type Comparison, compareFile } from '../../compatibility/compare.ts'
import type { Difference } from '../../compatibility/differences.ts'
import { parseResults } from '../../compatibility/results.ts'

const test = suite('the comparison with the previous release')
const LISTED: Difference = { path: 'a.test.ts', test: '"get" lists units', failure: 'AGE', reason: 'a new column' }
const PASSED = '  ok   a.test.ts  3 passed  1.00 s, CPU 0.50 s'
const FAILED = '  FAIL a.test.ts  2 passed, 1 failed  1.00 s, CPU 0.50 s'
const FAILURE = ['         FAIL  the "get" command  ""get" lists units"', '          unexpected AGE']

function compare(lines: readonly string[], listed: readonly Difference[]): Comparison {
  return compareFile(parseResults(lines.join('\n')).get(LISTED.path), listed)
}

test('a failure passes only if it is listed', () => {
  const { passed, failed } = compare([FAILED, ...FAILURE], [LISTED])
  assert.equal([passed, failed], [3, 0])
  assert.is(compare([FAILED, ...FAILURE], []).failed, 1)
})

test('an entry excuses neither another test nor another failure', () => {
  for (const change of [{ test: 'another' }, { failure: 'another' }])
    assert.match(compare([FAILED, ...FAILURE], [{ ...LISTED, ...change }]).problems.join(), 'restore the behavior')
})

test('an entry whose test passes is a failure', () => {
  assert.is(compare([PASSED], []).failed, 0)
  assert.match(compare([PASSED], [LISTED]).problems.join(), 'no longer fails')
})

test('a leak, a failed hook and a missing result are failures', () => {
  assert.is(compare([FAILED, '    ! left behind: process: sleep', ...FAILURE], [LISTED]).failed, 1)
  assert.is(compare([FAILED], []).failed, 1)
  assert.is(compare([], []).failed, 1)
})

test.run()
