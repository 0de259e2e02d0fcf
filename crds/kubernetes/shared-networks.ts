/** Describes which Compose projects share a network, for DNS and for warnings. NetworkPolicies enforce it. Pure. */
import * as z from 'zod'
import type { ApiObject } from '../kind/kind.ts'
import { type Selector, selects } from '../kind/label-selector.ts'
import { LabelSelector } from '../kind/metadata.ts'
import type { Annotated } from './docker-annotations.ts'

/**
 * On a Service: a JSON object with the names of its networks, each with selectors of the namespaces that it admits.
 * Namespaces that admit each other resolve the names of each other's Services in that network.
 */
export const SHARED_NETWORKS = 'flotilla.dev/networks'

const SharedNetworks = z.record(z.string(), z.array(LabelSelector))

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
  if (value === undefined) return {}
  try {
    return SharedNetworks.parse(JSON.parse(value))
  } catch {
    return undefined
  }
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
