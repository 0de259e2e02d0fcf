// deadline: 90 s
/** StatefulSets with the real kubectl: ordering, rollout, rollback and unique pod names. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { PersistentVolumeClaim, Pod, StatefulSet } from '../../../crds/kubernetes/index.ts'
import { Machine } from '../../../crds/machine/machine.ts'
import { kubectls } from '../../support/clients/kubectl.ts'
import { until } from '../../support/until.ts'
import { NAMESPACE, useWorkloadFleet } from './fleet.ts'

const test = suite('stateful sets')

const fleet = useWorkloadFleet(test, { machines: { m1: {}, m2: {} } })

async function kubectl(...args: readonly string[]): Promise<string> {
  const newest = (await kubectls()).at(-1)
  const result = await newest?.run(args, { kubeconfig: fleet.kubeconfig })
  assert.is(result?.code, 0, result?.stderr)
  return result?.stdout ?? ''
}

const template = { metadata: { labels: { app: 'db' } }, spec: { containers: [{ name: 'main', image: 'one' }] } }
const selector = { matchLabels: { app: 'db' } }

async function members(): Promise<Pod[]> {
  return [...(await fleet.admin.list(Pod, { ...NAMESPACE, labelSelector: 'app=db' })).items]
}

/** Name and image of the pods that are not terminating. */
async function running(): Promise<string> {
  const own = (await members()).filter(({ metadata }) => !metadata.deletionTimestamp)
  return own
    .map(({ metadata, spec }) => `${metadata.name} ${spec.containers[0]?.image}`)
    .toSorted()
    .join()
}

test('pods are created in order, each with its own claims', async () => {
  fleet.simulatedPods.hold(({ metadata }) => metadata.name === 'db-1')
  const spec = {
    replicas: 3,
    serviceName: 'dbs',
    selector,
    template,
    persistentVolumeClaimRetentionPolicy: { whenScaled: 'Delete' },
    volumeClaimTemplates: [
      {
        metadata: { name: 'data' },
        spec: { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '1Gi' } } },
      },
    ],
  }
  await fleet.admin.create(
    StatefulSet,
    { metadata: { name: 'db' }, spec: spec as unknown as StatefulSet['spec'] },
    NAMESPACE,
  )
  await until(async () => (await running()) === 'db-0 one,db-1 one', { what: 'the second is made' })
  await until(async () => (await fleet.admin.get(StatefulSet, 'db', NAMESPACE)).status?.readyReplicas === 1, {
    what: 'the third waits for it',
  })
  assert.is((await members()).length, 2)
  fleet.simulatedPods.hold(() => false)
  await kubectl('rollout', 'status', 'sts/db', '--timeout=20s')
  assert.is(await running(), 'db-0 one,db-1 one,db-2 one')
  assert.match(await kubectl('get', 'sts'), /db +3\/3/)
})

test('a rolling update respects the partition, completes when it is lowered, and can be rolled back', async () => {
  await kubectl('patch', 'sts/db', '-p', '{"spec":{"updateStrategy":{"rollingUpdate":{"partition":2}}}}')
  await kubectl('set', 'image', 'sts/db', 'main=two')
  await kubectl('rollout', 'status', 'sts/db', '--timeout=20s')
  assert.is(await running(), 'db-0 one,db-1 one,db-2 two')
  // kubectl may miss the deletion, because the pod is recreated within milliseconds.
  await kubectl('delete', 'pod', 'db-0', '--wait=false')
  await until(async () => (await running()) === 'db-0 one,db-1 one,db-2 two', { what: 'the first as it was' })
  await kubectl('patch', 'sts/db', '-p', '{"spec":{"updateStrategy":{"rollingUpdate":{"partition":0}}}}')
  await kubectl('rollout', 'status', 'sts/db', '--timeout=20s')
  assert.is(await running(), 'db-0 two,db-1 two,db-2 two')
  await kubectl('rollout', 'undo', 'sts/db')
  await kubectl('rollout', 'status', 'sts/db', '--timeout=20s')
  assert.is(await running(), 'db-0 one,db-1 one,db-2 one')
  assert.equal((await kubectl('rollout', 'history', 'sts/db')).match(/^\d+/gm), ['2', '3'])
})

test('scaling down removes the last pod, and its claim if the retention policy requires it', async () => {
  await kubectl('scale', 'sts/db', '--replicas=2')
  await until(async () => (await running()) === 'db-0 one,db-1 one', { what: 'the last is gone' })
  const claims = async () =>
    (await fleet.admin.list(PersistentVolumeClaim, NAMESPACE)).items.map((each) => each.metadata.name)
  await until(async () => (await claims()).join() === 'data-db-0,data-db-1', { what: 'its claim too' })
})

test('a pod on a lost machine is not replaced before the Machine is deleted, nor without its data', async () => {
  const find = async (name: string) => (await members()).find(({ metadata }) => metadata.name === name)
  const before = await find('db-1')
  const lost = before?.spec.nodeName ?? ''
  const other = lost === 'm1' ? 'm2' : 'm1'
  await fleet.lose(lost)
  const left = await until(
    async () => {
      const pod = await find('db-1')
      return pod?.status?.reason === 'NodeLost' ? pod : undefined
    },
    { what: 'nothing is known of it', timeoutMs: 30_000 },
  )
  assert.is(left.metadata.uid, before?.metadata.uid)
  assert.not(left.metadata.deletionTimestamp)
  await fleet.admin.delete(Machine, lost)
  const why = async () => (await find('db-1'))?.status?.conditions?.find(({ type }) => type === 'PodScheduled')?.message
  await until(
    async () => (await why())?.includes('the volume of PersistentVolumeClaim default/data-db-1 is on another'),
    {
      what: 'its volume is missed',
      timeoutMs: 30_000,
    },
  )
  // kubectl may miss the deletion, because the claim is recreated within milliseconds.
  await kubectl('delete', 'pvc', 'data-db-1', '--wait=false')
  await until(async () => (await find('db-1'))?.spec.nodeName === other, {
    what: 'it runs elsewhere',
    timeoutMs: 30_000,
  })
})

test.run()
