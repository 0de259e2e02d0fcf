/** RuntimeClass admission and ratcheted validation. The verdicts are those of kube-apiserver 1.34. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { CONTROLLERS_USER } from '../../../crds/access/identity.ts'
import type { Kind } from '../../../crds/kind/kind.ts'
import { Deployment } from '../../../crds/kubernetes/apps.ts'
import { requestsOf } from '../../../lib/domain/workloads/pod-requests.ts'
import { startTestServer, type TestServer } from '../../support/api/api-server.ts'
import { type ApiResponse, EVENTS, type Json, LEASES, MERGE, UNITS, unitBody } from '../../support/api/raw-api.ts'
import { editStored, podBody, workloadBody } from './support.ts'

const test = suite('validation of pods and selectors')

const CORE = '/api/v1/namespaces/default'
const APPS = '/apis/apps/v1/namespaces/default'

let api: TestServer
test.before(async () => {
  api = await startTestServer()
})
test.after(async () => api[Symbol.asyncDispose]())

const dryRun = (path: string, body: Json) => api.request('POST', `${path}?dryRun=All`, { body })
const fieldsOf = ({ body }: ApiResponse) => body.details?.causes?.map(({ field }: Json) => field)

test('a pod needs an existing RuntimeClass and receives its overhead and scheduling', async () => {
  const create = (spec: object) =>
    dryRun(`${CORE}/pods`, podBody('p', { runtimeClassName: 'kata', ...spec }, { resources: { limits: { cpu: '1' } } }))
  const missing = await create({})
  assert.equal(
    [missing.code, missing.body.message],
    [403, 'pods "p" is forbidden: pod rejected: RuntimeClass "kata" not found'],
  )
  const scheduling = { nodeSelector: { vm: 'yes' }, tolerations: [{ key: 'vm', operator: 'Exists' }] }
  const body = { metadata: { name: 'kata' }, handler: 'kata', overhead: { podFixed: { cpu: '250m' } }, scheduling }
  await api.request('POST', '/apis/node.k8s.io/v1/runtimeclasses', { body })
  const { spec } = (await create({ nodeSelector: { disk: 'ssd' } })).body
  assert.equal([spec.nodeSelector, spec.tolerations], [{ disk: 'ssd', vm: 'yes' }, scheduling.tolerations])
  assert.is(requestsOf({ spec }).cpu, '1250m')
  for (const conflict of [
    { nodeSelector: { vm: 'no' } },
    { overhead: { cpu: '1m' } },
    { runtimeClassName: null, overhead: { cpu: '250m' } },
  ])
    assert.is((await create(conflict)).code, 403, JSON.stringify(conflict))
})

const secure = (securityContext: object) => ({ securityContext })
const sysctl = (name: string) => secure({ sysctls: [{ name, value: '1' }] })
const volume = (source: object) => ({ volumes: [{ name: 'v', ...source }] })
const mount = (fields: object) => ({ volumeMounts: [{ name: 'v', mountPath: '/v', ...fields }] })
const SPREAD = { maxSkew: 1, topologyKey: 'zone', whenUnsatisfiable: 'DoNotSchedule' }

const INVALID: readonly (readonly [field: string, spec: object, container?: object])[] = [
  ['hostname', { hostname: 'Web_1' }],
  ['subdomain', { subdomain: 'a.b' }],
  ['nodeSelector', { nodeSelector: { disk: 'fast ssd' } }],
  ['tolerations[0].key', { tolerations: [{ key: 'a b' }] }],
  [
    'topologySpreadConstraints[0].labelSelector.matchLabels',
    { topologySpreadConstraints: [{ ...SPREAD, labelSelector: { matchLabels: { a: 'b,c' } } }] },
  ],
  ['hostAliases[0].hostnames[0]', { hostAliases: [{ ip: '10.0.0.1', hostnames: ['a\nb'] }] }],
  ['dnsConfig', { dnsPolicy: 'None' }],
  ['dnsConfig.nameservers[0]', { dnsConfig: { nameservers: ['dns'] } }],
  ['hostPID', { hostUsers: false, hostPID: true }],
  ['securityContext.runAsUser', secure({ runAsUser: 2 ** 32 })],
  ['securityContext.sysctls[0].name', sysctl('net/../kernel')],
  ['securityContext.sysctls[0].name', { hostNetwork: true, ...sysctl('net.ipv4.tcp_syncookies') }],
  ['securityContext.appArmorProfile.type', secure({ appArmorProfile: { type: 'unconfined' } })],
  ['securityContext.appArmorProfile.localhostProfile', secure({ appArmorProfile: { type: 'Localhost' } })],
  [
    'securityContext.seccompProfile.localhostProfile',
    secure({ seccompProfile: { type: 'Localhost', localhostProfile: '../a' } }),
  ],
  ['volumes[0].secret.secretName', volume({ secret: {} })],
  ['volumes[0].configMap.items[0].path', volume({ configMap: { name: 'a', items: [{ key: 'a', path: '../a' }] } })],
  ['containers[0].securityContext.procMount', {}, secure({ procMount: 'Unmasked' })],
  ['containers[0].securityContext', {}, secure({ privileged: true, allowPrivilegeEscalation: false })],
  [
    'containers[0].volumeMounts[0].mountPropagation',
    volume({ emptyDir: {} }),
    mount({ mountPropagation: 'Bidirectional' }),
  ],
  ['containers[0].volumeMounts[0].subPathExpr', volume({ emptyDir: {} }), mount({ subPathExpr: '../a' })],
  ['containers[0].envFrom[0].secretRef.name', {}, { envFrom: [{ secretRef: { name: 'A_' } }] }],
  ['containers[0].livenessProbe.tcpSocket.port', {}, { livenessProbe: { tcpSocket: { port: 70_000 } } }],
]

test('invalid fields are rejected in pods and in templates', async () => {
  for (const [field, spec, container] of INVALID) {
    assert.equal(fieldsOf(await dryRun(`${CORE}/pods`, podBody('p', spec, container))), [`spec.${field}`])
    assert.equal(fieldsOf(await dryRun(`${APPS}/deployments`, workloadBody('w', spec, container))), [
      `spec.template.spec.${field}`,
    ])
  }
})

test('a selector that no label can match is rejected', async () => {
  const selector = { matchLabels: { app: 'web,db' } }
  const cases = {
    [`${CORE}/services`]: { selector: selector.matchLabels, ports: [{ port: 80 }] },
    '/apis/policy/v1/namespaces/default/poddisruptionbudgets': { selector },
    '/apis/networking.k8s.io/v1/namespaces/default/networkpolicies': {
      ingress: [{ from: [{ podSelector: selector }] }],
    },
  }
  for (const [path, spec] of Object.entries(cases))
    assert.match((await dryRun(path, { metadata: { name: 'x' }, spec })).body.message, 'a valid label must be')
})

test('a stored workload with an invalid field can be updated and its controller can create pods', async () => {
  await api.request('POST', `${APPS}/deployments`, { body: workloadBody('old') })
  await editStored(api, Deployment as Kind, 'default/old', ({ spec }) =>
    Object.assign(spec.template.spec, { hostname: 'Web_1' }),
  )
  const patch = (spec: object) =>
    api.request('PATCH', `${APPS}/deployments/old`, { type: MERGE, body: { spec: { template: { spec } } } })
  assert.is((await patch({ subdomain: 'web' })).code, 200)
  assert.equal(fieldsOf(await patch({ hostname: 'Web_2' })), ['spec.template.spec.hostname'])
  const as = api.caller(await api.pki.issueClient({ commonName: CONTROLLERS_USER }))
  assert.is(
    (await api.request('POST', `${CORE}/pods`, { as, body: podBody('old-1', { hostname: 'Web_1' }) })).code,
    201,
  )
})

test('an AppArmor annotation sets the field and cannot be changed later', async () => {
  const key = 'container.apparmor.security.beta.kubernetes.io/c'
  const body = { ...podBody(''), metadata: { name: 'confined', annotations: { [key]: 'localhost/web' } } }
  const { spec } = (await api.request('POST', `${CORE}/pods`, { body })).body
  assert.equal(spec.containers[0].securityContext, { appArmorProfile: { type: 'Localhost', localhostProfile: 'web' } })
  assert.is((await api.request('PUT', `${CORE}/pods/confined`, { body })).code, 200)
  const removal = { metadata: { annotations: { [key]: null } } }
  assert.is((await api.request('PATCH', `${CORE}/pods/confined`, { type: MERGE, body: removal })).code, 422)
})

test('an Event may have any name, and a PUT creates it unless it refers to a deleted object', async () => {
  const event = { involvedObject: { kind: 'Pod', name: 'p', namespace: 'default' }, reason: 'Seen' }
  assert.is((await dryRun(EVENTS, { metadata: { generateName: 'p.' }, ...event })).code, 201)
  const put = async (path: string, body: object) => (await api.request('PUT', path, { body })).code
  assert.equal([await put(`${EVENTS}/p.1`, event), await put(`${EVENTS}/p.1`, event)], [201, 200])
  assert.is(await put(`${LEASES}/gone`, { metadata: { resourceVersion: '1' } }), 404)
  assert.is(await put(`${CORE}/configmaps/absent`, {}), 404)
})

test('new workloads have the status counters and the scale patch that generated clients need', async () => {
  const statusOf = async (plural: string) =>
    (await api.request('POST', `${APPS}/${plural}`, { body: workloadBody('new') })).body.status
  assert.equal(await statusOf('statefulsets'), { replicas: 0, availableReplicas: 0 })
  assert.equal(await statusOf('replicasets'), { replicas: 0 })
  assert.is((await statusOf('daemonsets')).numberReady, 0)
  const body = { kind: 'StatefulSet', spec: { replicas: 3 } }
  assert.is((await api.request('PATCH', `${APPS}/statefulsets/new/scale`, { type: MERGE, body })).body.spec.replicas, 3)
})

test("a unit's minReadySeconds may be a fraction", async () => {
  assert.is((await dryRun(UNITS, unitBody('web@.service', { replicas: 3, minReadySeconds: 0.5 }))).code, 201)
})

test.run()
