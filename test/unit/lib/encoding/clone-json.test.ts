import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { cloneJson } from '../../../../lib/encoding/clone-json.ts'
import { parseJson, toJson } from '../../../../lib/encoding/json.ts'

const test = suite('cloneJson')

test('the copy shares nothing, and keeps nulls, 64-bit integers and a key named __proto__', () => {
  const text = '{"list":[{"a":null}],"__proto__":{"b":9007199254740993}}'
  const original = parseJson(text) as { list: object[] }
  const copy = cloneJson(original)
  assert.is(toJson(copy), text)
  for (const inner of [...copy.list, ...Object.values(copy)]) Object.assign(inner, { 0: 1 })
  assert.is(toJson(original), text)
})

test.run()
