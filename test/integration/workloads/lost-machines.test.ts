/** Controllers replace the pods of a lost machine on other machines. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { Pod, ReplicaSet } from '../../../crds/kubernetes/index.ts'
import { Machine } from '../../../crds/machine/machine.ts'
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
