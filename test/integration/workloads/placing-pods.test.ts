/** Pods and units are scheduled by the same rules. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { Pod } from '../../../crds/kubernetes/index.ts'
import { Machine } from '../../../crds/machine/machine.ts'
import { Unit } from '../../../crds/unit/unit.ts'
import { forEachConcurrently } from '../../../lib/async/concurrently.ts'
import { isApiError } from '../../../lib/client/api-error.ts'
import { registerSimulatedMachine } from '../../support/fakes/simulated-machine.ts'
import { tolerateSlowHost } from '../../support/processes/slow-host.ts'
import { until } from '../../support/until.ts'
import { NAMESPACE, useWorkloadFleet } from './fleet.ts'

// The server, the scheduler and the test share one process, so bursts exceed the default timeouts on a loaded host.
tolerateSlowHost()

const test = suite('placing pods')

const fleet = useWorkloadFleet(test, {
  machines: { m1: { zone: 'a' }, m2: { zone: 'b' }, m3: { zone: 'b' } },
  runsPods: false,
})

async function createPod(name: string, spec: Partial<Pod['spec']> = {}, annotations = {}): Promise<void> {
  const containers = [{ name: 'web', image: 'web:1' }] as Pod['spec']['containers']
  await fleet.admin.create(
    Pod,
    { metadata: { name, annotations }, spec: { containers, ...spec } as Pod['spec'] },
    NAMESPACE,
  )
}

async function machineOf(name: string): Promise<string> {
  const placed = async () => (await fleet.admin.get(Pod, name, NAMESPACE)).spec.nodeName
  return until(placed, { what: `${name} is placed` })
}

test('a pod is scheduled to a machine that matches its nodeSelector', async () => {
  await createPod('in-a', { nodeSelector: { zone: 'a' } })
  assert.is(await machineOf('in-a'), 'm1')
})

test('pods are spread over the machines', async () => {
  await Promise.all(['one', 'two', 'three'].map((name) => createPod(name)))
  assert.is(new Set(await Promise.all(['one', 'two', 'three'].map(machineOf))).size, 3)
})

test('a unit can be co-located with a pod, and a pod with a unit', async () => {
  const placement = { machineOf: ['pod/default/anchor'] }
  await createPod('anchor', { nodeSelector: { zone: 'a' } })
  await fleet.admin.create(Unit, {
    metadata: { name: 'helper.service' },
    spec: { content: '[Service]\nExecStart=/bin/true\n', placement },
  })
  await until(async () => (await fleet.admin.get(Unit, 'helper.service')).spec.machineName === 'm1', {
    what: 'beside the pod',
  })
  await createPod('follower', {}, { 'flotilla.dev/machine-of': 'helper.service' })
  assert.is(await machineOf('follower'), 'm1')
})

test('an unschedulable pod gets a PodScheduled condition with the reasons', async () => {
  await createPod('nowhere', { nodeSelector: { zone: 'c' } })
  const condition = async () =>
    (await fleet.admin.get(Pod, 'nowhere', NAMESPACE)).status?.conditions?.find(({ type }) => type === 'PodScheduled')
  const reported = await until(condition, { what: 'a condition' })
  assert.is(reported.reason, 'Unschedulable')
  assert.match(reported.message ?? '', /^0 of 3 machines are available: m1: /)
})

/** Adds a machine labeled `zone=NAME`. The label comes last, so pods that select it never find the machine unlimited. */
async function addMachine(name: string, podLimit: number): Promise<void> {
  await registerSimulatedMachine(fleet.admin, name, {})
  const status = { allocatable: { pods: String(podLimit) } }
  await fleet.admin.patch(Machine, name, { type: 'merge', subresource: 'status', body: { status } })
  await fleet.admin.patch(Machine, name, { type: 'merge', body: { metadata: { labels: { zone: name } } } })
}

