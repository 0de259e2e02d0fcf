/**
 * Plans the response to lost and deleted machines for pods. A pod with a controller is deleted gracefully and replaced;
 * its object remains until the machine returns and stops it. A deletion cannot be undone, so a pod that may run twice is
 * only displaced at first. A pod without a controller stays. So does a StatefulSet's pod, because it may still be
 * running and no second pod may have its name.
 */
import { Pod } from '../../crds/kubernetes/index.ts'
import type { PodStatus } from '../../crds/kubernetes/pod/status.ts'
import type { Machine } from '../../crds/machine/machine.ts'
import { isMirror } from '../../crds/machine/mirror.ts'
import { writeUnlessChanged } from '../../lib/client/api-error.ts'
import type { ApiWriter } from '../../lib/client/client.ts'
import { findCondition } from '../../lib/controller/conditions.ts'
import type { EventRecorder } from '../../lib/controller/events.ts'
import { toleratedSeconds } from '../../lib/domain/machines/tolerations.ts'
import { mayFailOver } from '../../lib/domain/workloads/compose-failover.ts'
import { withDisruptionTarget } from '../../lib/domain/workloads/disruption-target.ts'
import { controllerKind } from '../../lib/domain/workloads/owner-references.ts'
import { isActive, isOnLostMachine, isReady, isTerminal } from '../../lib/domain/workloads/pod-state.ts'
import { isAbandoned, isEvictionPending } from '../../lib/domain/workloads/replacement.ts'
import { formatTime } from '../../lib/time/format.ts'
import { deleteDisruptedPod } from '../disruption/delete-pod.ts'
import { isMarkedUnknown, type LeaseVerdict, READY } from './plan.ts'

export interface ObservedPods {
  readonly machines: readonly Readonly<Machine>[]
  readonly pods: readonly Readonly<Pod>[]
  readonly verdict: LeaseVerdict
  /** Lost machines whose pods may not be evicted yet; see `eviction-limiter.ts`. */
  readonly throttled?: ReadonlySet<string>
  /** Whether the pod may run beside its replacement. By default, none may. */
  readonly mayRunTwice?: (pod: Readonly<Pod>) => boolean
  readonly nowMs: number
}

export interface PodAction {
  /**
   * `doubt`: the pod stays and its state is unknown. `replace`: it is deleted gracefully. `remove`: it is
   * force-deleted, because its machine cannot confirm the deletion. `unblock`: it stays, but no longer delays the
   * foreground deletion of its owner. `displace`: its controller replaces it first, and then deletes it.
   */
  readonly do: 'doubt' | 'displace' | 'replace' | 'remove' | 'unblock'
  readonly pod: Readonly<Pod>
  readonly reason: string
  /** The machine is not lost, so its agent keeps reporting the pod's phase and readiness. */
  readonly isAgentReporting?: boolean
  /** By default, that of a lost machine. */
  readonly eventReason?: string
}

/**
 * Kubernetes' taint for an unreachable machine. Pods that tolerate it stay for `tolerationSeconds`, or indefinitely.
 */
export const UNREACHABLE = { key: 'node.kubernetes.io/unreachable', effect: 'NoExecute' } as const
const LOST = 'NodeLost'
/** A displaced pod that has no available replacement by then is deleted. Kubernetes waits as long before it evicts. */
const MAX_DISPLACED_MS = 300_000

export function planPods(observed: ObservedPods): PodAction[] {
  const { machines, pods, verdict } = observed
  const known = new Map(machines.map((machine) => [machine.metadata.name, machine]))
  return pods.flatMap((pod): PodAction[] => {
    const name = pod.spec.nodeName
    if (!name || !verdict.expired.has(name)) return []
    const machine = known.get(name)
    if (machine === undefined) return remove(pod, `machine ${name} does not exist`)
    // Only after the informer shows Ready=Unknown, so that the replacement is not scheduled to the same machine.
    return verdict.isReliable && isMarkedUnknown(machine) ? lose(pod, machine, observed) : []
  })
}

function remove(pod: Readonly<Pod>, reason: string): PodAction[] {
  const { deletionTimestamp, deletionGracePeriodSeconds } = pod.metadata
  const isDeletionRequested = deletionTimestamp !== undefined && deletionGracePeriodSeconds === 0
  return isDeletionRequested ? [] : [{ do: 'remove', pod, reason }]
}

