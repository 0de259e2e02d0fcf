/** Which objects the diagnosis calls down or degraded. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { ApiObject } from '../../../../crds/kind/kind.ts'
import { availabilityOf, sortByUrgency } from '../../../../lib/domain/diagnosis/availability.ts'
import { ingress, manifest } from '../../../support/objects/workload-objects.ts'
import { assessFirst, CRASHING, condition, LOST, machine, ownedBy, pod, running, stored } from './fixtures.ts'

const test = suite('down and degraded')
const labels = { app: 'db' }
const READY_POD = pod(running(600), { isReady: true })

function workload(kind: string, availableReplicas: number, replicas = 3): ApiObject[] {
  const spec = { replicas, template: { metadata: { labels } } }
  const set = stored(manifest('apps/v1', kind, 'db', { spec }), {
    replicas,
    updatedReplicas: replicas,
    availableReplicas,
  })
  return replicas === 0 ? [set] : [set, pod(CRASHING, { metadata: ownedBy(set) })]
}

function budget(currentHealthy: number): ApiObject {
  const spec = { selector: { matchLabels: labels } }
  return stored(manifest('policy/v1', 'PodDisruptionBudget', 'db', { spec }), { currentHealthy, desiredHealthy: 2 })
}

function failedUnit(type: string): ApiObject {
  const spec = { desiredState: 'launched', machineName: 'm1', content: `[Service]\nType=${type}\nExecStart=/bin/a\n` }
  const status = { machineName: 'm1', conditions: [condition('Active', 'False', 60, 'Failed')] }
  return stored(manifest('flotilla.dev/v1', 'Unit', 'a.service', { spec }), status)
}

/** A Service without a selector, and its EndpointSlice. */
function manual(...endpoints: object[]): ApiObject[] {
  const ports = [{ port: 80, protocol: 'TCP' }]
  const slice = manifest('discovery.k8s.io/v1', 'EndpointSlice', 'db', { ports, endpoints })
  const service = manifest('v1', 'Service', 'db', { spec: { ports } })
  return [stored(service, {}), stored(slice, {}, { labels: { 'kubernetes.io/service-name': 'db' } })]
}
const PRIMARY = { addresses: ['10.0.0.1'], nodeName: 'm1', targetRef: { kind: 'Pod', name: 'p' } }
const EXTERNAL = { addresses: ['192.0.2.1'] }
const SITE = stored(ingress('site', 'db'), { loadBalancer: { ingress: [{ ip: '192.0.2.2' }] } })
const CONFIG = stored(manifest('v1', 'Service', 'db-config', { spec: { clusterIP: 'None' } }), {})

/** The Service of manifests/examples/postgresql, and its EndpointSlice. */
function byRole(...endpoints: object[]): ApiObject[] {
  const [service, slice] = manual(...endpoints) as [ApiObject, ApiObject]
  return [{ ...service, spec: { ...(service.spec as object), selector: ROLE, publishNotReadyAddresses: true } }, slice]
}
const ROLE = { ...labels, role: 'master' }
const PUBLISHED = byRole({ ...PRIMARY, conditions: { ready: true, serving: false } })

function labeled(container: object, reason = 'ContainersNotReady'): ApiObject {
  const member = pod(container, { metadata: { labels: ROLE } })
  const conditions = [condition('Ready', 'False', 600, reason)]
  return { ...member, status: { ...(member.status as object), podIP: '10.0.0.1', conditions } }
}

const CASES: readonly [title: string, expected: string, objects: ApiObject[], text?: RegExp][] = [
  ['no replica', 'down', workload('ReplicaSet', 0)],
  ['stateless replicas below their budget', 'degraded', [...workload('ReplicaSet', 1), budget(1)]],
  ['members within their budget', 'degraded', [...workload('StatefulSet', 2), budget(2)]],
  ['members below their budget', 'down', [...workload('StatefulSet', 1), budget(1)], /budget needs 2/],
  ['members without a budget', 'degraded', workload('StatefulSet', 1)],
  ['a crashing pod', 'down', [pod(CRASHING)]],
  ['a failed daemon', 'down', [failedUnit('simple')]],
  ['a failed task', 'failed', [failedUnit('oneshot')]],
  ['a ready primary', 'healthy', [...manual(PRIMARY), READY_POD]],
  ['a primary on a lost machine', 'down', [...manual(PRIMARY), READY_POD, machine(LOST)], /m1, which is not ready/],
  ['a crashing primary', 'down', [...manual(PRIMARY), pod(CRASHING)], /exited with code 1/],
  ['a deleted primary', 'down', manual(PRIMARY), /no longer exists/],
  ['one of two manual endpoints', 'healthy', manual(PRIMARY, EXTERNAL), /1 of 2 endpoints/],
  ['no primary', 'down', [...manual(), ...workload('StatefulSet', 2)]],
  ['no primary, because the set is scaled to zero', 'healthy', [...manual(PRIMARY), ...workload('StatefulSet', 0, 0)]],
  ['a published primary that is only unready', 'healthy', [...PUBLISHED, labeled(running(600))]],
  ['a published primary that crashes', 'down', [...PUBLISHED, labeled(CRASHING)]],
  ['a published primary that is lost', 'down', [...PUBLISHED, labeled(running(600), 'NodeLost'), machine(LOST)]],
  ['no role label in a failing set', 'down', [...byRole(), ...workload('StatefulSet', 2)], /exited with code 1/],
  ['no role label in a healthy set', 'down', [...byRole(), ...workload('StatefulSet', 3).slice(0, 1)], /no primary/],
  ['no role label in a stopped set', 'healthy', [...byRole(), ...workload('StatefulSet', 0, 0)]],
  ["Patroni's configuration Service", 'healthy', [CONFIG], /reserves its name/],
  ['an Ingress whose only Service is down', 'down', [SITE, ...manual(PRIMARY)], /cannot serve/],
]
for (const [title, expected, objects, pattern] of CASES)
  test(`${title}: ${expected}`, async () => {
    const { assessment, text, report } = await assessFirst(objects, ['IngressClass'])
    assert.is(availabilityOf(assessment) ?? assessment.health, expected)
    if (pattern) assert.match(text, pattern)
    const listed = report.problems.find(({ object }) => object.kind === assessment.object.kind)
    assert.is(listed ? (availabilityOf(listed) ?? 'failed') : 'healthy', expected)
  })

test('a tenant learns from the pod that the primary is lost', async () => {
  const unready = pod(running(600), { seconds: 1 })
  const lost = { ...unready, status: { ...(unready.status as object), reason: 'NodeLost' } }
  const { assessment } = await assessFirst([...manual(PRIMARY), lost, machine(LOST)], ['Machine'])
  assert.equal([assessment.isDown, assessment.cause?.reason], [true, 'MachineNotReady'])
})

test('stopped controllers and what is down are sorted before what is degraded', async () => {
  const { report } = await assessFirst([...workload('StatefulSet', 2), ...manual(PRIMARY)])
  const kinds = sortByUrgency(report.problems).map(({ object }) => object.kind)
  assert.equal(kinds, ['ControlPlane', 'Service', 'StatefulSet'])
})

test.run()
