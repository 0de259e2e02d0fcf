/** One disruption budget over pods and units, under concurrent drains and evictions. Machines are simulated. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { ApiObject, Kind } from '../../../crds/kind/kind.ts'
import { Pod, PodDisruptionBudget, ReplicaSet } from '../../../crds/kubernetes/index.ts'
import { Machine } from '../../../crds/machine/machine.ts'
import { Unit } from '../../../crds/unit/unit.ts'
import { isApiError } from '../../../lib/client/api-error.ts'
import { isUnitAvailable } from '../../../lib/domain/workloads/unit-state.ts'
import { until } from '../../support/until.ts'
import { NAMESPACE, useWorkloadFleet } from './fleet.ts'

const test = suite('budgets over pods and units')
const labels = { app: 'web' }
const COUNT = 3

const stop = new AbortController()
let units: Promise<void>

// Registered first, so that it runs before the control plane stops.
test.after(async () => {
  stop.abort()
  await units
})
const fleet = useWorkloadFleet(test, { machines: { m1: {}, m2: {}, m3: {} } })
test.before(() => {
  units = playUnits()
})

/** Each unit runs where it is bound, a moment later. */
async function playUnits(): Promise<void> {
  while (!stop.signal.aborted) {
    for (const { metadata, spec, status } of (await fleet.admin.list(Unit)).items) {
      const { name, generation = 0 } = metadata
      const machineName = spec.machineName || null
      if ((status?.machineName ?? null) === machineName && status?.observedGeneration === generation) continue
      const condition = {
        type: 'Active',
        status: machineName ? 'True' : 'False',
        reason: machineName ? 'Running' : 'Stopped',
      }
      const conditions = [
        { ...condition, message: '', lastTransitionTime: new Date().toISOString(), observedGeneration: generation },
      ]
      const body = {
        metadata: { resourceVersion: metadata.resourceVersion },
        status: { machineName, observedGeneration: generation, conditions },
      }
      await fleet.admin.patch(Unit, name, { type: 'merge', subresource: 'status', body }).catch(unlessMoved)
    }
    await new Promise((resolve) => setTimeout(resolve, 25))
  }
}

function unlessMoved(error: unknown): void {
  if (!isApiError(error, 404, 409, 429)) throw error
}

interface Seen {
  readonly kind: Kind
  readonly isGone: boolean
  readonly object: ApiObject
}

function isHealthy({ kind, isGone, object }: Seen): boolean {
  if (isGone || object.metadata.deletionTimestamp) return false
  if (kind === (Unit as unknown)) return isUnitAvailable(object as unknown as Unit)
  return (
    (object as unknown as Pod).status?.conditions?.some(({ type, status }) => type === 'Ready' && status === 'True') ??
    false
  )
}

/** The lowest number of simultaneously healthy workloads, in the server's write order. */
function fewestHealthy(seen: readonly Seen[], from: bigint): number {
  const versionOf = ({ object }: Seen) => BigInt(object.metadata.resourceVersion ?? 0)
  const healthy = new Set<string>()
  let fewest = Number.POSITIVE_INFINITY
  for (const each of seen.toSorted((one, other) => (versionOf(one) < versionOf(other) ? -1 : 1))) {
    const key = `${each.kind.kind} ${each.object.metadata.name}`
    if (isHealthy(each)) healthy.add(key)
    else healthy.delete(key)
    if (versionOf(each) > from) fewest = Math.min(fewest, healthy.size)
  }
  return fewest
}

async function follow(kind: Kind, seen: Seen[], signal: AbortSignal): Promise<void> {
  const { items, metadata } = await fleet.admin.list(kind)
  for (const object of items as unknown as ApiObject[]) seen.push({ kind, isGone: false, object })
  const onEvent = ({ type, object }: { readonly type: string; readonly object: ApiObject }): void => {
    if (type !== 'BOOKMARK') seen.push({ kind, isGone: type === 'DELETED', object })
  }
  void fleet.admin.watch(kind, { resourceVersion: metadata.resourceVersion, onEvent, signal }).catch(() => undefined)
}

const isOn = async (machine: string) =>
  (await fleet.admin.list(Unit)).items.some(({ spec, status }) =>
    [spec.machineName, status?.machineName].includes(machine),
  )

/** Retries the eviction of every pod like `kubectl drain`, with millisecond delays. */
async function evictAll(signal: AbortSignal, onEvicted: () => void): Promise<void> {
  while (!signal.aborted) {
    await new Promise((resolve) => setTimeout(resolve, 50))
    for (const { metadata } of (await fleet.admin.list(Pod, NAMESPACE)).items) {
      if (metadata.deletionTimestamp) continue
      const body = { apiVersion: 'policy/v1', kind: 'Eviction', metadata: { name: metadata.name, ...NAMESPACE } }
      const call = { ...NAMESPACE, subresource: 'eviction', body }
      await fleet.admin.post(Pod, metadata.name, call).then(onEvicted, unlessMoved)
    }
  }
}

async function drain(machine: string): Promise<void> {
  const taints = [{ key: 'flotilla.dev/drain', effect: 'NoSchedule' }]
  await fleet.admin.patch(Machine, machine, { type: 'merge', body: { spec: { unschedulable: true, taints } } })
  await until(async () => !(await isOn(machine)), { what: `no unit is left on ${machine}`, timeoutMs: 30_000 })
  await fleet.admin.patch(Machine, machine, { type: 'merge', body: { spec: { unschedulable: null, taints: null } } })
}

test('concurrent drains and evictions never exceed the budget', async () => {
  const template = { metadata: { labels }, spec: { containers: [{ name: 'web', image: 'web:1' }] } }
  const spec = { replicas: COUNT, selector: { matchLabels: labels }, template } as ReplicaSet['spec']
  await fleet.admin.create(ReplicaSet, { metadata: { name: 'web' }, spec }, NAMESPACE)
  for (let at = 0; at < COUNT; at++)
    await fleet.admin.create(Unit, {
      metadata: { name: `web${at}.service`, labels },
      spec: { content: '[Service]\nExecStart=/bin/true\n' },
    })
  const budget = { maxUnavailable: 1, selector: { matchLabels: labels } }
  await fleet.admin.create(PodDisruptionBudget, { metadata: { name: 'web' }, spec: budget }, NAMESPACE)
  const statusOf = async () => (await fleet.admin.get(PodDisruptionBudget, 'web', NAMESPACE)).status
  await until(async () => (await statusOf())?.currentHealthy === 2 * COUNT, { what: 'all are healthy' })
  assert.equal([(await statusOf())?.expectedPods, (await statusOf())?.disruptionsAllowed], [2 * COUNT, 1])

  const seen: Seen[] = []
  const watching = new AbortController()
  for (const kind of [Pod, Unit] as unknown as Kind[]) await follow(kind, seen, watching.signal)
  const from = seen.reduce(
    (most, { object }) =>
      BigInt(object.metadata.resourceVersion ?? 0) > most ? BigInt(object.metadata.resourceVersion ?? 0) : most,
    0n,
  )
  const evicting = new AbortController()
  let evictions = 0
  const evicted = evictAll(evicting.signal, () => evictions++)
  // The drains may win the budget every time, so they go on until an eviction has won it too.
  while (evictions === 0) for (const machine of ['m1', 'm2', 'm3']) await drain(machine)
  evicting.abort()
  await evicted
  await until(async () => (await statusOf())?.currentHealthy === 2 * COUNT, { what: 'all are healthy again' })
  watching.abort()
  assert.is(fewestHealthy(seen, from), 2 * COUNT - 1)
})

test.run()
