/** The health of Deployments, ReplicaSets, ReplicationControllers, StatefulSets and DaemonSets, from their pods. */

import { isSameTemplate } from '../../../controllers/workloads/shared/template-hash.ts'
import { scaleIntOrPercent } from '../../../controllers/workloads/shared/values.ts'
import { type DaemonSet, type Deployment, Pod, type ReplicaSet, type StatefulSet } from '../../../crds/index.ts'
import type { Assessment } from '../../../lib/domain/diagnosis/report.ts'
import { hasExitedByItself, listExits } from '../../../lib/domain/workloads/exits.ts'
import { isActive, isOnLostMachine, isPodAvailable, isTerminal } from '../../../lib/domain/workloads/pod-state.ts'
import { isCountedAsActive, isDeletedOrAbandoned } from '../../../lib/domain/workloads/replacement.ts'
import { listOwnedCandidates, listOwners } from '../owners.ts'
import type { PartialObject, View } from '../view.ts'
import { withReplicaAvailability } from './availability.ts'
import { assessUnmatchedDaemonSet, matchesNoMachine } from './daemon-set.ts'
import { explainData } from './data.ts'
import { checkExits } from './exits.ts'
import { assessPod, checkPod, findLastExit } from './pod.ts'
import {
  APPLY_GRACE_MS,
  afterGrace,
  CONTROLLER_GRACE_MS,
  checkDeletion,
  failed,
  firstFailure,
  HEALTHY,
  type HealthResult,
  isAnyProgressing,
  PROGRESSING,
  toAssessment,
} from './result.ts'
import { UNSCHEDULABLE } from './scheduling.ts'

type Workload = Readonly<Deployment | ReplicaSet | StatefulSet | DaemonSet>

interface Rollout {
  readonly desired: number
  readonly existing: number
  readonly available: number
  readonly updated: number
  /** Fewer than `desired` if the rollout is paused, partitioned or manual. */
  readonly toUpdate: number
}

export interface CheckedPod extends HealthResult {
  readonly pod: Readonly<Pod>
}

/** Pods that a machine rejects fail at once and are replaced, again and again. */
const REJECTION_WINDOW_MS = 10 * 60_000
const MAX_SHOWN_PODS = 5

function summarizeRollout(workload: Workload): Rollout {
  if (workload.kind === 'DaemonSet') {
    const { spec, status } = workload as DaemonSet
    const desired = status?.desiredNumberScheduled ?? 0
    return {
      desired,
      existing: status?.currentNumberScheduled ?? 0,
      available: status?.numberAvailable ?? 0,
      updated: status?.updatedNumberScheduled ?? 0,
      toUpdate: spec.updateStrategy?.type === 'OnDelete' ? 0 : desired,
    }
  }
  const { spec, status } = workload as Deployment
  const { replicas: desired = 1, paused } = spec
  const { replicas: existing = 0, availableReplicas: available = 0, updatedReplicas = 0 } = status ?? {}
  if (workload.kind.startsWith('Replica')) return { desired, existing, available, updated: existing, toUpdate: 0 }
  const strategy = (workload as StatefulSet).spec.updateStrategy
  const held = paused || strategy?.type === 'OnDelete' ? desired : (strategy?.rollingUpdate?.partition ?? 0)
  return { desired, existing, available, updated: updatedReplicas, toUpdate: Math.max(0, desired - held) }
}

/** A workload's status lags behind that of its pods, for as long as no controllers run. */
function discountUnavailable(workload: Workload, pods: readonly CheckedPod[], view: View): Rollout {
  const rollout = summarizeRollout(workload)
  const unavailable = pods.filter(({ pod, isDown }) => {
    if (!isCountedAsActive(pod)) return false
    if (workload.kind === 'DaemonSet') return isDown && !maySurge(workload as DaemonSet, rollout.desired)
    // No status counts a new pod yet.
    const isCounted = view.isOlderThan(pod.metadata.creationTimestamp, CONTROLLER_GRACE_MS)
    return isDown || (isCounted && !isPodAvailable(pod))
  })
  return { ...rollout, available: Math.min(rollout.available, Math.max(0, rollout.existing - unavailable.length)) }
}

/** A DaemonSet counts machines. During a surge, a machine whose new pod is down is still served by its old pod. */
function maySurge({ spec }: Readonly<DaemonSet>, machineCount: number): boolean {
  const { maxSurge = 0 } = spec.updateStrategy?.rollingUpdate ?? {}
  return scaleIntOrPercent(maxSurge, machineCount, Math.ceil) > 0
}

/** Omits the pods whose status shows that they are healthy. */
export async function checkOwnedPods(owner: PartialObject, view: View): Promise<CheckedPod[]> {
  const checked: CheckedPod[] = []
  for (const pod of await listOwnedCandidates<Pod>(owner, Pod, view))
    checked.push({ pod, ...(await checkPod(pod, view)) })
  return checked
}

