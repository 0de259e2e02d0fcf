/** `kubectl rollout` for Deployments, with the real API server and machines that start every pod immediately. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { MANAGED_BY, MANAGED_BY_LABEL } from '../../../crds/kubernetes/compose-labels.ts'
import { Deployment, Pod, ReplicaSet, ReplicationController } from '../../../crds/kubernetes/index.ts'
import { UNMOUNTED_IMAGE_VOLUME } from '../../../lib/domain/workloads/container-files.ts'
import { until } from '../../support/until.ts'
import { NAMESPACE, useWorkloadFleet } from './fleet.ts'

const test = suite('deployments')

const fleet = useWorkloadFleet(test)

type Spec = Partial<Deployment['spec']>

const template = (app: string, image: string) => ({
  metadata: { labels: { app } },
  spec: { containers: [{ name: 'web', image }] },
})

async function createDeployment(name: string, spec: Spec = {}): Promise<void> {
  const selector = { matchLabels: { app: name } }
  const whole = { replicas: 4, selector, template: template(name, 'web:1'), ...spec } as Deployment['spec']
  await fleet.admin.create(Deployment, { metadata: { name }, spec: whole }, NAMESPACE)
}

const change = (name: string, spec: object) =>
  fleet.admin.patch(Deployment, name, { ...NAMESPACE, type: 'merge', body: { spec } })

/** As `kubectl rollout status` sees it. */
function rolledOut(name: string): Promise<Deployment> {
  const check = async () => {
    const deployment = await fleet.admin.get(Deployment, name, NAMESPACE)
    const { spec, status = {}, metadata } = deployment
    const { observedGeneration = 0, updatedReplicas = 0, replicas = 0, availableReplicas = 0 } = status
    const isDone =
      updatedReplicas >= (spec.replicas ?? 1) && replicas <= updatedReplicas && availableReplicas >= updatedReplicas
    return observedGeneration >= (metadata.generation ?? 0) && isDone ? deployment : undefined
  }
  return until(check, { what: `${name} rolled out`, timeoutMs: 20_000 }) as Promise<Deployment>
}

async function imagesOf(name: string): Promise<string[]> {
  const { items } = await fleet.admin.list(Pod, { ...NAMESPACE, labelSelector: `app=${name}` })
  return items.filter(({ metadata }) => !metadata.deletionTimestamp).map(({ spec }) => spec.containers[0]?.image ?? '')
}

async function setsOf(name: string): Promise<ReplicaSet[]> {
  const { items } = await fleet.admin.list(ReplicaSet, { ...NAMESPACE, labelSelector: `app=${name}` })
  return [...items]
}

test('a Deployment creates its pods and replaces lost ones', async () => {
  await createDeployment('web')
  const { status } = await rolledOut('web')
  assert.equal(
    status?.conditions?.map(({ type, status }) => `${type} ${status}`),
    ['Available True', 'Progressing True'],
  )
  const [lost] = (await fleet.admin.list(Pod, { ...NAMESPACE, labelSelector: 'app=web' })).items
  await fleet.admin.delete(Pod, lost?.metadata.name ?? '', { ...NAMESPACE, graceSeconds: 0 })
  await until(async () => (await imagesOf('web')).length === 4, { what: 'four again' })
})

test('a rolling update respects maxUnavailable and maxSurge', async () => {
  await createDeployment('rolls', {
    strategy: { type: 'RollingUpdate', rollingUpdate: { maxSurge: 1, maxUnavailable: 0 } },
  })
  await rolledOut('rolls')
  const counts: number[] = []
  await change('rolls', { template: template('rolls', 'web:2') })
  const rolling = rolledOut('rolls')
  let isOver = false
  void rolling.finally(() => {
    isOver = true
  })
  while (!isOver) counts.push((await imagesOf('rolls')).length)
  assert.equal(await imagesOf('rolls'), Array(4).fill('web:2'))
  assert.ok(Math.min(...counts) >= 4 && Math.max(...counts) <= 5, counts.join(' '))
})