test('of 300 pods, a machine gets no more than its pod limit, and the rest report why they are pending', async () => {
  await addMachine('m4', 110)
  const names = Array.from({ length: 300 }, (_, at) => `many-${at}`)
  await forEachConcurrently(names, 8, (name) => createPod(name, { nodeSelector: { zone: 'm4' } }))
  const reason = /m4: has reached its pod limit/
  const counts = async () => {
    const { items } = await fleet.admin.list(Pod, NAMESPACE)
    const bound = items.filter(({ spec }) => spec.nodeName === 'm4')
    // No agent runs here to replace the PodScheduled condition of a bound pod.
    const waiting = items.filter(
      ({ spec, status }) => !spec.nodeName && status?.conditions?.some(({ message = '' }) => reason.test(message)),
    )
    if (bound.length < 110 || bound.length + waiting.length < 300)
      throw new Error(`${bound.length} bound and ${waiting.length} waiting`)
    return [bound.length, waiting.length]
  }
  assert.equal(await until(counts, { what: 'every pod is bound or unschedulable', timeoutMs: 30_000 }), [110, 190])
})

test('a binding that times out keeps its capacity reserved, because the server may still store it', async () => {
  const { admin } = fleet
  const { post } = admin
  let storeLate: (() => Promise<unknown>) | undefined
  // The scheduler shares this client. Its first binding of `slow` times out while `early`, which sorts first, waits.
  admin.post = (async (...[kind, name, options]: Parameters<typeof post>) => {
    if (name !== 'slow' || storeLate) return post(kind, name, options)
    storeLate = () => post(kind, name, { ...NAMESPACE, subresource: 'binding', body: options.body })
    await createPod('early', { nodeSelector: { zone: 'm5' } })
    await until(async () => (await admin.get(Pod, 'early', NAMESPACE)).status?.conditions?.length, { what: 'it waits' })
    throw new Error('the request timed out')
  }) as typeof post
  try {
    await addMachine('m5', 1)
    await createPod('slow', { nodeSelector: { zone: 'm5' } })
    const bound = async () => (await admin.list(Pod, { ...NAMESPACE, fieldSelector: 'spec.nodeName=m5' })).items
    await until(async () => (await bound()).length, { what: 'a pod is bound' })
    await storeLate?.().catch((error: unknown) => assert.ok(isApiError(error, 409), String(error)))
    assert.equal(
      (await bound()).map(({ metadata }) => metadata.name),
      ['slow'],
    )
  } finally {
    admin.post = post
  }
})

test('a pod that changes while its binding is in flight does not overcommit the machine', async () => {
  const { admin } = fleet
  const { post } = admin
  const bound = async () => (await admin.list(Pod, { ...NAMESPACE, fieldSelector: 'spec.nodeName=m6' })).items
  let staleBinding: Promise<unknown> | undefined
  // The change makes the scheduler decide again, and `ahead` sorts first.
  async function bindLate(...args: Parameters<typeof post>) {
    await createPod('ahead', { nodeSelector: { zone: 'm6' } })
    await until(async () => (await admin.get(Pod, 'ahead', NAMESPACE)).status?.conditions?.length, { what: 'it waits' })
    await admin.patch(Pod, 'changed', { ...NAMESPACE, type: 'merge', body: { metadata: { labels: { a: 'b' } } } })
    await until(async () => (await bound()).length, { what: 'the capacity to be given to the other pod' })
    return post(...args)
  }
  admin.post = ((...args: Parameters<typeof post>) => {
    if (args[1] !== 'changed' || staleBinding !== undefined) return post(...args)
    staleBinding = bindLate(...args)
    return staleBinding
  }) as typeof post
  try {
    await addMachine('m6', 1)
    await createPod('changed', { nodeSelector: { zone: 'm6' } })
    await until(() => staleBinding !== undefined, { what: 'the binding' })
    assert.ok(isApiError(await staleBinding?.catch((error: unknown) => error), 409))
    assert.is((await bound()).length, 1)
  } finally {
    admin.post = post
  }
})

test('a pod can be bound only once', async () => {
  await createPod('bound', { nodeName: 'm1' })
  const body = { target: { kind: 'Node', name: 'm2' } }
  const again = await fleet.admin
    .post(Pod, 'bound', { ...NAMESPACE, subresource: 'binding', body })
    .catch((error) => error)
  assert.ok(isApiError(again, 409), String(again))
})

test.run()
