/** The health of a Service without a selector. No controller withdraws its endpoints, so their targets are checked. */
import { EndpointSlice, Machine, Pod, type Service, StatefulSet } from '../../../crds/index.ts'
import { isMachineReady } from '../../../lib/domain/machines/state.ts'
import { isPodAvailable } from '../../../lib/domain/workloads/pod-state.ts'
import type { BrokenEndpoint } from '../explain/manual-endpoints.ts'
import { byService } from '../indexers.ts'
import type { View } from '../view.ts'
import { checkBoundMachine } from './machine.ts'
import { checkPod } from './pod.ts'
import { firstFailure, HEALTHY, type HealthResult, isAnyProgressing, PROGRESSING } from './result.ts'
import { assessWorkload } from './workload.ts'

type Endpoint = EndpointSlice['endpoints'][number]

export interface CheckedEndpoint extends BrokenEndpoint {
  /** The health of its pod or machine, if that explains the fault. */
  readonly target?: HealthResult | undefined
}

export function hasSelector({ spec }: Readonly<Service>): boolean {
  return Object.keys(spec.selector ?? {}).length > 0
}

/** The endpoints that are listed as ready but cannot work. */
export async function findBrokenEndpoints(service: Readonly<Service>, view: View): Promise<CheckedEndpoint[]> {
  if (hasSelector(service)) return []
  const { namespace, name } = service.metadata
  const slices = await view.listGroup<EndpointSlice>(EndpointSlice, byService, `${namespace}/${name}`)
  const broken: CheckedEndpoint[] = []
  for (const endpoint of slices.flatMap(({ endpoints }) => endpoints ?? [])) {
    if (endpoint.conditions?.ready === false) continue
    const fault = (await checkTargetPod(endpoint, service, view)) ?? checkTargetMachine(endpoint, service, view)
    if (fault) broken.push(fault)
  }
  return broken
}

async function checkTargetPod(
  { addresses: [address = ''], targetRef }: Endpoint,
  service: Readonly<Service>,
  view: View,
): Promise<CheckedEndpoint | undefined> {
  const { kind, name } = targetRef ?? {}
  const namespace = targetRef?.namespace || service.metadata.namespace
  if (kind !== Pod.kind || !name || !view.canGet(Pod, namespace, name)) return undefined
  const pod = view.get<Pod>(Pod, namespace, name)
  if (pod === undefined) return { address, fault: `belonged to pod/${name}, which no longer exists` }
  if (!isPodAvailable(pod)) {
    const where = pod.spec.nodeName ? ` on ${pod.spec.nodeName}` : ''
    const fault = `is pod/${name}${where}, which is not ready`
    return { address, fault, next: `flotilla why pod/${namespace}/${name}`, target: await checkPod(pod, view) }
  }
  // A pod in the host's network also listens on the host's other addresses.
  const current = pod.spec.hostNetwork ? undefined : pod.status?.podIP
  if (current === undefined || current === address) return undefined
  return { address, fault: `belonged to pod/${name}, whose address is now ${current}` }
}

function checkTargetMachine(
  { addresses: [address = ''], nodeName = '' }: Endpoint,
  service: Readonly<Service>,
  view: View,
): CheckedEndpoint | undefined {
  const machine = view.get<Machine>(Machine, undefined, nodeName)
  if (machine === undefined || isMachineReady(machine)) return undefined
  const target = checkBoundMachine(service, nodeName, view)
  return { address, fault: `is on ${nodeName}, which is not ready`, next: `flotilla why machine/${nodeName}`, target }
}

/**
 * Traces the lack of a working endpoint to its cause; undefined if there is none but the Service itself. By convention,
 * the StatefulSet of the same name writes the Endpoints, which it cannot do while it starts or is scaled to zero.
 */
export async function traceManualOutage(
  { metadata }: Readonly<Service>,
  broken: readonly CheckedEndpoint[],
  view: View,
): Promise<HealthResult | undefined> {
  const writer = view.get<StatefulSet>(StatefulSet, metadata.namespace, metadata.name)
  if (writer?.spec.replicas === 0) return HEALTHY
  const parts = broken.flatMap(({ target }) => target ?? [])
  if (writer && parts.length === 0) parts.push(await assessWorkload(writer, view))
  const failure = firstFailure(parts)
  if (failure) return { ...failure, affected: undefined }
  return isAnyProgressing(parts) ? PROGRESSING : undefined
}
