import fc from 'fast-check'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { createEncoding } from '../../../../api-server/registry/entry.ts'
import { Deployment } from '../../../../crds/kubernetes/index.ts'
import { parseSkippingManagedFields } from '../../../../lib/client/managed-fields.ts'

const test = suite('parsing without managedFields')
const { encode, render } = createEncoding(Deployment)
const { apiVersion, kind } = Deployment
const awkward = fc.oneof(fc.string(), fc.constantFrom('"', '\\', '}],"name":', '"managedFields":[{'))

function served(text: string, managedFields?: unknown[]) {
  const metadata = { name: 'web', annotations: { note: text } }
  const spec = { containers: [{ env: [{ name: text }], name: 'web' }] }
  const stored = encode({ apiVersion, kind, metadata: { ...metadata, ...(managedFields && { managedFields }) }, spec })
  const expected = { apiVersion, kind, metadata: { resourceVersion: '7', ...metadata }, spec }
  return { json: render(stored, 7n).toString(), expected }
}

test('an object or watch event from the API server loses its managedFields and nothing else', () => {
  fc.assert(
    fc.property(awkward, fc.boolean(), (text, hasManagers) => {
      const entry = { manager: text, fieldsV1: { [`k:${JSON.stringify({ name: text })}`]: {} } }
      const { json, expected } = served(text, hasManagers ? [entry, entry] : undefined)
      assert.equal(parseSkippingManagedFields(json), expected)
      assert.equal(parseSkippingManagedFields(`{"type":"ADDED","object":${json}}`), { type: 'ADDED', object: expected })
    }),
  )
})

test('lists and other layouts are parsed whole', () => {
  const managedFields = [{ manager: 'kubectl' }]
  const list = `{"kind":"DeploymentList","items":[${served('', managedFields).json}]}`
  const other = JSON.stringify({ kind, apiVersion, metadata: { name: 'web', resourceVersion: '7', managedFields } })
  for (const json of [list, other]) assert.equal(parseSkippingManagedFields(json), JSON.parse(json))
})

test.run()
