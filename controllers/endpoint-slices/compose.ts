/**
 * Chooses the containers of a Compose service that get its traffic. Docker also forwards to a starting or unhealthy
 * container, and projects rely on that, for example to initialize a database whose health check passes only afterward.
 * Pure.
 */
import { ONE_OFF_LABEL } from '../../crds/keys/compose.ts'
import type { Pod, Service } from '../../crds/kubernetes/index.ts'
import { isMachineReady } from '../../lib/domain/machines/state.ts'
import { isOnLostMachine } from '../../lib/domain/workloads/pod-state.ts'
import type { FindMachine } from '../../lib/domain/workloads/reachability.ts'
import { type Backend, backendOfPod } from './backends.ts'
import { withdrawIsolated } from './isolation.ts'

/** Unready containers are published only while no container passes its health check. */
export function listComposeBackends(
  stored: Readonly<Service>,
  pods: readonly Readonly<Pod>[],
  findMachine: FindMachine,
): readonly Backend[] {
  // Projects set the field for the sake of 0.4.0 servers, which lack this rule.
  const service = { ...stored, spec: { ...stored.spec, publishNotReadyAddresses: false } }
  const backends = pods.filter((pod) => canServe(pod, findMachine)).flatMap((pod) => backendOfPod(service, pod) ?? [])
  const hasHealthy = backends.some(({ endpoint }) => endpoint.conditions?.serving)
  const published = hasHealthy ? backends : backends.map(publishUnready)
  return withdrawIsolated(service, published, findMachine)
}

function canServe(pod: Readonly<Pod>, findMachine: FindMachine): boolean {
  const { labels = {}, deletionTimestamp } = pod.metadata
  if (ONE_OFF_LABEL in labels || hasExited(pod) || isOnLostMachine(pod)) return false
  // A machine that is not ready may never report that the container has stopped.
  return !deletionTimestamp || isMachineReady(findMachine(pod.spec.nodeName ?? ''))
}

/** Includes a container that waits for its restart. */
function hasExited({ status }: Readonly<Pod>): boolean {
  const containers = status?.containerStatuses ?? []
  return containers.some(({ state, lastState }) => state?.terminated || (state?.waiting && lastState?.terminated))
}

function publishUnready({ endpoint, ports }: Backend): Backend {
  const conditions = { ...endpoint.conditions, ready: !endpoint.conditions?.terminating }
  return { endpoint: { ...endpoint, conditions }, ports }
}
