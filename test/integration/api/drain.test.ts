/** The API as `kubectl drain` sees it, request by request. No controllers run, so nothing is moved. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { startTestServer, type TestServer } from '../../support/api/api-server.ts'
import { type ApiResponse, bindRole, type Caller, MACHINES, MERGE, UNITS } from '../../support/api/raw-api.ts'

const test = suite('units as seen by kubectl drain')
const ROLES = '/apis/rbac.authorization.k8s.io/v1/clusterroles'
const PODS = '/api/v1/namespaces/flotilla-units/pods'
const ON_M1 = '/api/v1/pods?fieldSelector=spec.nodeName%3Dm1'
const headers = { 'kubectl-command': 'kubectl drain' }

let api: TestServer
let bob: Caller

test.before(async () => {
  api = await startTestServer()
  bob = api.caller(await api.pki.issueClient({ commonName: 'bob', organizations: ['devs'] }))
  const rules = [{ verbs: ['*'], apiGroups: [''], resources: ['pods', 'pods/eviction', 'nodes'] }]
  await api.request('POST', ROLES, { body: { metadata: { name: 'evictor' }, rules } })
  await bindRole(api, 'evictor', 'evictor', 'bob')
  for (const name of ['m1', 'm2']) await api.request('POST', MACHINES, { body: { metadata: { name } } })
  await api.request('PATCH', `${MACHINES}/m1`, { body: { spec: { unschedulable: true } }, type: MERGE })
  await unit('web.service', { machineName: 'm1' }, { app: 'web' })
  await unit('log.service', { machineName: 'm1', placement: { machineOf: ['web.service'] } })
  await unit('db.service', { machineName: 'm1', failover: 'none' })
  await unit('far.service', { machineName: 'm2' })
  await unit('nowhere.service', {})
})
test.after(async () => api[Symbol.asyncDispose]())

async function unit(name: string, spec: object, labels: Readonly<Record<string, string>> = {}): Promise<void> {
  const body = { metadata: { name, labels }, spec: { content: '[Service]\nExecStart=/bin/true\n', ...spec } }
  const { code, text } = await api.request('POST', UNITS, { body })
  assert.is(code, 201, text)
}

const namesIn = ({ body }: ApiResponse) =>
  body.items.map(({ metadata }: { metadata: { name: string } }) => metadata.name)
const evict = (name: string, query = '', rest: object = {}) => {
  const body = { apiVersion: 'policy/v1', kind: 'Eviction', metadata: { name, namespace: 'flotilla-units' } }
  return api.request('POST', `${PODS}/${name}/eviction${query}`, { body, headers, ...rest })
}
async function wishOf(name: string): Promise<string | undefined> {
  return (await api.request('GET', `${UNITS}/${name}`)).body.metadata.annotations?.['flotilla.dev/evict-from']
}

test('movable units are listed as pods of the node, and the others as warnings', async () => {
  const response = await api.request('GET', ON_M1, { headers })
  assert.equal(namesIn(response).toSorted(), ['log.service', 'web.service'])
  assert.match(String(response.headers.warning), /unit\/db\.service stays on m1: its failover is none/)
  const [pod] = response.body.items
  assert.equal(
    [pod.kind, pod.metadata.namespace, pod.spec.nodeName, pod.metadata.ownerReferences[0].kind],
    ['Pod', 'flotilla-units', 'm1', 'Unit'],
  )
  assert.ok(pod.metadata.ownerReferences[0].controller)
})

test('a label selector selects by the labels of the units', async () => {
  assert.equal(namesIn(await api.request('GET', `${ON_M1}&labelSelector=app%3Dweb`, { headers })), ['web.service'])
})

test('mirror pods are hidden from other clients and other lists', async () => {
  for (const [path, given] of [
    [ON_M1, {}],
    [ON_M1, { 'kubectl-command': 'kubectl get' }],
    ['/api/v1/pods', headers],
    [PODS, headers],
  ] as const)
    assert.equal(namesIn(await api.request('GET', path, { headers: given })), [], path)
  assert.is((await api.request('GET', `${PODS}/web.service`)).code, 404)
  assert.is((await evict('web.service', '', { headers: {} })).code, 404)
})

test('a mirror pod exists while a machine has its unit', async () => {
  const { code, body } = await api.request('GET', `${PODS}/web.service`, { headers })
  assert.equal([code, body.spec.nodeName], [200, 'm1'])
  for (const name of ['nowhere.service', 'unknown.service'])
    assert.is((await api.request('GET', `${PODS}/${name}`, { headers })).code, 404, name)
})

test('an eviction is recorded on the unit, except in a dry run', async () => {
  assert.is((await evict('web.service', '?dryRun=All')).code, 201)
  assert.is(await wishOf('web.service'), undefined)
  assert.is((await evict('web.service')).code, 201)
  assert.is(await wishOf('web.service'), 'm1')
  assert.is((await api.request('DELETE', `${PODS}/log.service`, { headers })).code, 200)
  assert.is(await wishOf('log.service'), 'm1')
})

test('evicting an immovable unit returns 429, and evicting one that has moved returns 404', async () => {
  const refused = await evict('db.service')
  assert.equal([refused.code, refused.body.message], [429, 'Cannot evict unit db.service: its failover is none'])
  assert.is((await evict('far.service')).code, 404)
  assert.is(await wishOf('far.service'), undefined)
  assert.is((await evict('nowhere.service')).code, 201, 'it is on its way')
})

test('a user without permissions on units is forbidden, even for units that do not exist', async () => {
  for (const response of [
    await api.request('GET', ON_M1, { headers, as: bob }),
    await api.request('GET', `${PODS}/web.service`, { headers, as: bob }),
    await api.request('GET', `${PODS}/unknown.service`, { headers, as: bob }),
    await evict('web.service', '', { as: bob }),
  ]) {
    assert.is(response.code, 403)
    assert.match(response.body.message, /User "bob" cannot (list|get|patch) resource "units"/)
  }
})

test('without controllers to replace it first, the eviction of a single replica deletes it', async () => {
  const labels = { app: 'solo' }
  const template = { metadata: { labels }, spec: { containers: [{ name: 'c', image: 'app' }] } }
  const spec = { selector: { matchLabels: labels }, template }
  let ownerReferences: object[] = []
  for (const kind of ['Deployment', 'ReplicaSet']) {
    const path = `/apis/apps/v1/namespaces/default/${kind.toLowerCase()}s`
    const { body } = await api.request('POST', path, { body: { metadata: { name: 'solo', ownerReferences }, spec } })
    ownerReferences = [{ apiVersion: 'apps/v1', kind, name: 'solo', uid: body.metadata.uid, controller: true }]
  }
  const pods = '/api/v1/namespaces/default/pods'
  const pod = { metadata: { name: 'solo', labels, ownerReferences }, spec: { ...template.spec, nodeName: 'm1' } }
  await api.request('POST', pods, { body: pod })
  const status = { phase: 'Running', conditions: [{ type: 'Ready', status: 'True' }] }
  await api.request('PATCH', `${pods}/solo/status`, { body: { status }, type: MERGE })
  await api.request('PATCH', `${MACHINES}/m1`, { body: { spec: { unschedulable: true } }, type: MERGE })
  const eviction = { kind: 'Eviction', metadata: { name: 'solo' } }
  assert.is((await api.request('POST', `${pods}/solo/eviction`, { body: eviction, as: bob })).code, 201)
  assert.ok((await api.request('GET', `${pods}/solo`)).body.metadata.deletionTimestamp)
})

test.run()
