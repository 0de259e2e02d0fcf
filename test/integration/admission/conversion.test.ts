import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { storeKey } from '../../../api-server/registry/entry.ts'
import { startTestServer, type TestServer } from '../../support/api/api-server.ts'
import { type Json, MERGE, openWatch } from '../../support/api/raw-api.ts'
import { until } from '../../support/until.ts'
import { collection, cronTab, cronTabs, customKinds, DEFINITIONS, definitionAt } from '../api/custom-kinds.ts'
import { type Handler, startWebhookServer, type WebhookServer } from './webhook-server.ts'

const test = suite('conversion webhooks')
let api: TestServer
let server: WebhookServer
const kinds = customKinds(() => api)

test.before(async () => {
  api = await startTestServer()
  server = await startWebhookServer(api.pki)
})
test.after(async () => {
  server.close()
  await api[Symbol.asyncDispose]()
})

/** `spec.color` of v1 is `spec.shade` in v1beta1. */
const convert: Handler = ({ objects, desiredAPIVersion: apiVersion }) => ({
  result: { status: 'Success' },
  convertedObjects: objects.map(({ spec: { color, shade, ...spec }, ...object }: Json) => ({
    ...object,
    apiVersion,
    spec: { ...spec, ...(apiVersion.endsWith('/v1') ? { color: shade } : { shade: color }) },
  })),
})

async function define(group: string): Promise<readonly [current: string, beta: string]> {
  const definition = cronTabs(group)
  const [, beta] = definition.spec.versions
  const { properties } = beta.schema.openAPIV3Schema.properties.spec
  Object.assign(properties, { shade: properties.color, color: undefined })
  beta.selectableFields = [{ jsonPath: '.spec.shade' }]
  const webhook = { clientConfig: server.serve(group, convert), conversionReviewVersions: ['v1'] }
  definition.spec.conversion = { strategy: 'Webhook', webhook }
  await kinds.create(DEFINITIONS, definition)
  await kinds.served('served', kinds.answers(collection(group, 'v1beta1'), 200))
  return [collection(group), collection(group, 'v1beta1')]
}

const get = async (path: string) => (await api.request('GET', path)).body
const patch = (path: string, body: Json) => api.request('PATCH', path, { body, type: MERGE })

async function stored(group: string, name: string): Promise<Json> {
  const { store, feed } = api.registry
  const { kv } = await store.get(storeKey(feed.cache({ key: `${group}/v1/crontabs` }).kind, 'default', name))
  return JSON.parse(Buffer.from(kv?.value ?? []).toString())
}

test('objects are written, read, selected and watched in either version', async () => {
  const group = 'both.example.com'
  const [current, beta] = await define(group)
  const { metadata } = await kinds.create(current, cronTab(group, 'a', { color: 'red' }))
  const watch = await openWatch(api, `${beta}?watch=1`)
  const created = await kinds.create(beta, {
    ...cronTab(group, 'b', { shade: 'blue' }),
    apiVersion: `${group}/v1beta1`,
  })
  assert.equal(
    [created.spec.shade, (await stored(group, 'b')).spec.color, (await get(`${current}/b`)).spec.color],
    ['blue', 'blue', 'blue'],
  )
  assert.equal(
    (await get(`${beta}?fieldSelector=spec.shade=red`)).items.map((one: Json) => one.metadata.name),
    ['a'],
  )
  const patchedBeta = (await patch(`${beta}/a`, { spec: { replicas: 2 } })).body
  assert.equal(
    [patchedBeta.spec.shade, patchedBeta.metadata.generation, (await get(`${current}/a`)).spec.color],
    ['red', 2, 'red'],
  )
  await api.request('DELETE', `${beta}/b`)
  const resumed = await openWatch(api, `${beta}?watch=1&resourceVersion=${metadata.resourceVersion}`)
  await until(() => watch.events.length === 4 && resumed.events.length === 3, { what: 'the events' })
  const summary = ({ events }: Json) => events.map(({ type, object }: Json) => `${type} ${object.spec.shade}`)
  assert.equal(summary(watch), ['ADDED red', 'ADDED blue', 'MODIFIED red', 'DELETED blue'])
  assert.equal(summary(resumed), summary(watch).slice(1))
  for (const one of [watch, resumed]) one.close()
})

