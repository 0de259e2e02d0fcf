/** Applies a scheduling decision to a Pod. */

import type { ApiObject } from '../../crds/kind/kind.ts'
import { Pod } from '../../crds/kubernetes/index.ts'
import type { Machine } from '../../crds/machine/machine.ts'
import { SCHEDULED } from '../../crds/unit/unit-conditions.ts'
import { writeUnlessChanged } from '../../lib/client/api-error.ts'
import type { ApiWriter } from '../../lib/client/client.ts'
import type { EventRecorder } from '../../lib/controller/events.ts'
import { toleratedSeconds } from '../../lib/domain/machines/tolerations.ts'
import { controllerUid } from '../../lib/domain/workloads/owner-references.ts'
import { formatTime } from '../../lib/time/format.ts'
import { deleteDisruptedPod } from '../disruption/delete-pod.ts'
import type { Action } from './plan.ts'
import { DEFAULT_SCHEDULER, podOf } from './pods.ts'
import { noExecute } from './rules/taints.ts'

interface Deps {
  readonly client: Pick<ApiWriter, 'post' | 'patch' | 'delete'>
  readonly events: Pick<EventRecorder, 'record'>
}

/** Kubernetes tools select the scheduler's Events by this source. */
export const SCHEDULER_EVENT = { source: DEFAULT_SCHEDULER } as const

/** Reserves capacity on `machine` for a pending pod, or releases it. Rejects with ApiError 409 if the pod has changed. */
export async function setNomination(
  client: Pick<ApiWriter, 'patch'>,
  { metadata: { name, namespace = '', resourceVersion } }: Readonly<Pod>,
  machine: string | undefined,
  signal: AbortSignal,
): Promise<void> {
  const body = { metadata: { resourceVersion }, status: { nominatedNodeName: machine ?? null } }
  await client.patch(Pod, name, { namespace, signal, type: 'merge', subresource: 'status', body })
}

/** Rejects with ApiError 409 if the pod was changed or bound in the meantime. */
export async function applyToPod(
  { client, events }: Deps,
  pod: Readonly<Pod>,
  action: Action,
  signal: AbortSignal,
): Promise<void> {
  const { name, namespace = '', uid = '', resourceVersion } = pod.metadata
  const call = { namespace, signal }
  if (action.do === 'explain') {
    const scheduled = action.conditions.find(({ type }) => type === SCHEDULED)
    if (scheduled === undefined) return
    const lastTransitionTime = formatTime(new Date())
    const { generation } = pod.metadata
    const observed = generation === undefined ? {} : { observedGeneration: generation }
    const podCondition = {
      ...observed,
      type: 'PodScheduled',
      status: 'False',
      reason: 'Unschedulable',
      message: scheduled.message,
      lastTransitionTime,
    }
    const others = (pod.status?.conditions ?? []).filter(({ type }) => type !== 'PodScheduled')
    const body = { metadata: { resourceVersion }, status: { ...observed, conditions: [...others, podCondition] } }
    await client.patch(Pod, name, { ...call, type: 'merge', subresource: 'status', body })
    events.record(pod, { ...SCHEDULER_EVENT, type: 'Warning', reason: 'FailedScheduling', message: scheduled.message })
    return
  }
  if (!pod.spec.nodeName) {
    if (action.do === 'unbind') return setNomination(client, pod, undefined, signal)
    const target = { apiVersion: 'v1', kind: 'Node', name: action.machine }
    // A new version ends the cache's assumption, so a binding that was decided on an older one must fail.
    const body = { apiVersion: 'v1', kind: 'Binding', metadata: { name, uid, resourceVersion }, target }
    await client.post(Pod, name, { ...call, subresource: 'binding', body })
    const message = `Successfully assigned ${namespace}/${name} to ${action.machine}`
    events.record(pod, { ...SCHEDULER_EVENT, type: 'Normal', reason: 'Scheduled', message })
    return
  }
  // A pod never moves: its controller replaces it. A pod without one is only deleted for a NoExecute taint.
  if (controllerUid(pod as ApiObject) === undefined && !isTaintEviction(action)) return
  const message = `evicted from ${pod.spec.nodeName}: ${action.moved?.because ?? action.reason}`
  const isDeleted = await writeUnlessChanged(() =>
    deleteDisruptedPod(client, pod, { reason: 'DeletionByTaintManager', message }, { signal }),
  )
  if (isDeleted) events.record(pod, { type: 'Warning', reason: 'TaintManagerEviction', message })
}

function isTaintEviction(action: Action): boolean {
  return action.do !== 'explain' && action.moved?.rule === noExecute.name
}

/**
 * How much longer a pod that is due for a taint eviction may stay. The rule counts `tolerationSeconds` from when the taint
 * appeared; a pod that was created on the machine after that gets them from its creation, as in Kubernetes.
 */
export function toleratedForMs(
  action: Action,
  machineNamed: (name: string) => Readonly<Machine> | undefined,
  now: Date,
): number {
  const pod = podOf(action.unit)
  if (!pod?.spec.nodeName || !isTaintEviction(action)) return 0
  const taints = machineNamed(pod.spec.nodeName)?.spec?.taints?.filter(({ effect }) => effect === 'NoExecute') ?? []
  const seconds = Math.min(...taints.map((taint) => toleratedSeconds(pod.spec.tolerations, taint)))
  if (seconds <= 0) return 0
  const leftMs = Date.parse(pod.metadata.creationTimestamp ?? '') + seconds * 1_000 - now.getTime()
  return leftMs > 0 ? leftMs : 0
}
