import { isDeepStrictEqual } from 'node:util'
import fc from 'fast-check'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { equalsIgnoringNulls, parseJson, parseNumber, toJson } from '../../../../lib/encoding/json.ts'
import { propertyRuns } from '../../../support/inputs/input-counts.ts'
import { unicodeText } from '../../../support/inputs/unicode-text.ts'

const test = suite('JSON with 64-bit integers')

/** Input text, its parsed value, and its serialization if that differs. */
const ROWS: readonly (readonly [text: string, value: unknown, written?: string])[] = [
  ['9007199254740991', 9007199254740991],
  ['9007199254740992', 9007199254740992n],
  ['9007199254740993', 9007199254740993n],
  ['-9007199254740993', -9007199254740993n],
  ['9223372036854775807', 2n ** 63n - 1n],
  ['-9223372036854775808', -(2n ** 63n)],
  // Beyond 64 bits there are only doubles, as in Go.
  ['9223372036854775808', 2 ** 63, '9223372036854776000'],
  ['100000000000000000000000', 1e23, '1e+23'],
  // A fraction or an exponent makes a double.
  ['9007199254740993.0', 9007199254740992, '9007199254740992'],
  ['9007199254740993e0', 9007199254740992, '9007199254740992'],
  ['0.9007199254740993', 0.9007199254740993],
  ['1.0', 1, '1'],
  ['1e3', 1000, '1000'],
  ['1.5e-300', 1.5e-300],
  [' [ 9007199254740993 , 1 ] ', [9007199254740993n, 1], '[9007199254740993,1]'],
  // Strings are left unchanged, regardless of their content.
  ['"9007199254740993"', '9007199254740993'],
  ['{"9007199254740993":":9007199254740993,"}', { '9007199254740993': ':9007199254740993,' }],
  ['["\\\\",9007199254740993,"\\"",9007199254740995]', ['\\', 9007199254740993n, '"', 9007199254740995n]],
]

for (const [text, value, written = text] of ROWS)
  test(`${text} is read exactly, and written as ${written}`, () => {
    const read = parseJson(text)
    assert.equal(read, value)
    assert.is(toJson(read), written)
  })

test('JSON with 64-bit integers survives a round trip', () => {
  const integer = fc.bigInt({ min: -(2n ** 63n), max: 2n ** 63n - 1n }).map((value) => parseNumber(String(value)))
  const text = fc.oneof(unicodeText, fc.constantFrom('"', '\\', '12345678901234567890', '__proto__'))
  const { value } = fc.letrec((tie) => ({
    value: fc.oneof({ maxDepth: 4 }, integer, text, fc.constant(null), tie('list'), tie('map')),
    list: fc.array(tie('value'), { maxLength: 4 }),
    map: fc.array(fc.tuple(text, tie('value')), { maxLength: 4 }).map((members) => Object.fromEntries(members)),
  }))
  fc.assert(
    fc.property(value, fc.constantFrom(undefined, 2), (one, indent) => {
      const written = toJson(one, indent)
      assert.is(toJson(parseJson(written), indent), written)
      assert.equal(parseJson(written), one)
    }),
    propertyRuns(100),
  )
})

test('invalid JSON is rejected with the position of the error', () => {
  for (const text of [
    '[9007199254740993,]',
    '{9007199254740993:1}',
    '[09007199254740993]',
    '[9007199254740993 "a"]',
    '"9007199254740993',
  ])
    assert.throws(
      () => parseJson(text),
      (error: Error) => {
        let expected = ''
        try {
          JSON.parse(text)
        } catch (plain) {
          expected = (plain as Error).message
        }
        return error instanceof SyntaxError && error.message === expected
      },
    )
})

test('an unserializable value still throws', () => {
  const ring: unknown[] = [2n ** 60n]
  ring.push(ring)
  assert.throws(() => toJson(ring), /circular/)
})

test('null members do not affect equality', () => {
  const stored = (value: unknown) => JSON.parse(JSON.stringify({ value }, (_, inside) => inside ?? undefined))
  const some = fc.letrec((tie) => ({
    value: fc.oneof(fc.constantFrom(null, undefined, 0, 1, ''), tie('list'), tie('members')),
    list: fc.array(tie('value'), { maxLength: 2 }),
    members: fc.dictionary(fc.constantFrom('a', 'b'), tie('value'), { maxKeys: 2 }),
  })).value
  fc.assert(
    fc.property(
      some,
      some,
      (one, other) => equalsIgnoringNulls(one, other) === isDeepStrictEqual(stored(one), stored(other)),
    ),
    propertyRuns(2_000),
  )
  assert.ok(equalsIgnoringNulls({ phase: 'Running', at: null }, { phase: 'Running' }))
  assert.not(equalsIgnoringNulls({ phase: 'Running' }, { phase: 'Failed' }))
})

test.run()
