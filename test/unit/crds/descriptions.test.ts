/** `kubectl explain` and the field reference are generated from the schema descriptions. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { FLOTILLA_KINDS } from '../../../crds/index.ts'
import { fieldSchemas, type JsonSchema } from '../../../crds/kind/json-schema.ts'

const test = suite('field descriptions')

function findUndescribed({ properties = {} }: JsonSchema, path: string): string[] {
  return Object.entries(properties).flatMap(([name, field]) => [
    ...(field.description ? [] : [`${path}.${name}`]),
    ...findUndescribed(field.items ?? field, `${path}.${name}`),
  ])
}

for (const kind of FLOTILLA_KINDS)
  test(`every field of ${kind.kind} has a description`, () => {
    assert.equal(findUndescribed(fieldSchemas(kind), kind.kind), [])
  })

test.run()
