import { isDeepStrictEqual } from 'node:util'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { startTestServer, type TestServer } from '../../support/api/api-server.ts'
import { type Json, MERGE, NAMESPACES } from '../../support/api/raw-api.ts'
import { until } from '../../support/until.ts'
import { cronTab, customKinds } from '../api/custom-kinds.ts'
import { podBody } from './support.ts'

const test = suite('ResourceQuota, LimitRange and the default IngressClass')
let api: TestServer

test.before(async () => {
  api = await startTestServer()
})
test.after(async () => api[Symbol.asyncDispose]())

const post = (path: string, body: Json) => api.request('POST', path, { body })
const patch = (path: string, body: Json) => api.request('PATCH', path, { body, type: MERGE })

/** Creates a namespace with one object named `q`, and returns the namespace's path. */
async function namespaceWith(name: string, plural: string, spec: object): Promise<string> {
  await post(NAMESPACES, { metadata: { name } })
  const { code, text } = await post(`${NAMESPACES}/${name}/${plural}`, { metadata: { name: 'q' }, spec })
  assert.is(code, 201, text)
  return `${NAMESPACES}/${name}`
}

function untilUsed(namespace: string, used: object): Promise<unknown> {
  const isCurrent = async () =>
    isDeepStrictEqual((await api.request('GET', `${namespace}/resourcequotas/q`)).body.status.used, used)
  return until(isCurrent, { what: `usage ${JSON.stringify(used)}` })
}

test('pods are charged until they finish, and a dry run is checked but not charged', async () => {
  const at = await namespaceWith('compute', 'resourcequotas', { hard: { cpu: '1', 'limits.memory': '1Gi', pods: '5' } })
  const resources = (cpu: string) => ({ resources: { requests: { cpu }, limits: { memory: '256Mi' } } })
  const create = (name: string, cpu: string, query = '') =>
    post(`${at}/pods${query}`, podBody(name, {}, resources(cpu)))
  assert.is(
    (await post(`${at}/pods`, podBody('bare'))).body.message,
    'pods "bare" is forbidden: failed quota: q: must specify cpu for: c; limits.memory for: c',
  )
  assert.equal([(await create('a', '0.7', '?dryRun=All')).code, (await create('a', '0.7')).code], [201, 201])
  const message = 'pods "b" is forbidden: exceeded quota: q, requested: cpu=301m, used: cpu=700m, limited: cpu=1'
  for (const query of ['', '?dryRun=All']) assert.is((await create('b', '301m', query)).body.message, message)
  assert.is((await create('b', '300m')).code, 201)
  await untilUsed(at, { cpu: '1', 'limits.memory': '512Mi', pods: '2' })
  await patch(`${at}/pods/a/status`, { status: { phase: 'Succeeded' } })
  await untilUsed(at, { cpu: '300m', 'limits.memory': '256Mi', pods: '1' })
  await patch(`${at}/resourcequotas/q`, { spec: { hard: { pods: '0' } } })
  assert.is((await patch(`${at}/pods/b`, { metadata: { labels: { a: 'b' } } })).code, 200, 'over quota, but updatable')
})

test('the quota of a terminating pod is released when its grace period ends, without another write', async () => {
  const at = await namespaceWith('grace', 'resourcequotas', { hard: { pods: '5', 'count/pods': '5' } })
  for (const name of ['soon', 'later']) await post(`${at}/pods`, podBody(name, { nodeName: 'lost' }))
  await untilUsed(at, { pods: '2', 'count/pods': '2' })
  await api.request('DELETE', `${at}/pods/later?gracePeriodSeconds=3600`)
  await api.request('DELETE', `${at}/pods/soon?gracePeriodSeconds=2`)
  await untilUsed(at, { pods: '1', 'count/pods': '2' })
})

test('a custom resource counts even if another server stored it before this one served its kind', async () => {
  const [group, count] = ['quota.example', 'count/crontabs.quota.example']
  const at = await namespaceWith('custom', 'resourcequotas', { hard: { [count]: '5' } })
  const value = Buffer.from(JSON.stringify(cronTab(group, 'a', {}, { namespace: 'custom' })))
  const key = `/r/${group}/crontabs/custom/a`
  await api.registry.store.txn({ compare: [], operations: [{ do: 'put', key, value }] })
  await untilUsed(at, { [count]: '0' })
  // Namespaces are processed in order, so this outlasts the pass that the status write triggered.
  await untilUsed(await namespaceWith('later', 'resourcequotas', { hard: { pods: '1' } }), { pods: '0' })
  await customKinds(() => api).define(group)
  await untilUsed(at, { [count]: '1' })
})

