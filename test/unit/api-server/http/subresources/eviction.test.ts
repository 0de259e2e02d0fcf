import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { reserveDisruption } from '../../../../../api-server/http/subresources/eviction.ts'
import { objectOf } from '../../../../../api-server/registry/entry.ts'
import { StatusError } from '../../../../../api-server/registry/errors.ts'
import type { Registry } from '../../../../../api-server/registry/registry.ts'
import { Pod, PodDisruptionBudget } from '../../../../../crds/index.ts'
import type { ApiObject, Kind } from '../../../../../crds/kind/kind.ts'
import { Unit } from '../../../../../crds/unit/unit.ts'
import { withRegistry } from '../../registry/with-registry.ts'

const POD = Pod as unknown as Kind
const BUDGET = PodDisruptionBudget as unknown as Kind
const UNIT = Unit as unknown as Kind
const at = (kind: Kind, name: string) => ({ kind, namespace: 'default', name })

interface PodFacts {
  readonly ready?: boolean
  readonly phase?: string
  readonly nodeName?: string
}

async function createPod(
  registry: Registry,
  name: string,
  { ready = true, phase = 'Running', nodeName = 'm1' }: PodFacts = {},
) {
  const metadata = { name, namespace: 'default', labels: { app: 'web' } }
  const spec = { containers: [{ name: 'a', image: 'b' }], nodeName }
  await registry.create(POD, 'default', { apiVersion: 'v1', kind: 'Pod', metadata, spec } as ApiObject)
  const status = { phase, conditions: [{ type: 'Ready', status: ready ? 'True' : 'False' }] }
  await registry.update(at(POD, name), (pod) => ({ ...pod, status }), 'status')
}

async function createBudget(registry: Registry, spec: object, name = 'keep'): Promise<void> {
  const selector = { matchLabels: { app: 'web' } }
  const metadata = { name, namespace: 'default' }
  const budget = { apiVersion: 'policy/v1', kind: 'PodDisruptionBudget', metadata, spec: { selector, ...spec } }
  await registry.create(BUDGET, 'default', budget as ApiObject)
}

/** Returns the status code: 201 if the eviction is allowed. */
async function evict(registry: Registry, name: string): Promise<number | undefined> {
  const claim = reserveDisruption(registry, objectOf(registry.get(at(POD, name))), false)
  return claim.then(
    () => 201,
    (error: unknown) => (error instanceof StatusError ? error.status.code : undefined),
  )
}

const statusOf = (registry: Registry) => objectOf(registry.get(at(BUDGET, 'keep'))).status as Record<string, unknown>

const test = suite('evictions')

test('a pod without a budget can be evicted', () =>
  withRegistry(async ({ registry }) => {
    await createPod(registry, 'a')
    assert.is(await evict(registry, 'a'), 201)
  }))

test('of two concurrent evictions, only the one that the budget allows succeeds', () =>
  withRegistry(async ({ registry }) => {
    for (const name of ['a', 'b']) await createPod(registry, name)
    await createBudget(registry, { minAvailable: 1 })
    const codes = await Promise.all([evict(registry, 'a'), evict(registry, 'b')])
    assert.equal(codes.sort(), [201, 429])
    assert.is(statusOf(registry).disruptionsAllowed, 0)
    assert.is(Object.keys(statusOf(registry).disruptedPods as object).length, 1)
  }))

test('an empty selector matches all pods, and a missing one matches none', () =>
  withRegistry(async ({ registry }) => {
    await createPod(registry, 'a')
    await createBudget(registry, { minAvailable: 1, selector: {} })
    assert.is(await evict(registry, 'a'), 429)
    await registry.delete(at(BUDGET, 'keep'))
    await createBudget(registry, { minAvailable: 1, selector: undefined })
    assert.is(await evict(registry, 'a'), 201)
  }))

test('a budget without minAvailable or maxUnavailable allows no eviction', () =>
  withRegistry(async ({ registry }) => {
    await createPod(registry, 'a')
    await createBudget(registry, {})
    assert.is(await evict(registry, 'a'), 429)
  }))

test('percentages round in favor of the pods', () =>
  withRegistry(async ({ registry }) => {
    for (const name of ['a', 'b', 'c']) await createPod(registry, name)
    await createBudget(registry, { minAvailable: '50%' })
    assert.is(await evict(registry, 'a'), 201)
    assert.is(await evict(registry, 'b'), 429)
    assert.is(statusOf(registry).desiredHealthy, 2)
  }))

