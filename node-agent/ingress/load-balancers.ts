/** Decides whether the proxy must leave its ports to a LoadBalancer Service. Pure. */
import type { Service } from '../../crds/kubernetes/index.ts'
import type { Machine } from '../../crds/machine/machine.ts'
import { keyOf } from '../../lib/client/informer.ts'
import { INGRESS_PORTS } from '../../lib/domain/ingress/class.ts'
import type { IngressPlan } from '../../lib/domain/ingress/plan.ts'
import { isWaitingForProxy } from '../../lib/domain/network/load-balancer.ts'
import { findClaimTimeMs, formatClaim, readPrivilegedClaims } from '../../lib/domain/ports/claims.ts'
import { ProxyUnavailable } from './state.ts'

/**
 * A LoadBalancer Service, such as that of a user's own ingress controller, holds its ports without a socket, and would
 * lose them to HAProxy. It keeps them unless an Ingress is older than its claim, or it is only waiting for them.
 */
export function requireNoLoadBalancer(
  services: readonly Readonly<Service>[],
  { verdicts }: IngressPlan,
  machine: Readonly<Machine>,
): void {
  const served = [...verdicts.values()].filter(({ state }) => state === 'Served')
  const oldestMs = Math.min(...served.map(({ ingress }) => Date.parse(ingress.metadata.creationTimestamp ?? '')))
  // A creationTimestamp has whole seconds. The Service wins within the same second.
  const cutoffMs = oldestMs + 1_000
  for (const service of services.filter(({ spec }) => spec.type === 'LoadBalancer')) {
    const taken = INGRESS_PORTS.find(
      (port) => findClaimTimeMs(service, [formatClaim({ port })]) < cutoffMs && !isWaiting(service, port, machine),
    )
    if (taken === undefined) continue
    // Every namespace with an Ingress sees this message, so it does not name the Service.
    const message = `port ${taken} is in use by a LoadBalancer Service; find it with "kubectl get services -A" and change its port or type`
    throw new ProxyUnavailable('PortInUse', message)
  }
}

/** Whether the Service has yet to get the port. An administrator's claim gets it once the proxy stops. */
function isWaiting(service: Readonly<Service>, port: number, { status }: Readonly<Machine>): boolean {
  const claim = formatClaim({ port })
  if (readPrivilegedClaims(service).includes(claim)) return false
  // A machine that has never run the proxy has no conflict of its own to report.
  if (isWaitingForProxy(service)) return true
  return (status?.portConflicts ?? []).some((each) => each.service === keyOf(service) && formatClaim(each) === claim)
}
