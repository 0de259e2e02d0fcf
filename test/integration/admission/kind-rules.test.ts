/** Validation of the built-in kinds. The verdicts are those of kube-apiserver 1.34. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { Kind } from '../../../crds/kind/kind.ts'
import { Lease } from '../../../crds/kubernetes/lease.ts'
import { startTestServer, type TestServer } from '../../support/api/api-server.ts'
import { type Json, LEASES, MERGE } from '../../support/api/raw-api.ts'
import { editStored, podBody, workloadBody } from './support.ts'

const test = suite('validation rules of the built-in kinds')

const CORE = '/api/v1/namespaces/default'
const at = (group: string, plural: string) => `/apis/${group}/v1/namespaces/default/${plural}`
const INGRESSES = at('networking.k8s.io', 'ingresses')
const JOBS = at('batch', 'jobs')

let api: TestServer
test.before(async () => {
  api = await startTestServer()
})
test.after(async () => api[Symbol.asyncDispose]())

const post = (path: string, body: Json) => api.request('POST', path, { body })
const patch = async (path: string, body: Json) => (await api.request('PATCH', path, { body, type: MERGE })).code
const named = (fields: object) => ({ metadata: { name: 'a' }, ...fields })
const workload = (spec: object) => named({ spec: { ...workloadBody('a').spec, ...spec } })
const job = (spec: object) =>
  named({ spec: { template: { spec: podBody('a', { restartPolicy: 'Never' }).spec }, ...spec } })
const service = (spec: object) => named({ spec: { ports: [{ port: 80 }], ...spec } })
const rolling = (maxSurge: unknown, maxUnavailable: unknown) => ({ rollingUpdate: { maxSurge, maxUnavailable } })

const INVALID: readonly (readonly [path: string, body: Json, field: string])[] = [
  [`${CORE}/pods`, podBody('a', {}, { envFrom: [{}] }), 'spec.containers[0].envFrom[0]'],
  [`${CORE}/pods`, podBody('a', {}, { livenessProbe: { exec: {} } }), 'spec.containers[0].livenessProbe.exec.command'],
  [`${CORE}/pods`, podBody('a', { schedulingGates: [{ name: 'g' }, { name: 'g' }] }), 'spec.schedulingGates[1]'],
  [`${CORE}/services`, service({ externalIPs: ['web'] }), 'spec.externalIPs[0]'],
  [`${CORE}/services`, service({ type: 'NodePort', externalTrafficPolicy: 'local' }), 'spec.externalTrafficPolicy'],
  [
    `${CORE}/services`,
    service({ type: 'LoadBalancer', loadBalancerSourceRanges: ['::/0', '10.0.0.0/33'] }),
    'spec.loadBalancerSourceRanges[1]',
  ],
  [`${CORE}/endpoints`, named({ subsets: [{ addresses: [{ ip: 'db' }] }] }), 'subsets[0].addresses[0].ip'],
  ['/api/v1/nodes', named({ spec: { taints: [{ key: 'a b', effect: 'NoSchedule' }] } }), 'spec.taints[0].key'],
  [at('apps', 'deployments'), workload({ strategy: rolling(0, '0%') }), 'spec.strategy.rollingUpdate.maxUnavailable'],
  [at('apps', 'deployments'), workload({ minReadySeconds: 600 }), 'spec.progressDeadlineSeconds'],
  [at('apps', 'daemonsets'), workload({ updateStrategy: rolling(1, 1) }), 'spec.updateStrategy.rollingUpdate.maxSurge'],
  [at('apps', 'statefulsets'), workload({ ordinals: { start: -1 } }), 'spec.ordinals.start'],
  [JOBS, job({ backoffLimitPerIndex: 1 }), 'spec.backoffLimitPerIndex'],
  [
    JOBS,
    job({ podFailurePolicy: { rules: [{ action: 'FailJob', onExitCodes: { operator: 'In', values: [1, 0] } }] } }),
    'spec.podFailurePolicy.rules[0].onExitCodes.values[1]',
  ],
  [INGRESSES, named({ spec: { rules: [{ http: { paths: [] } }] } }), 'spec.rules[0].http.paths'],
  ['/apis/networking.k8s.io/v1/ingressclasses', named({ spec: { controller: 'nginx' } }), 'spec.controller'],
  ['/apis/storage.k8s.io/v1/storageclasses', named({ provisioner: 'my disk' }), 'provisioner'],
]

for (const [path, body, field] of INVALID)
  test(`${path.split('/').at(-1)}: an invalid ${field} is rejected`, async () => {
    const response = await post(`${path}?dryRun=All`, body)
    assert.equal([response.code, response.body.details?.causes?.map((cause: Json) => cause.field)], [422, [field]])
  })

test('a value that Go cannot decode is rejected, unless the stored object has one', async () => {
  for (const spec of [{ renewTime: 'yesterday' }, { leaseTransitions: 2 ** 31 }])
    assert.is((await post(LEASES, named({ spec }))).code, 400)
  await post(LEASES, named({ spec: { leaseTransitions: 2 ** 31 - 1 } }))
  assert.is(await patch(`${LEASES}/a`, { spec: { renewTime: '2024-13-01T00:00:00Z' } }), 422)
  await editStored(api, Lease as Kind, 'default/a', (lease) => Object.assign(lease.spec, { renewTime: 'yesterday' }))
  assert.is(await patch(`${LEASES}/a`, { spec: { holderIdentity: 'me' } }), 200)
})

test('a gated pod can lose gates and narrow its placement, until the last gate is removed', async () => {
  const [path, one, other] = [`${CORE}/pods/gated`, { name: 'one' }, { name: 'other' }]
  await post(`${CORE}/pods`, podBody('gated', { schedulingGates: [one, other], nodeSelector: { disk: 'ssd' } }))
  const write = (spec: object) => patch(path, { spec })
  assert.is(await write({ schedulingGates: [one], nodeSelector: { zone: 'a' } }), 200)
  assert.is(await write({ schedulingGates: [one, other] }), 422)
  assert.is(await write({ nodeSelector: { disk: null } }), 422)
  assert.is(await write({ schedulingGates: null }), 200)
  assert.is(await write({ nodeSelector: { rack: '1' } }), 422)
})

test('the placement of a Job can change only while it is suspended', async () => {
  await post(JOBS, job({ suspend: true }))
  const write = (spec: object, more = {}) => patch(`${JOBS}/a`, { spec: { template: { spec }, ...more } })
  assert.is(await write({ hostname: 'other' }), 422)
  assert.is(await write({ nodeSelector: { zone: 'a' } }, { suspend: false }), 200)
  assert.is(await write({ nodeSelector: { zone: 'b' } }), 422)
})

test.run()
