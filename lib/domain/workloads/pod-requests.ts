/** What a pod as a whole requests and is limited to, for the scheduler, quotas and the agent. */
import { type Amounts, amountsOf, formatAmount, larger, sum } from '../../../crds/kind/amounts.ts'
import { type Json, recordAt, recordsAt } from '../../../crds/kind/record.ts'
import { ownAmounts, peakAmounts, type ResourceList } from '../../../crds/kubernetes/pod/container-amounts.ts'
import { podLevelResources } from '../../../crds/kubernetes/pod/pod-resources.ts'
import { isResizeInfeasible } from '../../../crds/kubernetes/pod/resize.ts'

/** Without a status, only the spec counts. */
interface SizedPod {
  readonly metadata?: unknown
  readonly spec?: unknown
  readonly status?: unknown
}

/** By container name: what the machine has allocated or applied. During a resize it differs from the spec. */
function heldAmounts({ status }: SizedPod, list: ResourceList): ReadonlyMap<unknown, Amounts> {
  const statuses = [...recordsAt(status, 'initContainerStatuses'), ...recordsAt(status, 'containerStatuses')]
  return new Map(
    statuses.map((one) => {
      const allocated = amountsOf(list === 'requests' ? recordAt(one, 'allocatedResources') : undefined)
      return [one.name, larger(allocated, ownAmounts(one, list))]
    }),
  )
}

/** Pod-level limits replace those of the containers. Pod-level requests can only raise theirs. */
function withPodLevel(spec: Json | undefined, list: ResourceList, ofContainers: Amounts): Amounts {
  const ofPod = amountsOf(podLevelResources(spec)?.[list])
  return list === 'requests' ? larger(ofContainers, ofPod) : new Map([...ofContainers, ...ofPod])
}

/** A container that is being resized counts with the larger of its old and its new size. */
export function podAmounts(pod: SizedPod, list: ResourceList): Amounts {
  const spec = recordAt(pod, 'spec')
  const held = heldAmounts(pod, list)
  const ofContainers = peakAmounts(spec, (one) => larger(ownAmounts(one, list), held.get(one.name) ?? new Map()))
  return withPodLevel(spec, list, ofContainers)
}

/** Like `podAmounts`, plus the RuntimeClass's overhead. A resource without a limit stays without one. */
export function podAmountsWithOverhead(pod: SizedPod, list: ResourceList): Amounts {
  const amounts = podAmounts(pod, list)
  const overhead = [...amountsOf(recordAt(pod.spec, 'overhead'))]
  return sum(amounts, new Map(overhead.filter(([name]) => list === 'requests' || amounts.has(name))))
}

/** What a pod reserves on its machine, with one pod slot. A resize that can never fit reserves nothing. */
export function requestsOf(pod: SizedPod): Record<string, string> {
  const amounts = isResizeInfeasible(pod) ? heldRequests(pod) : podAmountsWithOverhead(pod, 'requests')
  const requests = [...amounts].map(([name, amount]) => [name, formatAmount(name, amount)])
  return { ...Object.fromEntries(requests), pods: '1' }
}

function heldRequests(pod: SizedPod): Amounts {
  const spec = recordAt(pod, 'spec')
  const held = heldAmounts(pod, 'requests')
  const ofContainers = peakAmounts(spec, (one) => held.get(one.name) ?? ownAmounts(one, 'requests'))
  return sum(ofContainers, amountsOf(recordAt(spec, 'overhead')))
}
