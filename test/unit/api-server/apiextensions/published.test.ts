import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { checkSchema } from '../../../../api-server/apiextensions/schema/index.ts'
import { toKinds } from '../../../../api-server/apiextensions/to-kinds.ts'
import { createOpenApi, encodeOpenApiV2 } from '../../../../api-server/http/routes/openapi.ts'
import { ServedKinds } from '../../../../api-server/registry/served-kinds.ts'
import { ConfigMap } from '../../../../crds/index.ts'
import type { Kind } from '../../../../crds/kind/kind.ts'
import { openApiV2, openApiV3 } from '../../../../crds/kind/openapi.ts'
import { definition, VERSION } from './support.ts'

const test = suite('publishing CRD schemas')

const NAMES = { plural: 'crontabs', singular: 'crontab', kind: 'CronTab', listKind: 'CronTabList' }
const VALUES: readonly unknown[] = [null, 0, -1, 'x', '', true, [], {}, [null], { a: null }, 1e300, { properties: 5 }]
const KEYWORDS = [
  ...['type', 'description', 'format', 'default', 'maximum', 'exclusiveMaximum', 'maxLength', 'enum', 'items'],
  ...['properties', 'required', 'additionalProperties', 'allOf', 'not', 'nullable', 'pattern', 'title', 'example'],
  ...['x-kubernetes-list-type', 'x-kubernetes-preserve-unknown-fields', 'x-kubernetes-validations', 'uniqueItems'],
]

/** All kinds share one document, so a schema that breaks it would make every apply fail. */
test('no valid CRD schema breaks the OpenAPI documents', () => {
  let admitted = 0
  for (const keyword of KEYWORDS)
    for (const value of VALUES) {
      const openAPIV3Schema = { type: 'object', properties: { spec: { type: 'object', [keyword]: value } } }
      if (checkSchema(openAPIV3Schema, []).length > 0) continue
      const kinds = toKinds(definition(NAMES, { versions: [{ ...VERSION, schema: { openAPIV3Schema } }] }), NAMES)
      assert.ok(JSON.stringify(openApiV3(kinds)), keyword)
      assert.ok(encodeOpenApiV2(openApiV2(kinds)).length > 0, keyword)
      admitted++
    }
  assert.ok(admitted > 20, `${admitted} admitted`)
})

test('a changed CRD is published without converting the schemas of other kinds again', () => {
  let reads = 0
  const counted: Kind = {
    ...(ConfigMap as Kind),
    get schema() {
      reads++
      return (ConfigMap as Kind).schema
    },
  }
  const kinds = new ServedKinds([counted])
  const openApi = createOpenApi(kinds)
  openApi.v2()
  for (const field of ['first', 'second']) {
    const openAPIV3Schema = { type: 'object', properties: { [field]: { type: 'string' } } }
    kinds.replaceCustom(toKinds(definition(NAMES, { versions: [{ ...VERSION, schema: { openAPIV3Schema } }] }), NAMES))
    const expected = encodeOpenApiV2(openApiV2(kinds.all))
    reads = 0
    assert.ok(expected.equals(Buffer.from(openApi.v2().body)), field)
    assert.is(reads, 0)
  }
})

test.run()
