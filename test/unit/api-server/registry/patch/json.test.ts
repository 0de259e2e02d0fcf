import * as fc from 'fast-check'
import jsonpatch from 'jsonpatch'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { StatusError } from '../../../../../api-server/registry/errors.ts'
import { jsonPatch } from '../../../../../api-server/registry/patch/json.ts'
import { withinCpuLimit } from '../../../../support/inputs/cpu-limit.ts'
import { propertyRuns } from '../../../../support/inputs/input-counts.ts'

const test = suite('JSON patch')

/** Cases from RFC 6902 (appendix A and the normative text), and the deviations of kube-apiserver's library. */
const APPLIES: readonly (readonly [string, unknown, unknown, unknown])[] = [
  ['adds a member', { foo: 'bar' }, [{ op: 'add', path: '/baz', value: 'qux' }], { baz: 'qux', foo: 'bar' }],
  ['adds to a list', { a: [1, 3] }, [{ op: 'add', path: '/a/1', value: 2 }], { a: [1, 2, 3] }],
  ['adds at the end', { a: [1] }, [{ op: 'add', path: '/a/-', value: [2] }], { a: [1, [2]] }],
  ['adds at the index after the last', { a: [1] }, [{ op: 'add', path: '/a/1', value: 2 }], { a: [1, 2] }],
  ['adds over an existing member', { a: 1 }, [{ op: 'add', path: '/a', value: null }], { a: null }],
  ['removes a member', { a: 1, b: 2 }, [{ op: 'remove', path: '/b' }], { a: 1 }],
  ['removes from a list', { a: [1, 2, 3] }, [{ op: 'remove', path: '/a/1' }], { a: [1, 3] }],
  ['replaces', { a: { b: 1 } }, [{ op: 'replace', path: '/a/b', value: { c: 2 } }], { a: { b: { c: 2 } } }],
  ['replaces the root', { a: 1 }, [{ op: 'replace', path: '', value: [] }], []],
  ['moves', { a: { x: 1 }, b: {} }, [{ op: 'move', from: '/a/x', path: '/b/y' }], { a: {}, b: { y: 1 } }],
  ['moves in a list', { a: [1, 2, 3] }, [{ op: 'move', from: '/a/0', path: '/a/2' }], { a: [2, 3, 1] }],
  ['copies', { a: { x: [1] } }, [{ op: 'copy', from: '/a/x', path: '/b' }], { a: { x: [1] }, b: [1] }],
  ['tests a string', { a: 'x' }, [{ op: 'test', path: '/a', value: 'x' }], { a: 'x' }],
  [
    'tests an object, in any order',
    { a: { x: 1, y: [2] } },
    [{ op: 'test', path: '/a', value: { y: [2], x: 1 } }],
    { a: { x: 1, y: [2] } },
  ],
  [
    'reads ~0 and ~1',
    { 'a/b': 1, 'm~n': 2 },
    [
      { op: 'remove', path: '/a~1b' },
      { op: 'replace', path: '/m~0n', value: 3 },
    ],
    { 'm~n': 3 },
  ],
  ['reads the empty member', { '': 1 }, [{ op: 'remove', path: '/' }], {}],
  ['ignores extra members', { a: 1 }, [{ op: 'remove', path: '/a', comment: 'x' }], {}],
  [
    'changes a copy only',
    { a: { x: 1 } },
    [
      { op: 'copy', from: '/a', path: '/b' },
      { op: 'add', path: '/b/y', value: 2 },
    ],
    { a: { x: 1 }, b: { x: 1, y: 2 } },
  ],
  ['replaces a missing member', { a: {} }, [{ op: 'replace', path: '/a/b', value: 1 }], { a: { b: 1 } }],
  ['tests a missing member as null', { a: {} }, [{ op: 'test', path: '/a/b', value: null }], { a: {} }],
  ['tests a missing member without a value', { a: {} }, [{ op: 'test', path: '/a/b' }], { a: {} }],
  ['copies a missing member as null', {}, [{ op: 'copy', from: '/a', path: '/b' }], { b: null }],
  ['adds null where no value is given', {}, [{ op: 'add', path: '/a' }], { a: null }],
  ['tests the root', { a: 1 }, [{ op: 'test', path: '', value: { a: 1 } }], { a: 1 }],
  ['removes the last by -1', { a: [1, 2, 3] }, [{ op: 'remove', path: '/a/-1' }], { a: [1, 2] }],
  ['replaces from the end', { a: [1, 2, 3] }, [{ op: 'replace', path: '/a/-3', value: 0 }], { a: [0, 2, 3] }],
  ['tests from the end', { a: [{ x: 1 }] }, [{ op: 'test', path: '/a/-1/x', value: 1 }], { a: [{ x: 1 }] }],
  ['appends at index -1', { a: [1] }, [{ op: 'add', path: '/a/-1', value: 2 }], { a: [1, 2] }],
  ['adds before the last by -2', { a: [1, 3] }, [{ op: 'add', path: '/a/-2', value: 2 }], { a: [1, 2, 3] }],
  ['reads numbers as Go does', { a: [1, 2] }, [{ op: 'remove', path: '/a/+01' }], { a: [1] }],
  ['treats a null patch as empty', { a: 1 }, null, { a: 1 }],
  ['ignores text before the first slash', { a: 1 }, [{ op: 'remove', path: 'x/a' }], {}],
  ['reads ~01 as ~1', { '~1': 1 }, [{ op: 'remove', path: '/~01' }], {}],
  ['holds a member named constructor', {}, [{ op: 'add', path: '/constructor', value: 1 }], { constructor: 1 }],
]

