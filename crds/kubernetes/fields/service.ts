/** The spec of a Service. node-agent/services/frontends.ts decides which addresses and ports are served. */
import type { ApiObject } from '../../kind/kind.ts'
import { type Json, recordAt } from '../../kind/record.ts'
import { type FieldTable, honored, honoredExcept, honoredWithNote, object } from './table.ts'

/** Headless and ExternalName Services exist only in DNS. */
function isForwarded({ type, clusterIP }: Json): boolean {
  return type !== 'ExternalName' && clusterIP !== 'None'
}

/** With a class, the field is meant for another controller. */
function isBuiltInLoadBalancer({ type, loadBalancerClass }: Json): boolean {
  return type === 'LoadBalancer' && loadBalancerClass === undefined
}

const PORT: FieldTable = {
  ...honored('name', 'port', 'targetPort', 'nodePort', 'appProtocol'),
  protocol: honoredExcept({
    values: 'SCTP',
    when: (protocol, { ancestors }) => protocol === 'SCTP' && isForwarded(ancestors.at(-2) ?? {}),
    consequence: 'the port forwards no traffic',
  }),
}

export const SERVICE_SPEC: FieldTable = {
  ...honored('type', 'selector', 'clusterIP', 'clusterIPs', 'externalName', 'publishNotReadyAddresses'),
  ports: object(PORT),
  ipFamilies: honoredWithNote(
    '`IPv6` is rejected, except in a headless Service without a selector. DNS has no AAAA records.',
  ),
  ipFamilyPolicy: honoredWithNote(
    '`PreferDualStack` gets IPv4. `RequireDualStack` is rejected, except in a headless Service without a selector.',
  ),
  externalIPs: {
    ...honoredExcept({
      values: 'an IPv6 address',
      isPerEntry: true,
      when: (address) => String(address).includes(':'),
      consequence: 'the address forwards no traffic',
    }),
    note: 'Addresses in the pod network or the Service range are not served.',
  },
  ...honored('externalTrafficPolicy', 'internalTrafficPolicy', 'trafficDistribution', 'sessionAffinity'),
  sessionAffinityConfig: object({ clientIP: object(honored('timeoutSeconds')) }),
  ...honored('allocateLoadBalancerNodePorts'),
  loadBalancerClass: honoredWithNote('The Service waits for the controller of that class.'),
  loadBalancerIP: honoredExcept({
    values: 'choosing the address of the built-in load balancer',
    when: (_, { parent }) => isBuiltInLoadBalancer(parent),
    consequence: "the Service gets the machines' addresses; put an address that is routed to a machine in externalIPs",
  }),
  loadBalancerSourceRanges: honoredExcept({
    values: 'filtering clients in the built-in load balancer',
    when: (_, { parent }) => isBuiltInLoadBalancer(parent),
    consequence:
      "the Service's ports stay closed on the machines' addresses, but its node ports and externalIPs accept every client",
  }),
  healthCheckNodePort: {
    limitations: [{ consequence: 'no machine answers on this port; check a node port of the Service instead' }],
    note: 'None is allocated for `externalTrafficPolicy: Local`.',
  },
}

/** The older form of `spec.loadBalancerSourceRanges`. Unlike the field, it does not keep the ports closed. */
export const SOURCE_RANGES = 'service.beta.kubernetes.io/load-balancer-source-ranges'

/** Whether the annotation excludes clients that the built-in load balancer would admit. */
export function hasUnenforcedSourceRanges(service: ApiObject): boolean {
  const spec = recordAt(service, 'spec') ?? {}
  const isClosed = Array.isArray(spec.loadBalancerSourceRanges) && spec.loadBalancerSourceRanges.length > 0
  const ranges = (service.metadata.annotations?.[SOURCE_RANGES] ?? '').split(',').map((range) => range.trim())
  const isRestrictive = ranges.some(Boolean) && !ranges.includes('0.0.0.0/0')
  return isBuiltInLoadBalancer(spec) && !isClosed && isRestrictive
}

/** Admission accepts the annotation only on a Service that already had it. */
export function warnAboutSourceRanges(service: ApiObject): string[] {
  if (!hasUnenforcedSourceRanges(service)) return []
  return [`metadata.annotations[${SOURCE_RANGES}]: not supported: the Service's ports accept every client`]
}
