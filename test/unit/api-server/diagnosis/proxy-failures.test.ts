/** What the proxies report about an Ingress's endpoints becomes its problem, unless something else explains it. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { observe } from '../../../../api-server/notifications/findings.ts'
import type { ApiObject, Kind } from '../../../../crds/kind/kind.ts'
import { BACKEND_CHECKS } from '../../../../crds/machine/agent-features.ts'
import { manifest } from '../../../support/objects/workload-objects.ts'
import { ago, assessFirst, condition, createTestDiagnoser, pod, READY, running, stored, testCases } from './fixtures.ts'

const test = suite('failures that proxies report')
const labels = { app: 'web' }
const ADDRESS = '10.244.1.5'
const PROXY = condition('IngressReady', 'True', 3_600)
const NO_NETWORK = condition('NetworkReady', 'False', 600)

interface Scenario {
  /** Overrides of the report of m2 about the pod on m1. */
  readonly report?: object
  readonly m1?: object
  readonly m2?: object
  readonly podSeconds?: number
  readonly isReady?: boolean
  /** The peers of a policy that isolates the pod. */
  readonly from?: readonly object[]
}

const failure = (overrides: object = {}) => {
  const endpoint = { service: 'default/web', portName: '', address: ADDRESS, port: 8080 }
  return { ...endpoint, answer: 'refused', isLast: true, since: ago(120), ...overrides }
}

function proxy(name: string, status: object = {}): ApiObject {
  const agent = { agentVersion: '1', agentFeatures: { version: '1', names: [BACKEND_CHECKS] } }
  return stored(manifest('flotilla.dev/v1', 'Machine', name, { spec: {} }), {
    conditions: [READY, PROXY],
    ...agent,
    ...status,
  })
}

function objectsOf({ report, m1, m2, podSeconds = 600, isReady = true, from }: Scenario = {}): ApiObject[] {
  const defaultBackend = { service: { name: 'web', port: { number: 80 } } }
  const ingress = manifest('networking.k8s.io/v1', 'Ingress', 'web', {
    spec: { ingressClassName: 'flotilla', defaultBackend },
  })
  const ports = [{ port: 80, targetPort: 8080, protocol: 'TCP' }]
  const endpoints = [
    { addresses: [ADDRESS], nodeName: 'm1', conditions: { ready: isReady }, targetRef: { kind: 'Pod', name: 'p' } },
  ]
  const slice = manifest('discovery.k8s.io/v1', 'EndpointSlice', 'web', {
    ports: [{ port: 8080, protocol: 'TCP' }],
    endpoints,
  })
  const policy = manifest('networking.k8s.io/v1', 'NetworkPolicy', 'own', {
    spec: { podSelector: {}, ingress: [{ from }] },
  })
  const subnet = (name: string, spec: object) =>
    stored(manifest('flotilla.dev/v1', 'Subnet', name, { spec }), {}, { namespace: undefined })
  const ingressClass = manifest('networking.k8s.io/v1', 'IngressClass', 'flotilla', {
    spec: { controller: 'flotilla.dev/ingress' },
  })
  return [
    stored(ingress, { loadBalancer: { ingress: [{ ip: '192.0.2.1' }] } }),
    stored(manifest('v1', 'Service', 'web', { spec: { selector: labels, ports } }), {}),
    stored(ingressClass, {}, { namespace: undefined }),
    stored(slice, {}, { labels: { 'kubernetes.io/service-name': 'web' } }),
    pod(running(podSeconds), { isReady, seconds: podSeconds, metadata: { labels } }),
    stored(manifest('v1', 'Namespace', 'default', {}), {}),
    proxy('m1', m1),
    proxy('m2', { failedBackends: [failure(report)], ...m2 }),
    subnet('m2', { cidr: '10.244.2.0/24', parent: 'root', machineName: 'm2' }),
    ...(from ? [stored(policy, {})] : []),
  ]
}

const SAME_NAMESPACE = [{ podSelector: {} }]
const SILENT = { answer: 'silent' }

