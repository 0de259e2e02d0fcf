/**
 * The API of resizes, pod-level resources and pod generations. The verdicts on resizes are those of kube-apiserver 1.34,
 * except that it rejects a change of `resizePolicy`.
 */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { Kind } from '../../../crds/kind/kind.ts'
import { Pod } from '../../../crds/kubernetes/index.ts'
import { KUBELET_1_34 } from '../../../crds/machine/agent-features.ts'
import { startTestServer, type TestServer } from '../../support/api/api-server.ts'
import { type ApiResponse, type Json, MACHINES, MERGE, NAMESPACES, STRATEGIC } from '../../support/api/raw-api.ts'
import { editStored, warningsOf, workloadBody } from './support.ts'

const test = suite('resizes and pod-level resources')

let api: TestServer
test.before(async () => {
  api = await startTestServer()
})
test.after(async () => api[Symbol.asyncDispose]())

const podsIn = (namespace: string) => `${NAMESPACES}/${namespace}/pods`
const PODS = podsIn('default')
const BURSTABLE = { requests: { cpu: '100m', memory: '32Mi' }, limits: { cpu: '1', memory: '64Mi' } }
const container = (name: string, more: object = {}) => ({ name, image: 'i', resources: BURSTABLE, ...more })

function create(name: string, spec: object = {}, namespace = 'default'): Promise<ApiResponse> {
  const body = { metadata: { name }, spec: { containers: [container('c')], ...spec } }
  return api.request('POST', podsIn(namespace), { body })
}

const patch = (path: string, body: object) => api.request('PATCH', path, { body, type: STRATEGIC })
const sizeOfC = (resources: object) => ({ spec: { containers: [{ name: 'c', resources }] } })

async function createNamespace(name: string, plural: string, spec: object): Promise<string> {
  await api.request('POST', NAMESPACES, { body: { metadata: { name } } })
  await api.request('POST', `${NAMESPACES}/${name}/serviceaccounts`, { body: { metadata: { name: 'default' } } })
  assert.is(
    (await api.request('POST', `${NAMESPACES}/${name}/${plural}`, { body: { metadata: { name }, spec } })).code,
    201,
  )
  return podsIn(name)
}

test('the subresource changes only sizes, by patch, update and apply, and only it can', async () => {
  const { body: created } = await create('p')
  const sent = {
    metadata: { labels: { a: 'b' } },
    spec: { containers: [{ name: 'c', image: 'other', resources: { limits: { cpu: 2 } } }] },
  }
  const { body: patched } = await patch(`${PODS}/p/resize`, sent)
  const [{ image, resources }] = patched.spec.containers
  assert.equal([patched.metadata.labels, image, resources.limits.cpu], [undefined, 'i', '2'])
  assert.equal([created.metadata.generation, patched.metadata.generation], [1, 2])
  assert.is((await api.request('PUT', `${PODS}/p/resize`, { body: created })).code, 409)
  const configuration = { apiVersion: 'v1', kind: 'Pod', metadata: { name: 'p' }, ...sizeOfC({ limits: { cpu: '3' } }) }
  const options = { body: configuration, type: 'application/apply-patch+yaml' }
  assert.is((await api.request('PATCH', `${PODS}/p/resize?fieldManager=m`, options)).code, 409)
  const { body: applied } = await api.request('PATCH', `${PODS}/p/resize?fieldManager=m&force=true`, options)
  assert.is(applied.spec.containers[0].resources.limits.cpu, '3')
  assert.is(applied.metadata.managedFields.find(({ manager }: Json) => manager === 'm').subresource, 'resize')
  assert.is((await patch(`${PODS}/p`, sizeOfC({ limits: { cpu: '4' } }))).code, 422)
  assert.ok((await api.request('GET', '/api/v1')).body.resources.some(({ name }: Json) => name === 'pods/resize'))
  assert.ok(
    (await api.request('GET', '/openapi/v3/api/v1')).body.paths['/api/v1/namespaces/{namespace}/pods/{name}/resize'],
  )
})

