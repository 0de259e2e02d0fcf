/** Predicts whether an application keeps serving without a replica that cannot be replaced. */
import { isWorkloadAvailable, type SimulatedFleet, type Workload } from '../../controllers/simulated-fleet.ts'
import { Endpoints, Job, Machine, Pod, Service, StatefulSet, Unit } from '../../crds/index.ts'
import { controllerOf } from '../../crds/kind/owners.ts'
import { type ClaimName, findReplicaMembership } from '../../crds/kubernetes/replicated-claims.ts'
import { judgeReplicas } from '../../lib/domain/workloads/availability.ts'
import { listOtherMembers } from '../../lib/domain/workloads/other-members.ts'

export interface Survival {
  /** False if the application would be down, or might lack a shard. */
  readonly survives: boolean
  readonly note?: string
}

/** The StatefulSet controller gives these to one member for good. */
const IDENTITY_LABELS = ['statefulset.kubernetes.io/pod-name', 'apps.kubernetes.io/pod-index']
const SHARD_NOTE = 'its data may be a shard; if the others can serve without it, give them a PodDisruptionBudget'

/** Judges each set once, so the fleet must not change while the result is in use. */
export function createSurvivalCheck(
  fleet: SimulatedFleet,
  isUp: (each: Workload) => boolean,
): (lost: Workload) => Survival {
  const known = new Map<Workload['replicas'], Survival>()
  return (lost) => {
    const survival = known.get(lost.replicas) ?? judgeSurvival(fleet, lost, isUp)
    known.set(lost.replicas, survival)
    return survival
  }
}

function judgeSurvival(fleet: SimulatedFleet, lost: Workload, isUp: (each: Workload) => boolean): Survival {
  const set = lost.pod ? fleet.ownerOf(lost) : fleet.get(Unit, controllerOf(lost.unit.metadata)?.name)
  // The pods of a Job do not stand in for each other. Those of a custom controller do only if a budget says so.
  if (set ? set.kind === Job.kind : lost.budgets.length === 0) return { survives: false }
  const desired = lost.replicas.length
  const available = lost.replicas.filter((each) => isUp(each) && isWorkloadAvailable(each) && !fleet.isCutOff(each))
  const budgets = lost.budgets.map(fleet.observeBudget)
  const { isDegraded, quorum, mayLackShard } = judgeReplicas({ set, desired, available: available.length, budgets })
  const left = `${available.length} of ${desired} replicas would be left`
  if (quorum) return { survives: false, note: `${left}, and their disruption budget needs ${quorum}` }
  if (mayLackShard) return { survives: false, note: SHARD_NOTE }
  return isDegraded ? { survives: true, note: left } : { survives: false }
}

/** The healthy members outside the `lost` machines that are declared to have the claim's data. */
export function listSurvivingReplicas(fleet: SimulatedFleet, claim: ClaimName, lost: readonly string[]): string[] {
  const membership = findReplicaMembership(claim, fleet.list(StatefulSet))
  if (membership === undefined) return []
  const members = listOtherMembers(membership, {
    findPod: (namespace, name) => fleet.get(Pod, `${namespace}/${name}`),
    findMachine: (name) => fleet.get(Machine, name),
  })
  return members
    .filter(({ isHealthy, pod }) => isHealthy && !lost.includes(pod?.spec.nodeName ?? ''))
    .map(({ name }) => name)
}

/**
 * Whether the application itself has pointed the Service at this pod, and so would point it at a successor. It either
 * records its leader in an annotation of the Endpoints, or labels the pod with its role. Patroni can do both.
 */
export function followsLeader(fleet: SimulatedFleet, serviceKey: string, leader: Workload): boolean {
  const selectorKeys = Object.keys(fleet.get(Service, serviceKey)?.spec.selector ?? {})
  if (selectorKeys.length === 0) {
    const annotations = Object.values(fleet.get(Endpoints, serviceKey)?.metadata.annotations ?? {})
    return annotations.some((value) => value === leader.pod?.metadata.name)
  }
  const templateLabels = fleet.ownerOf(leader)?.spec.template?.metadata?.labels
  if (!templateLabels || selectorKeys.some((key) => IDENTITY_LABELS.includes(key))) return false
  return selectorKeys.some((key) => templateLabels[key] !== leader.pod?.metadata.labels?.[key])
}