function lose(pod: Readonly<Pod>, machine: Readonly<Machine>, observed: ObservedPods): PodAction[] {
  const { throttled, mayRunTwice, nowMs } = observed
  const reason = `machine ${machine.metadata.name} is lost: its lease ran out`
  if (pod.metadata.deletionTimestamp) return loseTerminating(pod, reason)
  if (!isActive(pod)) return []
  const lostAtMs = Date.parse(findCondition(machine.status?.conditions, READY)?.lastTransitionTime ?? '')
  const staysMs = toleratedSeconds(pod.spec.tolerations, UNREACHABLE) * 1_000
  const isReplaceable = ![undefined, 'StatefulSet'].includes(controllerKind(pod)) && !isMirror(pod)
  const overdueMs = nowMs - lostAtMs - staysMs
  if (isReplaceable && overdueMs >= 0 && !throttled?.has(machine.metadata.name)) {
    const hasStarted = pod.status?.podIP !== undefined && pod.status.phase !== 'Pending'
    const mayServeAgain = hasStarted && overdueMs < MAX_DISPLACED_MS && mayRunTwice?.(pod)
    if (!mayServeAgain) return [{ do: 'replace', pod, reason }]
    return isAbandoned(pod) ? [] : [{ do: 'displace', pod, reason }]
  }
  const isMarked = isAbandoned(pod) || (pod.status?.reason === LOST && !isReady(pod))
  return isMarked ? [] : [{ do: 'doubt', pod, reason }]
}

/** The deletion may have begun before the machine was found lost. */
function loseTerminating(pod: Readonly<Pod>, reason: string): PodAction[] {
  // The agent has already reported that the containers have stopped.
  if (isTerminal(pod)) return remove(pod, reason)
  if (!isOnLostMachine(pod)) return [{ do: 'doubt', pod, reason }]
  const blocksOwner = pod.metadata.ownerReferences?.some(({ blockOwnerDeletion }) => blockOwnerDeletion)
  return blocksOwner && mayFailOver(pod) ? [{ do: 'unblock', pod, reason }] : []
}

export interface PodDeps {
  readonly client: Pick<ApiWriter, 'patch' | 'delete'>
  readonly events: Pick<EventRecorder, 'record'>
}

/** Returns false if the pod was changed or deleted in the meantime. The next reconcile handles it. */
export function applyToPod(
  { client, events }: PodDeps,
  action: PodAction,
  now: Date,
  signal: AbortSignal,
): Promise<boolean> {
  const { reason: message, isAgentReporting = false } = action
  const conditions = isAgentReporting ? action.pod.status?.conditions : buildUnreadyConditions(action.pod, message, now)
  const pod = { ...action.pod, status: { ...action.pod.status, conditions } }
  return writeUnlessChanged(async () => {
    const { name, namespace = '', resourceVersion } = pod.metadata
    if (action.do === 'unblock') {
      const ownerReferences = pod.metadata.ownerReferences?.map((owner) => ({ ...owner, blockOwnerDeletion: false }))
      const body = { metadata: { resourceVersion, ownerReferences } }
      await client.patch(Pod, name, { namespace, type: 'merge', body, signal })
      return
    }
    if (action.do === 'doubt') {
      const body = { metadata: { resourceVersion }, status: { conditions, phase: 'Unknown', reason: LOST } }
      await client.patch(Pod, name, { namespace, type: 'merge', subresource: 'status', body, signal })
      return
    }
    const eviction = { reason: 'DeletionByTaintManager', message } as const
    // A displaced pod may stay in the end, but an accepted eviction must delete it.
    if (action.do === 'displace' && !isEvictionPending(pod)) {
      const observed: PodStatus = isAgentReporting ? { conditions } : { conditions, phase: 'Unknown' }
      const status = withDisruptionTarget(observed, eviction, now)
      const body = { metadata: { resourceVersion }, status }
      await client.patch(Pod, name, { namespace, type: 'merge', subresource: 'status', body, signal })
    } else if (action.do === 'remove')
      await deleteDisruptedPod(client, pod, { reason: 'DeletionByPodGC', message }, { graceSeconds: 0, now, signal })
    else await deleteDisruptedPod(client, pod, eviction, { now, signal })
    events.record(pod, { type: 'Warning', reason: action.eventReason ?? LOST, message })
  })
}

function buildUnreadyConditions({ status }: Readonly<Pod>, message: string, now: Date): PodStatus['conditions'] {
  const lastTransitionTime = formatTime(now)
  const others = (status?.conditions ?? []).filter(({ type }) => type !== 'Ready')
  return [...others, { type: 'Ready', status: 'False', reason: LOST, message, lastTransitionTime }]
}
