/**
 * Selects the members of a network. As in Docker, projects share a network by its name. Any user can label a pod, but
 * cannot choose the name or the labels of its namespace, so other projects are also selected by those. Pure.
 */

import { EXTERNAL_NETWORK_PREFIX, NETWORK_PREFIX } from '../../../crds/keys/compose.ts'
import type { Selector } from '../../../crds/kind/label-selector.ts'
import { MANAGED_BY, MANAGED_BY_LABEL } from '../../../crds/kubernetes/compose-labels.ts'
import { type Labels, namespaceName, projectLabels, toObjectName } from '../../../lib/domain/compose/names.ts'
import type { ComposeProject } from '../schema.ts'
import { listNetworkProjects } from './extension.ts'

const NAMESPACE_NAME_LABEL = 'kubernetes.io/metadata.name'

interface Peer {
  readonly namespaceSelector: Selector
  readonly podSelector: Selector
}

export interface Network {
  /** Its key in the file. */
  readonly key: string
  /** Docker's name for it. */
  readonly name: string
  readonly isExternal: boolean
  /** Whether another project may define it: it is external, or the file chooses its name. */
  readonly isNamed: boolean
  /** The namespaces of the projects that the file lists, and its own. */
  readonly listed: readonly string[] | undefined
}

export function readNetwork(project: ComposeProject, key: string): Network {
  const network = project.networks[key] ?? {}
  const isExternal = Boolean(network.external)
  const defaultName = `${project.name}_${key}`
  const name = network.name ?? (isExternal ? key : defaultName)
  const projects = listNetworkProjects(network)
  const listed = projects && [...new Set([project.name, ...projects].map(namespaceName))].toSorted()
  return { key, name, isExternal, isNamed: isExternal || name !== defaultName, listed }
}

/** Sorted by key. */
export function listNetworks(project: ComposeProject, keys = Object.keys(project.networks)): Network[] {
  return keys.toSorted().map((key) => readNetwork(project, key))
}

function keyLabel(key: string): Labels {
  return { [NETWORK_PREFIX + toObjectName(key)]: 'true' }
}

function nameLabel({ name }: Network): Labels {
  return { [EXTERNAL_NETWORK_PREFIX + toObjectName(name)]: 'true' }
}

/** Selects the members within the project. */
export function ownMemberLabel(network: Network): Labels {
  return network.isExternal ? nameLabel(network) : keyLabel(network.key)
}

export function memberLabels(network: Network): Labels {
  return { ...ownMemberLabel(network), ...(network.isNamed && nameLabel(network)) }
}

/** The labels that the project's namespace needs to join the network. Only an administrator can set them. */
export function admissionLabels(network: Network): Labels {
  if (!network.isNamed || network.listed) return {}
  return { [MANAGED_BY_LABEL]: MANAGED_BY, ...nameLabel(network) }
}

export function namespaceLabels(project: ComposeProject): Labels {
  const isPrivate = ({ listed }: Network): boolean => listed?.length === 1
  const shared = listNetworks(project).filter((network) => network.isNamed && !isPrivate(network))
  return Object.assign({}, projectLabels(project.name), ...shared.map(nameLabel))
}

/** A project that defines a network has not asked to share it, so its guests need a label for that very network. */
function selectNamespaces(network: Network): Selector {
  const { listed, isExternal } = network
  if (listed) return { matchExpressions: [{ key: NAMESPACE_NAME_LABEL, operator: 'In', values: [...listed] }] }
  return { matchLabels: isExternal ? { [MANAGED_BY_LABEL]: MANAGED_BY } : nameLabel(network) }
}

/** The peers of a NetworkPolicy. */
export function selectMembers(network: Network): object[] {
  return [
    { podSelector: { matchLabels: ownMemberLabel(network) } },
    { namespaceSelector: selectNamespaces(network), podSelector: { matchLabels: nameLabel(network) } },
    ...selectDefaultOwners(network),
  ]
}

/** The name may be another project's default, `PROJECT_KEY`, whose pods have only the key. Both parts may contain `_`. */
function selectDefaultOwners(network: Network): Peer[] {
  if (!network.isNamed) return []
  const admitted = selectNamespaces(network)
  return [...network.name.matchAll(/_/g)].map(({ index }) => {
    const owner = namespaceName(network.name.slice(0, index))
    return {
      namespaceSelector: { ...admitted, matchLabels: { ...admitted.matchLabels, [NAMESPACE_NAME_LABEL]: owner } },
      podSelector: { matchLabels: keyLabel(network.name.slice(index + 1)) },
    }
  })
}

/**
 * The namespaces whose names the project resolves. An external network accepts connections from every labeled
 * namespace, but a tenant who has only guessed its name must not answer for the names in it.
 */
export function selectNameSources(network: Network): Selector[] {
  if (network.listed) return [selectNamespaces(network)]
  const owners = selectDefaultOwners(network).map(({ namespaceSelector }) => namespaceSelector)
  return [{ matchLabels: nameLabel(network) }, ...owners]
}

/** The value of a Service's annotation `SHARED_NETWORKS`. */
export function formatSharedNetworks(networks: readonly Network[]): string {
  return JSON.stringify(Object.fromEntries(networks.map((network) => [network.name, selectNameSources(network)])))
}
