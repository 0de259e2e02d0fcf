/** Reads the requests and the usage of the pods or unit instances behind a scale subresource. */
import { quantityNumber } from '../../crds/kind/quantity.ts'
import { Pod } from '../../crds/kubernetes/index.ts'
import { podLevelResources } from '../../crds/kubernetes/pod/pod-resources.ts'
import { PodMetrics, UnitMetrics } from '../../crds/machine/resource-metrics.ts'
import type { Unit } from '../../crds/unit/unit.ts'
import { ACTIVE } from '../../crds/unit/unit-conditions.ts'
import { forEachConcurrently } from '../../lib/async/concurrently.ts'
import { isApiError } from '../../lib/client/api-error.ts'
import type { ApiReader } from '../../lib/client/client.ts'
import { findCondition } from '../../lib/controller/conditions.ts'
import { readyForMs } from '../../lib/domain/workloads/pod-state.ts'
import { isCountedAsActive } from '../../lib/domain/workloads/replacement.ts'
import { isRunningUnready, isUnitAvailable } from '../../lib/domain/workloads/unit-state.ts'
import type { Amounts, Replica } from './recommend.ts'

type Client = Pick<ApiReader, 'get' | 'list'>

/** After this long, a replica that is not ready counts like any other: the load may be the cause. */
const STARTUP_MS = 300_000
const CONCURRENT_READS = 8

interface PodSelection {
  readonly namespace: string
  readonly labelSelector: string
  readonly signal: AbortSignal
}

export async function readPods(client: Client, selection: PodSelection, nowMs: number): Promise<Replica[]> {
  const [pods, metrics] = await Promise.all([client.list(Pod, selection), client.list(PodMetrics, selection)])
  const metricsByName = new Map(metrics.items.map((each) => [each.metadata.name, each]))
  const active = pods.items.filter(isCountedAsActive)
  return active.map((pod) => podReplica(pod, metricsByName.get(pod.metadata.name), nowMs))
}

export function podReplica(pod: Readonly<Pod>, metrics: Readonly<PodMetrics> | undefined, nowMs: number): Replica {
  const { metadata, spec, status } = pod
  const sidecars = (spec.initContainers ?? []).filter(({ restartPolicy }) => restartPolicy === 'Always')
  const podLevel = podLevelResources(spec)
  const isYoung = !(nowMs - Date.parse(status?.startTime ?? '') >= STARTUP_MS)
  const isWarming = isYoung && readyForMs(pod, nowMs) < Number.parseFloat(metrics?.window ?? '0') * 1000
  return {
    name: `pod ${metadata.name}`,
    state: (status?.phase ?? 'Pending') === 'Pending' ? 'pending' : isWarming ? 'warming' : 'running',
    requests: new Map(
      [...spec.containers, ...sidecars].map(({ name, resources }) => [name, toAmounts(resources?.requests)]),
    ),
    ...(podLevel && { podRequests: toAmounts(podLevel.requests) }),
    usage: metrics && new Map(metrics.containers.map(({ name, usage }) => [name, toAmounts(usage)])),
  }
}

/** Queries each instance by name, so that the cost follows the size of the set and not that of the fleet. */
export async function readInstances(
  client: Client,
  instances: readonly Readonly<Unit>[],
  signal: AbortSignal,
  nowMs: number,
): Promise<Replica[]> {
  const replicas: Replica[] = []
  const present = instances.filter(({ metadata }) => !metadata.deletionTimestamp)
  await forEachConcurrently(present, CONCURRENT_READS, async (unit) => {
    const { name } = unit.metadata
    const state = instanceState(unit, nowMs)
    const metrics =
      state !== 'pending' ? await client.get(UnitMetrics, name, { signal }).catch(unlessUnmeasured) : undefined
    replicas.push({
      name: `unit ${name}`,
      state,
      requests: new Map([['', toAmounts(unit.spec.resources?.requests)]]),
      usage: metrics && new Map([['', toAmounts(metrics.usage)]]),
    })
  })
  return replicas.toSorted((a, b) => (a.name < b.name ? -1 : 1))
}

function instanceState(unit: Readonly<Unit>, nowMs: number): Replica['state'] {
  if (isUnitAvailable(unit)) return 'running'
  if (!isRunningUnready(unit)) return 'pending'
  const startedMs = Date.parse(findCondition(unit.status?.conditions, ACTIVE)?.lastTransitionTime ?? '')
  return nowMs - startedMs >= STARTUP_MS ? 'running' : 'warming'
}

function unlessUnmeasured(error: unknown): undefined {
  if (!isApiError(error, 404, 503)) throw error
  return undefined
}

function toAmounts({ cpu, memory }: Readonly<Record<string, unknown>> = {}): Amounts {
  return {
    ...(cpu !== undefined && { cpu: quantityNumber(cpu) }),
    ...(memory !== undefined && { memory: quantityNumber(memory) }),
  }
}
