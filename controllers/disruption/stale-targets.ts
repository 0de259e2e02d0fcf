/**
 * Clears the DisruptionTarget condition of a pod that was not deleted after all, for example because the leader crashed
 * between its two writes. Otherwise a Job would ignore a later failure of the pod itself. For a displaced pod that is
 * ready again, this also ends a replacement that does not become available, unless its machine is isolated.
 */
import { Pod } from '../../crds/kubernetes/index.ts'
import type { Machine } from '../../crds/machine/machine.ts'
import { ignoreApiError } from '../../lib/client/api-error.ts'
import type { ApiWriter } from '../../lib/client/client.ts'
import { type Informer, keyOf } from '../../lib/client/informer.ts'
import { type ControllerDeps, createController, DONE, type Reconcile } from '../../lib/controller/controller.ts'
import type { Runnable } from '../../lib/controller/runnable.ts'
import { clearDisruptionTarget, findDisruptionTarget } from '../../lib/domain/workloads/disruption-target.ts'
import { isActive, isReady } from '../../lib/domain/workloads/pod-state.ts'
import { isPodCutOff } from '../../lib/domain/workloads/reachability.ts'
import { isDisplaced, isEvictionPending } from '../../lib/domain/workloads/replacement.ts'
import { systemClock } from '../../lib/time/clock.ts'
import { withWatches } from '../workloads/shared/controller.ts'
import { watch } from '../workloads/shared/dependents.ts'

interface StaleTargetOptions extends ControllerDeps {
  readonly client: Pick<ApiWriter, 'patch'>
  readonly pods: Pick<Informer<Pod>, 'get' | 'list' | 'subscribe'>
  readonly machines: Pick<Informer<Machine>, 'get'>
}

/** As in Kubernetes. */
const STALE_AFTER_MS = 120_000
const ISOLATION_RECHECK_MS = 10_000

export function createStaleTargetCleaner(options: StaleTargetOptions): Runnable {
  const { client, pods, machines, log, clock = systemClock } = options
  const reconcile: Reconcile = async ({ name: key }, { signal }) => {
    const pod = pods.get(key)
    if (!awaitsDeletion(pod)) return DONE
    if (isDisplaced(pod) && isPodCutOff(pod, machines.get)) return { requeueAfterMs: ISOLATION_RECHECK_MS }
    const now = clock.now()
    const markedAtMs = Date.parse(findDisruptionTarget(pod.status)?.lastTransitionTime ?? '')
    const remainingMs = markedAtMs + STALE_AFTER_MS - now.getTime()
    if (remainingMs > 0) return { requeueAfterMs: Math.min(remainingMs, STALE_AFTER_MS) }
    const { name, namespace = '', resourceVersion } = pod.metadata
    const { conditions } = clearDisruptionTarget(pod.status, now)
    const body = { metadata: { resourceVersion }, status: { conditions } }
    await client
      .patch(Pod, name, { namespace, type: 'merge', subresource: 'status', body, signal })
      .catch(ignoreApiError(404, 409))
    return DONE
  }
  const controller = createController({ name: 'stale-disruption-targets', reconcile, log, clock })
  const markedPods = watch(pods, (key) => (awaitsDeletion(pods.get(key)) ? [key] : []))
  return withWatches(controller, [markedPods], () => pods.list().filter(awaitsDeletion).map(keyOf))
}

/** The agent terminates a pod without deleting it, and the drain controller completes a pending eviction. */
function awaitsDeletion(pod: Readonly<Pod> | undefined): pod is Readonly<Pod> {
  if (pod === undefined || !isActive(pod) || isEvictionPending(pod)) return false
  if (isDisplaced(pod) && !isReady(pod)) return false
  const condition = findDisruptionTarget(pod.status)
  return condition !== undefined && condition.reason !== 'TerminationByKubelet'
}
