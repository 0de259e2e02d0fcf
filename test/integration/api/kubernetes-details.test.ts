/** API behavior that Go clients and controllers rely on. The expected results are those of kube-apiserver 1.34. */
import protobuf from 'protobufjs/light.js'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { PROTOBUF } from '../../../api-server/http/body.ts'
import { startTestServer, type TestServer } from '../../support/api/api-server.ts'
import { JSON_PATCH, type Json, LEASES, MACHINES, MERGE, STRATEGIC } from '../../support/api/raw-api.ts'
import { until } from '../../support/until.ts'
import { podBody, warningsOf, workloadBody } from '../admission/support.ts'

const test = suite('details of the Kubernetes API')

const CORE = '/api/v1/namespaces/default'
const APPS = '/apis/apps/v1/namespaces/default'
const NODES = '/api/v1/nodes'

let api: TestServer
test.before(async () => {
  api = await startTestServer()
})
test.after(async () => api[Symbol.asyncDispose]())

const get = async (path: string) => (await api.request('GET', path)).body
const post = (path: string, body: Json) => api.request('POST', path, { body })
const patch = (path: string, body: Json, type = MERGE) => api.request('PATCH', path, { body, type })

/** A length-delimited protobuf field. */
function field(number: number, ...parts: (string | Uint8Array)[]): Uint8Array {
  const content = Buffer.concat(parts.map((part) => Buffer.from(part)))
  return new protobuf.Writer()
    .uint32(number * 8 + 2)
    .bytes(content)
    .finish()
}

function sendProtobuf(method: string, path: string, [apiVersion, kind]: [string, string], ...fields: Uint8Array[]) {
  const envelope = [field(1, field(1, apiVersion), field(2, kind)), field(2, ...fields)]
  return api.request(method, path, { type: PROTOBUF, body: Buffer.concat([Buffer.from('k8s\0'), ...envelope]) })
}

test('a Lease, a status and DeleteOptions are read from protobuf', async () => {
  const name = field(1, field(1, 'go'))
  const lease = await sendProtobuf('POST', LEASES, ['coordination.k8s.io/v1', 'Lease'], name, field(2, field(1, 'me')))
  assert.is(lease.body.spec.holderIdentity, 'me')
  await post(`${CORE}/pods`, podBody('go'))
  await sendProtobuf('PUT', `${CORE}/pods/go/status`, ['v1', 'Pod'], name, field(3, field(1, 'Running')))
  assert.is((await get(`${CORE}/pods/go`)).status.phase, 'Running')
  const options: [string, string] = ['coordination.k8s.io/v1', 'DeleteOptions']
  assert.is((await sendProtobuf('DELETE', `${LEASES}/go`, options, field(2, field(1, 'another UID')))).code, 409)
  assert.is((await sendProtobuf('DELETE', `${LEASES}/go`, options)).code, 200)
})

test('a field selector matches an absent boolean as false', async () => {
  assert.match(warningsOf(await post(NODES, { metadata: { name: 'open' } })), 'until a machine joins')
  const select = async (value: string) =>
    (await get(`${NODES}?fieldSelector=metadata.name=open,spec.unschedulable=${value}`)).items.length
  assert.equal([await select('false'), await select('true')], [1, 0])
})

test('extended resources, conditions and annotations reach the Machine through nodes/status', async () => {
  const own = { cpu: '2', memory: '1Gi' }
  await post(MACHINES, { metadata: { name: 'gpu' } })
  await patch(`${MACHINES}/gpu/status`, { status: { capacity: own, allocatable: own } })
  const write = (body: Json) => patch(`${NODES}/gpu/status`, body, STRATEGIC)
  const conditions = [{ type: 'KernelDeadlock', status: 'False' }]
  const written = await write({
    metadata: { annotations: { a: 'b' } },
    spec: { unschedulable: true },
    status: { capacity: { 'example.com/gpu': '3' }, conditions },
  })
  assert.equal([written.code, warningsOf(written)], [200, ''])
  const { metadata, spec, status } = await get(`${MACHINES}/gpu`)
  assert.equal([metadata.annotations, spec, status.conditions[0].type], [{ a: 'b' }, undefined, 'KernelDeadlock'])
  for (const amounts of [status.capacity, status.allocatable]) assert.equal(amounts, { ...own, 'example.com/gpu': '3' })
  assert.is((await write({ status: { capacity: { 'example.com/gpu': '500m' } } })).code, 422)
  const removed = await write({ status: { capacity: { 'example.com/gpu': null, cpu: '64' } } })
  assert.match(warningsOf(removed), 'status.capacity: the change is ignored')
  assert.equal([removed.body.status.capacity, removed.body.status.allocatable], [own, own])
})

test("a status write changes annotations, but not a pod's labels", async () => {
  await post(`${CORE}/pods`, podBody('noted'))
  const metadata = { annotations: { a: 'b' }, labels: { role: 'database' } }
  const { body } = await patch(`${CORE}/pods/noted/status`, { metadata })
  assert.equal([body.metadata.annotations, body.metadata.labels?.role], [{ a: 'b' }, undefined])
  const applied = { apiVersion: 'v1', kind: 'Pod', metadata: { name: 'noted', annotations: { c: 'd' } } }
  const response = await patch(`${CORE}/pods/noted/status?fieldManager=me`, applied, 'application/apply-patch+yaml')
  assert.equal(response.body.metadata.annotations, { a: 'b', c: 'd' })
})

