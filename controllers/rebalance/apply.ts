/** Evicts a group and waits for its replacement. The API server and the drain controller enforce the budgets again. */
import { setTimeout as delay } from 'node:timers/promises'
import { Pod, Unit } from '../../crds/index.ts'
import { EVICT_FROM_ANNOTATION } from '../../crds/keys/machines.ts'
import type { ApiClient } from '../../lib/client/client.ts'
import { controllerUid } from '../../lib/domain/workloads/owner-references.ts'
import { isPodAvailable } from '../../lib/domain/workloads/pod-state.ts'
import { isUnitAvailable } from '../../lib/domain/workloads/unit-state.ts'
import type { Workload } from '../simulated-fleet.ts'
import type { Group, Move } from './move.ts'

export interface ApplyOptions {
  readonly client: Pick<ApiClient, 'get' | 'list' | 'patch' | 'post'>
  readonly signal: AbortSignal
  /** How long a moved workload may take to become ready. */
  readonly timeoutMs: number
}

const POLL_MS = 500

/** Resolves with the machine on which the group is ready again, or with undefined after the timeout. */
export async function applyMove({ group, from }: Move, options: ApplyOptions): Promise<string | undefined> {
  const [{ pod, unit }] = group as [Workload]
  if (pod !== undefined) {
    await evictPod(pod, options)
    return waitUntilReady(group, options)
  }
  await setEvictionRequest(unit, from, options)
  const machine = await waitUntilReady(group, options)
  if (machine === undefined) await setEvictionRequest(unit, null, options)
  return machine
}

async function evictPod(pod: Pod, { client, signal }: ApplyOptions): Promise<void> {
  const { name, namespace = '', uid } = pod.metadata
  const body = { kind: 'Eviction', metadata: { name, namespace }, deleteOptions: { preconditions: { uid } } }
  await client.post(Pod, name, { namespace, subresource: 'eviction', body, signal })
}

/** Requests that the drain controller evict the unit and its group from `machine`. Null withdraws the request. */
async function setEvictionRequest(unit: Unit, machine: string | null, { client, signal }: ApplyOptions): Promise<void> {
  const body = { metadata: { annotations: { [EVICT_FROM_ANNOTATION]: machine } } }
  await client.patch(Unit, unit.metadata.name, { type: 'merge', body, signal })
}

async function waitUntilReady(group: Group, options: ApplyOptions): Promise<string | undefined> {
  const deadlineMs = performance.now() + options.timeoutMs
  while (performance.now() < deadlineMs) {
    const lookups = group.map(({ pod, unit, replicas }) =>
      pod ? locateReplacementPod(pod, replicas, options) : locateMovedUnit(unit, options),
    )
    const machines = await Promise.all(lookups)
    if (machines.every(Boolean)) return machines[0]
    await delay(POLL_MS, undefined, { signal: options.signal })
  }
  return undefined
}

/** The unit's machine, once the unit has been rescheduled and is ready. */
async function locateMovedUnit(evicted: Unit, { client, signal }: ApplyOptions): Promise<string | undefined> {
  const unit = await client.get(Unit, evicted.metadata.name, { signal })
  const isRescheduled = unit.metadata.generation !== evicted.metadata.generation
  return isRescheduled && isUnitAvailable(unit) ? unit.spec.machineName : undefined
}

/** The machine of a ready pod that the controller has created since the eviction. */
async function locateReplacementPod(
  evicted: Pod,
  knownReplicas: readonly Workload[],
  { client, signal }: ApplyOptions,
): Promise<string | undefined> {
  const knownUids = new Set(knownReplicas.map(({ unit }) => unit.metadata.uid))
  const { items } = await client.list(Pod, { namespace: evicted.metadata.namespace ?? '', signal })
  const replicas = items.filter((pod) => controllerUid(pod) === controllerUid(evicted))
  const replacement = replicas.find((pod) => !knownUids.has(pod.metadata.uid) && isPodAvailable(pod))
  return replacement?.spec.nodeName
}