export async function assessWorkload(workload: Workload, view: View): Promise<Assessment> {
  if (matchesNoMachine(workload)) return assessUnmatchedDaemonSet(workload, view)
  const owned = await checkOwnedPods(workload, view)
  const skipped = listSkippedPods(workload, owned)
  const pods = owned.filter((each) => !skipped.includes(each))
  const rollout = discountUnavailable(workload, pods, view)
  const result = checkDeletion(workload, view) ?? (await checkWorkload(workload, rollout, pods, view))
  const shown = result.health === 'healthy' ? [] : pods
  const verdict = describeRollout(workload, rollout, result) + describeSkipped(skipped)
  const explained = await assessWithPods(workload, verdict, result, shown, view)
  const assessment = await withReplicaAvailability(workload, explained, rollout, view)
  const isStatefulRollout = workload.kind === 'StatefulSet' && rollout.toUpdate === rollout.desired
  return isStatefulRollout ? explainBlockingPod(workload, assessment, pods, view) : assessment
}

/** The outdated pods that a DaemonSet leaves on machines that are not ready. Its status counts them as misscheduled. */
function listSkippedPods(workload: Workload, pods: readonly CheckedPod[]): CheckedPod[] {
  const { numberMisscheduled = 0, numberUnavailable = 0 } = (workload as DaemonSet).status ?? {}
  const stranded = pods.filter(({ pod, cause }) => isActive(pod) && cause?.reason === 'MachineNotReady')
  // Pods are also misscheduled for other reasons, such as a taint.
  const mayBeCounted = numberUnavailable > 0 && !isAnyProgressing(pods)
  return stranded.length > numberMisscheduled || mayBeCounted ? [] : stranded
}

function describeSkipped(pods: readonly CheckedPod[]): string {
  return pods.map(({ pod }) => `; ${pod.spec.nodeName} is not ready, and is updated when it returns`).join('')
}

/** A StatefulSet does not replace a pod that is not ready, even after its template was corrected. */
function explainBlockingPod(set: Workload, assessment: Assessment, pods: CheckedPod[], view: View): Assessment {
  const { cause, because, next } = assessment
  const pod = cause?.object.kind === Pod.kind ? pods.find((each) => each.cause === cause)?.pod : undefined
  if (view.query === undefined || pod === undefined || !isSuperseded(pod, set, true, view)) return assessment
  const { name, namespace } = pod.metadata
  return {
    ...assessment,
    because: [...because, `pod/${name} has an earlier template, and is not replaced while it is not ready`],
    next: [`to recreate it from the current template: kubectl delete pod ${name} -n ${namespace}`, ...next],
  }
}

async function checkWorkload(
  workload: Workload,
  rollout: Rollout,
  pods: CheckedPod[],
  view: View,
): Promise<HealthResult> {
  const { metadata, status } = workload as Deployment
  if ((status?.observedGeneration ?? 0) < (metadata.generation ?? 0)) return PROGRESSING
  const { desired, existing, available, updated, toUpdate } = rollout
  const live = pods.filter(({ pod }) => !isTerminal(pod))
  const isReplacing = live.some(({ pod, health }) => pod.metadata.deletionTimestamp && health === 'progressing')
  const isPaused = toUpdate === 0 && updated < existing && workload.kind === 'Deployment'
  const isComplete = available >= desired && updated >= toUpdate && (existing <= desired || isPaused)
  const isExcused = ({ pod, cause }: CheckedPod): boolean => {
    // A terminating pod still holds its resources and ports.
    if (isReplacing && cause?.reason === UNSCHEDULABLE) return true
    // A pod that has been replaced remains until its lost machine returns or is removed.
    const awaitsMachine = cause?.object.kind === 'Machine' || isOnLostMachine(pod)
    if (isComplete && isDeletedOrAbandoned(pod) && awaitsMachine) return true
    return isSuperseded(pod, workload, isAnyProgressing(live), view)
  }
  const failure = firstFailure(live.filter((each) => each.cause && !isExcused(each))) ?? checkExits(workload, pods)
  if (failure) return failure
  if (isComplete) return HEALTHY
  const rejected = pods.filter(
    ({ pod, cause }) =>
      cause &&
      isTerminal(pod) &&
      !hasExitedByItself(pod) &&
      !view.isOlderThan(pod.metadata.creationTimestamp, REJECTION_WINDOW_MS),
  )
  const loop = rejected.length > 1 && !isAnyProgressing(live) ? firstFailure(rejected) : undefined
  if (loop) return loop
  const blocked = status?.conditions?.find(({ type, status }) =>
    type === 'ReplicaFailure'
      ? status === 'True' && !isAnyProgressing(live)
      : type === 'Progressing' && status === 'False',
  )
  if (blocked) {
    const since = blocked.lastTransitionTime ?? undefined
    const stalled = failed(workload, blocked.reason ?? blocked.type, blocked.message ?? '', { since })
    return afterGrace(withLastExit(stalled, workload, live, view), APPLY_GRACE_MS, view)
  }
  const canCreate = existing >= desired || isAnyProgressing(live)
  return (canCreate ? undefined : await findCreateFailure(workload, view)) ?? PROGRESSING
}

