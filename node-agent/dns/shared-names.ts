/** Finds the names that Compose projects resolve across a shared network. Pure. */
import { listAnnotation, SERVICE_ALIASES } from '../../crds/kubernetes/docker-annotations.ts'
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

export function listSharedNames(services: readonly Readonly<Service>[], labels: NamespaceLabels): Aliases[] {
  const members = services.flatMap((service) => listMemberships(service).map((each) => ({ ...each, service })))
  const byNetwork = groupBy(members, ({ network }) => network)
  return [...byNetwork.values()].flatMap((inNetwork) => listNamesInNetwork(inNetwork, labels))
}

/** Both sides must agree, because any tenant can annotate a Service. */
function listNamesInNetwork(members: readonly Member[], labels: NamespaceLabels): Aliases[] {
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
      .map(({ namespace }) => ({ service, namespace, names }))
  })
}
