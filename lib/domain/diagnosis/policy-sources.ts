/** Evaluates and describes the sources that ingress NetworkPolicies admit to a port. Pure. */

import type { Selector } from '../../../crds/kind/label-selector.ts'
import { contains, parseEnclosingRange } from '../../../crds/subnet/ipv4-range.ts'
import { abbreviateList } from '../../util/text.ts'
import { isProxyPolicy } from '../network/namespace-isolation.ts'
import { listOpeningRules, type Policy, type TargetPort } from './network-policy.ts'

type Policies = readonly Readonly<Policy>[]
type Peer = NonNullable<ReturnType<typeof listOpeningRules>[number]['from']>[number]

const MAX_SOURCES = 5

/**
 * Whether the policies that select a pod keep another machine's own processes from its port. Without that machine's
 * addresses, any `ipBlock` may admit it. A selector matches a machine only through a unit or `hostNetwork` pod on it.
 */
export function blocksMachine(policies: Policies, port: TargetPort, addresses?: readonly string[]): boolean {
  const admits = ({ ipBlock }: Peer): boolean => {
    if (ipBlock === undefined || addresses === undefined) return ipBlock !== undefined
    const { cidr, except = [] } = ipBlock
    return addresses.some((address) => covers(cidr, address) && !except.some((hole) => covers(hole, address)))
  }
  const isAdmitted = listOpeningRules(policies, port).some(({ from = [] }) => from.length === 0 || from.some(admits))
  return policies.length > 0 && !isAdmitted
}

function covers(cidr: string, address: string): boolean {
  const [range, single] = [parseEnclosingRange(cidr), parseEnclosingRange(`${address}/32`)]
  return range !== undefined && single !== undefined && contains(range, single)
}

/** Undefined unless the policies that select a pod restrict the clients of its port. */
export function describeSources(policies: Policies, port: TargetPort): string | undefined {
  const rules = listOpeningRules(policies, port)
  if (policies.length === 0 || rules.some(({ from = [] }) => from.length === 0)) return undefined
  const sources = policies.flatMap((policy) => {
    const peers = listOpeningRules([policy], port).flatMap(({ from = [] }) => from)
    if (isProxyPolicy(policy) && peers.length > 0) return ['the ingress proxies']
    return peers.map((peer) => describePeer(peer, policy.metadata.namespace))
  })
  const names = abbreviateList(
    policies.map(({ metadata }) => metadata.name),
    MAX_SOURCES,
  )
  if (sources.length === 0) return `NetworkPolicy ${names} opens port ${port.port} to no client`
  return `NetworkPolicy ${names} opens port ${port.port} only to ${abbreviateList([...new Set(sources)], MAX_SOURCES, '; ')}`
}

function describePeer({ ipBlock, podSelector, namespaceSelector }: Peer, namespace: string | undefined): string {
  if (ipBlock)
    return ipBlock.except?.length ? `${ipBlock.cidr} except ${abbreviateList(ipBlock.except, 2)}` : ipBlock.cidr
  const pods = `pods${describeSelector(podSelector)}`
  if (namespaceSelector === undefined) return `${pods} in the namespace ${namespace}`
  return `${pods} in any namespace${describeSelector(namespaceSelector)}`
}

/** Empty if it selects everything. */
function describeSelector({ matchLabels = {}, matchExpressions = [] }: Selector = {}): string {
  const terms = [
    ...Object.entries(matchLabels).map((label) => label.join('=')),
    ...matchExpressions.map(
      ({ key, operator, values }) => `${key} ${operator}${values?.length ? ` (${values.join()})` : ''}`,
    ),
  ]
  return terms.length === 0 ? '' : ` with ${abbreviateList(terms, MAX_SOURCES, ',')}`
}
