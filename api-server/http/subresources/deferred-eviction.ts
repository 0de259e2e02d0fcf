/**
 * Lets a pod that is evicted from a cordoned machine serve until its replacement is available. The pod gets the condition
 * DisruptionTarget, and the drain controller completes the eviction. Clients such as kubectl drain wait for the deletion.
 */
import { CONTROLLERS_USER } from '../../../crds/access/identity.ts'
import type { Kind } from '../../../crds/kind/kind.ts'
import type { Pod } from '../../../crds/kubernetes/index.ts'
import { Machine } from '../../../crds/machine/machine.ts'
import { waitFor } from '../../../lib/async/wait-for.ts'
import { findDisruptionTarget } from '../../../lib/domain/workloads/disruption-target.ts'
import { isActive } from '../../../lib/domain/workloads/pod-state.ts'
import { awaitsReplacement, isEvictionOverdue, isEvictionPending } from '../../../lib/domain/workloads/replacement.ts'
import { wouldStartFirst } from '../../dry-run/start-first.ts'
import { checkPreconditions } from '../../registry/deletion.ts'
import { objectOf } from '../../registry/entry.ts'
import type { ObjectLocation, Registry } from '../../registry/registry.ts'
import { createRelatedLookup } from '../../registry/related-objects.ts'
import type { DeleteOptions } from '../../registry/writes.ts'

/** Controllers that are stopped, or of an older release, would never complete the eviction. */
const HANDOVER = { timeoutMs: 3_000, everyMs: 50, what: 'the request for a replacement' }

/** The ReplicaSet would not honor a grace period or a propagation policy, so an eviction with one is not deferred. */
export function shouldDefer(registry: Registry, pod: Readonly<Pod>, options: DeleteOptions): boolean {
  const { dryRun, graceSeconds, propagation, author } = options
  if (dryRun || graceSeconds !== undefined || propagation !== undefined) return false
  if (author?.user === CONTROLLERS_USER || isEvictionOverdue(pod, new Date())) return false
  if (findDisruptionTarget(pod.status) !== undefined && !isEvictionPending(pod)) return false
  const related = createRelatedLookup(registry, pod.metadata.namespace)
  const machine = related.find(Machine as Kind, pod.spec.nodeName ?? '') as Machine | undefined
  return machine?.spec?.unschedulable === true && wouldStartFirst(pod, related)
}

/** Fails as the deletion would. Deletes the pod itself unless the drain controller takes over. */
export async function deferEviction(registry: Registry, place: ObjectLocation, options: DeleteOptions): Promise<void> {
  const { uid = '' } = objectOf(registry.get(place)).metadata
  await registry.delete(place, { ...options, dryRun: true })
  await registry.update(
    place,
    (pod) => {
      checkPreconditions(place.kind, pod, options.preconditions)
      return options.amend?.(pod) ?? pod
    },
    'status',
  )
  const isHandedOver = (): boolean => {
    const entry = registry.find(place)
    const pod = entry && (objectOf(entry) as Pod)
    return pod === undefined || !isActive(pod) || awaitsReplacement(pod)
  }
  await waitFor(() => isHandedOver() || undefined, HANDOVER).catch(() =>
    registry.delete(place, { ...options, preconditions: { uid } }),
  )
}
