/** Permissions in the `default` namespace do not reach the objects there that the whole fleet depends on. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { startTestServer, type TestServer } from '../../support/api/api-server.ts'
import { EVENTS, LEASES, MERGE, UNITS } from '../../support/api/raw-api.ts'

const test = suite('fleet objects in the default namespace')
const RBAC = '/apis/rbac.authorization.k8s.io/v1'
const CORE = '/api/v1/namespaces/default'
const SLICES = '/apis/discovery.k8s.io/v1/namespaces/default/endpointslices'
const tenant = { 'impersonate-user': 'tenant' }
const operator = { 'impersonate-user': 'operator' }

let api: TestServer

async function create(path: string, body: object): Promise<void> {
  const { code, text } = await api.request('POST', path, { body })
  assert.is(code, 201, text)
}

const binding = (name: string) => ({
  metadata: { name },
  roleRef: { apiGroup: 'rbac.authorization.k8s.io', kind: 'ClusterRole', name: 'cluster-admin' },
  subjects: [{ kind: 'User', name }],
})

test.before(async () => {
  api = await startTestServer()
  await create(`${RBAC}/namespaces/default/rolebindings`, binding('tenant'))
  await create(`${RBAC}/clusterrolebindings`, binding('operator'))
  await create(UNITS, {
    metadata: { name: 'web.service' },
    spec: {
      content: '[Service]\nExecStart=/bin/true\n',
      environment: [{ name: 'MODE', configMapKeyRef: { name: 'of-unit', key: 'mode' } }],
      credentials: [{ name: 'password', secretKeyRef: { name: 'of-unit', key: 'password' } }],
    },
  })
})
test.after(async () => api[Symbol.asyncDispose]())

const named = (name: string, rest: object = {}, labels: object = {}) => ({ metadata: { name, labels }, ...rest })
const slice = { addressType: 'IPv4', endpoints: [] }
const about = (apiVersion: string, kind: string, namespace?: string) => ({
  involvedObject: { apiVersion, kind, name: 'web.service', namespace },
})

const ROWS = [
  [LEASES, named('flotilla-controllers'), named('mine')],
  [SLICES, named('flotilla', slice), named('flotilla-x1y2z', slice)],
  [SLICES, named('extra', slice, { 'kubernetes.io/service-name': 'kubernetes' }), named('other', slice)],
  [`${CORE}/configmaps`, named('of-unit'), named('mine')],
  [`${CORE}/secrets`, named('of-unit'), named('mine')],
  [EVENTS, named('unit.1', about('flotilla.dev/v1', 'Unit')), named('pod.1', about('v1', 'Pod', 'default'))],
] as const

for (const [path, protectedObject, ordinary] of ROWS)
  test(`${path}/${protectedObject.metadata.name} requires a cluster-wide permission`, async () => {
    const item = `${path}/${protectedObject.metadata.name}`
    const patch = { type: MERGE, body: { metadata: { annotations: { changed: 'yes' } } } }
    const apply = { type: 'application/apply-patch+yaml', headers: tenant }
    const refused = await api.request('POST', path, { body: protectedObject, headers: tenant })
    assert.is(refused.code, 403, refused.text)
    assert.match(refused.body.message, 'permissions in the namespace "default" are not enough')
    const created = await api.request('POST', path, { body: protectedObject, headers: operator })
    assert.is(created.code, 201, created.text)
    const { managedFields: _, ...metadata } = created.body.metadata
    const selector = `fieldSelector=metadata.name%3D${protectedObject.metadata.name}`
    const responses = [
      await api.request('PATCH', item, { ...patch, headers: tenant }),
      await api.request('PATCH', `${item}?fieldManager=t`, { ...apply, body: { ...created.body, metadata } }),
      await api.request('PUT', item, { body: created.body, headers: tenant }),
      await api.request('DELETE', item, { headers: tenant }),
      await api.request('DELETE', `${path}?${selector}`, { headers: tenant }),
    ]
    assert.equal(
      responses.map(({ code }) => code),
      [403, 403, 403, 403, 403],
    )
    assert.is((await api.request('GET', item, { headers: tenant })).code, 200)
    assert.is((await api.request('PATCH', item, { ...patch, headers: operator })).code, 200)
    assert.is((await api.request('POST', path, { body: ordinary, headers: tenant })).code, 201)
    assert.is((await api.request('DELETE', `${path}/${ordinary.metadata.name}`, { headers: tenant })).code, 200)
  })

test('the Service of the API and its endpoints cannot be changed', async () => {
  const patch = { type: MERGE, body: { metadata: { labels: { changed: 'yes' } } }, headers: tenant }
  for (const path of [`${CORE}/services/kubernetes`, `${CORE}/endpoints/kubernetes`, `${SLICES}/kubernetes`])
    assert.is((await api.request('PATCH', path, patch)).code, 403, path)
})

test('an ordinary EndpointSlice cannot be relabeled as a list of API servers', async () => {
  await create(SLICES, named('flotilla-later', slice))
  const labels = { 'endpointslice.kubernetes.io/managed-by': 'api-server.flotilla.dev' }
  const patch = { type: MERGE, body: { metadata: { labels } }, headers: tenant }
  assert.is((await api.request('PATCH', `${SLICES}/flotilla-later`, patch)).code, 403)
})

test('a Role with millions of combinations is refused instead of expanded', async () => {
  const many = Array.from({ length: 150 }, (_, at) => `x${at}`)
  await create('/api/v1/namespaces', named('team'))
  const admin = binding('tenant')
  await create(`${RBAC}/namespaces/team/rolebindings`, { ...admin, roleRef: { ...admin.roleRef, name: 'admin' } })
  const rules = [{ verbs: many, apiGroups: many, resources: many, resourceNames: many }]
  const response = await api.request('POST', `${RBAC}/namespaces/team/roles`, {
    body: named('huge', { rules }),
    headers: tenant,
  })
  assert.is(response.code, 403)
  assert.match(response.body.message, 'too many combinations')
})

test.run()
