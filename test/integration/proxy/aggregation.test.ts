/** API aggregation against a small extension server. test/faults/aggregation runs a real kube-apiserver instead. */
import type { RequestListener } from 'node:http'
import { createServer } from 'node:https'
import type { TLSSocket } from 'node:tls'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { APIService, ConfigMap, Namespace } from '../../../crds/index.ts'
import { INACTIVE } from '../../../crds/keys/server.ts'
import { type ControlPlane, startControlPlane } from '../../support/api/control-plane.ts'
import { createRawClient, type Json } from '../../support/api/raw-api.ts'
import { until } from '../../support/until.ts'
import { exposeUnit, listenOnLoopback, registerApi, waitForReason } from './support.ts'

const test = suite('API aggregation')
const AGGREGATED = { accept: 'application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList' }
const RESOURCES = [
  { name: 'boats', namespaced: true, kind: 'Boat', verbs: ['list', 'delete'] },
  { name: 'pods/speed', namespaced: true, kind: 'MetricValueList', verbs: ['get'] },
]
const boats = new Set(['/apis/boats.example.com/v1/namespaces/harbor/boats/one'])
let fleet: ControlPlane
let api: ReturnType<typeof createRawClient>

const backend: RequestListener = ({ method, url = '', headersDistinct, socket }, response) => {
  const send = (value: unknown) => response.end(JSON.stringify(value))
  if (url.includes('garbage')) response.end('<html>')
  else if (/^\/apis\/[^/]+\/v1$/.test(url)) send({ resources: RESOURCES })
  else if (url.endsWith('/moved')) response.writeHead(302, { location: 'https://localhost:1/' }).end()
  else if (method === 'DELETE') send(boats.delete(url))
  else if (url.includes('?limit='))
    send({ items: boats.has(url.replace(/\?.*/, '/one')) ? [{ metadata: { name: 'one' } }] : [] })
  else send({ url, headers: headersDistinct, client: (socket as TLSSocket).getPeerCertificate().subject.CN })
}
const server = createServer({ requestCert: true, rejectUnauthorized: true }, backend)

test.before(async () => {
  fleet = await startControlPlane({ controllers: false })
  const { pki, url } = fleet
  api = createRawClient(Number(new URL(url).port), pki.caCertificate, await pki.adminCredentials())
  const { data = {} } = await fleet.admin.get(ConfigMap, 'extension-apiserver-authentication', {
    namespace: 'kube-system',
  })
  const { certificate: cert, key } = await pki.issueClient({ commonName: 'boats', dnsNames: ['boats.default.svc'] })
  server.setSecureContext({ cert, key, ca: data['requestheader-client-ca-file'] })
  await fleet.startMachine('m1')
  await exposeUnit(fleet.admin, 'boats', await listenOnLoopback(server))
  await register('boats', 'Passed')
})
test.after(async () => {
  api.close()
  await fleet[Symbol.asyncDispose]()
  server.close().closeAllConnections()
})

async function register(name: string, reason: string, spec = {}, annotations = {}): Promise<void> {
  const caBundle = Buffer.from(fleet.pki.caCertificate).toString('base64')
  await registerApi(fleet.admin, `${name}.example.com`, 'boats', { caBundle, ...spec }, annotations)
  await waitForReason(fleet.admin, `v1.${name}.example.com`, reason)
}

const discovered = async (group: string): Promise<Json> =>
  (await api.request('GET', '/apis', { headers: AGGREGATED })).body.items.find(
    (one: Json) => one.metadata.name === group,
  )?.versions[0]

test("the extension server gets the caller's identity from the front proxy, and no credentials", async () => {
  const headers = {
    'impersonate-user': 'ann',
    'impersonate-group': 'system:masters',
    'impersonate-extra-a%2fb': 'c',
    'x-remote-user': 'root',
    'x-remote-extra-scopes': 'all',
    authorization: 'Bearer secret',
  }
  const { body } = await api.request('GET', '/apis/boats.example.com/v1/boats?a=1', { headers })
  assert.equal([body.url, body.client], ['/apis/boats.example.com/v1/boats?a=1', 'front-proxy-client'])
  const identity = Object.entries(body.headers).filter(([name]) => /^(?:x-remote|imp|auth)/.test(name))
  assert.equal(Object.fromEntries(identity), {
    'x-remote-user': ['ann'],
    'x-remote-group': ['system:masters', 'system:authenticated'],
    'x-remote-extra-a%2fb': ['c'],
  })
})

