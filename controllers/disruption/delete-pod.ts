/** Deletes a pod that did nothing wrong, regardless of disruption budgets. To respect them, use the Eviction API. */
import { Pod } from '../../crds/kubernetes/index.ts'
import type { ApiWriter } from '../../lib/client/client.ts'
import { type Disruption, withDisruptionTarget } from '../../lib/domain/workloads/disruption-target.ts'
import { isTerminal } from '../../lib/domain/workloads/pod-state.ts'

interface DeletionOptions {
  readonly graceSeconds?: number
  readonly now?: Date
  readonly signal: AbortSignal
}

/**
 * Stores the conditions of `pod` with DisruptionTarget, and then deletes it. A pod that has finished keeps its status,
 * because its result is its own. Rejects with ApiError 404 or 409 if the pod is gone or has changed.
 */
export async function deleteDisruptedPod(
  client: Pick<ApiWriter, 'patch' | 'delete'>,
  pod: Readonly<Pod>,
  disruption: Disruption,
  { now = new Date(), ...options }: DeletionOptions,
): Promise<void> {
  const { name, namespace = '', uid = '', resourceVersion } = pod.metadata
  if (!isTerminal(pod)) {
    const { conditions } = withDisruptionTarget(pod.status, disruption, now)
    const body = { metadata: { resourceVersion }, status: { conditions } }
    await client.patch(Pod, name, { namespace, type: 'merge', subresource: 'status', body, signal: options.signal })
  }
  await client.delete(Pod, name, { namespace, uid, ...options })
}
