/** Custom resources through the API while their CRDs are created and changed. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { startTestServer, type TestServer } from '../../support/api/api-server.ts'
import { type Json, MERGE, NAMESPACES, openWatch } from '../../support/api/raw-api.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'
import { within } from '../../support/within.ts'
import { collection, cronTab, cronTabs, customKinds, DEFINITIONS, definitionAt, SOON_MS } from './custom-kinds.ts'

const test = suite('custom resources')
let api: TestServer
const kinds = customKinds(() => api)

test.before(async () => {
  api = await startTestServer()
})
test.after(async () => api[Symbol.asyncDispose]())

test('a kind is served before its CRD is Established, and leaves discovery with the CRD', async () => {
  const group = 'life.example.com'
  await kinds.create(DEFINITIONS, cronTabs(group))
  const established = async () => (await kinds.conditions(definitionAt(group))).Established?.status === 'True'
  await kinds.served('established', established)
  assert.is((await api.request('GET', collection(group))).code, 200)
  const { status, metadata } = (await api.request('GET', definitionAt(group))).body
  assert.equal(status.storedVersions, ['v1'])
  assert.is(status.acceptedNames.plural, 'crontabs')
  assert.equal(metadata.finalizers, ['customresourcecleanup.apiextensions.k8s.io'])
  const { body } = await api.request('GET', `/apis/${group}`)
  assert.equal(
    body.versions.map((one: Json) => one.version),
    ['v1', 'v1beta1'],
  )
  await api.request('DELETE', definitionAt(group))
  await kinds.served('definition gone', kinds.answers(definitionAt(group), 404))
  await kinds.served('kind gone', kinds.answers(collection(group), 404))
  assert.is((await api.request('GET', `/apis/${group}`)).code, 404)
  assert.not.match((await api.request('GET', '/openapi/v3')).text, group)
})

test('an object is stored once, and shown in every version with its defaults', async () => {
  const group = 'versions.example.com'
  await kinds.define(group)
  const object = await kinds.create(collection(group, 'v1beta1'), {
    ...cronTab(group, 'a'),
    apiVersion: `${group}/v1beta1`,
  })
  assert.is(object.apiVersion, `${group}/v1beta1`)
  assert.is(object.spec.image, 'busybox')
  const { body } = await api.request('GET', `${collection(group)}/a`)
  assert.equal([body.apiVersion, body.metadata.uid, body.metadata.generation], [`${group}/v1`, object.metadata.uid, 1])
  const dry = await api.request('POST', `${collection(group, 'v1beta1')}?dryRun=All`, {
    body: { ...cronTab(group, 'b'), apiVersion: `${group}/v1beta1` },
  })
  assert.is(dry.body.apiVersion, `${group}/v1beta1`)
})

test('a watch survives a CRD change, which takes effect immediately', async () => {
  const group = 'change.example.com'
  await kinds.define(group)
  await kinds.create(collection(group), cronTab(group, 'a', { note: 'unknown' }))
  const watch = await openWatch(api, `${collection(group)}?watch=true`)
  await until(() => watch.summaries.length === 1, { what: 'ADDED a' })
  const definition = (await api.request('GET', definitionAt(group))).body
  for (const version of definition.spec.versions)
    version.schema.openAPIV3Schema.properties.spec.properties.note = { type: 'string', default: 'later' }
  assert.is((await api.request('PUT', definitionAt(group), { body: definition })).code, 200)
  const note = async () => (await api.request('GET', `${collection(group)}/a`)).body.spec.note === 'later'
  await kinds.served('the default that came later', note)
  await api.request('PATCH', `${collection(group)}/a`, { type: MERGE, body: { spec: { note: 'kept' } } })
  await until(() => watch.summaries.length === 2, { what: 'MODIFIED a' })
  assert.equal([watch.summaries[1], watch.events[1]?.object.spec.note], ['MODIFIED a', 'kept'])
  const resumed = await openWatch(api, `${collection(group)}?watch=true&resourceVersion=1`)
  await until(() => resumed.summaries.length === 2, { what: 'the history of before and after the change' })
  watch.close()
  resumed.close()
})

test('a watch loses and repeats no event while the CRD and its objects change', async () => {
  const group = 'busy.example.com'
  await kinds.define(group)
  await kinds.create(collection(group), cronTab(group, 'a'))
  const watch = await openWatch(api, `${collection(group)}?watch=true`)
  const rename = (round: number) =>
    api.request('PATCH', definitionAt(group), {
      type: MERGE,
      body: { spec: { names: { categories: [`round-${round}`] } } },
    })
  const ROUNDS = 30
  for (let round = 1; round <= ROUNDS; round++) {
    const image = { spec: { image: `image-${round}` } }
    const both = [api.request('PATCH', `${collection(group)}/a`, { type: MERGE, body: image }), rename(round)]
    for (const { code, text } of await Promise.all(both)) assert.is(code, 200, text)
  }
  await until(() => watch.summaries.length > ROUNDS, { what: 'every change' })
  const images = watch.events.slice(1).map(({ object }) => object.spec.image)
  assert.equal(
    images,
    Array.from({ length: ROUNDS }, (_, round) => `image-${round + 1}`),
  )
  watch.close()
})

test('a deprecated version returns a warning', async () => {
  const group = 'deprecated.example.com'
  const definition = cronTabs(group)
  definition.spec.versions[1].deprecated = true
  await kinds.create(DEFINITIONS, definition)
  const old = collection(group, 'v1beta1')
  await kinds.served('served', kinds.answers(old, 200))
  const warned = `299 - "${group}/v1beta1 CronTab is deprecated"`
  assert.is((await api.request('GET', old)).headers.warning, warned)
  assert.is((await api.request('GET', collection(group))).headers.warning, undefined)
  const body = { ...cronTab(group, 'a', { bogus: 1 }), apiVersion: `${group}/v1beta1` }
  const { headers } = await api.request('POST', old, { body })
  assert.is(headers.warning, `${warned}, 299 - "unknown field \\"spec.bogus\\""`)
})

test('a watch closes cleanly when the selectable fields change', async () => {
  const group = 'fields.example.com'
  await kinds.define(group)
  await kinds.create(collection(group), cronTab(group, 'a', { color: 'red' }))
  const watch = await openWatch(api, `${collection(group)}?watch=true&fieldSelector=spec.color%3Dred`)
  await until(() => watch.summaries.length === 1, { what: 'ADDED a' })
  const definition = (await api.request('GET', definitionAt(group))).body
  definition.spec.versions[0].selectableFields = [{ jsonPath: '.spec.image' }]
  await api.request('PUT', definitionAt(group), { body: definition })
  assert.is(await within(SOON_MS, watch.ended, 'the end of the watch'), 'clean')
  assert.is((await api.request('GET', `${collection(group)}?fieldSelector=spec.color%3Dred`)).code, 400)
  const { body } = await api.request('GET', `${collection(group)}?fieldSelector=spec.image%3Dbusybox`)
  assert.is(body.items.length, 1)
})

test('removing a served version closes its watches and leaves those of other versions open', async () => {
  const group = 'unserved.example.com'
  await kinds.define(group)
  const [old, current] = [
    await openWatch(api, `${collection(group, 'v1beta1')}?watch=true`),
    await openWatch(api, `${collection(group)}?watch=true`),
  ]
  const definition = (await api.request('GET', definitionAt(group))).body
  definition.spec.versions[1].served = false
  await api.request('PUT', definitionAt(group), { body: definition })
  assert.is(await within(SOON_MS, old.ended, 'the end of the old watch'), 'clean')
  await kinds.served('v1beta1 gone', kinds.answers(collection(group, 'v1beta1'), 404))
  await kinds.create(collection(group), cronTab(group, 'a'))
  await until(() => current.summaries.length === 1, { what: 'ADDED a on the version that stayed' })
  current.close()
  definition.spec.versions.pop()
  const stored = { ...definition.spec.versions[0], name: 'v2' }
  definition.spec.versions = [stored]
  const { body } = await api.request('PUT', definitionAt(group), {
    body: {
      ...definition,
      metadata: {
        name: definition.metadata.name,
        resourceVersion: (await api.request('GET', definitionAt(group))).body.metadata.resourceVersion,
      },
    },
  })
  assert.match(body.message, /status\.storedVersions\[0\]: Invalid value: "v1": must appear in spec\.versions/)
})

test('deleting a namespace deletes its custom resources', async () => {
  const group = 'drain.example.com'
  await kinds.define(group)
  await kinds.create(NAMESPACES, { metadata: { name: 'drained' } })
  const path = collection(group, 'v1', 'drained')
  await kinds.create(path, cronTab(group, 'a', {}, { namespace: 'drained' }))
  await api.request('DELETE', `${NAMESPACES}/drained`)
  await until(kinds.answers(`${NAMESPACES}/drained`, 404), { what: 'the namespace gone' })
  assert.equal((await api.request('GET', `/apis/${group}/v1/crontabs`)).body.items, [])
})

test('custom resources and their history are served immediately after a restart', async () => {
  const group = 'restart.example.com'
  const dataDir = tempDir()
  const before = api
  api = await startTestServer({ store: 'embedded', dataDir })
  try {
    await kinds.define(group)
    const { metadata } = await kinds.create(collection(group), cronTab(group, 'a'))
    await api.request('PATCH', `${collection(group)}/a`, { type: MERGE, body: { spec: { color: 'red' } } })
    await api[Symbol.asyncDispose]()
    api = await startTestServer({ store: 'embedded', dataDir })
    assert.is((await api.request('GET', `${collection(group)}/a`)).body.spec.color, 'red')
    const watch = await openWatch(api, `${collection(group)}?watch=true&resourceVersion=${metadata.resourceVersion}`)
    await until(() => watch.summaries.length === 1, { what: 'what came after' })
    assert.equal(watch.summaries, ['MODIFIED a'])
    watch.close()
  } finally {
    await api[Symbol.asyncDispose]()
    api = before
  }
})

test.run()
