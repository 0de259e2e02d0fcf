/**
 * Evicts pods of lower priority for a pod that fits nowhere.
 *
 * The pod is first nominated (`status.nominatedNodeName`), which makes the scheduler count it on that machine, so that
 * the victims' replacements cannot take the freed capacity. When the victims are gone, the nomination is cleared, and
 * the scheduler places the pod ahead of all pods of lower priority. Evictions go through the API, which enforces
 * disruption budgets.
 */

import { PREEMPTION_ANNOTATION } from '../../../crds/keys/workloads.ts'
import type { ApiObject } from '../../../crds/kind/kind.ts'
import { Pod, PodDisruptionBudget } from '../../../crds/kubernetes/index.ts'
import { isApiError, writeUnlessChanged } from '../../../lib/client/api-error.ts'
import type { ApiReader, ApiWriter } from '../../../lib/client/client.ts'
import { createInformer, type Informer, keyOf, namespaceOf } from '../../../lib/client/informer.ts'
import { type ControllerDeps, createController, DONE, type Reconcile } from '../../../lib/controller/controller.ts'
import { group, type Runnable } from '../../../lib/controller/runnable.ts'
import { budgetSelects, canIgnoreBudget } from '../../../lib/domain/workloads/disruption.ts'
import { isActive, machineOfPod } from '../../../lib/domain/workloads/pod-state.ts'
import { aborted, systemClock } from '../../../lib/time/clock.ts'
import { SCHEDULER_EVENT, setNomination } from '../apply-to-pod.ts'
import type { ClusterCache } from '../cache/cluster.ts'
import { POD_PREFIX } from '../rules/rule.ts'
import { type Allowance, type Preemption, planPreemption, preemptionPriority } from './victims.ts'

export interface PreemptionOptions extends ControllerDeps {
  readonly client: ApiReader & Pick<ApiWriter, 'patch' | 'post'>
  readonly pods: Pick<Informer<Pod>, 'get' | 'list' | 'inGroup' | 'subscribe'>
  /** Runs `work` on the scheduler's up-to-date cache. */
  readonly withCluster: <T>(work: (cluster: ClusterCache) => T) => T
}

/** Capacity, budgets and priorities can change without a change to the pending pod. */
const RETRY_MS = 5_000
const VICTIM_POLL_MS = 250
/** A victim that still exists this long after its grace period is no longer waited for. */
const OVERDUE_MS = 30_000
const NO_DISRUPTIONS: Allowance = { disruptionsAllowed: 0 }

const negativePriority = (pod: Readonly<Pod>) => (preemptionPriority(pod) < 0 ? 'negative' : undefined)

/** Must be started by the leader, after the scheduler. */
export function createPreemption(options: PreemptionOptions): Runnable {
  const { client, pods, log, clock = systemClock } = options
  const budgets = createInformer({ client, kind: PodDisruptionBudget, log })
  /** By preemptor: the UIDs of evicted pods, which the informer may not show as terminating yet. */
  const evicted = new Map<string, ReadonlySet<string | undefined>>()
  const mayPreempt = (pod: Readonly<Pod>): boolean =>
    pod.spec.preemptionPolicy !== 'Never' &&
    isUnschedulable(pod) &&
    (preemptionPriority(pod) > 0 || pods.inGroup(negativePriority, 'negative').length > 0)
  const awaitsVictims = (pod: Readonly<Pod>, machine: string): boolean =>
    pods.inGroup(machineOfPod, machine).some((other) => {
      const { deletionTimestamp, uid } = other.metadata
      if (deletionTimestamp === undefined) return evicted.get(keyOf(pod))?.has(uid) ?? false
      return (
        preemptionPriority(other) < preemptionPriority(pod) &&
        clock.now().getTime() < Date.parse(deletionTimestamp) + OVERDUE_MS
      )
    })
  const reconcile: Reconcile = async ({ name: key }, { signal }) => {
    const pod = pods.get(key)
    const nominated = pod?.status?.nominatedNodeName
    if (pod && nominated && isPending(pod) && awaitsVictims(pod, nominated)) return { requeueAfterMs: VICTIM_POLL_MS }
    if (pod && nominated) await writeUnlessChanged(() => setNomination(client, pod, undefined, signal))
    if (!pod || nominated || !isPending(pod) || !mayPreempt(pod)) {
      evicted.delete(key)
      return DONE
    }
    const preemption = findPreemption(options, pod, createBudgetLookup(budgets))
    if (preemption && (await writeUnlessChanged(() => setNomination(client, pod, preemption.machine, signal))))
      evicted.set(key, await evictVictims(options, pod, preemption, signal))
    return { requeueAfterMs: RETRY_MS }
  }
  const controller = createController({ name: 'preemption', reconcile, log, clock })
  const onPod = (key: string): void => {
    const pod = pods.get(key)
    if (evicted.has(key) || pod?.status?.nominatedNodeName || (pod && isPending(pod) && mayPreempt(pod)))
      controller.enqueue(key)
  }
  const trigger: Runnable = {
    name: 'preemption trigger',
    start: async (signal) => {
      const unsubscribe = pods.subscribe(onPod)
      for (const pod of pods.list()) onPod(keyOf(pod))
      await aborted(signal)
      unsubscribe()
    },
  }
  return group('preemption', [budgets, controller, trigger])
}