test('a binding checks the UID and sets PodScheduled', async () => {
  const { uid } = (await post(`${CORE}/pods`, podBody('bound'))).body.metadata
  const bind = (metadata: Json) => post(`${CORE}/pods/bound/binding`, { metadata, target: { name: 'm1' } })
  assert.is((await bind({ uid: 'of an earlier pod' })).code, 409)
  assert.is((await bind({ uid })).code, 201)
  const { spec, status } = await get(`${CORE}/pods/bound`)
  assert.equal([spec.nodeName, status.conditions[0].type, status.conditions[0].status], ['m1', 'PodScheduled', 'True'])
})

test('every page of a list reports remainingItemCount as of the resource version of the list', async () => {
  const path = `${CORE}/podtemplates`
  const create = (name: string) => post(path, { metadata: { name }, template: { spec: podBody(name).spec } })
  for (const name of 'abcde') await create(name)
  const first = (await get(`${path}?limit=2`)).metadata
  await create('f')
  const second = (await get(`${path}?limit=2&continue=${first.continue}`)).metadata
  assert.equal([first.remainingItemCount, second.remainingItemCount], [3, 1])
  assert.is((await get(`${path}?limit=2&labelSelector=!a`)).metadata.remainingItemCount, undefined)
})

test('the zero values that a Go client adds change neither a pod nor a template', async () => {
  const env = (extra: object) => [
    { name: 'CPUS', valueFrom: { resourceFieldRef: { resource: 'limits.cpu', ...extra } } },
  ]
  const { body: pod } = await post(`${CORE}/pods`, podBody('zeros', {}, { env: env({}) }))
  pod.spec.containers[0].env = env({ divisor: '0' })
  const { code, body } = await api.request('PUT', `${CORE}/pods/zeros`, { body: pod })
  assert.equal([code, body.metadata.resourceVersion], [200, pod.metadata.resourceVersion])
})

test('an unsupported volume type in a template is stored unchanged', async () => {
  const volumes = [{ name: 'v', rbd: { image: 'a' } }]
  const response = await post(`${APPS}/deployments?fieldValidation=Strict`, workloadBody('cloud', { volumes }))
  assert.equal(response.body.spec.template.spec.volumes, volumes)
})

test('a ControllerRevision keeps the nulls and the key order of its data', async () => {
  const data = { z: { creationTimestamp: null }, a: 1 }
  const { text } = await post(`${APPS}/controllerrevisions`, { metadata: { name: 'r' }, data, revision: 1 })
  assert.match(text, JSON.stringify(data))
})

test('an Event may have the empty deprecatedSource that Go always writes', async () => {
  const { code } = await post('/apis/events.k8s.io/v1/namespaces/default/events', {
    metadata: { name: 'go' },
    eventTime: '2024-01-01T00:00:00.000000Z',
    regarding: { namespace: 'default' },
    action: 'Sync',
    reason: 'Synced',
    type: 'Normal',
    reportingController: 'example.com/c',
    reportingInstance: 'c-1',
    deprecatedSource: {},
  })
  assert.is(code, 201)
  assert.is((await get(`${CORE}/events?fieldSelector=source=example.com/c`)).items.length, 1)
})

test('a review cannot be requested as a Table', async () => {
  const body = { spec: { nonResourceAttributes: { path: '/', verb: 'get' } } }
  const table = 'application/json;as=Table;v=v1;g=meta.k8s.io'
  const review = async (accept: string) =>
    (await api.request('POST', '/apis/authorization.k8s.io/v1/selfsubjectaccessreviews', { body, headers: { accept } }))
      .code
  assert.equal([await review(table), await review(`${table},application/json`)], [406, 201])
})

test('a CRD without a schema has type object in OpenAPI v2, and accepts any status condition', async () => {
  const path = '/apis/apiextensions.k8s.io/v1/customresourcedefinitions'
  const schema = { openAPIV3Schema: { type: 'object', 'x-kubernetes-preserve-unknown-fields': true } }
  const versions = [{ name: 'v1', served: true, storage: true, schema }]
  const spec = { group: 'example.com', scope: 'Cluster', names: { plural: 'bags', kind: 'Bag' }, versions }
  await post(path, { metadata: { name: 'bags.example.com' }, spec })
  const published = async () => (await get('/openapi/v2')).definitions['com.example.v1.Bag']
  const { type, properties } = await until(published, { what: 'the definition of Bag' })
  assert.equal([type, properties], ['object', undefined])
  const add = [{ op: 'add', path: '/status/conditions/-', value: { type: '', status: '', message: 'mine' } }]
  assert.is((await patch(`${path}/bags.example.com/status`, add, JSON_PATCH)).code, 200)
})

test('flow control objects are defaulted, validated and stored with a warning', async () => {
  const path = '/apis/flowcontrol.apiserver.k8s.io/v1'
  const level = (queuing: object) => ({
    metadata: { name: 'low' },
    spec: { type: 'Limited', limited: { limitResponse: { type: 'Queue', queuing } } },
  })
  assert.is((await post(`${path}/prioritylevelconfigurations`, level({ queues: 4 }))).code, 422)
  const created = await post(`${path}/prioritylevelconfigurations`, level({}))
  assert.equal(created.body.spec.limited.limitResponse.queuing, { queues: 64, handSize: 8, queueLengthLimit: 50 })
  assert.match(warningsOf(created), 'has no effect')
  const spec = { priorityLevelConfiguration: { name: 'low' } }
  const schema = await post(`${path}/flowschemas`, { metadata: { name: 'all' }, spec })
  assert.equal([schema.body.spec.matchingPrecedence, warningsOf(schema).includes('has no effect')], [1_000, true])
})

test.run()
