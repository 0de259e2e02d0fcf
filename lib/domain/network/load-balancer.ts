/** The rules of the built-in load balancer on which the agents, its controller and the diagnosis must agree. */
import type { Service } from '../../../crds/kubernetes/service.ts'

type ServiceCondition = NonNullable<NonNullable<Service['status']>['conditions']>[number]

/** Kubernetes' condition for ports that a load balancer could not open. Present only while it is True. */
export const PORTS_ERROR = 'LoadBalancerPortsError'
export const PORT_IN_USE = 'PortInUse'
/** Names the proxy in the condition's message. Agents depend on this text. */
export const PROXY_HOLDER = 'the Ingress proxy'

/** Ignores the conditions of other load balancer controllers. */
export function findPortsError({ status }: Readonly<Service>): ServiceCondition | undefined {
  return status?.conditions?.find(({ type, reason }) => type === PORTS_ERROR && reason === PORT_IN_USE)
}

/** Whether the Ingress proxy holds one of the Service's ports on any machine. */
export function isWaitingForProxy(service: Readonly<Service>): boolean {
  return findPortsError(service)?.message?.includes(PROXY_HOLDER) ?? false
}

/** Excludes Services for another load balancer class, and those with source ranges, which machines do not enforce. */
export function opensLoadBalancerPorts(spec: Readonly<Service['spec']>): boolean {
  return spec.type === 'LoadBalancer' && spec.loadBalancerClass === undefined && !spec.loadBalancerSourceRanges?.length
}
