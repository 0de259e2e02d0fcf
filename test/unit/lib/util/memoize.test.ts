import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { memoize } from '../../../../lib/util/memoize.ts'

const test = suite('memoize')

test('reuses a result until many other texts have replaced it', () => {
  const wrap = memoize((text) => ({ text }))
  const first = wrap('a')
  assert.is(wrap('a'), first)
  for (let count = 0; count < 1_000; count++) assert.is(wrap(String(count)).text, String(count))
  assert.is.not(wrap('a'), first)
})

test('does not retain long texts', () => {
  const wrap = memoize((text) => ({ text }))
  const long = 'a'.repeat(1_000)
  assert.is.not(wrap(long), wrap(long))
})

test.run()
