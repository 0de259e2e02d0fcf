/** Kubernetes semantics of get, list, create, update, patch and delete, over TLS and on both stores. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { startTestServer, type TestServer } from '../../support/api/api-server.ts'
import {
  type ApiResponse,
  JSON_PATCH,
  type Json,
  LEASES,
  MERGE,
  NAMESPACES,
  STRATEGIC,
  UNITS,
  unitBody,
} from '../../support/api/raw-api.ts'
import { until } from '../../support/until.ts'

let count = 0
const fresh = () => `u${++count}.service`

async function create(
  api: TestServer,
  metadata: Record<string, unknown> = {},
  spec: Record<string, unknown> = {},
  name = fresh(),
) {
  const { code, body, text } = await api.request('POST', UNITS, { body: unitBody(name, spec, metadata) })
  assert.is(code, 201, text)
  return { name, path: `${UNITS}/${name}`, object: body as Json }
}

const merge = (api: TestServer, path: string, body: unknown): Promise<ApiResponse> =>
  api.request('PATCH', path, { type: MERGE, body })

const PROMISES: Readonly<Record<string, (api: TestServer) => Promise<void>>> = {
  'a create returns the stored object': async (api) => {
    const { path, object } = await create(api, { labels: { a: 'b' } })
    const { uid, creationTimestamp, resourceVersion, generation } = object.metadata
    assert.match(uid, /^[0-9a-f-]{36}$/)
    assert.match(creationTimestamp, /^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\dZ$/)
    assert.match(resourceVersion, /^[1-9]\d*$/)
    assert.is(generation, 1)
    assert.equal([object.apiVersion, object.kind, object.spec.failover], ['flotilla.dev/v1', 'Unit', 'reschedule'])
    const { headers, body } = await api.request('GET', path)
    assert.equal(body, object)
    assert.equal([headers['cache-control'], headers['content-type']], ['no-cache, private', 'application/json'])
    assert.is(headers.location, undefined)
  },

  'a body needs neither kind nor version nor a media type': async (api) => {
    const name = fresh()
    const body = { metadata: { name }, spec: { content: '[Service]' } }
    const { code, body: object } = await api.request('POST', UNITS, { body, type: null })
    assert.equal([code, object.kind, object.apiVersion], [201, 'Unit', 'flotilla.dev/v1'])
  },

  'a body may be YAML': async (api) => {
    const body = `metadata: {name: ${fresh()}}\nspec:\n  content: |\n    [Service]\n    ExecStart=/bin/true\n`
    const { code, body: object } = await api.request('POST', UNITS, { body, type: 'application/yaml' })
    assert.equal([code, object.spec?.content], [201, '[Service]\nExecStart=/bin/true\n'])
  },

  'generateName generates a name': async (api) => {
    const body = { metadata: { generateName: 'gen-' } }
    const { body: lease } = await api.request('POST', LEASES, { body })
    assert.match(lease.metadata.name, /^gen-[bcdfghjklmnpqrstvwxz2456789]{5}$/)
  },

  'HEAD answers as GET does, without the body': async (api) => {
    const { path, object } = await create(api)
    const { code, headers, text } = await api.request('HEAD', path)
    assert.equal([code, text, Number(headers['content-length'])], [200, '', JSON.stringify(object).length])
  },

  'DELETE returns the object where Kubernetes does, and otherwise identifies the deleted object': async (api) => {
    const core = '/api/v1/namespaces/default'
    const containers = [{ name: 'c', image: 'x' }]
    const gone: readonly [string, Record<string, unknown>, string][] = [
      ['pods', { spec: { containers } }, 'Pod'],
      ['serviceaccounts', {}, 'ServiceAccount'],
      ['services', { spec: { ports: [{ port: 80 }] } }, 'Service'],
      ['configmaps', {}, 'Status'],
    ]
    for (const [plural, fields, kind] of gone) {
      const created = await api.request('POST', `${core}/${plural}`, {
        body: { metadata: { name: 'bosun' }, ...fields },
      })
      assert.is(created.code, 201, created.text)
      const { body } = await api.request('DELETE', `${core}/${plural}/bosun?orphanDependents=False`)
      const { name, uid } = kind === 'Status' ? body.details : body.metadata
      assert.equal([body.kind, name, uid], [kind, 'bosun', created.body.metadata.uid])
    }
  },

  'a write that changes nothing keeps the version': async (api) => {
    const { path, object } = await create(api, { labels: { a: 'b' } })
    const { resourceVersion } = object.metadata
    const same = [
      merge(api, path, { metadata: { labels: { a: 'b' } } }),
      merge(api, path, { spec: { none: null } }),
      merge(api, `${path}/status`, { spec: { content: 'ignored here' } }),
      api.request('PUT', path, { body: object }),
      api.request('PATCH', path, {
        type: JSON_PATCH,
        body: [{ op: 'test', path: '/metadata/name', value: object.metadata.name }],
      }),
    ]
    for (const { code, body } of await Promise.all(same))
      assert.equal([code, body.metadata.resourceVersion], [200, resourceVersion])
  },

  'only spec changes increment the generation': async (api) => {
    const { path } = await create(api)
    const generation = async (response: Promise<ApiResponse>) => (await response).body.metadata.generation
    assert.is(await generation(merge(api, path, { metadata: { labels: { a: 'b' } } })), 1)
    assert.is(await generation(merge(api, `${path}/status`, { status: { currentState: 'loaded' } })), 1)
    assert.is(await generation(merge(api, path, { spec: { desiredState: 'loaded' } })), 2)
  },

  'the status can be written only through its subresource': async (api) => {
    const { path } = await create(api)
    await merge(api, path, { status: { currentState: 'launched' } })
    assert.is((await api.request('GET', path)).body.status, undefined)
    const patched = await merge(api, `${path}/status`, {
      status: { currentState: 'loaded' },
      metadata: { labels: { a: 'b' } },
    })
    assert.equal([patched.body.status.currentState, patched.body.metadata.labels], ['loaded', undefined])
    assert.equal((await api.request('GET', `${path}/status`)).body, patched.body)
    const put = { ...patched.body, status: { currentState: 'launched' }, spec: {} }
    const { body } = await api.request('PUT', `${path}/status`, { body: put })
    assert.equal([body.status.currentState, body.spec.content !== undefined], ['launched', true])
  },

  'PUT replaces the version that it specifies': async (api) => {
    const { path, object } = await create(api, { labels: { a: 'b' } })
    const next = {
      ...object,
      metadata: { name: object.metadata.name, resourceVersion: object.metadata.resourceVersion },
    }
    const { code, body } = await api.request('PUT', path, { body: next })
    assert.equal([code, body.metadata.labels, body.metadata.uid], [200, undefined, object.metadata.uid])
    assert.is((await api.request('PUT', path, { body: { ...next, spec: { content: 'x' } } })).code, 409)
  },

  'PUT of a built-in kind needs no version': async (api) => {
    const name = `ns${++count}`
    assert.is((await api.request('POST', NAMESPACES, { body: { metadata: { name } } })).code, 201)
    const { code, body } = await api.request('PUT', `${NAMESPACES}/${name}`, {
      body: { metadata: { name, labels: { a: 'b' } } },
    })
    assert.equal([code, body.metadata.labels.a], [200, 'b'])
  },

  '64 concurrent unconditional patches all succeed without a conflict': async (api) => {
    const { path } = await create(api)
    const patches = Array.from({ length: 64 }, (_, n) =>
      merge(api, path, { metadata: { annotations: { [`a${n}`]: '1' } } }),
    )
    for (const { code } of await Promise.all(patches)) assert.is(code, 200)
    const { metadata } = (await api.request('GET', path)).body
    assert.is(Object.keys(metadata.annotations).length, 64)
  },

  'exactly one of 16 concurrent patches of the same version succeeds': async (api) => {
    const { path, object } = await create(api)
    const { resourceVersion } = object.metadata
    const claim = (n: number) => merge(api, path, { metadata: { resourceVersion, labels: { n: String(n) } } })
    const codes = (await Promise.all(Array.from({ length: 16 }, (_, n) => claim(n)))).map(({ code }) => code)
    assert.equal(codes.sort(), [200, ...Array.from({ length: 15 }, () => 409)])
  },

  'a JSON patch with a test operation succeeds only once': async (api) => {
    const { path } = await create(api, {}, { machineName: 'm1' })
    await merge(api, `${path}/status`, { status: { machineName: '' } })
    const claim = (machine: string) => [
      { op: 'test', path: '/spec/machineName', value: 'm1' },
      { op: 'test', path: '/status/machineName', value: '' },
      { op: 'replace', path: '/status/machineName', value: machine },
    ]
    const request = (machine: string) =>
      api.request('PATCH', `${path}/status`, { type: JSON_PATCH, body: claim(machine) })
    const codes = (await Promise.all(['m1', 'm2', 'm3'].map(request))).map(({ code }) => code)
    assert.equal(codes.sort(), [200, 422, 422])
  },

  'strategic patches merge lists by key in built-in kinds': async (api) => {
    const name = `lease${++count}`
    const ownerReferences = ['u1', 'u2'].map((uid) => ({ apiVersion: 'v1', kind: 'X', name: 'x', uid }))
    await api.request('POST', LEASES, { body: { metadata: { name, ownerReferences } } })
    const body = { metadata: { ownerReferences: [{ uid: 'u1', $patch: 'delete' }] } }
    const { body: lease } = await api.request('PATCH', `${LEASES}/${name}`, { type: STRATEGIC, body })
    assert.equal(
      lease.metadata.ownerReferences.map(({ uid }: Json) => uid),
      ['u2'],
    )
  },

  'all three request types of kubectl scale work': async (api) => {
    const { path } = await create(api, {}, { replicas: 1 }, `web${++count}@.service`)
    const patched = await merge(api, `${path}/scale`, { spec: { replicas: 3 } })
    assert.equal(
      [patched.body.kind, patched.body.apiVersion, patched.body.spec.replicas],
      ['Scale', 'autoscaling/v1', 3],
    )
    const { body: scale } = await api.request('GET', `${path}/scale`)
    const put = await api.request('PUT', `${path}/scale`, { body: { ...scale, spec: { replicas: 5 } }, type: null })
    assert.equal([put.code, put.body.spec.replicas], [200, 5])
    assert.is((await api.request('PUT', `${path}/scale`, { body: scale })).code, 409, 'a stale Scale')
    const unit = (await api.request('GET', path)).body
    assert.equal([unit.spec.replicas, unit.metadata.generation], [5, 3])
  },

  'a dry run returns the real response and stores nothing': async (api) => {
    const { path, object } = await create(api)
    const patched = await api.request('PATCH', `${path}?dryRun=All`, {
      type: MERGE,
      body: { metadata: { labels: { a: 'b' } } },
    })
    assert.equal(patched.body.metadata.labels, { a: 'b' })
    assert.is((await api.request('DELETE', path, { body: { dryRun: ['All'] } })).body.status, 'Success')
    assert.equal((await api.request('GET', path)).body, object)
  },

  'a deletion answers with a Status that names the uid': async (api) => {
    const { name, path, object } = await create(api)
    const { code, body } = await api.request('DELETE', path, { body: { propagationPolicy: 'Background' } })
    const details = { name, group: 'flotilla.dev', kind: 'units', uid: object.metadata.uid }
    assert.equal([code, body], [200, { kind: 'Status', apiVersion: 'v1', metadata: {}, status: 'Success', details }])
    assert.is((await api.request('GET', path)).code, 404)
    assert.is((await api.request('DELETE', path)).code, 404)
  },

  'deleting an object with finalizers returns it, and removing the last finalizer deletes it': async (api) => {
    const { path } = await create(api, { finalizers: ['x/y'] })
    const { code, body } = await api.request('DELETE', path)
    assert.equal(
      [code, body.kind, body.metadata.generation, body.metadata.deletionGracePeriodSeconds],
      [200, 'Unit', 2, 0],
    )
    assert.ok(body.metadata.deletionTimestamp)
    const last = await merge(api, path, { metadata: { finalizers: null } })
    assert.equal([last.code, last.body.metadata.finalizers], [200, undefined])
    assert.is((await api.request('GET', path)).code, 404)
  },

  'deleting a collection by selector returns the deleted objects': async (api) => {
    for (let n = 0; n < 5; n++) await create(api, { labels: { sweep: n < 3 ? 'yes' : 'no' } })
    const { code, body } = await api.request('DELETE', `${UNITS}?labelSelector=sweep%3Dyes`)
    assert.equal([code, body.kind, body.items.length], [200, 'UnitList', 3])
    assert.is((await api.request('GET', `${UNITS}?labelSelector=sweep`)).body.items.length, 2)
  },

  'deleting a namespace deletes its contents': async (api) => {
    const name = `ns${++count}`
    const path = `${NAMESPACES}/${name}`
    const inside = `/apis/coordination.k8s.io/v1/namespaces/${name}/leases`
    assert.equal((await api.request('POST', NAMESPACES, { body: { metadata: { name } } })).body.status, {
      phase: 'Active',
    })
    await api.request('POST', inside, { body: { metadata: { name: 'a' } } })
    const { code, body } = await api.request('DELETE', path)
    assert.equal([code, body.status.phase, body.spec.finalizers], [200, 'Terminating', ['kubernetes']])
    const late = await api.request('POST', inside, { body: { metadata: { name: 'b' } } })
    if (late.code !== 404) assert.equal([late.code, late.body.details.causes[0].reason], [403, 'NamespaceTerminating'])
    await until(async () => (await api.request('GET', path)).code === 404, { what: 'the namespace to go' })
    assert.equal((await api.request('GET', inside)).body.items, [])
  },

  'a list reports its version, and every page reports that of the first': async (api) => {
    for (let n = 0; n < 5; n++) await create(api, { labels: { page: 'me' } })
    const path = `${UNITS}?labelSelector=page&limit=2`
    const first = (await api.request('GET', path)).body
    assert.equal([first.kind, first.apiVersion, first.items.length], ['UnitList', 'flotilla.dev/v1', 2])
    await create(api, { labels: { page: 'me' } })
    const second = (await api.request('GET', `${path}&continue=${first.metadata.continue}`)).body
    const third = (await api.request('GET', `${path}&continue=${second.metadata.continue}`)).body
    assert.equal([second.items.length, third.items.length, third.metadata.continue], [2, 1, undefined])
    for (const { metadata } of [second, third]) assert.is(metadata.resourceVersion, first.metadata.resourceVersion)
    const empty = (await api.request('GET', `${UNITS}?labelSelector=none`)).body
    assert.equal(empty.items, [])
  },

  'selectors choose': async (api) => {
    const { name } = await create(api, { labels: { pick: 'a' } }, { machineName: 'mx' })
    await create(api, { labels: { pick: 'b' } })
    const names = async (query: string) =>
      (await api.request('GET', `${UNITS}?${query}`)).body.items.map(({ metadata }: Json) => metadata.name)
    assert.equal(await names('labelSelector=pick+in+(a,c)'), [name])
    assert.equal(await names(`fieldSelector=metadata.name%3D${name}`), [name])
    assert.equal(await names('fieldSelector=spec.machineName%3Dmx&labelSelector=pick'), [name])
  },
}

for (const store of ['memory', 'embedded'] as const) {
  const test = suite<{ api: TestServer }>(`verbs: ${store}`)
  test.before(async (context) => {
    context.api = await startTestServer({ store })
  })
  test.after(async ({ api }) => api[Symbol.asyncDispose]())
  for (const [title, check] of Object.entries(PROMISES)) test(title, ({ api }) => check(api))
  test.run()
}
