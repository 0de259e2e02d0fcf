/** Holds a reboot on the host while the replacements of the machine's single replicas start elsewhere. */
import { Pod } from '../../crds/kubernetes/index.ts'
import type { ApiClient } from '../../lib/client/client.ts'
import { controllerUid } from '../../lib/domain/workloads/owner-references.ts'
import { isActive, isPodAvailable, isUnschedulable } from '../../lib/domain/workloads/pod-state.ts'
import { awaitsReplacement, REPLACEMENT_WAIT_MS } from '../../lib/domain/workloads/replacement.ts'
import { sleep, systemClock } from '../../lib/time/clock.ts'
import { withDeadline } from '../../lib/time/deadline.ts'

const REQUEST_MS = 5_000
const POLL_MS = 1_000
/** A replacement that does not exist after this time was refused, for example by a quota. */
const CREATION_MS = 10_000

/**
 * Waits only for the pods that the drain controller has marked. `announcedMs` is the monotonic time at which the reboot
 * was reported. Rejects if no API server answers.
 */
export async function awaitReplacements(
  client: Pick<ApiClient, 'list'>,
  machine: string,
  announcedMs: number,
  signal: AbortSignal,
): Promise<void> {
  const elapsedMs = (): number => systemClock.monotonicMs() - announcedMs
  const listPods = async (options: { fieldSelector: string } | { namespace: string }) =>
    (await withDeadline(signal, REQUEST_MS, (limited) => client.list(Pod, { ...options, signal: limited }))).items
  const isAnyStarting = async (): Promise<boolean> => {
    const local = await listPods({ fieldSelector: `spec.nodeName=${machine}` })
    const marked = local.filter((pod) => awaitsReplacement(pod) && isPodAvailable(pod))
    for (const namespace of new Set(marked.map(({ metadata }) => metadata.namespace ?? ''))) {
      const pods = await listPods({ namespace })
      const waiting = marked.filter(({ metadata }) => metadata.namespace === namespace)
      if (waiting.some((pod) => isReplacementStarting(pod, pods, elapsedMs()))) return true
    }
    return false
  }
  while (elapsedMs() < REPLACEMENT_WAIT_MS && (await isAnyStarting()))
    if (!(await sleep(systemClock, POLL_MS, signal))) return
}

function isReplacementStarting(pod: Readonly<Pod>, pods: readonly Readonly<Pod>[], elapsedMs: number): boolean {
  const replacements = pods.filter(
    (each) => controllerUid(each) === controllerUid(pod) && isActive(each) && !awaitsReplacement(each),
  )
  if (replacements.length === 0) return elapsedMs < CREATION_MS
  return replacements.some((each) => !isUnschedulable(each) && each.spec.nodeName !== pod.spec.nodeName)
}
