/** Evaluates NetworkPolicy rules for `flotilla why`. */

import type { ObjectOf } from '../../../crds/kind/kind.ts'
import { selects } from '../../../crds/kind/label-selector.ts'
import type { Pod } from '../../../crds/kubernetes/index.ts'
import type { NetworkPolicy } from '../../../crds/kubernetes/network.ts'
import { contains, parseEnclosingRange } from '../../../crds/subnet/ipv4-range.ts'
import { servingPorts } from '../workloads/pod-state.ts'

export type Policy = ObjectOf<typeof NetworkPolicy>

/** The ingress policies that select a pod with these labels. */
export function selectIngressPolicies(
  policies: readonly Readonly<Policy>[],
  labels: Readonly<Record<string, string>>,
): Readonly<Policy>[] {
  return policies.filter(
    ({ spec }) => spec?.policyTypes?.includes('Ingress') !== false && selects(spec?.podSelector ?? {}, labels),
  )
}

export interface TargetPort {
  readonly port: number
  readonly protocol: string
  /** The pod's named ports. */
  readonly names: readonly { readonly name?: string | undefined; readonly port: number }[]
}

export function toTargetPort({ port, protocol }: Omit<TargetPort, 'names'>, pod: Readonly<Pod>): TargetPort {
  return { port, protocol, names: servingPorts(pod).map(({ name, containerPort }) => ({ name, port: containerPort })) }
}

type IngressRule = NonNullable<NonNullable<Policy['spec']>['ingress']>[number]

/** The ingress rules that open the port to some client. */
export function listOpeningRules(policies: readonly Readonly<Policy>[], targetPort: TargetPort): IngressRule[] {
  const rules = policies.flatMap(({ spec }) => spec?.ingress ?? [])
  return rules.filter(({ ports = [] }) => ports.length === 0 || ports.some(opens(targetPort)))
}

/** Whether the policies deny all traffic to the port. */
export function deniesAllIngress(policies: readonly Readonly<Policy>[], targetPort: TargetPort): boolean {
  return policies.length > 0 && listOpeningRules(policies, targetPort).length === 0
}

type PolicyPort = NonNullable<IngressRule['ports']>[number]

function opens({ port, protocol, names }: TargetPort) {
  return ({ port: first, endPort, protocol: own = 'TCP' }: PolicyPort): boolean => {
    if (own !== protocol) return false
    if (typeof first === 'string') return names.some((one) => one.name === first && one.port === port)
    return first === undefined || (port >= first && port <= (endPort ?? first))
  }
}

export interface EgressLimit {
  readonly policies: readonly string[]
  readonly description: string
  readonly next: string
  /** The policies deny DNS or all traffic, which makes them a likely cause of a failure. */
  readonly isBlocking: boolean
}

type EgressRule = NonNullable<NonNullable<Policy['spec']>['egress']>[number]

/** Undefined if no policy restricts the pod's outgoing traffic. The cluster DNS is on its machine, which is exempt. */
export function explainEgress(
  { metadata, spec }: Readonly<Pod>,
  all: readonly Readonly<Policy>[],
  clusterDns: string,
): EgressLimit | undefined {
  const selecting = all.filter(
    (policy) => policy.spec?.policyTypes?.includes('Egress') && selects(policy.spec.podSelector, metadata.labels ?? {}),
  )
  if (selecting.length === 0 || spec.hostNetwork) return undefined
  const policies = selecting.map((policy) => policy.metadata.name)
  const rules = selecting.flatMap((policy) => policy.spec?.egress ?? [])
  // The name servers of `Default` are the machine's, which only its agent knows.
  const servers =
    spec.dnsPolicy === 'None'
      ? (spec.dnsConfig?.nameservers ?? [])
      : spec.dnsPolicy === 'Default'
        ? [undefined]
        : [clusterDns]
  const blocksDns = !servers.some((server) => server === clusterDns || rules.some((rule) => allowsDns(rule, server)))
  const dns = `DNS queries to ${servers.join(', ') || "any name server outside the pod's machine"}`
  const effect = blocksDns
    ? `blocks its ${dns}${rules.length === 0 ? ', and all other outgoing traffic' : ''}`
    : `${rules.length === 0 ? 'denies all' : 'restricts'} its outgoing traffic, except to its own machine and the cluster DNS`
  return {
    policies,
    description: `NetworkPolicy ${policies.join(', ')} ${effect}`,
    next: `allow ${blocksDns ? 'UDP and TCP port 53' : 'its connections'} in spec.egress: kubectl edit networkpolicy ${policies[0]} -n ${metadata.namespace}`,
    isBlocking: blocksDns || rules.length === 0,
  }
}

/** A selector may match a name server that is a pod or a Service, so only `ipBlock` peers can rule one out. */
function allowsDns({ ports = [], to = [] }: EgressRule, server: string | undefined): boolean {
  const address = server === undefined ? undefined : parseEnclosingRange(`${server}/32`)
  const covers = (cidr: string) => {
    const range = parseEnclosingRange(cidr)
    return range !== undefined && address !== undefined && contains(range, address)
  }
  const mayBeInFleet = ['10.0.0.0/8', '172.16.0.0/12', '192.168.0.0/16', '100.64.0.0/10'].some(covers)
  const reaches = to.some(({ ipBlock }) =>
    ipBlock ? server === undefined || (covers(ipBlock.cidr) && !ipBlock.except?.some(covers)) : mayBeInFleet,
  )
  const names = [{ name: 'dns', port: 53 }]
  return (ports.length === 0 || ports.some(opens({ port: 53, protocol: 'UDP', names }))) && (to.length === 0 || reaches)
}
