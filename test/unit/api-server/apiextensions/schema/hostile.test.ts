import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { checkSchema, compileSchema } from '../../../../../api-server/apiextensions/schema/index.ts'
import type { JsonSchema } from '../../../../../crds/kind/json-schema.ts'
import { withinCpuLimit } from '../../../../support/inputs/cpu-limit.ts'
import { inputCount } from '../../../../support/inputs/input-counts.ts'
import { kindOf, objectOf } from './fixture.ts'

const test = suite('hostile schemas and objects')

const text = { type: 'string' }
const integer = { type: 'integer' }
const firstMessage = (schema: JsonSchema, spec: unknown) =>
  withinCpuLimit(() => compileSchema(schema).check(objectOf(spec), undefined)[0]?.message)

const PATTERNS: readonly (readonly [pattern: string, text: string])[] = [
  ['^(a+)+$', `${'a'.repeat(100_000)}!`],
  ['^(a|a)*$', `${'a'.repeat(100_000)}!`],
  ['^(.*a){20}$', `${'a'.repeat(10_000)}b`],
  ['^([a-z0-9]+-?)*[a-z0-9]$', `${'a-'.repeat(50_000)}`],
  ['^(\\w+\\s?)*$', `${'a '.repeat(50_000)}!`],
]

for (const [pattern, value] of PATTERNS)
  test(`/${pattern}/ completes on ${value.length} characters`, () => {
    const message = firstMessage(kindOf({ properties: { x: { ...text, pattern } } }), { x: value })
    assert.match(message ?? '', 'should match')
  })

test('a pattern match that exceeds the cost budget is rejected, and the budget resets for the next object', () => {
  const schema = compileSchema(kindOf({ properties: { x: { ...text, pattern: '(a?){400}a{400}!\\b' } } }))
  const [cause] = withinCpuLimit(() => schema.check(objectOf({ x: 'a'.repeat(200_000) }), undefined))
  assert.match(cause?.message ?? '', 'exceeds the cost budget')
  assert.match(schema.check(objectOf({ x: 'b' }), undefined)[0]?.message ?? '', 'should match')
})

test('a schema is rejected when its patterns together are too expensive to compile', () => {
  const field = { ...text, pattern: 'a{1000}'.repeat(20) }
  const properties = Object.fromEntries(Array.from({ length: 1_000 }, (_, i) => [`f${i}`, field]))
  assert.match(
    withinCpuLimit(() => checkSchema(kindOf({ properties }), ['crd']))[0]?.message ?? '',
    'too large to compile',
  )
})

const spend = /out of cost budget, no further validation rules will be run$/
const list = { type: 'array', items: integer }
const RULES: readonly string[] = [
  'self.l.all(x, self.l.all(y, x + y >= 0))',
  'self.l.all(x, self.l.all(y, self.l.all(z, x + y + z >= 0)))',
  'self.l.all(i, x, self.l.all(j, y, x + y >= 0))',
  'self.l.all(i, x, self.l.transformMap(j, y, y).size() > 0)',
  'self.l.all(x, "%s".format([self.l]) != "")',
  'self.l.all(x, self.?l.optMap(l, l.sum()).value() > 0)',
  'self.l.all(x, self == self)',
  'self.l.all(x, self.l == self.l)',
  'self.l.all(x, !(-1 in self.l))',
  'self.l.exists(x, self.l.map(y, y * 2).sum() < 0)',
  'self.l.all(x, self.s.matches("^(a+)+$"))',
  'self.l.all(x, size(self.s) > 0)',
  'self.l.all(x, self.s.split("").size() > 0)',
]

for (const rule of RULES)
  test(`exceeds the cost budget: ${rule}`, () => {
    const schema = kindOf({ properties: { l: list, s: text }, 'x-kubernetes-validations': [{ rule }] })
    const message = firstMessage(schema, { l: Array.from({ length: 10_000 }, (_, i) => i), s: 'a'.repeat(50_000) })
    assert.match(message ?? '', spend)
  })