test('a stalled rollout keeps the old pods, and a rollback is a new revision', async () => {
  await createDeployment('stuck')
  await rolledOut('stuck')
  fleet.simulatedPods.hold(({ spec }) => spec.containers[0]?.image === 'web:broken')
  await change('stuck', { template: template('stuck', 'web:broken') })
  const old = async () => (await imagesOf('stuck')).filter((image) => image === 'web:1').length
  await until(async () => (await imagesOf('stuck')).includes('web:broken'), { what: 'new pods' })
  assert.ok((await old()) >= 3)
  await change('stuck', { template: template('stuck', 'web:1') })
  const back = await rolledOut('stuck')
  assert.is(back.metadata.annotations?.['deployment.kubernetes.io/revision'], '3')
  const revisions = (await setsOf('stuck')).map(
    ({ metadata }) => metadata.annotations?.['deployment.kubernetes.io/revision'],
  )
  assert.equal(revisions.toSorted(), ['2', '3'])
  fleet.simulatedPods.hold(() => false)
})

test('a paused Deployment scales but does not replace pods', async () => {
  await createDeployment('paused')
  await rolledOut('paused')
  await change('paused', { paused: true, template: template('paused', 'web:2') })
  await change('paused', { replicas: 6 })
  await until(async () => (await imagesOf('paused')).length === 6, { what: 'six pods' })
  assert.equal(new Set(await imagesOf('paused')), new Set(['web:1']))
  await change('paused', { paused: false })
  await rolledOut('paused')
  assert.equal(new Set(await imagesOf('paused')), new Set(['web:2']))
})

test('Recreate never runs old and new pods at the same time', async () => {
  await createDeployment('anew', { strategy: { type: 'Recreate' } })
  await rolledOut('anew')
  await change('anew', { template: template('anew', 'web:2') })
  const seen: string[] = []
  await until(
    async () => {
      const images = new Set(await imagesOf('anew'))
      seen.push([...images].join('+'))
      return images.size === 1 && images.has('web:2')
    },
    { what: 'the new ones' },
  )
  assert.not(
    seen.some((images) => images.includes('+')),
    seen.join(' '),
  )
})

test('the update of a Compose service does not wait for its pod on a lost machine', async () => {
  const metadata = { labels: { app: 'composed', [MANAGED_BY_LABEL]: MANAGED_BY } }
  const first = { ...template('composed', 'web:1'), metadata }
  await createDeployment('composed', { replicas: 1, strategy: { type: 'Recreate' }, template: first } as Spec)
  await rolledOut('composed')
  const { items } = await fleet.admin.list(Pod, { ...NAMESPACE, labelSelector: 'app=composed' })
  const name = items[0]?.metadata.name ?? ''
  const merge = { ...NAMESPACE, type: 'merge' } as const
  // The finalizer keeps the pod terminating, as a lost machine does.
  await fleet.admin.patch(Pod, name, { ...merge, body: { metadata: { finalizers: ['example.com/hold'] } } })
  await change('composed', { template: template('composed', 'web:2') })
  await until(async () => (await imagesOf('composed')).length === 0, { what: 'the old pod is terminating' })

  const conditions = [{ type: 'Ready', status: 'False', reason: 'NodeLost' }]
  await fleet.admin.patch(Pod, name, { ...merge, subresource: 'status', body: { status: { conditions } } })
  await rolledOut('composed')
  assert.equal(await imagesOf('composed'), ['web:2'])
  await fleet.admin.patch(Pod, name, { ...merge, body: { metadata: { finalizers: null } } })
})

