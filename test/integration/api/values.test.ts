/** Values are preserved by every write method. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { startTestServer, type TestServer } from '../../support/api/api-server.ts'
import { type ApiResponse, JSON_PATCH, type Json, MERGE, openWatch, STRATEGIC } from '../../support/api/raw-api.ts'
import { customKinds, DEFINITIONS } from './custom-kinds.ts'

const test = suite('values round-trip through the API')
let api: TestServer
const kinds = customKinds(() => api)

test.before(async () => {
  api = await startTestServer()
  await kinds.create(DEFINITIONS, LOGS)
  await kinds.served('logs', kinds.answers(LOG, 200))
})
test.after(async () => api[Symbol.asyncDispose]())

const LOG = '/apis/values.example.org/v1/namespaces/default/logs'
const FREE = { type: 'object', 'x-kubernetes-preserve-unknown-fields': true }
const LARGEST = 2n ** 63n - 1n
const SCHEMA = {
  type: 'object',
  properties: {
    spec: {
      ...FREE,
      properties: {
        at: { type: 'integer', format: 'int64', minimum: 1, maximum: LARGEST },
        since: { type: 'integer', default: LARGEST },
        kind: { type: 'integer', enum: [1, LARGEST] },
        texts: { type: 'object', additionalProperties: { type: 'string' } },
      },
      'x-kubernetes-validations': [{ rule: 'self.at != 9007199254740995', message: 'not this one' }],
    },
  },
}
const LOGS = {
  apiVersion: 'apiextensions.k8s.io/v1',
  kind: 'CustomResourceDefinition',
  metadata: { name: 'logs.values.example.org' },
  spec: {
    group: 'values.example.org',
    scope: 'Namespaced',
    names: { plural: 'logs', kind: 'Log' },
    versions: [
      {
        name: 'v1',
        served: true,
        storage: true,
        schema: { openAPIV3Schema: SCHEMA },
        additionalPrinterColumns: [{ name: 'At', type: 'integer', jsonPath: '.spec.at' }],
        selectableFields: [{ jsonPath: '.spec.at' }],
      },
    ],
  },
}

const APPLY = 'application/apply-patch+yaml'

/** Each method produces `object`, by creating it or by adding `fields` to an existing object. */
const METHODS: Readonly<Record<string, (path: string, object: Json, fields: Json) => Promise<ApiResponse>>> = {
  create: (path, object) => api.request('POST', path, { body: object }),
  update: async (path, object) => {
    const { metadata } = await bare(path, object)
    const { resourceVersion } = metadata
    return api.request('PUT', `${path}/${metadata.name}`, {
      body: { ...object, metadata: { ...object.metadata, resourceVersion } },
    })
  },
  'a JSON patch': async (path, object, fields) => {
    await bare(path, object)
    const body = Object.entries(fields).flatMap(([field, value]) => [
      { op: 'add', path: `/${field}`, value: {} },
      ...Object.entries(value as object).map(([key, inner]) => ({ op: 'add', path: `/${field}/${key}`, value: inner })),
    ])
    return api.request('PATCH', `${path}/${object.metadata.name}`, { type: JSON_PATCH, body })
  },
  'a merge patch': async (path, object, fields) => {
    await bare(path, object)
    return api.request('PATCH', `${path}/${object.metadata.name}`, { type: MERGE, body: fields })
  },
  'a strategic patch': async (path, object, fields) => {
    await bare(path, object)
    return api.request('PATCH', `${path}/${object.metadata.name}`, { type: STRATEGIC, body: fields })
  },
  apply: (path, object) =>
    api.request('PATCH', `${path}/${object.metadata.name}?fieldManager=me`, { type: APPLY, body: object }),
  'apply over it': async (path, object) => {
    await bare(path, object)
    return api.request('PATCH', `${path}/${object.metadata.name}?fieldManager=me`, { type: APPLY, body: object })
  },
}

async function bare(path: string, { apiVersion, kind, metadata: { name } }: Json): Promise<Json> {
  return kinds.create(path, { apiVersion, kind, metadata: { name } })
}

const nameOf = (method: string, prefix: string) => `${prefix}-${method.toLowerCase().replaceAll(' ', '-')}`

for (const [method, write] of Object.entries(METHODS))
  test(`64-bit integers are preserved after ${method}`, async () => {
    const name = nameOf(method, 'n')
    const spec = { at: 1700000000123456789n, kind: LARGEST, free: { at: [9007199254740993n, -(2n ** 63n), 1.5, 7] } }
    const object = { apiVersion: 'values.example.org/v1', kind: 'Log', metadata: { name }, spec }
    const written = await write(LOG, object, { spec })
    assert.ok(written.code < 300, written.text)
    assert.equal(written.body.spec, { ...spec, since: LARGEST })
    assert.equal((await api.request('GET', `${LOG}/${name}`)).body.spec, written.body.spec)
    const { generation } = written.body.metadata
    const again = await api.request('PUT', `${LOG}/${name}`, { body: written.text })
    assert.is(again.body.metadata.generation, generation, 'the same again is no change')
  })