test('repeatedly doubling a string cannot exhaust memory', () => {
  const binds = Array.from(
    { length: 40 },
    (_, i) => `cel.bind(x${i}, ${i === 0 ? 'self.s' : `x${i - 1} + x${i - 1}`}, `,
  )
  const rule = `${binds.join('')}size(x39) > 0${')'.repeat(40)}`
  const schema = kindOf({ properties: { s: text }, 'x-kubernetes-validations': [{ rule }] })
  assert.match(firstMessage(schema, { s: 'a'.repeat(1000) }) ?? '', /out of cost budget|longer than 4000000 characters/)
})

test('replace cannot create an oversized string', () => {
  const rule = 'self.s.replace("a", self.s).replace("a", self.s) != ""'
  const schema = kindOf({ properties: { s: text }, 'x-kubernetes-validations': [{ rule }] })
  assert.match(firstMessage(schema, { s: 'a'.repeat(10_000) }) ?? '', 'longer than 4000000 characters')
})

test('10 000 items with a rule each are within the budget', () => {
  const item = {
    type: 'object',
    properties: { n: integer },
    'x-kubernetes-validations': [{ rule: 'self.n >= 0 && self.n < 10000' }],
  }
  const schema = compileSchema(kindOf({ properties: { l: { type: 'array', items: item } } }))
  const spec = { l: Array.from({ length: 10_000 }, (_, n) => ({ n })) }
  assert.equal(
    withinCpuLimit(() => schema.check(objectOf(spec), undefined)),
    [],
  )
})

test('a large invalid object reports only its first hundred errors', () => {
  const schema = kindOf({ properties: { l: { type: 'array', items: text } } })
  const causes = withinCpuLimit(() =>
    compileSchema(schema).check(objectOf({ l: new Array(500_000).fill(0) }), undefined),
  )
  assert.is(causes.length, 100)
  assert.is(causes[99]?.field, 'spec.l[99]')
})

test('a megabyte of unknown fields is pruned, and the first thousand are reported', () => {
  const spec = Object.fromEntries(Array.from({ length: 100_000 }, (_, i) => [`k${i}`, i]))
  const object = objectOf(spec)
  assert.is(withinCpuLimit(() => compileSchema(kindOf({})).prune(object)).length, 1000)
  assert.equal(object.spec, {})
})

test('a set of 100,000 items is checked for duplicates', () => {
  const schema = kindOf({ properties: { l: { ...list, 'x-kubernetes-list-type': 'set' } } })
  const l = Array.from({ length: 100_000 }, (_, i) => i)
  assert.is(firstMessage(schema, { l: [...l, 7] }), 'Duplicate value: 7')
})

test('an object nested 100,000 levels deep is rejected', () => {
  let spec: unknown = {}
  for (let i = 0; i < 100_000; i++) spec = { a: spec }
  const schema = compileSchema(kindOf({ 'x-kubernetes-preserve-unknown-fields': true }))
  const object = objectOf(spec)
  schema.prune(object)
  schema.fillDefaults(object)
  assert.match(schema.check(object, undefined)[0]?.message ?? '', 'must not be nested deeper than 500 levels')
})

test('a schema nested too deep is refused', () => {
  let schema: JsonSchema = text
  for (let i = 0; i < 100_000; i++) schema = { type: 'array', items: schema }
  assert.match(
    withinCpuLimit(() => checkSchema(kindOf({ properties: { x: schema } }), ['crd']))[0]?.message ?? '',
    'nested deeper than 64',
  )
  assert.throws(() => compileSchema(schema), /nested deeper than 64/)
})