function isPending(pod: Readonly<Pod>): boolean {
  return isActive(pod) && !pod.spec.nodeName
}

function isUnschedulable({ status }: Readonly<Pod>): boolean {
  return status?.conditions?.some(({ type, reason }) => type === 'PodScheduled' && reason === 'Unschedulable') ?? false
}

function createBudgetLookup(budgets: Pick<Informer<PodDisruptionBudget>, 'inGroup'>) {
  return (pod: Readonly<Pod>): Allowance | undefined => {
    if (canIgnoreBudget(pod as ApiObject)) return undefined
    const [budget, another] = budgets
      .inGroup(namespaceOf, pod.metadata.namespace ?? '')
      .filter((each) => budgetSelects(each as ApiObject, pod))
    if (budget === undefined) return undefined
    // The eviction API refuses a pod that has several budgets.
    return another || budget.status?.disruptionsAllowed === undefined ? NO_DISRUPTIONS : (budget.status as Allowance)
  }
}

function findPreemption(
  { pods, withCluster }: PreemptionOptions,
  pod: Readonly<Pod>,
  budgetFor: (pod: Readonly<Pod>) => Allowance | undefined,
): Preemption | undefined {
  return withCluster((cluster) => {
    const request = cluster.getRequest(POD_PREFIX + keyOf(pod))
    if (request === undefined || cluster.hostOf(request)) return undefined
    const podFor = ({ name }: { readonly name: string }) =>
      name.startsWith(POD_PREFIX) ? pods.get(name.slice(POD_PREFIX.length)) : undefined
    return planPreemption({ pod, request, cluster, podFor, budgetFor })
  })
}

/** Returns the UIDs of the evicted pods. Stops at the first eviction that a budget refuses. */
async function evictVictims(
  { client, events }: PreemptionOptions,
  preemptor: Readonly<Pod>,
  { machine, victims }: Preemption,
  signal: AbortSignal,
): Promise<Set<string | undefined>> {
  const evicted = new Set<string | undefined>()
  for (const victim of victims) {
    const { name, namespace = '', uid } = victim.metadata
    if (!victim.spec.nodeName) {
      // It has only reserved the capacity, or its binding is still in flight.
      await writeUnlessChanged(() => setNomination(client, victim, undefined, signal))
      continue
    }
    const body = {
      apiVersion: 'policy/v1',
      kind: 'Eviction',
      metadata: { name, namespace, annotations: { [PREEMPTION_ANNOTATION]: 'true' } },
      deleteOptions: { preconditions: { uid } },
    }
    try {
      await client.post(Pod, name, { namespace, subresource: 'eviction', body, signal })
    } catch (error) {
      if (isApiError(error, 429)) break
      if (isApiError(error, 404, 409)) continue
      throw error
    }
    evicted.add(uid)
    // As in Kubernetes, the Event must not reveal a name from another namespace.
    const by = preemptor.metadata.namespace === namespace ? keyOf(preemptor) : preemptor.metadata.uid
    const message = `Preempted by pod ${by} on node ${machine}`
    events.record(victim, { ...SCHEDULER_EVENT, type: 'Normal', reason: 'Preempted', message })
  }
  return evicted
}