test('large integers are exact in tables, selectors and watches', async () => {
  const at = 9007199254740993n
  const object = { apiVersion: 'values.example.org/v1', kind: 'Log', metadata: { name: 'shown' }, spec: { at } }
  const watch = await openWatch(api, `${LOG}?watch=true&fieldSelector=spec.at%3D${at}`)
  await kinds.create(LOG, object)
  await kinds.create(LOG, { ...object, metadata: { name: 'near' }, spec: { at: at - 1n } })
  const { body } = await api.request('GET', `${LOG}?fieldSelector=spec.at%3D${at}`)
  assert.equal(
    body.items.map(({ metadata, spec }: Json) => [metadata.name, spec.at]),
    [['shown', at]],
  )
  const accept = 'application/json;as=Table;v=v1;g=meta.k8s.io'
  assert.equal((await api.request('GET', `${LOG}/shown`, { headers: { accept } })).body.rows[0].cells, ['shown', at])
  await kinds.served('the event', async () => watch.events.length > 0)
  assert.equal(
    watch.events.map(({ object: seen }) => seen.spec.at),
    [at],
  )
  watch.close()
})

test('a schema preserves large integers and validates objects against them', async () => {
  const { body } = await api.request('GET', `${DEFINITIONS}/logs.values.example.org`)
  assert.equal(body.spec.versions[0].schema.openAPIV3Schema, SCHEMA)
  const { text } = await api.request('GET', '/openapi/v3/apis/values.example.org/v1')
  assert.match(text, `"default":${LARGEST}`)
  const object = { apiVersion: 'values.example.org/v1', kind: 'Log', metadata: { name: 'refused' } }
  const refusal = async (spec: string) =>
    (
      await api.request('POST', LOG, {
        body: JSON.stringify({ ...object, spec: 0 }).replace('"spec":0', `"spec":${spec}`),
      })
    ).body.message
  assert.match(await refusal('{"at":9007199254740995}'), 'not this one')
  assert.match(await refusal('{"at":9223372036854775808}'), 'spec.at in body must be of type integer')
  assert.match(await refusal('{"kind":9223372036854775806}'), 'supported values: "1", "9223372036854775807"')
})

const HARD_KEYS = ['__proto__', 'constructor', 'toString', 'hasOwnProperty']
const texts = (value: string, keys: readonly string[] = HARD_KEYS): Json =>
  Object.fromEntries(keys.map((key) => [key, value]))

for (const [method, write] of Object.entries(METHODS))
  test(`keys with special names are preserved after ${method}`, async () => {
    const name = nameOf(method, 'k')
    // A label cannot begin with an underscore.
    const labels = texts('l', HARD_KEYS.slice(1))
    const config = { apiVersion: 'v1', kind: 'ConfigMap', metadata: { name, labels }, data: texts('d') }
    const written = await write(CONFIG_MAPS, config, { data: config.data })
    assert.ok(written.code < 300, written.text)
    const { body } = await api.request('GET', `${CONFIG_MAPS}/${name}`)
    assert.equal(body.data, texts('d'))
    if (written.code === 201) assert.equal(body.metadata.labels, labels)
    const removed = await api.request('PATCH', `${CONFIG_MAPS}/${name}`, {
      type: MERGE,
      body: '{"data":{"__proto__":null}}',
    })
    assert.equal(Object.keys(removed.body.data), HARD_KEYS.slice(1))
    const log = {
      apiVersion: 'values.example.org/v1',
      kind: 'Log',
      metadata: { name },
      spec: { at: 1, texts: texts('x'), free: texts('y') },
    }
    const { spec } = (await write(LOG, log, { spec: log.spec })).body
    assert.equal([spec.texts, spec.free], [texts('x'), texts('y')])
  })

const CONFIG_MAPS = '/api/v1/namespaces/default/configmaps'

for (const method of ['create', 'update', 'a JSON patch', 'apply', 'apply over it'])
  test(`null in a string map becomes the empty string after ${method}`, async () => {
    const metadata = { name: nameOf(method, 'e'), labels: { a: null, b: 'b' }, annotations: { a: null } }
    const data = { MATE: null, PILOT: 'eA==' }
    for (const [kind, path] of [
      ['ConfigMap', CONFIG_MAPS],
      ['Secret', CONFIG_MAPS.replace('configmaps', 'secrets')],
    ] as const) {
      const written = await METHODS[method]?.(path, { apiVersion: 'v1', kind, metadata, data }, { data, metadata })
      assert.ok((written?.code ?? 500) < 300, written?.text)
      assert.equal(written?.body.data, { MATE: '', PILOT: 'eA==' })
      if (method === 'a JSON patch') continue
      assert.equal([written?.body.metadata.labels, written?.body.metadata.annotations], [{ a: '', b: 'b' }, { a: '' }])
    }
  })

test.run()