test('logical junctors (allOf, anyOf, oneOf, not) that are nested too deeply are rejected', () => {
  let schema: JsonSchema = {}
  for (let i = 0; i < 1000; i++) schema = { not: schema }
  assert.match(
    checkSchema(kindOf({ properties: { x: { ...text, ...schema } } }), ['crd'])[0]?.message ?? '',
    'nested deeper than 64',
  )
})

test('a schema with too many nodes is rejected', () => {
  const properties = Object.fromEntries(Array.from({ length: 40_000 }, (_, i) => [`k${i}`, text]))
  assert.match(
    withinCpuLimit(() => checkSchema(kindOf({ properties }), ['crd']))[0]?.message ?? '',
    'more than 30000 parts',
  )
})

test('a schema with thousands of fields compiles and validates', () => {
  const length = inputCount(20_000)
  const properties = Object.fromEntries(Array.from({ length }, (_, i) => [`k${i}`, { ...text, maxLength: i + 1 }]))
  const schema = kindOf({ properties })
  assert.equal(
    withinCpuLimit(() => checkSchema(schema, ['crd'])),
    [],
  )
  assert.match(firstMessage(schema, { k0: 'ab', [`k${length - 1}`]: 'ab' }) ?? '', 'may not be more than 1 byte')
})

test('a schema with many rules compiles', () => {
  const field = { type: 'object', properties: { n: integer }, 'x-kubernetes-validations': [{ rule: 'self.n > 1' }] }
  const length = inputCount(1_000)
  const schema = kindOf({ properties: Object.fromEntries(Array.from({ length }, (_, i) => [`k${i}`, field])) })
  assert.equal(
    withinCpuLimit(() => checkSchema(schema, ['crd'])),
    [],
  )
  assert.match(firstMessage(schema, { k7: { n: 1 } }) ?? '', 'failed rule: self.n > 1')
})

test('a logical junctor that covers a thousand fields is rejected', () => {
  const properties = Object.fromEntries(Array.from({ length: 1000 }, (_, i) => [`k${i}`, text]))
  const narrowed = Object.fromEntries(Object.keys(properties).map((name) => [name, { minLength: 1 }]))
  const [violation] = checkSchema(kindOf({ properties, anyOf: [{ properties: narrowed }] }), ['crd'])
  assert.is(violation?.message, 'a junctor must not constrain more than 500 fields')
})

test('a schema with a thousand errors reports only a hundred of them', () => {
  const properties = Object.fromEntries(Array.from({ length: 1000 }, (_, i) => [`k${i}`, {}]))
  assert.is(checkSchema(kindOf({ properties }), ['crd']).length, 100)
})

const EXPRESSIONS: readonly (readonly [what: string, rule: string])[] = [
  ['deep', `${'('.repeat(5000)}true${')'.repeat(5000)}`],
  ['long', `true${' || true'.repeat(5000)}`],
  ['wide', `[${'1,'.repeat(2000)}1].size() > 0`],
]

for (const [what, rule] of EXPRESSIONS)
  test(`a schema is rejected if a rule is too ${what}`, () => {
    const [violation] = withinCpuLimit(() => checkSchema(kindOf({ 'x-kubernetes-validations': [{ rule }] }), ['crd']))
    assert.match(violation?.message ?? '', /^compilation failed: ERROR/)
  })

test('prototype property names in a schema are harmless', () => {
  const properties = JSON.parse(
    '{"constructor":{"type":"string"},"hasOwnProperty":{"type":"integer"},"valueOf":{"type":"object"}}',
  )
  const schema = kindOf({ properties, required: ['toString'] })
  assert.equal(checkSchema(schema, ['crd']), [])
  const causes = compileSchema(schema).check(objectOf({ constructor: 1 }), undefined)
  assert.equal(
    causes.map(({ field }) => field),
    ['spec.toString', 'spec.constructor'],
  )
  const [violation] = checkSchema(kindOf({ properties: JSON.parse('{"__proto__":{"type":"string"}}') }), ['crd'])
  assert.is(violation?.message, 'no field may have this name')
})

test.run()
