import { runInNewContext } from 'node:vm'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { compilePattern, PatternError } from '../../../../../lib/domain/logs/pattern.ts'

const test = suite('log search patterns')

test('a pattern matches anywhere in a line, unless it is anchored', async () => {
  const line = 'GET /größe 500 Timeout'
  for (const pattern of ['', '500', '(?i)error|timeout', '^GET', 'out$', '\\b5\\d\\d\\b', 'gr..e', 'x*'])
    assert.ok((await compilePattern(pattern))(line), pattern)
  for (const pattern of ['timeout', '^500', 'GET$', '\\b00', '^$'])
    assert.not.ok((await compilePattern(pattern))(line), pattern)
})

test('color codes neither prevent nor cause a match', async () => {
  const line = '\u001b[1;31mERROR\u001b[0m\u001b[K payment'
  for (const pattern of ['ERROR payment', '^ERROR\\s']) assert.ok((await compilePattern(pattern))(line), pattern)
  for (const pattern of ['31', '\\d']) assert.not.ok((await compilePattern(pattern))(line), pattern)
})

test('patterns that make other engines backtrack take linear time', async () => {
  // Quadratic time would be 10^12 steps. Unlike a timer, the timeout of `vm` interrupts synchronous code.
  const line = `b${'a'.repeat(1_000_000)}!`
  for (const pattern of ['(a+)+$', '(a|aa)*b$', '(.*a){12}$', '^(\\w+\\s?)*$', 'a*a*a*[bc]$']) {
    const matches = await compilePattern(pattern)
    assert.is(runInNewContext('matches(line)', { matches, line }, { timeout: 20_000 }), false, pattern)
  }
})

test('a pattern with more states than the cache holds still matches', async () => {
  const noise = Array.from({ length: 1_000 }, (_, number) => number.toString(2)).join('')
  const matches = await compilePattern('1[01]{20}x')
  assert.ok(matches(`${noise}1${'0'.repeat(20)}x`))
  assert.not.ok(matches(`${noise}${'0'.repeat(21)}x`))
})

test('backreferences, lookarounds and large patterns are refused', async () => {
  for (const pattern of ['(a)\\1', '(?=a)', '(?<=a)b', '(a{99}){9}', 'a'.repeat(1_001)])
    assert.instance(await compilePattern(pattern).catch((error: unknown) => error), PatternError, pattern)
})

test.run()