// biome-ignore format: a table
testCases(test, [
  ['a refused connection', 'BackendRefused', objectsOf(), /the proxy on m2 cannot connect to port 8080 of pod\/p[\s\S]*0\.0\.0\.0:8080/],
  ['no response', 'BackendUnreachable', objectsOf({ report: SILENT }), /firewalls between m2 and m1/],
  ['a policy for the namespace', 'BlockedByPolicy', objectsOf({ from: SAME_NAMESPACE }), /own opens port 8080 only to pods in the namespace default[\s\S]*admit-proxies=true/],
  ['a policy for other addresses', 'BlockedByPolicy', objectsOf({ from: [{ ipBlock: { cidr: '10.244.0.0/16', except: ['10.244.2.0/24'] } }] }), /only to 10.244.0.0\/16 except/],
  ['a policy that admits the proxy', 'BackendRefused', objectsOf({ from: [{ ipBlock: { cidr: '10.244.2.0/32' } }] })],
  ['a new failure', 'progressing', objectsOf({ report: { since: ago(15) } })],
  ['a pod that has just started', 'progressing', objectsOf({ podSeconds: 60, report: { since: ago(60) } })],
  ['a machine that has just returned', 'progressing', objectsOf({ m1: { conditions: [condition('Ready', 'True', 10), PROXY] } })],
  ['a report of a lost machine', 'healthy', objectsOf({ m2: { conditions: [condition('Ready', 'Unknown', 60), PROXY] } })],
  ['a report from before a rollback', 'healthy', objectsOf({ m2: { agentVersion: '0.5.0' } })],
  ['a report about an earlier endpoint', 'healthy', objectsOf({ report: { address: '10.244.1.4' } })],
  ["a report about another namespace's Service", 'healthy', objectsOf({ report: { service: 'other/web' } })],
  ['a report about a port that it does not use', 'healthy', objectsOf({ report: { portName: 'admin' } })],
  ['a machine with a reported network fault', 'healthy', objectsOf({ report: SILENT, m2: { conditions: [READY, PROXY, NO_NETWORK] } })],
])

test('the Ingress is down only if no proxy reaches an endpoint, and is one notification', async () => {
  const partial = await assessFirst(objectsOf())
  assert.equal([partial.assessment.isDown, partial.assessment.isDegraded], [undefined, true])
  const { assessment, report } = await assessFirst(objectsOf({ m1: { failedBackends: [failure()] } }))
  assert.is(assessment.isDown, true)
  const findings = [...observe(report, () => ago(3_600)).findings.values()]
  assert.equal(
    findings.filter(({ object }) => object.kind !== 'ControlPlane').map(({ cause }) => cause.reason),
    ['BackendRefused'],
  )
})

test('an isolated machine at either end is the only problem', async () => {
  const isolation = { phase: 'Isolated', reason: 'PodNetwork', message: 'no reply', failures: 1, failedAt: ago(120) }
  for (const name of ['m1', 'm2']) {
    const { report } = await assessFirst(objectsOf({ report: SILENT, [name]: { isolation } }))
    const findings = [...observe(report, () => ago(3_600)).findings.values()]
    const causes = findings.filter(({ object }) => object.kind !== 'ControlPlane').map(({ cause }) => cause)
    assert.equal(
      causes.map(({ object, reason }) => `${object.name} ${reason}`),
      [`${name} NetworkNotReady`],
    )
  }
})

test('a tenant gets the report, also where a hidden machine is at fault, and nothing of other namespaces', async () => {
  const failedBackends = [failure(SILENT), failure({ service: 'secret/web', address: '10.244.1.99' })]
  const [diagnoser] = createTestDiagnoser(objectsOf({ m2: { failedBackends, conditions: [READY, PROXY, NO_NETWORK] } }))
  const canRead = (_: Kind, namespace?: string): boolean => namespace === 'default'
  const report = await diagnoser.fleet({ canRead, controlPlane: undefined })
  assert.equal(
    report.problems.filter(({ object }) => object.kind !== 'ControlPlane').map(({ cause }) => cause.reason),
    ['BackendUnreachable'],
  )
  assert.not.match(JSON.stringify(report), /secret|1\.99/)
})

test("why names the sources of a Service's policy, also if nothing fails", async () => {
  const from = [{ namespaceSelector: { matchLabels: { team: 'a' } }, podSelector: { matchLabels: { app: 'api' } } }]
  const { assessment, text } = await assessFirst(objectsOf({ from, m2: { failedBackends: [] } }).slice(1))
  assert.is(assessment.tone, 'good')
  assert.match(text, 'NetworkPolicy own opens port 8080 only to pods with app=api in any namespace with team=a')
})

test.run()
