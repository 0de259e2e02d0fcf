/** Decides which pods leave a machine that is Ready, but cannot write to its disk or manage containers. Pure. */
import type { Pod } from '../../../crds/kubernetes/index.ts'
import { isMirror } from '../../../crds/machine/mirror.ts'
import { toleratedSeconds } from '../../../lib/domain/machines/tolerations.ts'
import { controllerKind } from '../../../lib/domain/workloads/owner-references.ts'
import { hasLostContainers, isReady, isTerminal } from '../../../lib/domain/workloads/pod-state.ts'
import { isReplica } from '../../../lib/domain/workloads/replacement.ts'
import { UNREACHABLE } from '../pods.ts'

export interface PodContext {
  /** When the controller first saw the fault, by the wall clock. */
  readonly faultSeenAtMs: number
  /** Whether other machines can mount the claim's volume. */
  readonly isSharedClaim: (namespace: string, name: string) => boolean
  /** Whether one of the pod's claims has the access mode ReadWriteOncePod. */
  readonly usesExclusiveClaim: (pod: Readonly<Pod>) => boolean
  /** Whether the pod belongs to a Deployment with the Recreate strategy. */
  readonly isRecreated: (pod: Readonly<Pod>) => boolean
}

export interface PodRemedy {
  /** `replace` deletes the pod gracefully, and `remove` completes a deletion that the agent does not confirm. */
  readonly do: 'replace' | 'remove'
  /** How long the remedy must have been indicated without interruption. */
  readonly afterMs: number
}

/** Outlasts a restart of Docker. */
export const FAULT_GRACE_MS = 30_000
const CLEANUP_GRACE_MS = 10_000
const UNREADY_GRACE_MS = 120_000
/** How long Docker gets to return with the exit code, on which the result of a Job depends. */
const EXIT_CODE_WAIT_MS = 300_000
/** Allows for a binding that was in flight, and for the clocks of different servers. */
const BINDING_MARGIN_MS = 10_000

export function planPod(pod: Readonly<Pod>, context: PodContext): PodRemedy | undefined {
  // The agent has reported that its containers have stopped, but cannot remove them.
  if (isTerminal(pod) && pod.metadata.deletionGracePeriodSeconds) return { do: 'remove', afterMs: CLEANUP_GRACE_MS }
  const kind = controllerKind(pod)
  if (kind === undefined || kind === 'DaemonSet' || isMirror(pod) || usesLocalData(pod, context)) return undefined
  const { creationTimestamp, deletionTimestamp, deletionGracePeriodSeconds = 0 } = pod.metadata
  const mayOverlap = isReplica(pod) && !context.isRecreated(pod) && !context.usesExclusiveClaim(pod)
  if (deletionTimestamp) {
    if (!mayOverlap || !deletionGracePeriodSeconds) return undefined
    return { do: 'remove', afterMs: deletionGracePeriodSeconds * 1_000 + FAULT_GRACE_MS }
  }

  // The scheduler avoids the machine, so the template of a later pod names it, and a replacement would return there.
  const isPinned = Date.parse(creationTimestamp ?? '') > context.faultSeenAtMs + BINDING_MARGIN_MS
  if (isPinned || isTerminal(pod) || isReady(pod)) return undefined
  const isDown = hasLostContainers(pod) || !hasRunningContainer(pod)
  if (!isDown && !mayOverlap) return undefined
  const toleratedMs = toleratedSeconds(pod.spec.tolerations, UNREACHABLE) * 1_000
  const downGraceMs = mayHaveSucceeded(pod) ? EXIT_CODE_WAIT_MS : FAULT_GRACE_MS
  return { do: 'replace', afterMs: Math.max(toleratedMs, isDown ? downGraceMs : UNREADY_GRACE_MS) }
}

function mayHaveSucceeded({ spec, status }: Readonly<Pod>): boolean {
  const { restartPolicy = 'Always' } = spec
  const hasStarted = (status?.containerStatuses ?? []).some(
    ({ state, lastState }) => state?.running || state?.terminated || lastState?.terminated,
  )
  return restartPolicy !== 'Always' && hasStarted
}

function hasRunningContainer({ status }: Readonly<Pod>): boolean {
  const containers = [...(status?.initContainerStatuses ?? []), ...(status?.containerStatuses ?? [])]
  return containers.some(({ state }) => state?.running)
}

/** A host path that is only read, such as /etc/localtime, is not the pod's data. */
function usesLocalData({ metadata, spec }: Readonly<Pod>, { isSharedClaim }: PodContext): boolean {
  const mounts = [...(spec.initContainers ?? []), ...spec.containers].flatMap(({ volumeMounts = [] }) => volumeMounts)
  return (spec.volumes ?? []).some(({ name, hostPath, persistentVolumeClaim }) => {
    if (persistentVolumeClaim) return !isSharedClaim(metadata.namespace ?? '', persistentVolumeClaim.claimName)
    return hostPath !== undefined && mounts.some((mount) => mount.name === name && !mount.readOnly)
  })
}