test("a resize of a controller's pod warns that a replacement gets the template's size", async () => {
  const ownedBy = (apiVersion: string, kind: string, name: string, uid = name) => ({
    ownerReferences: [{ apiVersion, kind, name, uid, controller: true }],
  })
  const { body: replicaSet } = await api.request('POST', '/apis/apps/v1/namespaces/default/replicasets', {
    body: { ...workloadBody('web'), metadata: { name: 'web-1', ...ownedBy('apps/v1', 'Deployment', 'web') } },
  })
  const resize = async (name: string, metadata: object, change: object = sizeOfC({ limits: { cpu: '2' } })) => {
    await api.request('POST', PODS, {
      body: { metadata: { name, ...metadata }, spec: { containers: [container('c')] } },
    })
    const response = await patch(`${PODS}/${name}/resize`, change)
    assert.is(response.code, 200)
    return warningsOf(response)
  }
  const ofDatabase = ownedBy('apps/v1', 'StatefulSet', 'db')
  assert.match(await resize('db-0', ofDatabase), 'the template of statefulset/db. To keep the new size')
  assert.match(
    await resize('web-1-a', ownedBy('apps/v1', 'ReplicaSet', 'web-1', replicaSet.metadata.uid)),
    'deployment/web.',
  )
  assert.match(await resize('once-a', ownedBy('batch/v1', 'Job', 'once')), /job\/once"$/)
  assert.is(await resize('db-1', ofDatabase, policy('cpu', 'RestartContainer')), '')
  assert.is(await resize('unowned', {}), '')
})

test('an undo of a resize names the patch that restores the size, if there is one', async () => {
  const undo = async (name: string) => (await api.request('POST', `${PODS}/${name}/undo`, { body: {} })).body.message
  const { body: created } = await create('shrunk')
  await patch(`${PODS}/shrunk/resize`, sizeOfC({ limits: { memory: '48Mi' } }))
  const [, suggested = ''] =
    /kubectl patch pod shrunk -n default --subresource resize -p '(.+)'$/.exec(await undo('shrunk')) ?? []
  const { body: restored } = await patch(`${PODS}/shrunk/resize`, JSON.parse(suggested))
  assert.equal(restored.spec, created.spec)

  await create('capped', { containers: [container('c', { resources: { requests: BURSTABLE.requests } })] })
  await patch(`${PODS}/capped/resize`, sizeOfC({ limits: { memory: '48Mi' } }))
  assert.match(await undo('capped'), 'resource limits cannot be removed); recreate the pod')
})

const policy = (resourceName: string, restartPolicy: string) => ({
  spec: { containers: [{ name: 'c', resizePolicy: [{ resourceName, restartPolicy }] }] },
})
const ofInit = (name: string) => ({ spec: { initContainers: [{ name, resources: { limits: { cpu: '2' } } }] } })
const WITH_INIT = { initContainers: [container('init'), container('side', { restartPolicy: 'Always' })] }

/** The pod's spec, the patch, and the error; '' if the resize is valid. */
const VERDICTS: readonly (readonly [object, object, string])[] = [
  [WITH_INIT, ofInit('side'), ''],
  [{}, policy('cpu', 'RestartContainer'), ''],
  [WITH_INIT, ofInit('init'), 'resources for non-sidecar init containers are immutable'],
  [{}, sizeOfC({ requests: BURSTABLE.limits }), 'Pod QOS Class may not change as a result of resizing'],
  [{ containers: [container('c', { resources: {} })] }, sizeOfC(BURSTABLE), 'Pod QOS Class may not change'],
  [{}, sizeOfC({ limits: { cpu: null } }), 'resources.limits: Forbidden: resource limits cannot be removed'],
  [{}, sizeOfC({ requests: { cpu: '2' } }), 'must be less than or equal to cpu limit of 1'],
  [{}, sizeOfC({ requests: { cpu: '-1' } }), 'must be greater than or equal to 0'],
  [{}, sizeOfC({ limits: { 'ephemeral-storage': '1Gi' } }), 'only cpu and memory resources are mutable'],
  [{}, { spec: { containers: [container('typo')] } }, 'spec.containers: Forbidden: containers may not be added'],
  [{}, policy('disk', 'NotRequired'), 'Unsupported value: "disk": supported values: "cpu", "memory"'],
  [
    { restartPolicy: 'Never' },
    policy('cpu', 'RestartContainer'),
    "must be 'NotRequired' when `restartPolicy` is 'Never'",
  ],
  [{ resources: BURSTABLE }, sizeOfC({ limits: { cpu: '500m' } }), 'pods with pod-level resources cannot be resized'],
]

test('a resize is validated', async () => {
  for (const [at, [spec, change, error]] of VERDICTS.entries()) {
    assert.is((await create(`v${at}`, spec)).code, 201)
    const { code, body } = await patch(`${PODS}/v${at}/resize`, change)
    assert.is(code, error ? 422 : 200, `${at}: ${body.message}`)
    if (error) assert.match(body.message, error)
  }
})

test('a resize must fit the LimitRange and the quota, which counts the old size until the machine releases it', async () => {
  const bounded = await createNamespace('bounded', 'limitranges', {
    limits: [{ type: 'Container', max: { cpu: '2' } }],
  })
  await create('p', {}, 'bounded')
  const tooLarge = await patch(`${bounded}/p/resize`, sizeOfC({ limits: { cpu: '3' } }))
  assert.match(tooLarge.body.message, 'maximum cpu usage per Container is 2, but limit is 3')

  const pods = await createNamespace('counted', 'resourcequotas', { hard: { 'requests.cpu': '500m' } })
  await create('p', {}, 'counted')
  const resize = (cpu: string) => patch(`${pods}/p/resize`, sizeOfC({ requests: { cpu } }))
  const allocate = (cpu: string) =>
    patch(`${pods}/p/status`, { status: { containerStatuses: [{ name: 'c', allocatedResources: { cpu } }] } })
  assert.match((await resize('600m')).body.message, 'exceeded quota: counted, requested: requests.cpu=500m')
  assert.is((await resize('500m')).code, 200)
  await allocate('500m')
  await resize('100m')
  assert.is((await create('second', {}, 'counted')).code, 403)
  await allocate('100m')
  assert.is((await create('second', {}, 'counted')).code, 201)
})

test('an older agent makes a resize fail, and pod-level resources cause a warning', async () => {
  await api.request('POST', MACHINES, { body: { metadata: { name: 'old' } } })
  const report = (status: object) => api.request('PATCH', `${MACHINES}/old/status`, { body: { status }, type: MERGE })
  await report({ agentVersion: '0.3.0' })
  assert.match(warningsOf(await create('shared', { resources: BURSTABLE })), 'not enforced on old; upgrade')
  await create('bound', { nodeName: 'old' })
  const resize = () => patch(`${PODS}/bound/resize`, sizeOfC({ limits: { cpu: '2' } }))
  assert.match((await resize()).body.message, 'the agent of machine old (version 0.3.0) cannot resize pods; upgrade')
  await report({ agentVersion: '9.0.0', agentFeatures: { version: '9.0.0', names: [KUBELET_1_34] } })
  assert.is((await resize()).code, 200)
})

const PLAIN = [container('c', { resources: {} })]

test('pod-level resources are defaulted, set the QoS class, and count in quotas and LimitRanges', async () => {
  const limits = { cpu: 0.5, memory: '64Mi' }
  const alone = await create('alone', { resources: { limits }, containers: PLAIN })
  const canonical = { cpu: '500m', memory: '64Mi' }
  assert.equal(alone.body.spec.resources, { limits: canonical, requests: canonical })
  assert.equal([alone.body.status.qosClass, warningsOf(alone)], ['Guaranteed', ''])
  const { body } = await create('summed', {
    resources: { limits: BURSTABLE.limits },
    containers: [container('a'), container('b')],
  })
  assert.equal([body.spec.resources.requests, body.status.qosClass], [{ cpu: '200m', memory: '64Mi' }, 'Burstable'])

  const spec = { resources: { limits }, containers: PLAIN }
  await createNamespace('pooled', 'resourcequotas', { hard: { 'limits.memory': '100Mi', 'requests.cpu': '2' } })
  assert.is((await create('first', spec, 'pooled')).code, 201)
  assert.match(
    (await create('second', spec, 'pooled')).body.message,
    'requested: limits.memory=64Mi, used: limits.memory=64Mi',
  )
  await createNamespace('capped', 'limitranges', { limits: [{ type: 'Pod', max: { memory: '32Mi' } }] })
  assert.match(
    (await create('p', spec, 'capped')).body.message,
    'maximum memory usage per Pod is 32Mi, but limit is 64Mi',
  )
})

test('invalid pod-level resources and resize policies are accepted with warnings, and a template is stored as sent', async () => {
  const resources = {
    limits: { cpu: 0.5, memory: 'lots', 'example.com/gpu': 1 },
    requests: { cpu: '50m' },
    other: true,
  }
  const containers = [container('c', { resizePolicy: [{ resourceName: 'cpu', restartPolicy: 'Sometimes' }] })]
  const body = workloadBody('loose', { resources, containers })
  const response = await api.request('POST', '/apis/apps/v1/namespaces/default/deployments?fieldValidation=Strict', {
    body,
  })
  assert.equal(response.body.spec.template.spec.resources, resources)
  for (const warning of [
    'spec.template.spec.resources: anything but quantities of cpu and memory',
    'spec.template.spec.resources.requests[cpu]: 50m is less than the containers request; their 100m is reserved',
    "containers[0].resources.limits[cpu]: the pod's lower limit of 500m applies",
    'containers[0].resizePolicy[0].restartPolicy: supported values',
  ])
    assert.match(warningsOf(response), warning)
})

test('a pod of an older release stays updatable, and its first change starts a generation', async () => {
  await create('stored', { containers: PLAIN })
  await editStored(api, Pod as Kind, 'default/stored', (pod: Json) => {
    delete pod.metadata.generation
    pod.spec.resources = { limits: { cpu: 0.5 } }
  })
  const { body: labeled } = await patch(`${PODS}/stored`, { metadata: { labels: { a: 'b' } } })
  assert.equal([labeled.metadata.generation, labeled.spec.resources], [undefined, { limits: { cpu: 0.5 } }])
  const { body: changed } = await patch(`${PODS}/stored`, { spec: { containers: [{ name: 'c', image: 'j' }] } })
  assert.is(changed.metadata.generation, 1)
})

test('a gated pod says so, and removing the gate starts a generation, but the binding does not', async () => {
  const { body: gated } = await create('gated', { schedulingGates: [{ name: 'example.com/a' }] })
  assert.equal(
    gated.status.conditions.map(({ type, status, reason }: Json) => [type, status, reason]),
    [['PodScheduled', 'False', 'SchedulingGated']],
  )
  await patch(`${PODS}/gated`, { spec: { schedulingGates: null } })
  await api.request('POST', `${PODS}/gated/binding`, { body: { metadata: { name: 'gated' }, target: { name: 'm' } } })
  const { body: bound } = await api.request('GET', `${PODS}/gated`)
  assert.equal([bound.metadata.generation, bound.status.conditions.map(({ status }: Json) => status)], [2, ['True']])
})

test.run()
