/** Preemption with the real scheduler and API server. Each test has a simulated machine with three widgets. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { Pod, PodDisruptionBudget, ReplicaSet } from '../../../crds/kubernetes/index.ts'
import { PriorityClass } from '../../../crds/kubernetes/quota.ts'
import { Machine } from '../../../crds/machine/machine.ts'
import { until } from '../../support/until.ts'
import { NAMESPACE, useWorkloadFleet } from './fleet.ts'

const test = suite('preemption')
const WIDGET = 'example.com/widget'
const MACHINES = ['lowest', 'reserved', 'budget', 'polite']
const fleet = useWorkloadFleet(test, { machines: Object.fromEntries(MACHINES.map((name) => [name, { place: name }])) })

test.before(async () => {
  for (const [name, value] of Object.entries({ low: 1, middle: 10, high: 100 }))
    await fleet.admin.create(PriorityClass, { metadata: { name }, value })
  await fleet.admin.create(PriorityClass, { metadata: { name: 'patient' }, value: 1000, preemptionPolicy: 'Never' })
  const body = { status: { allocatable: { pods: '10', [WIDGET]: '3' } } }
  for (const name of MACHINES) await fleet.admin.patch(Machine, name, { type: 'merge', subresource: 'status', body })
})

function podSpec(place: string, widgets: number, more: object) {
  const amounts = { [WIDGET]: String(widgets) }
  return {
    nodeSelector: { place },
    containers: [{ name: 'c', image: 'app', resources: { requests: amounts, limits: amounts } }],
    ...more,
  }
}

const create = (place: string, name: string, widgets: number, more: object) =>
  fleet.admin.create(
    Pod,
    { metadata: { name, labels: { place, app: name } }, spec: podSpec(place, widgets, more) },
    NAMESPACE,
  )
const podsOn = async (place: string) => (await fleet.admin.list(Pod, { labelSelector: `place=${place}` })).items
const placed = async (place: string) =>
  (await podsOn(place))
    .filter(({ spec, metadata }) => spec.nodeName && !metadata.deletionTimestamp)
    .map(({ metadata }) => metadata.name)
const seen = (name: string, what: string, test: (pod: Pod) => unknown) =>
  until(async () => test(await fleet.admin.get(Pod, name, NAMESPACE)), { what: `${name}: ${what}` })
const bound = (name: string) => seen(name, 'bound', ({ spec }) => spec.nodeName)
const unschedulable = (name: string) =>
  seen(name, 'unschedulable', ({ status }) => status?.conditions?.some(({ reason }) => reason === 'Unschedulable'))

async function fill(place: string, classes: Record<string, string>) {
  for (const [name, priorityClassName] of Object.entries(classes)) {
    await create(place, name, 1, { priorityClassName })
    await seen(name, 'running', ({ spec, status }) => spec.nodeName && status?.phase === 'Running')
  }
}

test('only as many pods as needed are evicted, lowest priority first', async () => {
  await fill('lowest', { a1: 'middle', a2: 'low', a3: 'middle' })
  await create('lowest', 'a4', 1, { priorityClassName: 'high' })
  await bound('a4')
  assert.equal(await placed('lowest'), ['a1', 'a3', 'a4'])
})

test('the freed capacity is reserved until the victims have terminated', async () => {
  const labels = { place: 'reserved' }
  const template = { metadata: { labels }, spec: podSpec('reserved', 1, { priorityClassName: 'low' }) }
  await fleet.admin.create(
    ReplicaSet,
    { metadata: { name: 'b' }, spec: { replicas: 3, selector: { matchLabels: labels }, template } },
    NAMESPACE,
  )
  await until(async () => (await placed('reserved')).length === 3, { what: 'the replicas' })
  fleet.simulatedPods.silence('reserved')
  await fleet.admin.create(
    Pod,
    { metadata: { name: 'big' }, spec: podSpec('reserved', 3, { priorityClassName: 'high' }) },
    NAMESPACE,
  )
  const isRefused = ({ status }: Pod) => status?.conditions?.some(({ reason }) => reason === 'Unschedulable')
  await until(async () => (await podsOn('reserved')).filter(isRefused).length === 3, {
    what: 'three pending replacements',
  })
  const { spec, status } = await fleet.admin.get(Pod, 'big', NAMESPACE)
  assert.equal([spec.nodeName, status?.nominatedNodeName], [undefined, 'reserved'])
  fleet.simulatedPods.silence()
  await bound('big')
  assert.equal(await placed('reserved'), [])
})

test('preemption spares a pod protected by a disruption budget and evicts a higher-priority one instead', async () => {
  await fill('budget', { c1: 'low', c2: 'middle', c3: 'high' })
  await fleet.admin.create(
    PodDisruptionBudget,
    { metadata: { name: 'c1' }, spec: { minAvailable: 1, selector: { matchLabels: { app: 'c1' } } } },
    NAMESPACE,
  )
  await until(async () => (await fleet.admin.get(PodDisruptionBudget, 'c1', NAMESPACE)).status?.currentHealthy === 1, {
    what: 'the budget',
  })
  await create('budget', 'c4', 2, { priorityClassName: 'high' })
  await unschedulable('c4')
  await create('budget', 'c5', 1, { priorityClassName: 'high' })
  await bound('c5')
  assert.equal(await placed('budget'), ['c1', 'c3', 'c5'])
})

test('preemptionPolicy Never and a priority without a class evict nothing', async () => {
  await fill('polite', { d1: 'low', d2: 'middle', d3: 'middle' })
  await create('polite', 'd4', 3, { priorityClassName: 'patient' })
  await create('polite', 'd5', 3, { priority: 5000 })
  await Promise.all([unschedulable('d4'), unschedulable('d5')])
  // Preemptors are handled in order, so the two above have been passed over when this one is bound.
  await create('polite', 'd6', 1, { priorityClassName: 'middle' })
  await bound('d6')
  assert.equal(await placed('polite'), ['d2', 'd3', 'd6'])
})

test.run()