/** A crashing pod has no failure of its own at its first exits and while it restarts, which is when a deadline may pass. */
function withLastExit(result: HealthResult, workload: Workload, pods: CheckedPod[], view: View): HealthResult {
  const { cause } = result
  if (cause?.reason !== 'ProgressDeadlineExceeded') return result
  const current = pods.filter(({ pod }) => !pod.metadata.deletionTimestamp && !isSuperseded(pod, workload, true, view))
  const [exit] = current.flatMap(({ pod }) => findLastExit(pod) ?? [])
  if (exit === undefined) return result
  return { ...result, cause: { ...cause, ...exit.details, message: `${exit.message}; ${cause.message}` } }
}

/** Whether the rollout will replace the pod, so that its failure says nothing about the current template. */
function isSuperseded(pod: Readonly<Pod>, workload: Workload, isAdvancing: boolean, view: View): boolean {
  if (pod.metadata.deletionTimestamp) return false
  if (workload.kind === 'StatefulSet') {
    const { updateRevision } = (workload as StatefulSet).status ?? {}
    return isAdvancing && pod.metadata.labels?.['controller-revision-hash'] !== updateRevision
  }
  if (workload.kind !== 'Deployment' || (workload as Deployment).spec.paused) return false
  const [set] = listOwners(pod, view) as ReplicaSet[]
  return !isSameTemplate(set?.spec.template, workload.spec.template)
}

/** Only ReplicaSets have a condition for this. */
export async function findCreateFailure(
  owner: PartialObject,
  view: View,
  afterMs = 0,
): Promise<HealthResult | undefined> {
  const message = await view.findLatestWarning(
    owner,
    ({ reason, firstTimestamp, lastTimestamp }) =>
      reason === 'FailedCreate' &&
      Date.parse(lastTimestamp ?? '') > afterMs &&
      view.isOlderThan(firstTimestamp, APPLY_GRACE_MS) &&
      !view.isOlderThan(lastTimestamp, REJECTION_WINDOW_MS),
  )
  return message === undefined ? undefined : failed(owner, 'FailedCreate', message)
}

function describeRollout(workload: Workload, rollout: Rollout, { health }: HealthResult): string {
  const { desired, existing, available, updated, toUpdate } = rollout
  const { metadata, status } = workload
  if (metadata.deletionTimestamp) return `is being deleted since ${metadata.deletionTimestamp}`
  if ((status?.observedGeneration ?? 0) < (metadata.generation ?? 0)) return 'is waiting for its controller'
  const [counts, isMixed] = [`${updated} of ${desired} pods updated, ${available} available`, updated < existing]
  if (health === 'failed' && isMixed) return `has a failing rollout: ${counts}`
  if (health === 'progressing' && isMixed && toUpdate > 0) return `is rolling out: ${counts}`
  if (isMixed) return `is held in mid-rollout: ${counts}`
  if (desired === 0 && existing === 0) return workload.kind === 'DaemonSet' ? 'matches no machine' : 'is scaled to zero'
  if (desired > 0 && listExits(workload).length >= desired) return health === 'failed' ? 'has exited' : 'has completed'
  return `has ${available} of ${desired} pods available`
}

/** Lists the unhealthy pods, and takes the details and next steps from the pod that is the cause. */
export async function assessWithPods(
  owner: PartialObject,
  verdict: string,
  result: HealthResult,
  pods: readonly CheckedPod[],
  view: View,
): Promise<Assessment> {
  const tone = result.health === 'healthy' ? 'good' : 'warn'
  const waitingFor = result.health === 'progressing' ? pods.find((each) => each.waitingFor)?.waitingFor : undefined
  if (view.query === undefined)
    return toAssessment(owner, { verdict, tone, because: [], next: [] }, { ...result, waitingFor })
  const rank = ({ pod, cause }: CheckedPod) => {
    if (cause) return cause === result.cause ? 0 : 1
    return pod.metadata.deletionTimestamp ? 3 : 2
  }
  const unhealthy = pods.filter(({ health }) => health !== 'healthy').sort((a, b) => rank(a) - rank(b))
  const because: string[] = []
  let first: Assessment | undefined
  for (const { pod } of unhealthy.slice(0, MAX_SHOWN_PODS)) {
    const explanation = await assessPod(pod, view)
    because.push(`pod/${pod.metadata.name} ${explanation.verdict}`)
    if (first === undefined) because.push(...explanation.because.map((line) => `  ${line}`))
    // If the cause is a lost machine, only the pod leads to the claims that can be restored elsewhere.
    first ??= await explainData(pod, explanation, view)
  }
  if (unhealthy.length > MAX_SHOWN_PODS) because.push(`and ${unhealthy.length - MAX_SHOWN_PODS} more pods`)
  const { name, namespace } = owner.metadata
  const describe = `kubectl describe ${owner.kind.toLowerCase()} ${name} -n ${namespace}`
  const next = (result.cause ?? waitingFor) ? (first?.next ?? [describe]) : []
  return toAssessment(owner, { verdict, tone, because, next }, { ...result, waitingFor })
}
