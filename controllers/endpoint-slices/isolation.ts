/** Withdraws a Service's endpoints on machines that are isolated, or are rebooting. Pure. */
import type { Service } from '../../crds/kubernetes/index.ts'
import type { Machine } from '../../crds/machine/machine.ts'
import { isIsolated } from '../../lib/domain/machines/network-isolation.ts'
import type { FindMachine } from '../../lib/domain/workloads/reachability.ts'
import type { Backend } from './backends.ts'

/** Includes the trial, because the readiness of a replica may still be that from before the reboot. */
const REBOOT_PHASES: ReadonlySet<string | undefined> = new Set(['Rebooting', 'RollingBack', 'Trial'])

export function isOutOfRotation(machine: Readonly<Machine> | undefined): boolean {
  return isIsolated(machine) || REBOOT_PHASES.has(machine?.status?.update?.phase)
}

/** Such a machine still reaches the others, and their endpoints are better than its own. */
export function isIsolatedForDisk(machine: Readonly<Machine> | undefined): boolean {
  const isolation = machine?.status?.isolation
  return isolation?.phase === 'Isolated' && isolation.reason === 'DiskFailure'
}

/**
 * A withdrawn endpoint is serving but not ready, so only its own machine uses it. An endpoint stays ready unless other
 * machines serve all of its ports: the network probe may be wrong, and must not leave a Service without endpoints.
 */
export function withdrawIsolated(
  service: Readonly<Service>,
  backends: readonly Backend[],
  findMachine: FindMachine,
): readonly Backend[] {
  const isCutOff = ({ endpoint }: Backend): boolean => isOutOfRotation(findMachine(endpoint.nodeName ?? ''))
  if (service.spec.publishNotReadyAddresses || !backends.some(isCutOff)) return backends

  const reachable = backends.filter((backend) => backend.endpoint.conditions?.ready && !isCutOff(backend))
  if (reachable.length === 0) return backends
  const servedPorts = new Set(reachable.flatMap(({ ports }) => ports.map(({ name }) => name)))
  const { internalTrafficPolicy, externalTrafficPolicy } = service.spec
  const needsLocalEndpoints = internalTrafficPolicy === 'Local' || externalTrafficPolicy === 'Local'
  return backends.map((backend) => {
    const { endpoint, ports } = backend
    if (!isCutOff(backend) || !ports.every(({ name }) => servedPorts.has(name))) return backend
    const stopsServing = !needsLocalEndpoints && isIsolatedForDisk(findMachine(endpoint.nodeName ?? ''))
    const conditions = { ...endpoint.conditions, ready: false, ...(stopsServing && { serving: false }) }
    return { ...backend, endpoint: { ...endpoint, conditions } }
  })
}
