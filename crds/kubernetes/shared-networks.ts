/** Describes which Compose projects share a network, for DNS and for warnings. NetworkPolicies enforce it. Pure. */

import { SHARED_NETWORKS } from '../keys/compose.ts'
import { SharedNetworksJson } from '../keys/json/compose.ts'
import type { Annotated } from '../keys/json/key.ts'
import type { ApiObject } from '../kind/kind.ts'
import { type Selector, selects } from '../kind/label-selector.ts'

/** By the name of the namespace. */
export type NamespaceLabels = Readonly<Record<string, Readonly<Record<string, string>>>>

export interface Membership {
  readonly network: string
  readonly namespace: string
  readonly admitted: readonly Selector[]
}

/** Undefined if the annotation is invalid. */
export function readSharedNetworks({ metadata }: Annotated): Readonly<Record<string, Selector[]>> | undefined {
  const value = metadata?.annotations?.[SHARED_NETWORKS]
  return value === undefined ? {} : SharedNetworksJson.parse(value)
}

export function listMemberships(service: Pick<ApiObject, 'metadata'>): Membership[] {
  const { namespace = '' } = service.metadata
  const networks = Object.entries(readSharedNetworks(service) ?? {})
  return networks.map(([network, admitted]) => ({ network, namespace, admitted }))
}

export function admits(member: Membership, other: Membership, labels: NamespaceLabels): boolean {
  const otherLabels = { ...labels[other.namespace], 'kubernetes.io/metadata.name': other.namespace }
  return member.admitted.some((selector) => selects(selector, otherLabels))
}
