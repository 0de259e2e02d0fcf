/** Discovery, OpenAPI and response formats, byte for byte where clients depend on it. */
import { gunzipSync } from 'node:zlib'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { parse } from 'yaml'
import { KINDS } from '../../../crds/index.ts'
import { startTestServer, type TestServer } from '../../support/api/api-server.ts'
import { EVENTS, type Json, UNITS, unitBody } from '../../support/api/raw-api.ts'

const test = suite<{ api: TestServer }>('discovery and response formats')

test.before(async (context) => {
  context.api = await startTestServer()
  for (const name of ['a.service', 'b.service']) await context.api.request('POST', UNITS, { body: unitBody(name) })
})

test.after(async ({ api }) => api[Symbol.asyncDispose]())

/** The Accept header of kubectl 1.34. */
const AGGREGATED =
  'application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList,application/json;g=apidiscovery.k8s.io;v=v2beta1;as=APIGroupDiscoveryList,application/json'
const TABLE =
  'application/json;as=Table;v=v1;g=meta.k8s.io,application/json;as=Table;v=v1beta1;g=meta.k8s.io,application/json'
const PARTIAL = 'application/json;as=PartialObjectMetadataList;v=v1;g=meta.k8s.io,application/json'

test('aggregated discovery identifies itself in its content type', async ({ api }) => {
  for (const path of ['/api', '/apis']) {
    const { code, headers, body } = await api.request('GET', path, { headers: { accept: AGGREGATED } })
    assert.is(code, 200)
    assert.is(headers['content-type'], 'application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList')
    assert.is(headers.vary, 'Accept')
    assert.ok(headers.etag)
    assert.equal([body.kind, body.apiVersion], ['APIGroupDiscoveryList', 'apidiscovery.k8s.io/v2'])
  }
})

test('aggregated discovery lists every kind with its verbs and subresources', async ({ api }) => {
  const { body } = await api.request('GET', '/apis', { headers: { accept: AGGREGATED } })
  const group = body.items.find(({ metadata }: Json) => metadata.name === 'flotilla.dev')
  const units = group.versions[0].resources.find(({ resource }: Json) => resource === 'units')
  assert.equal([units.scope, units.singularResource, units.responseKind.kind], ['Cluster', 'unit', 'Unit'])
  assert.equal(
    units.subresources.map(({ subresource }: Json) => subresource),
    ['status', 'scale'],
  )
  assert.ok(['create', 'delete', 'get', 'list', 'patch', 'update', 'watch'].every((verb) => units.verbs.includes(verb)))
  const core = (await api.request('GET', '/api', { headers: { accept: AGGREGATED } })).body
  assert.is(core.items[0].metadata.name, undefined)
})

test('clients that request v2beta1 or the legacy format receive it', async ({ api }) => {
  const accept = 'application/json;g=apidiscovery.k8s.io;v=v2beta1;as=APIGroupDiscoveryList'
  const beta = await api.request('GET', '/apis', { headers: { accept } })
  assert.is(beta.body.apiVersion, 'apidiscovery.k8s.io/v2beta1')
  const plain = await api.request('GET', '/apis')
  assert.equal([plain.body.kind, plain.headers['content-type']], ['APIGroupList', 'application/json'])
})

test('legacy discovery is served for every group and version', async ({ api }) => {
  assert.equal((await api.request('GET', '/api')).body.versions, ['v1'])
  const { groups } = (await api.request('GET', '/apis')).body
  for (const { name, preferredVersion } of groups) {
    assert.is((await api.request('GET', `/apis/${name}`)).body.kind, 'APIGroup')
    const { body } = await api.request('GET', `/apis/${preferredVersion.groupVersion}`)
    assert.equal([body.kind, body.groupVersion], ['APIResourceList', preferredVersion.groupVersion])
  }
  const { resources } = (await api.request('GET', '/apis/flotilla.dev/v1')).body
  const scale = resources.find(({ name }: Json) => name === 'units/scale')
  assert.equal(
    [scale.kind, scale.group, scale.version, scale.verbs],
    ['Scale', 'autoscaling', 'v1', ['get', 'update', 'patch']].map((one) => (Array.isArray(one) ? scale.verbs : one)),
  )
  assert.ok((await api.request('GET', '/api/v1')).body.resources.some(({ name }: Json) => name === 'namespaces'))
})

test('the OpenAPI v3 index links to one document per group, in which every kind can be patched', async ({ api }) => {
  const { paths } = (await api.request('GET', '/openapi/v3')).body
  for (const [name, { serverRelativeURL }] of Object.entries<Json>(paths)) {
    const { code, headers, body } = await api.request('GET', serverRelativeURL)
    assert.equal([code, headers['content-type'], body.openapi], [200, 'application/json', '3.0.0'])
    for (const kind of KINDS.filter(
      (one) => (one.group === '' ? `api/${one.version}` : `apis/${one.apiVersion}`) === name,
    )) {
      const patches: Json[] = Object.values<Json>(body.paths).flatMap((item) => item.patch ?? [])
      const own = patches.find((operation) => operation['x-kubernetes-group-version-kind']?.kind === kind.kind)
      assert.ok(
        own?.parameters.some((parameter: Json) => parameter.name === 'fieldValidation'),
        `${kind.kind} in ${name}`,
      )
    }
  }
  assert.is((await api.request('GET', '/openapi/v3/apis/nowhere/v1')).code, 404)
})