test("data in a VOLUME of a Compose service's new container does not stop the old one early", async () => {
  const metadata = { labels: { app: 'surge', [MANAGED_BY_LABEL]: MANAGED_BY } }
  const spec = { replicas: 1, selector: { matchLabels: { app: 'surge' } }, template: template('surge', 'web:1') }
  await fleet.admin.create(Deployment, { metadata: { name: 'surge', ...metadata }, spec } as never, NAMESPACE)
  await rolledOut('surge')
  await change('surge', { minReadySeconds: 500, template: template('surge', 'web:2') })
  const findStarted = async (image: string) => {
    const { items } = await fleet.admin.list(Pod, { ...NAMESPACE, labelSelector: 'app=surge' })
    return items.find((pod) => pod.spec.containers[0]?.image === image && pod.status?.phase === 'Running')
  }
  const reportData = async (image: string): Promise<void> => {
    const pod = await until(() => findStarted(image), { what: `a pod of ${image}` })
    const conditions = [...(pod?.status?.conditions ?? []), { type: UNMOUNTED_IMAGE_VOLUME, status: 'True' }]
    const patch = { ...NAMESPACE, type: 'merge', subresource: 'status', body: { status: { conditions } } } as const
    await fleet.observed(await fleet.admin.patch(Pod, pod?.metadata.name ?? '', patch))
    const { generation } = (await change('surge', { revisionHistoryLimit: Number(image.at(-1)) })).metadata
    const isSynced = async () =>
      (await fleet.admin.get(Deployment, 'surge', NAMESPACE)).status?.observedGeneration === generation
    await until(isSynced, { what: 'a sync of the Deployment' })
  }
  const countDesired = async (): Promise<number> => {
    const { items } = await fleet.admin.list(ReplicaSet, { ...NAMESPACE, labelSelector: 'app=surge' })
    return items.filter((set) => set.spec.replicas === 1).length
  }
  await reportData('web:2')
  assert.is(await countDesired(), 2)
  await reportData('web:1')
  await until(async () => (await countDesired()) === 1, { what: 'the old container to stop' })
})

test('the only pod of a Deployment stops first in the update that mounts a volume for its data', async () => {
  const before = template('mounting', 'web:1')
  const spec = { replicas: 1, selector: { matchLabels: { app: 'mounting' } }, template: before }
  await fleet.admin.create(Deployment, { metadata: { name: 'mounting' }, spec } as never, NAMESPACE)
  await rolledOut('mounting')
  const listPods = async () => (await fleet.admin.list(Pod, { ...NAMESPACE, labelSelector: 'app=mounting' })).items
  const [old] = await listPods()
  const conditions = [...(old?.status?.conditions ?? []), { type: UNMOUNTED_IMAGE_VOLUME, status: 'True' }]
  const patch = { ...NAMESPACE, type: 'merge', subresource: 'status', body: { status: { conditions } } } as const
  await fleet.observed(await fleet.admin.patch(Pod, old?.metadata.name ?? '', patch))

  const mount = (volume: object) => {
    const containers = [{ name: 'web', image: 'web:1', volumeMounts: [{ name: 'data', mountPath: '/data' }] }]
    // A rolling update keeps the old pod for that long.
    return change('mounting', { minReadySeconds: 500, template: { spec: { containers, volumes: [volume] } } })
  }
  await mount({ name: 'data', configMap: { name: 'settings' } })
  await until(async () => (await listPods()).length === 2, { what: 'a second pod, because no data would reach it' })

  await mount({ name: 'data', configMap: null, hostPath: { path: '/srv/data' } })
  const isReplaced = async () => (await listPods()).every(({ metadata }) => metadata.uid !== old?.metadata.uid)
  await until(isReplaced, { what: 'the end of the old pod' })
})

test('a ReplicationController counts all pods with its labels, regardless of their creator', async () => {
  const spec = { containers: [{ name: 'web', image: 'web:1' }] } as Pod['spec']
  const found = await fleet.admin.create(Pod, { metadata: { name: 'found', labels: { app: 'rc' } }, spec }, NAMESPACE)
  await fleet.observed(found)
  await fleet.admin.create(
    ReplicationController,
    { metadata: { name: 'rc' }, spec: { replicas: 2, template: template('rc', 'web:1') } } as never,
    NAMESPACE,
  )
  await until(async () => (await imagesOf('rc')).length === 2, { what: 'one more' })
  const ownerOf = async () => (await fleet.admin.get(Pod, 'found', NAMESPACE)).metadata.ownerReferences?.[0]?.kind
  await until(async () => (await ownerOf()) === 'ReplicationController', { what: 'it has an owner' })
  await fleet.admin.patch(Pod, 'found', {
    ...NAMESPACE,
    type: 'merge',
    body: { metadata: { labels: { app: 'looked-at' } } },
  })
  await until(async () => (await imagesOf('rc')).length === 2, { what: 'another in its place' })
  assert.not((await fleet.admin.get(Pod, 'found', NAMESPACE)).metadata.ownerReferences?.length)
})

test.run()
