/** The NetworkPolicies of `flotilla set isolation`. */

import { ISOLATION_LABEL } from '../../../crds/keys/network.ts'
import { MANAGED_BY, MANAGED_BY_LABEL, selectsComposePods } from '../../../crds/kubernetes/compose-labels.ts'
import type { NetworkPolicy } from '../../../crds/kubernetes/index.ts'

/** The value of that label on the policies that admit the ingress proxies, which a controller maintains instead. */
export const PROXY_POLICY = 'proxies'

export const proxyPolicyName = (serviceName: string): string => `proxies-to-${serviceName}`

export function isProxyPolicy({ metadata }: Pick<NetworkPolicy, 'metadata'>): boolean {
  return metadata.labels?.[ISOLATION_LABEL] === PROXY_POLICY
}

/** The policy that opens the pods of a namespace to each other. */
export const SAME_NAMESPACE_POLICY = 'same-namespace'

/** The pods of that policy. Policies add up, so it would otherwise connect all networks of a Compose project. */
export const NON_COMPOSE_PODS = {
  matchExpressions: [{ key: MANAGED_BY_LABEL, operator: 'NotIn' as const, values: [MANAGED_BY] }],
}

/** Neither the command nor a Compose project has written it. */
export function isUserPolicy({ metadata, spec }: Readonly<NetworkPolicy>): boolean {
  return !metadata.labels?.[ISOLATION_LABEL] && !selectsComposePods(spec?.podSelector?.matchLabels)
}