test('maxUnavailable counts all unavailable pods, regardless of the cause', () =>
  withRegistry(async ({ registry }) => {
    for (const name of ['a', 'b', 'c']) await createPod(registry, name)
    await createBudget(registry, { maxUnavailable: 1 })
    await registry.delete(at(POD, 'a'))
    assert.is(await evict(registry, 'b'), 429)
  }))

test('a budget in the units namespace counts both units and pods', () =>
  withRegistry(async ({ registry }) => {
    const metadata = { name: 'web.service', labels: { app: 'web' } }
    const spec = { content: '[Service]\nExecStart=/bin/true\n', machineName: 'm1' }
    await registry.create(UNIT, undefined, { apiVersion: UNIT.apiVersion, kind: 'Unit', metadata, spec })
    await createPod(registry, 'a')
    await createBudget(registry, { minAvailable: 1 })
    assert.is(await evict(registry, 'a'), 429, 'the unit does not run yet')
    const active = {
      type: 'Active',
      status: 'True',
      reason: 'Running',
      message: '',
      lastTransitionTime: '2026-01-01T00:00:00Z',
    }
    const status = { machineName: 'm1', conditions: [{ ...active, observedGeneration: 1 }] }
    await registry.update(
      { kind: UNIT, namespace: undefined, name: 'web.service' },
      (unit) => ({ ...unit, status }),
      'status',
    )
    assert.is(await evict(registry, 'a'), 201)
    assert.is(statusOf(registry).expectedPods, 2)
  }))

test('evicting a finished or pending pod does not use the budget', () =>
  withRegistry(async ({ registry }) => {
    await createPod(registry, 'done', { phase: 'Succeeded', ready: false })
    await createPod(registry, 'waiting', { phase: 'Pending', ready: false })
    await createBudget(registry, { minAvailable: 5 })
    assert.equal([await evict(registry, 'done'), await evict(registry, 'waiting')], [201, 201])
  }))

test('an unready pod can be evicted if enough others are healthy or the policy allows it', () =>
  withRegistry(async ({ registry }) => {
    await createPod(registry, 'sick', { ready: false })
    await createBudget(registry, { minAvailable: 1 })
    assert.is(await evict(registry, 'sick'), 429)
    await createPod(registry, 'well')
    assert.is(await evict(registry, 'sick'), 201)
    await registry.delete(at(BUDGET, 'keep'))
    await registry.delete(at(POD, 'well'), { graceSeconds: 0 })
    await createBudget(registry, { minAvailable: 1, unhealthyPodEvictionPolicy: 'AlwaysAllow' })
    assert.is(await evict(registry, 'sick'), 201)
  }))

test('a pod with two budgets cannot be evicted, as in Kubernetes', () =>
  withRegistry(async ({ registry }) => {
    await createPod(registry, 'a')
    await createBudget(registry, { minAvailable: 0 })
    await createBudget(registry, { minAvailable: 0 }, 'other')
    assert.is(await evict(registry, 'a'), 500)
  }))

test('a bound pod is deleted gracefully, and a repeated delete can shorten its grace period', () =>
  withRegistry(async ({ registry }) => {
    await createPod(registry, 'a')
    const marked = async (graceSeconds?: number) => {
      const { isRemoved, bytes } = await registry.delete(at(POD, 'a'), { graceSeconds })
      const { deletionGracePeriodSeconds, deletionTimestamp } = (JSON.parse(bytes.toString()) as ApiObject).metadata
      return { gone: isRemoved, seconds: deletionGracePeriodSeconds, atMs: Date.parse(String(deletionTimestamp)) }
    }
    const beforeMs = Date.now()
    const first = await marked()
    assert.equal([first.gone, first.seconds], [undefined, 30])
    assert.ok(first.atMs > beforeMs + 29_000)
    const shorter = await marked(5)
    assert.equal([shorter.seconds, first.atMs - shorter.atMs], [5, 25_000])
    assert.is((await marked(60)).seconds, 5)
    await marked(3)
    assert.is((await marked()).seconds, 3, 'asked without a time, nothing changes')
    await registry.update(at(POD, 'a'), (pod) => ({ ...pod, status: { phase: 'Running' } }), 'status')
    assert.ok(registry.find(at(POD, 'a')), 'a report does not end it')
    assert.ok((await marked(0)).gone)
  }))

test.run()
