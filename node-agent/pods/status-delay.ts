/**
 * A new pod's address is normally reported together with its first running container, as the kubelet does. That saves
 * one of three status writes, and the work of everything that watches pods. Pure.
 */
import { isComposeObject } from '../../crds/kubernetes/compose-labels.ts'
import { hasStarted, isRunning } from './observed-pod.ts'
import { isTerminating, type PodView } from './plan.ts'

/** From the sandbox's start. A container that takes longer is probably waiting for its image or a volume. */
const MAX_DELAY_MS = 2_000

/** The time until which the status may stay unwritten. Undefined if it is due now. */
export function statusDelayedUntil(view: PodView, mayHavePolicies: boolean): number | undefined {
  const { pod, observed, startFailures, nowMs } = view
  const { phase, startTime, podIP } = pod.status ?? {}
  // The first status is never delayed, because its `startTime` records the pod's admission.
  const lacksAddress = phase === 'Pending' && Boolean(startTime) && !podIP
  if (!lacksAddress) return undefined
  // Other machines admit the pod's first connection by its address, and a program may begin by resolving its own name.
  const isAddressUrgent = mayHavePolicies || Boolean(pod.spec.subdomain) || isComposeObject(pod)
  const hasOutcome = startFailures.size > 0 || [...observed.containers.values()].flat().some(hasStarted)
  const [sandbox] = observed.sandboxes
  if (isAddressUrgent || hasOutcome || isTerminating(view) || !isRunning(sandbox)) return undefined
  const startedMs = Date.parse(sandbox?.startedAt ?? '')
  const dueMs = startedMs + MAX_DELAY_MS
  return startedMs <= nowMs && nowMs < dueMs ? dueMs : undefined
}