test('a request is authorized as a resource request before it is relayed', async () => {
  const path = '/apis/boats.example.com/v1/namespaces/default/boats?watch=true'
  const { code, body } = await api.request('GET', path, { headers: { 'impersonate-user': 'ann' } })
  assert.is(code, 403)
  assert.match(
    body.message,
    'cannot watch resource "boats" in API group "boats.example.com" in the namespace "default"',
  )
  assert.is((await api.request('GET', '/apis/boats.example.com/v1/boats/../../../../api')).code, 400)
})

test('a redirect is not passed on', async () => {
  assert.is((await api.request('GET', '/apis/boats.example.com/v1/boats/moved')).code, 502)
})

test('both forms of discovery list the group', async () => {
  const { freshness, resources } = await discovered('boats.example.com')
  assert.equal(
    [freshness, resources[0].responseKind.kind, resources[1].subresources[0].subresource],
    ['Current', 'Boat', 'speed'],
  )
  assert.is((await api.request('GET', '/apis/boats.example.com')).body.preferredVersion.version, 'v1')
  assert.equal((await api.request('GET', '/apis/boats.example.com/v1')).body.resources, RESOURCES)
})

test('a broken APIService reports why, returns 503, and leaves the other groups discoverable', async () => {
  const service = { namespace: 'default', name: 'boats' }
  await Promise.all([
    register('absent', 'ServiceNotFound', { service: { ...service, name: 'absent' } }),
    register('port', 'ServicePortError', { service: { ...service, port: 1 } }),
    register('untrusted', 'FailedDiscoveryCheck', { caBundle: undefined }),
    register('garbage', 'FailedDiscoveryCheck'),
  ])
  for (const name of ['absent', 'port', 'untrusted', 'garbage']) {
    assert.equal(await discovered(`${name}.example.com`), { version: 'v1', freshness: 'Stale', resources: [] })
    assert.is((await api.request('GET', `/apis/${name}.example.com/v1/boats`)).code, 503)
  }
  assert.ok((await fleet.admin.metadata.resources()).some(({ plural }) => plural === 'deployments'))
})

test('an inactive APIService is ignored until its annotation is removed, and a deleted one is gone', async () => {
  await register('old', 'Inactive', {}, { [INACTIVE]: 'true' })
  assert.is(await discovered('old.example.com'), undefined)
  assert.is((await api.request('GET', '/apis/old.example.com/v1')).code, 404)
  const body = { metadata: { annotations: { [INACTIVE]: null } } }
  await fleet.admin.patch(APIService, 'v1.old.example.com', { type: 'merge', body })
  await waitForReason(fleet.admin, 'v1.old.example.com', 'Passed')
  assert.is((await api.request('GET', '/apis/old.example.com/v1')).code, 200)
  await fleet.admin.delete(APIService, 'v1.old.example.com')
  assert.is((await api.request('GET', '/apis/old.example.com/v1')).code, 404)
})

test('a built-in group cannot be taken over', async () => {
  await registerApi(fleet.admin, 'apps', 'boats', { insecureSkipTLSVerify: true })
  await waitForReason(fleet.admin, 'v1.apps', 'Local')
  assert.is((await api.request('GET', '/apis/apps/v1/deployments')).body.kind, 'DeploymentList')
})

test('deleting a namespace deletes its objects in the extension server', async () => {
  await fleet.admin.create(Namespace, { metadata: { name: 'harbor' } })
  await fleet.admin.delete(Namespace, 'harbor')
  const isGone = async () => (await api.request('GET', '/api/v1/namespaces/harbor')).code === 404
  await until(isGone, { what: 'the namespace to be removed', timeoutMs: 20_000 })
  assert.is(boats.size, 0)
})

test.run()
