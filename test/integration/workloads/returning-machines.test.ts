/** A replica on a lost machine is deleted only when its replacement is available, unless it must not run twice. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { MACHINE_LEASES } from '../../../crds/group.ts'
import { Deployment, Lease, Namespace, Pod } from '../../../crds/kubernetes/index.ts'
import { ResourceQuota } from '../../../crds/kubernetes/quota.ts'
import { isActive, isOnLostMachine, isPodAvailable, isUnschedulable } from '../../../lib/domain/workloads/pod-state.ts'
import { flotilla } from '../../support/processes/product.ts'
import { until } from '../../support/until.ts'
import { NAMESPACE, useWorkloadFleet } from './fleet.ts'

const test = suite('pods of machines that may return')
const WAIT = { timeoutMs: 30_000 }
const fleet = useWorkloadFleet(test, { machines: { m1: { rack: 'a', site: 'x' }, m2: { rack: 'b', site: 'x' } } })

const container = { name: 'web', image: 'web:1' }
const PREFERS_M1 = {
  nodeAffinity: {
    preferredDuringSchedulingIgnoredDuringExecution: [
      { weight: 100, preference: { matchExpressions: [{ key: 'rack', operator: 'In', values: ['a'] }] } },
    ],
  },
}
const ONE_PER_SITE = {
  requiredDuringSchedulingIgnoredDuringExecution: [
    { topologyKey: 'site', labelSelector: { matchLabels: { app: 'alone' } } },
  ],
}
const MAY_OVERLAP = {
  slow: {},
  lost: {},
  pinned: { pod: { nodeSelector: { rack: 'a' } } },
  alone: { pod: { affinity: { ...PREFERS_M1, podAntiAffinity: ONE_PER_SITE } } },
}
const MUST_NOT_OVERLAP = {
  recreate: { strategy: { type: 'Recreate' } },
  'stop-first': { strategy: { rollingUpdate: { maxSurge: 0, maxUnavailable: 1 } } },
  writer: {
    pod: {
      containers: [{ ...container, volumeMounts: [{ name: 'data', mountPath: '/data' }] }],
      volumes: [{ name: 'data', hostPath: { path: '/mnt/shared' } }],
    },
  },
}
const WORKLOADS: Record<string, { pod?: object; strategy?: object }> = {
  ...MAY_OVERLAP,
  ...MUST_NOT_OVERLAP,
  limited: {},
}

async function podsOf(app: string): Promise<readonly Pod[]> {
  return (await fleet.admin.list(Pod, { labelSelector: `app=${app}` })).items
}

function untilPod(app: string, machine: string | undefined, matches: (pod: Pod) => unknown): Promise<Pod> {
  const find = async () => (await podsOf(app)).find((pod) => pod.spec.nodeName === machine && matches(pod))
  return until(find, { what: `${app} on ${machine}: ${matches}`, ...WAIT })
}

/** Reports the pod as ready again, as its agent does when it returns. */
async function recover({ metadata, status }: Pod): Promise<void> {
  const others = status?.conditions?.filter(({ type }) => type !== 'Ready') ?? []
  const body = { status: { phase: 'Running', conditions: [...others, { type: 'Ready', status: 'True' }] } }
  await fleet.admin.patch(Pod, metadata.name, { ...NAMESPACE, type: 'merge', subresource: 'status', body })
}

const isDeleted = ({ metadata }: Pod): boolean => metadata.deletionTimestamp !== undefined

test('every pod is replaced as soon as its machine is lost', async () => {
  await fleet.admin.create(Namespace, { metadata: { name: 'limited' } })
  const quota = { metadata: { name: 'pods' }, spec: { hard: { pods: '1' } } }
  await fleet.admin.create(ResourceQuota, quota, { namespace: 'limited' })
  for (const [app, { pod, strategy }] of Object.entries(WORKLOADS)) {
    const podSpec = { containers: [container], affinity: PREFERS_M1, terminationGracePeriodSeconds: 1, ...pod }
    const template = { metadata: { labels: { app } }, spec: podSpec }
    const spec = { selector: { matchLabels: { app } }, strategy, template } as unknown as Deployment['spec']
    const namespace = app === 'limited' ? 'limited' : 'default'
    await fleet.admin.create(Deployment, { metadata: { name: app }, spec }, { namespace })
    await untilPod(app, 'm1', isPodAvailable)
  }
  fleet.simulatedPods.hold(() => true)
  await fleet.lose('m1')
  for (const app of Object.keys(WORKLOADS))
    await (app === 'pinned' ? untilPod(app, undefined, isUnschedulable) : untilPod(app, 'm2', isActive))
})

test('only the pods that must not run twice, or that use up a quota, are deleted at once', async () => {
  for (const app of [...Object.keys(MUST_NOT_OVERLAP), 'limited']) await untilPod(app, 'm1', isDeleted)
  for (const app of Object.keys(MAY_OVERLAP)) assert.not(isDeleted(await untilPod(app, 'm1', isOnLostMachine)), app)
  const counts = async () => {
    const { status } = await fleet.admin.get(Deployment, 'lost', NAMESPACE)
    return status?.replicas === 1 && !status.readyReplicas
  }
  await until(counts, { what: 'the Deployment counts only the replacement', ...WAIT })
})

test('a restart does not wait for a second replacement of a displaced pod', async () => {
  const { metadata } = await untilPod('alone', 'm1', isOnLostMachine)
  const { stderr } = await flotilla(['restart', `pod/${metadata.name}`, '--timeout', '1s'], fleet)
  assert.match(stderr, 'has already stopped')
})

test('the pod of a machine that stays lost is deleted when its replacement is available', async () => {
  fleet.simulatedPods.hold(({ metadata }) => metadata.labels?.app !== 'lost')
  await untilPod('lost', 'm1', isDeleted)
})

test('a pod that returns serves until its replacement is available', async () => {
  const body = { spec: { leaseDurationSeconds: 120 } }
  await fleet.admin.patch(Lease, 'm1', { namespace: MACHINE_LEASES, type: 'merge', body })
  await recover(await untilPod('slow', 'm1', isOnLostMachine))
  const isServing = async () => (await fleet.admin.get(Deployment, 'slow', NAMESPACE)).status?.readyReplicas === 1
  await until(isServing, { what: 'the old pod counts as ready', ...WAIT })
  assert.is((await podsOf('slow')).filter(isActive).length, 2)
  fleet.simulatedPods.hold(({ metadata }) => metadata.labels?.app !== 'slow')
  await untilPod('slow', 'm1', isDeleted)
  await untilPod('slow', 'm2', isPodAvailable)
})

test('a pod that returns stays if its replacement has no machine', async () => {
  await recover(await untilPod('pinned', 'm1', isOnLostMachine))
  const isAlone = async () => (await podsOf('pinned')).filter(isActive).length === 1
  await until(isAlone, { what: 'the replacement is withdrawn', ...WAIT })
  await untilPod('pinned', 'm1', isPodAvailable)
})

test.run()
