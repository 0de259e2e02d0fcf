/** Finds the names that Compose projects resolve across a shared network. Pure. */
import { SERVICE_ALIASES } from '../../crds/keys/network.ts'
import { listAnnotation } from '../../crds/kubernetes/docker-annotations.ts'
import type { Service } from '../../crds/kubernetes/index.ts'
import {
  admits,
  listMemberships,
  type Membership,
  type NamespaceLabels,
} from '../../crds/kubernetes/shared-networks.ts'
import { groupBy } from '../../lib/util/group-by.ts'

/** Additional names of a Service in a namespace. */
export interface Aliases {
  readonly service: Readonly<Service>
  readonly namespace: string | undefined
  readonly names: readonly string[]
}

interface Member extends Membership {
  readonly service: Readonly<Service>
}

interface SharedAliases extends Aliases {
  /** The membership of the project that resolves the names. */
  readonly client: Membership
}

/** As in Docker, only one network answers for a name, so the members of another cannot add their addresses to it. */
export function listSharedNames(services: readonly Readonly<Service>[], labels: NamespaceLabels): Aliases[] {
  const members = services.flatMap((service) => listMemberships(service).map((each) => ({ ...each, service })))
  const byNetwork = groupBy(members, ({ network }) => network)
  const candidates = [...byNetwork.values()].flatMap((inNetwork) => listNamesInNetwork(inNetwork, labels))
  const networkByName = new Map<string, string>()
  const claim = (name: string, { namespace, network }: Membership): boolean => {
    const key = `${namespace}/${name.toLowerCase()}`
    if (!networkByName.has(key)) networkByName.set(key, network)
    return networkByName.get(key) === network
  }
  return candidates
    .toSorted((first, second) => compareNetworks(first.client, second.client))
    .map(({ client, names, ...aliases }) => ({ ...aliases, names: names.filter((name) => claim(name, client)) }))
}

/** Networks that list their projects come first. */
function compareNetworks(first: Membership, second: Membership): number {
  const rank = ({ admitted }: Membership): number => (admitted.every((selector) => selector.matchExpressions) ? 0 : 1)
  return rank(first) - rank(second) || first.network.localeCompare(second.network, 'en')
}

/** Both sides must agree, because any tenant can annotate a Service. */
function listNamesInNetwork(members: readonly Member[], labels: NamespaceLabels): SharedAliases[] {
  // All Services of a project admit the same namespaces.
  const projects = [...new Map(members.map((member) => [member.namespace, member])).values()]
  return members.flatMap((member) => {
    const { service } = member
    // A name with dots could divert another project's connections to a public host.
    const names = [service.metadata.name, ...listAnnotation(service, SERVICE_ALIASES)].filter(
      (name) => !name.includes('.'),
    )
    return projects
      .filter((other) => other.namespace !== member.namespace)
      .filter((other) => admits(other, member, labels) && admits(member, other, labels))
      .map((client) => ({ service, namespace: client.namespace, names, client }))
  })
}