test('scopes select pods, also when an update moves a pod into one', async () => {
  const at = await namespaceWith('scoped', 'resourcequotas', {
    hard: { pods: '1' },
    scopes: ['Terminating', 'BestEffort'],
  })
  const deadline = { activeDeadlineSeconds: 60 }
  const responses = [
    await post(`${at}/pods`, podBody('a', deadline)),
    await post(`${at}/pods`, podBody('b', deadline)),
    await post(`${at}/pods`, podBody('c', deadline, { resources: { requests: { cpu: '1' } } })),
    await post(`${at}/pods`, podBody('d')),
    await patch(`${at}/pods/d`, { spec: deadline }),
  ]
  assert.equal(
    responses.map(({ code }) => code),
    [201, 403, 201, 201, 403],
  )
  for (const spec of [
    { hard: { cpus: '1' } },
    { scopes: ['Sometimes'] },
    { hard: { secrets: '1' }, scopes: ['BestEffort'] },
  ])
    assert.is((await post(`${at}/resourcequotas`, { metadata: { name: 'bad' }, spec })).code, 422)
})

test('Services, claims and Units are counted', async () => {
  const hard = {
    'services.nodeports': '1',
    'fast.storageclass.storage.k8s.io/requests.storage': '1G',
    'count/units.flotilla.dev': '1',
  }
  const at = await namespaceWith('default', 'resourcequotas', { hard })
  const claim = (name: string, storageClassName: string) =>
    post(`${at}/persistentvolumeclaims`, {
      metadata: { name },
      spec: { storageClassName, accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '1Gi' } } },
    })
  const options = [{ section: 'Service', name: 'ExecStart', value: '/bin/true' }]
  const responses = [
    await post(`${at}/services`, {
      metadata: { name: 's' },
      spec: {
        ports: [
          { name: 'a', port: 1 },
          { name: 'b', port: 2 },
        ],
      },
    }),
    await patch(`${at}/services/s`, { spec: { type: 'NodePort' } }),
    await claim('a', 'slow'),
    await claim('b', 'fast'),
    await api.request('PUT', '/fleet/v1/units/a.service', { body: { options } }),
    await api.request('PUT', '/fleet/v1/units/b.service', { body: { options } }),
  ]
  assert.equal(
    responses.map(({ code }) => code),
    [201, 403, 201, 403, 201, 403],
  )
})

test('a LimitRange fills in resources and enforces its bounds', async () => {
  const container = {
    type: 'Container',
    min: { cpu: '50m' },
    max: { cpu: '500m' },
    defaultRequest: { cpu: '200m' },
    maxLimitRequestRatio: { cpu: '4' },
  }
  const at = await namespaceWith('ranged', 'limitranges', {
    limits: [container, { type: 'PersistentVolumeClaim', max: { storage: '1Gi' } }],
  })
  const { body } = await post(`${at}/pods`, podBody('a'))
  assert.equal(
    [body.spec.containers[0].resources, body.status.qosClass],
    [{ limits: { cpu: '500m' }, requests: { cpu: '200m' } }, 'Burstable'],
  )
  assert.is(
    body.metadata.annotations['kubernetes.io/limit-ranger'],
    'LimitRanger plugin set: cpu request for container c; cpu limit for container c',
  )
  for (const [resources, message] of [
    [{ limits: { cpu: '1' } }, 'maximum cpu usage per Container is 500m, but limit is 1'],
    [{ limits: { cpu: '10m' } }, 'minimum cpu usage per Container is 50m, but request is 10m'],
    [
      { requests: { cpu: '100m' } },
      'cpu max limit to request ratio per Container is 4, but provided ratio is 5.000000',
    ],
  ] as const)
    assert.is(
      (await post(`${at}/pods`, podBody('b', {}, { resources }))).body.message,
      `pods "b" is forbidden: ${message}`,
    )
  const spec = { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '2Gi' } } }
  assert.match(
    (await post(`${at}/persistentvolumeclaims`, { metadata: { name: 'c' }, spec })).body.message,
    'but request is 2Gi',
  )
})

test('an Ingress without a class gets the default one', async () => {
  const group = '/apis/networking.k8s.io/v1'
  const annotations = { 'ingressclass.kubernetes.io/is-default-class': 'true' }
  await post(`${group}/ingressclasses`, {
    metadata: { name: 'main', annotations },
    spec: { controller: 'example.com/main' },
  })
  const classOf = async (metadata: object, spec: object = {}) => {
    const body = {
      metadata: { name: 'i', ...metadata },
      spec: { defaultBackend: { service: { name: 's', port: { number: 80 } } }, ...spec },
    }
    return (await post(`${group}/namespaces/default/ingresses?dryRun=All`, body)).body.spec.ingressClassName
  }
  const legacy = { annotations: { 'kubernetes.io/ingress.class': 'old' } }
  assert.equal(
    [await classOf({}), await classOf({}, { ingressClassName: 'own' }), await classOf(legacy)],
    ['main', 'own', undefined],
  )
})

test.run()
