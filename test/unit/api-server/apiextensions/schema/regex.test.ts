import fc from 'fast-check'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { BudgetExceededError, createMeter } from '../../../../../api-server/apiextensions/schema/meter.ts'
import {
  compileRegex,
  compileRuleRegex,
  PATTERN_BUDGET,
} from '../../../../../api-server/apiextensions/schema/regex/index.ts'
import { propertyRuns } from '../../../../support/inputs/input-counts.ts'

const test = suite('regular expressions')
const compile = (pattern: string) => compileRegex(pattern, createMeter(1e8))

const MATCHES: readonly (readonly [pattern: string, yes: readonly string[], no: readonly string[]])[] = [
  ['^a$', ['a'], ['ba', 'ab', '', 'a\n']],
  ['a|b', ['xb', 'a'], ['c', '']],
  ['^(?:ab|cd)+$', ['abcd'], ['abc', '']],
  ['^[a-c]{2,3}$', ['ab', 'abc'], ['a', 'abcd']],
  ['^[^a-c]$', ['d', '🚢'], ['a']],
  ['^[]a]$', [']', 'a'], ['b']],
  ['^[a\\-\\]]$', ['-', ']'], ['b']],
  ['^[[:digit:]x]+$', ['1x'], ['y']],
  ['^\\d\\w\\s$', ['1_ '], ['a_ ']],
  ['^\\p{Greek}\\pL\\PL$', ['αa1'], ['aa1']],
  ['^\\x41\\x{1F6A2}\\101$', ['A🚢A'], ['A']],
  ['(?i)ß|straße', ['STRAßE'], ['strasse']],
  ['(?m)^b$', ['a\nb'], ['ab']],
  ['^a.b$', ['a-b'], ['a\nb']],
  ['(?s)^a.b$', ['a\nb'], []],
  ['\\bfoo\\b', ['a foo b'], ['afoo']],
  ['\\Ba', ['ba'], ['a']],
  ['^\\Qa.b*\\E$', ['a.b*'], ['axb']],
  ['(?P<name>a)(?<other>b)', ['ab'], ['a']],
  ['^a{2,}$', ['aaa'], ['a']],
  ['a{', ['a{'], ['a']],
  ['', ['', 'a'], []],
]

for (const [pattern, yes, no] of MATCHES)
  test(`/${pattern}/ matches as expected`, () => {
    const regex = compile(pattern)
    for (const text of yes) assert.ok(regex.test(text), `should match ${JSON.stringify(text)}`)
    for (const text of no) assert.not(regex.test(text), `should not match ${JSON.stringify(text)}`)
  })

const REFUSED = [
  '(?=a)',
  '(?!a)',
  '(?<=a)',
  '(a)\\1',
  'a**',
  'a{2}{3}',
  '*a',
  'a{1001}',
  'a{3,2}',
  '(a',
  'a)',
  '[a',
  '[b-a]',
  '\\',
  '\\y',
  '\\p{Poem}',
  '(?z)a',
  '(((a{100}){100}){100})',
  '(((){1000}){1000}){1000}',
]

for (const pattern of REFUSED)
  test(`refuses /${pattern}/`, () => assert.throws(() => compile(pattern), /^error parsing regexp: /))

test('the regex engine agrees with JavaScript on the syntax that they share', () => {
  const atom = fc.constantFrom('a', 'b', '.', '[ab]', '[^a]', '\\b', 'c?', '(?:)')
  const { pattern } = fc.letrec<{ pattern: string }>((tie) => ({
    pattern: fc.oneof(
      { maxDepth: 4 },
      atom,
      fc.tuple(tie('pattern'), tie('pattern')).map(([a, b]) => a + b),
      fc.tuple(tie('pattern'), tie('pattern')).map(([a, b]) => `(${a}|${b})`),
      fc.tuple(tie('pattern'), fc.constantFrom('*', '+', '?', '{1,2}', '*?')).map(([a, times]) => `(?:${a})${times}`),
    ),
  }))
  const text = fc.string({ unit: fc.constantFrom('a', 'b', 'c', ' '), maxLength: 8 })
  fc.assert(
    fc.property(pattern, text, (source, subject) => compile(source).test(subject) === new RegExp(source).test(subject)),
    propertyRuns(2000),
  )
})

test('findAll goes left to right and never overlaps', () => {
  assert.equal(compile('[0-9]+').findAll('a12b345', 9), ['12', '345'])
  assert.equal(compile('a+?').findAll('aab', 9), ['a', 'a'])
  assert.equal(compile('(a|ab)(c|bcd)').findAll('abcd', 9), ['abcd'])
  assert.equal(compile('').findAll('ab', 9), ['', '', ''])
  assert.equal(compile('a').findAll('aaa', 2), ['a', 'a'])
})

test('rejects patterns that are expensive to compile', () => {
  const group = `(?:${'a'.repeat(100)})`
  const patterns = [
    'a{1000}'.repeat(100),
    `${group}{1000}`,
    `${group}(?i){1000}`,
    `${group}\\Q\\E{1000}`,
    `(?:${'a'.repeat(100)}[(]\\(\\Q(\\E){1,1000}`,
    `[${'\\pL'.repeat(1_000)}]`,
    `(?i)${'[B-\\x{1E942}]'.repeat(20)}`,
    'a'.repeat(10_001),
  ]
  for (const pattern of patterns) assert.throws(() => compile(pattern), /expression too large/, pattern.slice(-30))
})

test('ordinary patterns on ordinary values fit the budgets of schemas and rules', () => {
  const label = '[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?'
  const cases = [
    [`^${label}(\\.${label})*$`, 'web-0.frontend.production.svc.cluster.local', 2_000],
    ['^(?:[A-Za-z0-9+/]{4})*(?:[A-Za-z0-9+/]{2}==|[A-Za-z0-9+/]{3}=)?$', 'QUJD'.repeat(400_000), 1],
    ['(?i)^[\\p{L}а-я ]{1,1000}$', 'имя '.repeat(50), 100],
  ] as const
  for (const [pattern, text, count] of cases)
    for (const regex of [
      compileRegex(pattern, createMeter(PATTERN_BUDGET)),
      compileRuleRegex(pattern, createMeter(2e6)),
    ])
      for (let i = 0; i < count; i++) assert.ok(regex.test(text), pattern)
})

test('findAll charges every search to the cost budget', () => {
  const regex = compileRegex('a*b|a', createMeter(1e6))
  assert.equal(regex.findAll('a'.repeat(10_000), 1), ['a'])
  assert.throws(
    () => regex.findAll('a'.repeat(10_000), 10_000),
    (error: unknown) => error instanceof BudgetExceededError,
  )
})

test.run()
