/** Moves the only replica of a Deployment as its rolling update would replace it: the new pod starts first. Pure. */
import { controllerOf } from '../../crds/kind/owners.ts'
import { Deployment, type Pod, type PodDisruptionBudget, ReplicaSet } from '../../crds/kubernetes/index.ts'
import type { BudgetContext } from '../../lib/domain/workloads/disruption.ts'
import { isPodAvailable, isUnschedulable } from '../../lib/domain/workloads/pod-state.ts'
import { awaitsReplacement, isCountedAsActive, isEvictionPending } from '../../lib/domain/workloads/replacement.ts'
import { mayRunTwice, type OverlapSources } from '../machine-lifecycle/overlap.ts'
import { limitsOf } from '../workloads/deployment/sizes.ts'
import { type PodSet, REPLICA_FAILURE } from '../workloads/replica-set/plan.ts'

export interface StartFirstContext extends Pick<BudgetContext, 'find'>, Pick<OverlapSources, 'claims'> {
  /** The budgets that select the pod. */
  readonly budgets: readonly Readonly<PodDisruptionBudget>[]
  /** The pods of its workload. */
  readonly replicas: readonly Readonly<Pod>[]
}

/**
 * Whether the pod is not evicted, but deleted by its ReplicaSet when a replacement is available. False once it is known
 * that no replacement can run beside it, so that the drain does not wait in vain.
 */
export function startsFirst(pod: Readonly<Pod>, context: StartFirstContext): boolean {
  const isAllowed = awaitsReplacement(pod) || isEvictionPending(pod) || context.budgets.every(allowsDisruption)
  return isAllowed && canStartFirst(pod, context)
}

/** As `startsFirst`, for a pod that will stop whether or not its budget allows a disruption. */
export function canStartFirst(pod: Readonly<Pod>, { find, claims, budgets, replicas }: StartFirstContext): boolean {
  const owner = controllerOf(pod.metadata)
  if (owner?.kind !== ReplicaSet.kind || !isPodAvailable(pod)) return false
  const set = find(ReplicaSet, owner.name) as ReplicaSet | undefined
  const deployment = set && (find(Deployment, controllerOf(set.metadata)?.name ?? '') as Deployment | undefined)
  if (set === undefined || deployment === undefined) return false

  const { desired, unavailable } = limitsOf(deployment)
  // An update that may stop the only pod at once does not show that a second one can become ready beside it.
  if (desired !== 1 || unavailable > 0) return false
  if (!mayRunTwice(pod, { claims, deployments: { get: () => deployment } })) return false
  if (budgets.some(acceptsOutage)) return false
  return canPlaceReplacement(set, replicas)
}

function acceptsOutage({ spec }: Readonly<PodDisruptionBudget>): boolean {
  return spec?.minAvailable === 0 || spec?.minAvailable === '0%'
}

/** A ReplicaSet does not consult budgets, so a pod that its budget protects is left to the eviction API. */
function allowsDisruption({ status }: Readonly<PodDisruptionBudget>): boolean {
  return (status?.disruptionsAllowed ?? 0) > 0
}

/** False once it is known that no further pod of the set can start beside `replicas`. */
export function canPlaceReplacement(set: Readonly<PodSet>, replicas: readonly Readonly<Pod>[]): boolean {
  const cannotCreate = set.status?.conditions?.some(({ type }) => type === REPLICA_FAILURE)
  return !cannotCreate && !isPinned(set) && !replicas.filter(isCountedAsActive).some(isUnschedulable)
}

/** Its pods bypass the scheduler, so a replacement would return to the same machine. */
export function isPinned({ spec }: Readonly<PodSet>): boolean {
  return Boolean(spec.template?.spec?.nodeName)
}

/** Adds the next step to the refusal of a budget whose pod would otherwise start first. */
export function suggestStartFirst(refusal: string): string {
  return `${refusal}; to start its replacement first, give the budget "maxUnavailable: 1" instead, or delete it`
}

/** Why the drain waits for a pod that starts first. */
export function describeReplacement(pod: Readonly<Pod>, replicas: readonly Readonly<Pod>[]): string {
  const { name, namespace } = pod.metadata
  const replacement = replicas.find((each) => each.metadata.name !== name && isCountedAsActive(each))
  if (replacement === undefined || isPodAvailable(replacement))
    return 'it is the only replica, and its replacement is starting'
  const diagnose = `flotilla why pod/${namespace}/${replacement.metadata.name}`
  const override = `kubectl -n ${namespace} delete pod ${name}`
  return `its replacement is not ready yet; see "${diagnose}", or accept an outage with "${override}"`
}
