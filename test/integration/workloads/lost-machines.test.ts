/** Controllers replace the pods of a lost machine on other machines. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { MANAGED_BY, MANAGED_BY_LABEL } from '../../../crds/kubernetes/compose-labels.ts'
import { Deployment, Job, Pod, ReplicaSet } from '../../../crds/kubernetes/index.ts'
import { Machine } from '../../../crds/machine/machine.ts'
import { isOnLostMachine } from '../../../lib/domain/workloads/pod-state.ts'
import { registerSimulatedMachine } from '../../support/fakes/simulated-machine.ts'
import { until } from '../../support/until.ts'
import { NAMESPACE, useWorkloadFleet } from './fleet.ts'

const test = suite('pods of lost machines')

const fleet = useWorkloadFleet(test, { machines: { m1: {}, m2: {} } })

const containers = [{ name: 'web', image: 'web:1' }] as Pod['spec']['containers']

async function podsOf(app: string): Promise<Pod[]> {
  return [...(await fleet.admin.list(Pod, { ...NAMESPACE, labelSelector: `app=${app}` })).items]
}

const runningOn = async (app: string): Promise<string> =>
  (await podsOf(app))
    .filter(({ metadata, status }) => !metadata.deletionTimestamp && status?.phase === 'Running')
    .map(({ spec }) => spec.nodeName)
    .toSorted()
    .join(' ')

test('pods are replaced elsewhere, and removed when their machine returns', async () => {
  const template = { metadata: { labels: { app: 'web' } }, spec: { containers } }
  const spec = { replicas: 2, selector: { matchLabels: { app: 'web' } }, template } as ReplicaSet['spec']
  await fleet.admin.create(ReplicaSet, { metadata: { name: 'web' }, spec }, NAMESPACE)
  await fleet.admin.create(
    Pod,
    { metadata: { name: 'bare' }, spec: { containers, nodeName: 'm1' } as Pod['spec'] },
    NAMESPACE,
  )
  await until(async () => (await runningOn('web')) === 'm1 m2', { what: 'one pod on each machine' })
  await until(async () => (await fleet.admin.get(Pod, 'bare', NAMESPACE)).status?.phase === 'Running', {
    what: 'bare runs',
  })
  await fleet.lose('m1')
  await until(async () => (await runningOn('web')) === 'm2 m2', { what: 'both on the other', timeoutMs: 30_000 })
  const left = (await podsOf('web')).filter(({ spec }) => spec.nodeName === 'm1')
  assert.is(left.length, 1, 'its object stays')
  const bare = await until(
    async () => {
      const pod = await fleet.admin.get(Pod, 'bare', NAMESPACE)
      return pod.status?.reason === 'NodeLost' ? pod : undefined
    },
    { what: 'the pod without an owner to be marked as lost' },
  )
  assert.not(bare.metadata.deletionTimestamp)
  assert.is(bare.status?.conditions?.find(({ type }) => type === 'Ready')?.status, 'False')
  fleet.simulatedPods.silence()
  await until(async () => (await podsOf('web')).length === 2, { what: 'the replaced pod is gone' })
})

test('pods are removed when their Machine is deleted', async () => {
  await registerSimulatedMachine(fleet.admin, 'm3', {}, 4_000)
  const spec = { containers, nodeName: 'm3' } as Pod['spec']
  await fleet.admin.create(Pod, { metadata: { name: 'orphan' }, spec }, NAMESPACE)
  await fleet.admin.delete(Machine, 'm3')
  const names = async () => (await fleet.admin.list(Pod, NAMESPACE)).items.map(({ metadata }) => metadata.name)
  await until(async () => !(await names()).includes('orphan'), { what: 'the pod is gone', timeoutMs: 30_000 })
})

test.run()

const terminating = suite('pods that are terminating when their machine is lost')
const composeFleet = useWorkloadFleet(terminating, { machines: { m1: {}, m2: {} } })

function serviceTemplate(app: string, spec: object): object {
  const labels = { app, [MANAGED_BY_LABEL]: MANAGED_BY }
  return { metadata: { labels }, spec: { containers, nodeName: 'm1', ...spec } }
}

terminating('a Compose service waits for them only if they write data', async () => {
  const { admin, simulatedPods } = composeFleet
  const listPods = async () => (await admin.list(Pod, NAMESPACE)).items
  const listJobs = async () => (await admin.list(Job, NAMESPACE)).items.map(({ metadata }) => metadata.name)
  const writer = {
    containers: [{ ...containers[0], volumeMounts: [{ name: 'data', mountPath: '/data' }] }],
    volumes: [{ name: 'data', hostPath: { path: '/srv/data' } }],
  }
  const jobs = { task: {}, writer }
  for (const [name, podSpec] of Object.entries(jobs)) {
    const spec = { template: serviceTemplate(name, { ...podSpec, restartPolicy: 'Never' }) } as Job['spec']
    await admin.create(Job, { metadata: { name }, spec }, NAMESPACE)
  }
  const spec = {
    selector: { matchLabels: { app: 'web' } },
    strategy: { type: 'Recreate' },
    template: serviceTemplate('web', {}),
  }
  await admin.create(Deployment, { metadata: { name: 'web' }, spec: spec as Deployment['spec'] }, NAMESPACE)
  const untilPods = (count: number, what: string, matches: (pod: Pod) => unknown) =>
    until(async () => (await listPods()).filter(matches).length === count, { what, timeoutMs: 30_000 })
  await untilPods(3, 'all run', ({ status }) => status?.phase === 'Running')

  simulatedPods.silence('m1')
  const body = { spec: { template: { spec: { nodeName: 'm2' } } } }
  await admin.patch(Deployment, 'web', { ...NAMESPACE, type: 'merge', body })
  for (const name of Object.keys(jobs))
    await admin.metadata.delete({ ...Job, verbs: [] }, name, { ...NAMESPACE, propagationPolicy: 'Foreground' })
  await untilPods(3, 'all are terminating', ({ metadata }) => metadata.deletionTimestamp)

  await composeFleet.lose('m1')
  await untilPods(3, 'all are marked as lost', isOnLostMachine)
  await untilPods(1, 'web is replaced', (pod) => pod.spec.nodeName === 'm2')
  await until(async () => !(await listJobs()).includes('task'), { what: 'the Job without data is gone' })
  assert.equal(await listJobs(), ['writer'])

  simulatedPods.silence()
  await until(async () => (await listJobs()).length === 0, { what: 'the writer is gone once its machine returns' })
})

terminating.run()