test('deletecollection and metadata-only reads select by the fields of the requested version', async () => {
  const group = 'selected.example.com'
  const [current, beta] = await define(group)
  for (const color of ['blue', 'red']) await kinds.create(current, cronTab(group, color, { color }))
  const names = (objects: Json[]) => objects.map(({ metadata }) => metadata.name)
  const notRed = `${beta}?fieldSelector=spec.shade!=red`
  const asMetadata = (kind: string) => ({ accept: `application/json;as=${kind};g=meta.k8s.io;v=v1` })
  const listed = await api.request('GET', notRed, { headers: asMetadata('PartialObjectMetadataList') })
  assert.equal(names(listed.body.items), ['blue'])
  const watch = await openWatch(api, `${notRed}&watch=1`, { headers: asMetadata('PartialObjectMetadata') })
  assert.equal(names((await api.request('DELETE', notRed)).body.items), ['blue'])
  assert.equal(names((await get(current)).items), ['red'])
  await until(() => watch.events.some(({ type }: Json) => type === 'DELETED'), { what: 'the deletion' })
  assert.equal(names(watch.events.map(({ object }: Json) => object)), ['blue', 'blue'])
  watch.close()
})

test('after the storage version changes, a deletion keeps the content and a rewrite migrates it', async () => {
  const group = 'moved.example.com'
  const [current, beta] = await define(group)
  await kinds.create(current, cronTab(group, 'a', { color: 'red' }, { finalizers: ['example.com/keep'] }))
  const { versions } = (await get(definitionAt(group))).spec
  await patch(definitionAt(group), {
    spec: { versions: versions.map((one: Json) => ({ ...one, storage: !one.storage })) },
  })
  await until(() => api.registry.feed.kinds.find(group, 'v1', 'crontabs')?.storedAs.endsWith('beta1'), {
    what: 'the new storage version',
  })
  await api.request('DELETE', `${beta}/a`)
  assert.equal([(await get(`${current}/a`)).spec.color, (await get(`${beta}/a`)).spec.shade], ['red', 'red'])
  await patch(`${current}/a`, {})
  const { apiVersion, spec } = await stored(group, 'a')
  assert.equal([apiVersion, spec.shade], [`${group}/v1beta1`, 'red'])
})

test('revisions are shown and restored in the requested version', async () => {
  const group = 'history.example.com'
  const [current, beta] = await define(group)
  await kinds.create(current, cronTab(group, 'a', { color: 'red' }))
  await patch(`${beta}/a`, { spec: { shade: 'blue' } })
  assert.is((await get(`${beta}/a/revisions`)).revisions[0].summary, 'spec.shade red → blue')
  await api.request('DELETE', `${beta}/a`)
  await api.request('POST', `${beta}/a/undo`, { body: { to: 1 } })
  assert.is((await get(`${current}/a`)).spec.color, 'red')
})

test('with a broken webhook, only requests that need a conversion fail', async () => {
  const group = 'broken.example.com'
  const [current, beta] = await define(group)
  server.serve(group, (request, raw) => {
    const response = convert(request, raw)
    response.convertedObjects[0].metadata.name = 'renamed'
    return response
  })
  const watch = await openWatch(api, `${beta}?watch=1`)
  await kinds.create(current, cronTab(group, 'a'))
  const create = api.request('POST', beta, { body: { ...cronTab(group, 'b'), apiVersion: `${group}/v1beta1` } })
  for (const { code, body } of await Promise.all([
    api.request('GET', `${beta}/a`),
    api.request('GET', beta),
    create,
    patch(`${beta}/a`, {}),
  ])) {
    assert.is(code, 500)
    assert.match(body.message, /^conversion webhook for .* failed: must not change metadata.name/)
  }
  assert.equal([await watch.ended, watch.events[0]?.type, watch.events[0]?.object.code], ['clean', 'ERROR', 500])
  const accept = 'application/json;as=PartialObjectMetadataList;g=meta.k8s.io;v=v1'
  assert.is((await api.request('GET', beta, { headers: { accept } })).body.items[0].metadata.name, 'a')
  assert.equal(
    [(await api.request('GET', `${current}/a`)).code, (await api.request('DELETE', `${beta}/a`)).code],
    [200, 200],
  )
})

test.run()
