/** Plans the NetworkPolicies that admit the ingress proxies to the isolated pods of one namespace. Pure. */

import { ADMIT_PROXIES } from '../../crds/keys/ingress.ts'
import type { NetworkPolicy, Service } from '../../crds/kubernetes/index.ts'
import { selectIngressPolicies } from '../../lib/domain/diagnosis/network-policy.ts'
import { listServiceBackends, resolvePort } from '../../lib/domain/ingress/backends.ts'
import { type Ingress, type IngressClass, isOfBuiltInClass } from '../../lib/domain/ingress/class.ts'
import { isProxyPolicy, proxyPolicyName } from '../../lib/domain/network/namespace-isolation.ts'

export type PolicySpec = NonNullable<NetworkPolicy['spec']>

export interface NamespaceSnapshot {
  readonly ingresses: readonly Ingress[]
  readonly classes: readonly IngressClass[]
  readonly services: readonly Readonly<Service>[]
  readonly policies: readonly Readonly<NetworkPolicy>[]
  /** From which the proxies connect to pods. */
  readonly proxyAddresses: readonly string[]
}

export function admitsProxies({ metadata }: Ingress): boolean {
  return metadata.annotations?.[ADMIT_PROXIES] === 'true' && !metadata.deletionTimestamp
}

/** By the name of the policy. */
export function planProxyPolicies(snapshot: NamespaceSnapshot): Map<string, PolicySpec> {
  const { ingresses, classes, services, proxyAddresses } = snapshot
  const planned = new Map<string, PolicySpec>()
  // A rule without peers would admit every client.
  if (proxyAddresses.length === 0) return planned
  const from = [...new Set(proxyAddresses)].sort().map((address) => ({ ipBlock: { cidr: `${address}/32` } }))
  const admitting = ingresses.filter((ingress) => admitsProxies(ingress) && isOfBuiltInClass(ingress, classes))
  for (const service of services) {
    const ports = listRoutedPorts(service, admitting).map((port) => ({ protocol: 'TCP' as const, port }))
    const podSelector = ports.length > 0 ? selectIsolatedPods(service, snapshot.policies) : undefined
    if (podSelector === undefined) continue
    planned.set(proxyPolicyName(service.metadata.name), {
      podSelector,
      ingress: [{ from, ports }],
      policyTypes: ['Ingress'],
    })
  }
  return planned
}

/** The target ports of the Service to which the Ingresses lead. */
function listRoutedPorts(service: Readonly<Service>, ingresses: readonly Ingress[]): (number | string)[] {
  const backends = ingresses.flatMap(listServiceBackends).filter(({ name }) => name === service.metadata.name)
  const targets = backends.flatMap((backend) => {
    const resolved = resolvePort(service, backend)
    return 'port' in resolved ? [resolved.port.targetPort ?? resolved.port.port] : []
  })
  return [...new Set(targets)].sort()
}

/**
 * A policy isolates the pods that it selects. This selector is therefore the intersection of the Service's with that of
 * a policy that isolates them already. Undefined if there is none.
 */
function selectIsolatedPods(
  { spec: { selector = {} } }: Readonly<Service>,
  policies: readonly Readonly<NetworkPolicy>[],
): PolicySpec['podSelector'] | undefined {
  if (Object.keys(selector).length === 0) return undefined
  const others = policies.filter((policy) => !isProxyPolicy(policy))
  const expressionsOf = ({ spec }: Readonly<NetworkPolicy>) => spec?.podSelector?.matchExpressions ?? []
  const [broadest] = selectIngressPolicies(others, selector).toSorted(
    (one, other) =>
      expressionsOf(one).length - expressionsOf(other).length || (one.metadata.name < other.metadata.name ? -1 : 1),
  )
  if (broadest === undefined) return undefined
  const matchExpressions = expressionsOf(broadest)
  return { matchLabels: selector, ...(matchExpressions.length > 0 && { matchExpressions }) }
}
