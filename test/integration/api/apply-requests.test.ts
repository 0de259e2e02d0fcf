/** Server-side apply over raw HTTPS: valid requests, rejections and their messages. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { Entry } from '../../../api-server/registry/managed-fields/ownership.ts'
import { startTestServer, type TestServer } from '../../support/api/api-server.ts'
import { JSON_PATCH, type Json, LEASES, MERGE, type RawRequestOptions, UNITS } from '../../support/api/raw-api.ts'

const test = suite('server-side apply requests')

const APPLY = 'application/apply-patch+yaml'
const CONFIG_MAPS = '/api/v1/namespaces/default/configmaps'

let api: TestServer

test.before(async () => {
  api = await startTestServer({ store: 'memory' })
})

test.after(async () => {
  await api?.[Symbol.asyncDispose]()
})

const configMap = (name: string, data: object = { a: '1' }, metadata: object = {}) => ({
  apiVersion: 'v1',
  kind: 'ConfigMap',
  metadata: { name, ...metadata },
  data,
})

const unit = (name: string, spec: object = {}) => ({
  apiVersion: 'flotilla.dev/v1',
  kind: 'Unit',
  metadata: { name },
  spec: { desiredState: 'inactive', content: '[Service]\nExecStart=/bin/true\n', ...spec },
})

const apply = (path: string, body: unknown, query = 'fieldManager=m1') =>
  api.request('PATCH', `${path}?${query}`, { type: APPLY, body })

interface Refusal {
  readonly title: string
  readonly path?: string
  readonly query?: string
  readonly request?: RawRequestOptions
  readonly code: number
  readonly message: RegExp
  readonly cause?: readonly [reason: string, field: string]
}

const x = `${CONFIG_MAPS}/x`
const REFUSALS: readonly Refusal[] = [
  {
    title: 'no field manager',
    query: '',
    code: 422,
    message: /^PatchOptions\.meta\.k8s\.io "" is invalid: fieldManager: Required value: is required for apply patch$/,
    cause: ['FieldValueRequired', 'fieldManager'],
  },
  {
    title: 'the name is too long',
    query: `fieldManager=${'x'.repeat(129)}`,
    code: 422,
    message: /may not be more than 128 bytes/,
    cause: ['FieldValueTooLong', 'fieldManager'],
  },
  { title: 'the name cannot be read', query: 'fieldManager=a%0Ab', code: 422, message: /printable/ },
  {
    title: 'force is set on another patch type',
    query: 'fieldManager=m1&force=false',
    request: { type: MERGE, body: {} },
    code: 422,
    message: /force: Forbidden: may not be specified for non-apply patch$/,
    cause: ['FieldValueForbidden', 'force'],
  },
  {
    title: 'the body has managedFields',
    request: { body: configMap('x', {}, { managedFields: [] }) },
    code: 400,
    message: /^metadata\.managedFields must be nil$/,
  },
  {
    title: 'the name does not match',
    request: { body: configMap('y') },
    code: 400,
    message: /does not match the name on the URL/,
  },
  { title: 'the kind does not match', request: { body: unit('x') }, code: 400, message: /does not match/ },
  { title: 'the body is not an object', request: { body: [] }, code: 400, message: /must be an object/ },
  { title: 'the body is not YAML', request: { body: '{' }, code: 400, message: /yaml parse error/ },
  {
    title: 'a field is unknown',
    query: 'fieldManager=m1&fieldValidation=Strict',
    request: { body: { ...configMap('x'), bogus: 1 } },
    code: 400,
    message: /strict decoding error: unknown field "bogus"/,
  },
  {
    title: 'the body identifies another object',
    request: { body: configMap('x', {}, { uid: 'u' }) },
    code: 409,
    message: /uid mismatch/,
  },
  {
    title: 'the namespace is missing',
    path: '/api/v1/namespaces/none/configmaps/x',
    code: 404,
    message: /^namespaces "none" not found$/,
  },
  {
    title: 'the status of a missing object',
    path: `${UNITS}/none.service/status`,
    request: { body: unit('none.service') },
    code: 404,
    message: /not found/,
  },
  {
    title: 'a key is duplicated',
    path: `${UNITS}/x.service`,
    request: { body: unit('x.service', { environment: [{ name: 'a' }, { name: 'a' }] }) },
    code: 400,
    message:
      /^failed to create typed patch object \(\/x\.service; flotilla\.dev\/v1, Kind=Unit\): \.spec\.environment: duplicate entries for key \[name="a"\]$/,
  },
  {
    title: 'a value has the wrong type',
    path: `${UNITS}/x.service`,
    request: { body: unit('x.service', { environment: { a: 1 } }) },
    code: 422,
    message: /spec\.environment/,
  },
]

for (const { title, path = x, query = 'fieldManager=m1', request, code, message, cause } of REFUSALS)
  test(`an apply request is rejected: ${title}`, async () => {
    const response = await api.request('PATCH', `${path}?${query}`, { type: APPLY, body: configMap('x'), ...request })
    assert.is(response.code, code)
    assert.match(response.body.message, message)
    if (cause) assert.equal([response.body.details.causes[0].reason, response.body.details.causes[0].field], cause)
    assert.is((await api.request('GET', path.replace(/\/status$/, ''))).code, 404)
  })

test('returns 201 on create and 200 on update, for YAML and JSON', async () => {
  const yaml = 'apiVersion: v1\nkind: ConfigMap\nmetadata: {name: yaml}\ndata: {a: "1"}\n'
  assert.is((await apply(`${CONFIG_MAPS}/yaml`, yaml)).code, 201)
  const { code, body } = await apply(`${CONFIG_MAPS}/yaml`, configMap('yaml', { b: '2' }))
  assert.equal([code, body.data], [200, { b: '2' }])
})

test('a dry run creates nothing', async () => {
  const { code, body } = await apply(`${CONFIG_MAPS}/dry`, configMap('dry'), 'fieldManager=m1&dryRun=All')
  assert.equal([code, body.metadata.managedFields[0].manager], [201, 'm1'])
  assert.is((await api.request('GET', `${CONFIG_MAPS}/dry`)).code, 404)
})

test('a stale resourceVersion is a conflict', async () => {
  const { body } = await apply(`${CONFIG_MAPS}/versioned`, configMap('versioned'))
  const meant = configMap('versioned', { a: '2' }, { resourceVersion: body.metadata.resourceVersion })
  assert.is((await apply(`${CONFIG_MAPS}/versioned`, meant)).code, 200)
  const late = await apply(`${CONFIG_MAPS}/versioned`, { ...meant, data: { a: '3' } })
  assert.equal([late.code, late.body.reason], [409, 'Conflict'])
})

test('concurrent applies that create one object all succeed and keep their fields', async () => {
  const managers = Array.from({ length: 12 }, (_, n) => `m${n}`)
  const responses = await Promise.all(
    managers.map((name) => apply(`${CONFIG_MAPS}/crowd`, configMap('crowd', { [name]: 'x' }), `fieldManager=${name}`)),
  )
  assert.equal(responses.filter(({ code }) => code === 201).length, 1)
  assert.ok(responses.every(({ code }) => code < 300))
  const { body } = await api.request('GET', `${CONFIG_MAPS}/crowd`)
  assert.equal(Object.keys(body.data).toSorted(), managers.toSorted())
  assert.equal(body.metadata.managedFields.length, managers.length)
})

const entries = ({ metadata }: Json) =>
  (metadata.managedFields as Entry[]).map(({ manager, operation, subresource = '' }) => [
    manager,
    operation,
    subresource,
  ])

test('the field manager defaults to the User-Agent', async () => {
  const headers = { 'user-agent': 'my-tool/1.2 (linux)' }
  const { body } = await api.request('POST', CONFIG_MAPS, { body: configMap('agent'), headers })
  assert.equal(entries(body), [['my-tool', 'Update', '']])
  const patched = await api.request('PATCH', `${CONFIG_MAPS}/agent?fieldManager=named`, {
    type: JSON_PATCH,
    body: [{ op: 'add', path: '/data/b', value: '2' }],
    headers,
  })
  assert.equal(
    entries(patched.body)
      .map(([manager]) => manager)
      .toSorted(),
    ['my-tool', 'named'],
  )
})

const EMPTY_METADATA = { annotations: null, labels: null, finalizers: null, ownerReferences: null }
const EMPTIED: readonly (readonly [path: string, body: object])[] = [
  [`${CONFIG_MAPS}/bare`, { ...configMap('bare', { a: '1' }, EMPTY_METADATA), binaryData: null }],
  [`${UNITS}/bare.service`, { ...unit('bare.service', { environment: null, placement: null, replicas: null }) }],
  [
    '/api/v1/namespaces/default/pods/bare',
    {
      apiVersion: 'v1',
      kind: 'Pod',
      metadata: { name: 'bare', ...EMPTY_METADATA },
      spec: { containers: [{ name: 'c', image: 'x', env: null, resources: null }], volumes: null, nodeSelector: null },
    },
  ],
]

for (const [path, body] of EMPTIED)
  test(`an empty template field is treated as absent: ${path}`, async () => {
    for (const code of [201, 200]) {
      const response = await apply(path, body, 'fieldManager=kubectl')
      assert.is(response.code, code, response.text)
      const { managedFields: _fields, ...metadata } = response.body.metadata
      assert.not.match(JSON.stringify({ ...response.body, metadata }), 'null')
    }
  })

test('an empty map does not remove the entries of other managers', async () => {
  await apply(`${CONFIG_MAPS}/shared`, configMap('shared', { a: '1' }, { labels: { a: 'b' } }))
  const { code, body } = await apply(
    `${CONFIG_MAPS}/shared`,
    { ...configMap('shared', {}, { labels: null, annotations: null }), data: null },
    'fieldManager=kubectl',
  )
  assert.equal([code, body.data, body.metadata.labels], [200, { a: '1' }, { a: 'b' }])
})

test('scale is applied as its own subresource', async () => {
  await apply(`${UNITS}/s@.service`, unit('s@.service', { replicas: 0 }))
  const scale = { apiVersion: 'autoscaling/v1', kind: 'Scale', metadata: { name: 's@.service' }, spec: { replicas: 2 } }
  const refused = await apply(`${UNITS}/s@.service/scale`, scale, 'fieldManager=scaler')
  assert.match(refused.body.message, 'conflict with "m1": .spec.replicas')
  const forced = await apply(`${UNITS}/s@.service/scale`, scale, 'fieldManager=scaler&force=true')
  assert.equal([forced.code, forced.body.spec.replicas], [200, 2])
  const { body } = await api.request('GET', `${UNITS}/s@.service`)
  assert.equal(
    entries(body).find(([manager]) => manager === 'scaler'),
    ['scaler', 'Apply', 'scale'],
  )
})

test('a Lease that is renewed 100 times keeps a single managedFields entry', async () => {
  const lease = (renewTime: string) => ({ metadata: { name: 'beat' }, spec: { holderIdentity: 'm', renewTime } })
  const { body: created } = await api.request('POST', LEASES, { body: lease('2026-01-01T00:00:00.000000Z') })
  let last = created
  for (let n = 1; n <= 100; n++) {
    const body = lease(`2026-01-01T00:00:00.000${String(n).padStart(3, '0')}Z`)
    last = (await api.request('PATCH', `${LEASES}/beat`, { type: MERGE, body })).body
  }
  const fields = ({ metadata }: Json) => metadata.managedFields.map(({ fieldsV1 }: Entry) => fieldsV1)
  assert.equal(fields(last), fields(created))
})

test.run()