for (const [title, target, patch, result] of APPLIES)
  test(`a JSON patch ${title}`, () => assert.equal(jsonPatch(structuredClone(target), patch), result))

const deep = (levels: number): unknown => (levels === 0 ? 1 : { a: deep(levels - 1) })

const REFUSED: readonly (readonly [string, unknown, unknown, number])[] = [
  ['no list', {}, { op: 'add' }, 400],
  ['an operation that is not an object', {}, ['add'], 400],
  ['an unknown operation', {}, [{ op: 'spam', path: '/a', value: 1 }], 422],
  ['an operation named like a prototype member', {}, [{ op: 'toString', path: '/a' }], 422],
  ['a missing path', {}, [{ op: 'add', value: 1 }], 422],
  ['a path without its slash', {}, [{ op: 'add', path: 'a', value: 1 }], 422],
  ['a missing from', { a: 1 }, [{ op: 'move', path: '/b' }], 422],
  ['10 001 operations', {}, Array.from({ length: 10_001 }, () => ({ op: 'test', path: '', value: {} })), 413],
  ['a failed test', { a: 1 }, [{ op: 'test', path: '/a', value: 2 }], 422],
  ['a failed test of objects', { a: { x: 1 } }, [{ op: 'test', path: '/a', value: { x: 2 } }], 422],
  ['a failed test of an object against null', { a: null }, [{ op: 'test', path: '/a', value: {} }], 422],
  ['a failed test of lists', { a: [1] }, [{ op: 'test', path: '/a', value: [1, 2] }], 422],
  ['a test of a prototype member', {}, [{ op: 'test', path: '/toString', value: {} }], 422],
  ['a test of a missing member', {}, [{ op: 'test', path: '/a', value: 1 }], 422],
  ['null for an operation', {}, [null], 422],
  ['an addition at the root', {}, [{ op: 'add', path: '', value: {} }], 422],
  ['a removal of the root', {}, [{ op: 'remove', path: '' }], 422],
  ['a string as the root', {}, [{ op: 'replace', path: '', value: 'x' }], 422],
  ['a replacement below a missing member', {}, [{ op: 'replace', path: '/a/b', value: 1 }], 422],
  ['a path deeper than the object', {}, [{ op: 'add', path: '/a'.repeat(200), value: 1 }], 422],
  ['a position too far below zero', { a: [1] }, [{ op: 'remove', path: '/a/-2' }], 422],
  ['index - outside an add operation', { a: [1] }, [{ op: 'replace', path: '/a/-', value: 1 }], 422],
  ['a move of a missing member', {}, [{ op: 'move', from: '/a', path: '/b' }], 422],
  ['a removal of a missing member', {}, [{ op: 'remove', path: '/a' }], 422],
  ['an addition below a missing member', {}, [{ op: 'add', path: '/a/b', value: 1 }], 422],
  ['an addition to a string', { a: 'x' }, [{ op: 'add', path: '/a/b', value: 1 }], 422],
  ['an addition to null', { a: null }, [{ op: 'add', path: '/a/b', value: 1 }], 422],
  ['an index beyond the end', { a: [] }, [{ op: 'add', path: '/a/1', value: 1 }], 422],
  ['a name in a list', { a: [1] }, [{ op: 'replace', path: '/a/length', value: 0 }], 422],
  ['a move into itself', { a: { b: {} } }, [{ op: 'move', from: '/a', path: '/a/b/c' }], 422],
  [
    'exponential growth through copies',
    { a: 'x'.repeat(2e6) },
    [
      { op: 'copy', from: '/a', path: '/b' },
      { op: 'copy', from: '/a', path: '/c' },
    ],
    422,
  ],
  ['a result nested too deep', deep(100), [{ op: 'add', path: `${'/a'.repeat(99)}/b`, value: deep(100) }], 422],
]

