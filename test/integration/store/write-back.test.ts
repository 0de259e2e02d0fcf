// extended, deadline: 180 s
/** Every stored object can be written back, although it may exceed the limits for a new one. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { MAX_DEPTH } from '../../../lib/encoding/json-scan.ts'
import { startTestServer, type TestServer } from '../../support/api/api-server.ts'
import { type ApiResponse, JSON_PATCH, type Json, MERGE } from '../../support/api/raw-api.ts'
import { until } from '../../support/until.ts'

const CONFIG_MAPS = '/api/v1/namespaces/default/configmaps'
const THINGS = '/apis/example.com/v1/things'
const APPLY = 'application/apply-patch+yaml'
const MIB = 1024 * 1024

const test = suite<{ api: TestServer }>('writing stored objects back')

test.before(async (context) => {
  const api = await startTestServer()
  context.api = api
  const schema = { openAPIV3Schema: { type: 'object', 'x-kubernetes-preserve-unknown-fields': true } }
  const versions = [{ name: 'v1', served: true, storage: true, schema, subresources: { status: {} } }]
  const spec = { group: 'example.com', scope: 'Cluster', names: { plural: 'things', kind: 'Thing' }, versions }
  const body = { metadata: { name: 'things.example.com' }, spec }
  expect(201, await api.request('POST', '/apis/apiextensions.k8s.io/v1/customresourcedefinitions', { body }))
  await until(async () => (await api.request('GET', THINGS)).code === 200, { what: 'things are served' })
})

test.after(async ({ api }) => api[Symbol.asyncDispose]())

function expect(code: number, response: ApiResponse): ApiResponse {
  assert.is(response.code, code, response.text.slice(0, 300))
  return response
}

const keys = (count: number) => Object.fromEntries(Array.from({ length: count }, (_, n) => [`k${n}`, 'v']))

async function createThing(api: TestServer, name: string, spec: Json): Promise<string> {
  const metadata = { name, finalizers: ['example.com/a', 'example.com/b'] }
  expect(
    201,
    await api.request('POST', THINGS, { body: { apiVersion: 'example.com/v1', kind: 'Thing', metadata, spec } }),
  )
  return `${THINGS}/${name}`
}

/** Sends the whole object through each write path, then deletes it one finalizer at a time. */
async function writeBackAndDelete(api: TestServer, path: string): Promise<void> {
  let { body } = await api.request('GET', path)
  const write = async (method: string, suffix: string, sent: Json, type = 'application/json') => {
    body = expect(200, await api.request(method, path + suffix, { body: sent, type })).body
  }
  await write('PUT', '', body)
  await write('PUT', '/status', { ...body, status: { phase: 'Ready' } })
  await write('PATCH', '', body, MERGE)
  await write('PATCH', '', [{ op: 'replace', path: '', value: body }], JSON_PATCH)
  await write('PATCH', '?fieldManager=t', { ...body, metadata: { name: body.metadata.name } }, APPLY)
  await write('DELETE', '', undefined)
  await write('PUT', '', { ...body, metadata: { ...body.metadata, finalizers: ['example.com/b'] } })
  await write('PATCH', '', [{ op: 'remove', path: '/metadata/finalizers' }], JSON_PATCH)
  expect(404, await api.request('GET', path))
}

test('an object can be written back when managedFields push it over the value limit', async ({ api }) => {
  await writeBackAndDelete(api, await createThing(api, 'wide', keys(26_000)))
})

test('an object can be written back when managedFields push it over the depth limit', async ({ api }) => {
  const nested = (levels: number): Json => (levels === 0 ? 1 : { a: nested(levels - 1) })
  const path = await createThing(api, 'deep', nested(MAX_DEPTH - 1))
  expect(400, await api.request('PATCH', path, { body: { spec: nested(MAX_DEPTH) }, type: MERGE }))
  await writeBackAndDelete(api, path)
})

test('patches can grow an object beyond the body limit, but not beyond the storage limit', async ({ api }) => {
  const path = await createThing(api, 'large', { a: 'x'.repeat(2 * MIB) })
  const grow = (key: string, bytes: number) =>
    api.request('PATCH', path, { body: { spec: { [key]: 'x'.repeat(bytes) } }, type: MERGE })
  const { text } = expect(200, await grow('b', 2 * MIB))
  expect(200, await grow('c', 8 * MIB - text.length - 20))
  assert.match(expect(413, await grow('d', 1_000)).body.message, 'split it into several objects')
  const status = { body: { status: { note: 'x'.repeat(1_000) } }, type: MERGE }
  expect(200, await api.request('PATCH', `${path}/status`, status))
  expect(200, await api.request('DELETE', path))
  for (const finalizers of [['example.com/b'], null])
    expect(200, await api.request('PATCH', path, { body: { metadata: { finalizers } }, type: MERGE }))
  expect(404, await api.request('GET', path))
})

test('an object can be written back with the escapes of a Go client', async ({ api }) => {
  const body = { metadata: { name: 'html' }, data: { page: '<'.repeat(900_000) } }
  const { text } = expect(201, await api.request('POST', CONFIG_MAPS, { body }))
  expect(200, await api.request('PUT', `${CONFIG_MAPS}/html`, { body: text.replaceAll('<', '\\u003c') }))
})

test('an unconditional update may carry outdated managedFields of any size', async ({ api }) => {
  const sent = { metadata: { name: 'stale' }, data: keys(21_000) }
  const { body } = expect(201, await api.request('POST', CONFIG_MAPS, { body: sent }))
  const path = `${CONFIG_MAPS}/stale`
  expect(200, await api.request('PATCH', `${path}?fieldManager=other`, { body: { data: { more: 'v' } }, type: MERGE }))
  delete body.metadata.resourceVersion
  expect(200, await api.request('PUT', path, { body }))
})

test('an object that was read as YAML can be written back as YAML', async ({ api }) => {
  for (const count of [2_000, 6_000]) {
    const path = await createThing(api, `yaml-${count}`, keys(count))
    const { text } = await api.request('GET', path, { headers: { accept: 'application/yaml' } })
    expect(200, await api.request('PUT', path, { body: text, type: 'application/yaml' }))
  }
})

test('a small object keeps the default limits', async ({ api }) => {
  const path = await createThing(api, 'small', {})
  expect(400, await api.request('PATCH', path, { body: { spec: keys(51_000) }, type: MERGE }))
  expect(413, await api.request('PUT', path, { body: ' '.repeat(3 * MIB + 1) }))
})

test.run()
