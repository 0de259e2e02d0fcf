/** A resize that does not complete. The pod keeps running with its old size, so this is an advance warning. */
import { formatAmount } from '../../../crds/kind/amounts.ts'
import type { Pod } from '../../../crds/kubernetes/index.ts'
import { ownAmounts } from '../../../crds/kubernetes/pod/container-amounts.ts'
import { changedResources, RESIZE_CONDITIONS } from '../../../crds/kubernetes/pod/resize.ts'
import { isActive } from '../../../lib/domain/workloads/pod-state.ts'
import { type ContainerStatus, containerLabel, listContainerStatuses } from '../containers.ts'
import type { View } from '../view.ts'
import { CONTROLLER_GRACE_MS, MINUTE_MS, type Warning } from './result.ts'

interface StuckResize {
  readonly summary: string
  readonly graceMs?: number
  readonly remedy: string
}

/** Keyed by the condition's reason. A resize that is being applied has none. */
const STUCK_RESIZES: ReadonlyMap<string | undefined, StuckResize> = new Map([
  ['Infeasible', { summary: 'its resize exceeds the machine', remedy: 'request less' }],
  [
    'Deferred',
    {
      summary: 'its resize is waiting for capacity',
      graceMs: 5 * MINUTE_MS,
      remedy: 'free capacity on the machine, or request less',
    },
  ],
  ['Error', { summary: 'its resize is failing', graceMs: CONTROLLER_GRACE_MS, remedy: 'choose another size' }],
])

export function checkResize(pod: Readonly<Pod>, view: View): Warning[] {
  const { metadata, spec, status = {} } = pod
  // The user may have corrected the size already.
  const isOutdated = (status.observedGeneration ?? 0) < (metadata.generation ?? 0) || status.reason === 'NodeLost'
  if (isOutdated || !isActive(pod)) return []
  return (status.conditions ?? []).flatMap(({ type, reason, message, lastTransitionTime }) => {
    const stuck = RESIZE_CONDITIONS.includes(type) ? STUCK_RESIZES.get(reason) : undefined
    if (stuck === undefined) return []
    if (stuck.graceMs !== undefined && !view.isOlderThan(lastTransitionTime, stuck.graceMs)) return []
    return {
      reason: `Resize${reason}`,
      message: [`${stuck.summary}: ${message}`, ...describeSizesInEffect(pod), stuck.remedy].join('; '),
      machine: spec.nodeName,
      since: lastTransitionTime ?? undefined,
      next: `to change the size: kubectl edit pod ${metadata.name} -n ${metadata.namespace} --subresource resize`,
    }
  })
}

/** Only of the containers that do not have their desired size. */
function describeSizesInEffect(pod: Readonly<Pod>): string[] {
  const containers = [...(pod.spec.initContainers ?? []), ...pod.spec.containers]
  return listContainerStatuses(pod).flatMap((status) => {
    const desired = containers.find(({ name }) => name === status.name)
    const sizes = changedResources(desired, status).map((name) => describeResource(status, name))
    return sizes.length > 0 ? `${containerLabel(pod, status.name)} still has ${sizes.join(' and ')}` : []
  })
}

/** `memory (request 64Mi, no limit)` */
function describeResource(status: ContainerStatus, name: string): string {
  const describe = (label: string, amount: bigint | undefined) =>
    amount === undefined ? `no ${label}` : `${label} ${formatAmount(name, amount)}`
  const request = describe('request', ownAmounts(status, 'requests').get(name))
  const limit = describe('limit', ownAmounts(status, 'limits').get(name))
  return `${name} (${request}, ${limit})`
}