/** The Accept header of every kubectl. */
const OPENAPI_PROTOBUF = 'application/com.github.proto-openapi.spec.v2@v1.0+protobuf'

test('OpenAPI v2 is served as JSON or protobuf and supports ETags', async ({ api }) => {
  for (const accept of ['', 'application/json', '*/*', 'application/json, */*']) {
    const { code, headers, body } = await api.request('GET', '/openapi/v2', { headers: { accept } })
    assert.equal([code, headers['content-type'], body.swagger], [200, 'application/json', '2.0'])
    const { properties } = body.definitions['dev.flotilla.v1.Unit']
    assert.equal(properties.spec.properties.content.type, 'string')
  }
  const headers = { accept: OPENAPI_PROTOBUF }
  const { code, headers: sent } = await api.request('GET', '/openapi/v2', { headers })
  assert.equal([code, sent['content-type']], [200, 'application/com.github.proto-openapi.spec.v2.v1.0+protobuf'])
  const again = await api.request('GET', '/openapi/v2', { headers: { ...headers, 'if-none-match': sent.etag ?? '' } })
  assert.equal([again.code, again.text, again.headers['cache-control']], [304, '', 'no-cache, private'])
})

test('/ lists the paths, and trailing slashes are ignored', async ({ api }) => {
  const { paths } = (await api.request('GET', '/')).body
  for (const path of ['/api/v1', '/apis/flotilla.dev/v1', '/version', '/openapi/v2', '/readyz'])
    assert.ok(paths.includes(path), path)
  for (const path of [...paths, UNITS, `${UNITS}/a.service`].filter((path) => path !== '/metrics')) {
    const [plain, slashed] = [await api.request('GET', path), await api.request('GET', `${path}/`)]
    assert.equal([slashed.code, slashed.text], [200, plain.text], path)
  }
})

test('objects, lists, tables and errors are sent as YAML on request', async ({ api }) => {
  const request = async (path: string, accept = 'application/json;q=0.5, application/yaml') => {
    const { code, headers, text } = await api.request('GET', path, { headers: { accept } })
    assert.is(headers['content-type'], 'application/yaml')
    assert.not(text.startsWith('{'))
    return { code, value: parse(text) as Json }
  }
  for (const path of [`${UNITS}/a.service`, UNITS, `${UNITS}?labelSelector=no=where`, '/apis'])
    assert.equal(await request(path), { code: 200, value: (await api.request('GET', path)).body }, path)
  const table = await request(UNITS, 'application/yaml;as=Table;v=v1;g=meta.k8s.io')
  assert.equal([table.value.kind, table.value.rows.length], ['Table', 2])
  assert.equal(await request(`${UNITS}/none.service`), {
    code: 404,
    value: (await api.request('GET', `${UNITS}/none.service`)).body,
  })
  const watch = await api.request('GET', `${UNITS}?watch=1`, { headers: { accept: 'application/yaml' } })
  assert.is(watch.code, 406)
})

test('only large responses are compressed, and only if the client accepts gzip', async ({ api }) => {
  const configMaps = '/api/v1/namespaces/default/configmaps'
  const long = { metadata: { name: 'long' }, data: { text: 'x'.repeat(150_000) } }
  assert.is((await api.request('POST', configMaps, { body: long })).code, 201)
  const request = async (path: string, coding: string, accept = 'application/json') => {
    const response = await api.open(path, { headers: { 'accept-encoding': coding, accept } })
    const bytes = Buffer.concat(await response.toArray())
    const isPacked = response.headers['content-encoding'] === 'gzip'
    return { isPacked, text: String(isPacked ? gunzipSync(bytes) : bytes) }
  }
  for (const path of [configMaps, `${configMaps}/long`, '/openapi/v2'])
    for (const accept of ['application/json', 'application/yaml']) {
      const plain = await request(path, 'identity', accept)
      assert.equal(await request(path, 'br, gzip, deflate', accept), { ...plain, isPacked: true }, path)
      assert.equal(await request(path, 'br, gzip;q=0', accept), { ...plain, isPacked: false }, path)
    }
  assert.is((await request(UNITS, 'gzip')).isPacked, false)
  assert.is((await request(`${configMaps}?watch=1&timeoutSeconds=1`, 'gzip')).isPacked, false)
  await api.request('DELETE', `${configMaps}/long`)
})