for (const [title, target, patch, code] of REFUSED)
  test(`${title} is refused with ${code}`, () => {
    const error = failureOf(() => jsonPatch(structuredClone(target), patch))
    assert.instance(error, StatusError)
    assert.is((error as StatusError).status.code, code)
    assert.not.match((error as StatusError).message, /\n\s+at /)
  })

function failureOf(run: () => unknown): unknown {
  try {
    return assert.unreachable(JSON.stringify(run()))
  } catch (error) {
    return error
  }
}

test('a patch cannot pollute prototypes', () => {
  const patch = JSON.parse(
    '[{"op":"add","path":"/a","value":{"__proto__":{"polluted":1}}},{"op":"copy","from":"/a","path":"/b"}]',
  )
  jsonPatch({}, patch)
  const held = jsonPatch({}, [{ op: 'add', path: '/__proto__', value: { polluted: 1 } }]) as object
  assert.equal(Object.keys(held), ['__proto__'])
  assert.is(({} as { polluted?: number }).polluted, undefined)
})

test('a patch gives the same result when it is retried', async () => {
  const pointer = fc
    .array(fc.constantFrom('a', 'b', '0', '-'), { maxLength: 3 })
    .map((path) => path.map((p) => `/${p}`).join(''))
  const operation = fc.record({
    op: fc.constantFrom('add', 'remove', 'replace', 'move', 'copy', 'test'),
    path: pointer,
    from: pointer,
    value: fc.jsonValue({ maxDepth: 2 }),
  })
  const outcome = (target: unknown, patch: unknown) => {
    try {
      return JSON.stringify(jsonPatch(structuredClone(target), patch))
    } catch (error) {
      if (error instanceof StatusError) return error.message
      throw error
    }
  }
  await fc.assert(
    fc.property(fc.jsonValue({ maxDepth: 3 }), fc.array(operation, { maxLength: 6 }), (target, patch) => {
      const before = JSON.stringify(patch)
      assert.is(outcome(target, patch), outcome(target, patch))
      assert.is(JSON.stringify(patch), before)
    }),
    propertyRuns(2_000),
  )
})

test('ten thousand operations on a long list do not copy it each time', () => {
  const patch = Array.from({ length: 10_000 }, () => ({ op: 'add', path: '/a/-', value: 1 }))
  withinCpuLimit(() => {
    const { a } = jsonPatch({ a: Array.from({ length: 300_000 }, () => 0) }, patch) as { a: number[] }
    assert.is(a.length, 310_000)
  })
})

test('the jsonpatch package still has the defects that jsonPatch works around', () => {
  const apply = (target: object, operation: object) =>
    jsonpatch.apply_patch(target, [operation] as never) as Record<string, unknown>
  assert.not.throws(() => apply({ a: { x: 1 } }, { op: 'test', path: '/a', value: { x: 2 } }))
  const source = { x: 1 }
  assert.is(apply({ a: source }, { op: 'copy', from: '/a', path: '/b' }).b, source)
  assert.is(apply({}, { op: 'add', path: '/__proto__', value: { inherited: 1 } }).inherited, 1)
  assert.throws(() => apply({ a: [1, 2] }, { op: 'move', from: '/a/0', path: '/a/-1' }))
})

test.run()