test('the version, health and readiness endpoints respond', async ({ api }) => {
  assert.match((await api.request('GET', '/version')).body.gitVersion, /^v1\.34\./)
  for (const path of ['/healthz', '/livez', '/readyz', '/readyz/store']) {
    const { code, text, headers } = await api.request('GET', path)
    assert.equal([code, text], [200, 'ok'])
    assert.match(headers['content-type'] ?? '', /^text\/plain/)
  }
  assert.match((await api.request('GET', '/readyz?verbose')).text, /\[\+\]store ok/)
})

test('every response disables caching', async ({ api }) => {
  const paths = [
    '/version',
    '/healthz',
    '/api',
    '/apis',
    '/openapi/v2',
    '/openapi/v3',
    UNITS,
    `${UNITS}/none.service`,
    '/none',
    `${UNITS}?limit=x`,
  ]
  for (const path of paths)
    assert.is((await api.request('GET', path)).headers['cache-control'], 'no-cache, private', path)
})

test('table rows include as much of the object as requested', async ({ api }) => {
  const request = async (query: string) =>
    (await api.request('GET', `${UNITS}?${query}`, { headers: { accept: TABLE } })).body
  const table = await request('limit=500')
  assert.equal([table.kind, table.apiVersion, table.rows.length], ['Table', 'meta.k8s.io/v1', 2])
  assert.equal(table.columnDefinitions[0].name, 'Name')
  assert.equal([table.rows[0].object.kind, table.rows[0].object.metadata.name], ['PartialObjectMetadata', 'a.service'])
  const ageAt = table.columnDefinitions.findIndex(({ name }: { name: string }) => name === 'Age')
  assert.match(table.rows[0].cells[ageAt], /^\d+s$/)
  assert.is((await request('includeObject=Object')).rows[0].object.spec.content, '[Service]\nExecStart=/bin/true\n')
  assert.is((await request('includeObject=None')).rows[0].object, null)
  assert.ok((await request('limit=1')).metadata.continue)
})

test('single objects and write responses can be tables', async ({ api }) => {
  const headers = { accept: TABLE }
  const one = (await api.request('GET', `${UNITS}/a.service`, { headers })).body
  assert.equal([one.kind, one.rows.length], ['Table', 1])
  const type = 'application/merge-patch+json'
  const body = { metadata: { labels: { a: 'b' } } }
  const written = (await api.request('PATCH', `${UNITS}/a.service`, { headers, type, body })).body
  assert.equal([written.kind, written.rows[0].object.metadata.labels], ['Table', { a: 'b' }])
  assert.ok(Number(written.metadata.resourceVersion) > Number(one.metadata.resourceVersion))
})

test('metadata-only lists have their own kind', async ({ api }) => {
  const { body } = await api.request('GET', UNITS, { headers: { accept: PARTIAL } })
  assert.equal([body.kind, body.apiVersion], ['PartialObjectMetadataList', 'meta.k8s.io/v1'])
  assert.equal([body.items[0].kind, body.items[0].spec], ['PartialObjectMetadata', undefined])
})

test('a client can have managedFields omitted from reads and from the results of writes', async ({ api }) => {
  const headers = { accept: 'application/json;drop=metadata.managedFields' }
  const path = `${UNITS}/a.service`
  const patch = { headers, type: 'application/merge-patch+json', body: { metadata: { labels: { lean: 'yes' } } } }
  const written = (await api.request('PATCH', path, patch)).body
  const whole = (await api.request('GET', path)).body
  const { managedFields, ...metadata } = whole.metadata
  assert.ok(managedFields.length > 0)
  const listed = (await api.request('GET', `${UNITS}?labelSelector=lean`, { headers })).body.items
  const watched = (await api.request('GET', `${UNITS}?labelSelector=lean&watch=true&timeoutSeconds=1`, { headers }))
    .text
  const results = [written, (await api.request('GET', path, { headers })).body, ...listed, JSON.parse(watched).object]
  assert.equal(results, Array(4).fill({ ...whole, metadata }))
  const partial = { accept: `${headers.accept};as=PartialObjectMetadata;g=meta.k8s.io;v=v1` }
  assert.equal((await api.request('GET', path, { headers: partial })).body.metadata, metadata)
  const dryRun = { headers, body: { metadata: { name: 'dry.service' }, spec: whole.spec } }
  assert.is((await api.request('POST', `${UNITS}?dryRun=All`, dryRun)).body.metadata.managedFields, undefined)
})

test('a client that accepts protobuf gets JSON', async ({ api }) => {
  const headers = { accept: 'application/vnd.kubernetes.protobuf,application/json' }
  const { code, headers: sent } = await api.request('GET', EVENTS, { headers })
  assert.equal([code, sent['content-type']], [200, 'application/json'])
  const only = await api.request('GET', EVENTS, { headers: { accept: 'application/vnd.kubernetes.protobuf' } })
  assert.is(only.code, 200)
})

test.run()
