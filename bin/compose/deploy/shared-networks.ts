/** Explains why a project is not connected to the others that use the same network. */

import { selects } from '../../../crds/kind/label-selector.ts'
import {
  admits,
  listMemberships,
  type Membership,
  type NamespaceLabels,
} from '../../../crds/kubernetes/shared-networks.ts'
import { SHARED_NETWORK_NAMES } from '../../../crds/machine/agent-features.ts'
import { NAMESPACES, SERVICES } from '../../../lib/client/resources.ts'
import { readFleetInfo } from '../../../lib/domain/operations/client/fleet-info.ts'
import { listObjects } from '../../../lib/domain/operations/client/objects.ts'
import { hasPermission, permissionFor } from '../../../lib/domain/operations/client/permissions.ts'
import type { ProjectState } from '../../../lib/domain/operations/compose/state.ts'
import type { Session } from '../../cli/client/session.ts'
import {
  admissionLabels,
  listNetworks,
  type Network,
  namespaceLabels,
  selectNameSources,
} from '../mapping/network-members.ts'
import { PROJECTS_KEY } from '../mapping/networks.ts'
import type { ComposeProject } from '../schema.ts'

type Reader = Pick<Session, 'api' | 'signal'>

interface Deployed {
  readonly members: readonly Membership[]
  readonly labels: NamespaceLabels
}

const LIST_REMEDY = `list the projects in "${PROJECTS_KEY}" of the network in each file`

/** The networks that the project cannot join until its namespace is labeled. */
export function listClosedNetworks(project: ComposeProject, { namespaceObject }: ProjectState): Network[] {
  const labels = namespaceObject?.metadata.labels
  return listNetworks(project).filter((network) => !selects({ matchLabels: admissionLabels(network) }, labels))
}

/** `writesNamespace`: whether this apply sets the labels of the namespace. */
export async function warnOfSharedNetworks(
  session: Reader,
  project: ComposeProject,
  state: ProjectState,
  writesNamespace: boolean,
): Promise<string[]> {
  const shared = listNetworks(project).filter(({ isNamed, listed }) => isNamed || listed)
  if (shared.length === 0) return []
  const { namespace, namespaceObject } = state
  const [agentWarnings, deployed] = await Promise.all([warnOfOlderAgents(session), readDeployed(session)])
  const closed = writesNamespace ? [] : listClosedNetworks(project, state)
  const warnings = [...agentWarnings, ...closed.map((network) => describeClosedNetwork(network, namespace))]
  if (deployed === undefined) return warnings

  const ownLabels = { ...namespaceObject?.metadata.labels, ...(writesNamespace && namespaceLabels(project)) }
  const afterApply = { ...deployed, labels: { ...deployed.labels, [namespace]: ownLabels } }
  return [...warnings, ...shared.flatMap((network) => describeMissingPeers(network, namespace, afterApply))]
}

async function warnOfOlderAgents(session: Reader): Promise<string[]> {
  const { machines } = await readFleetInfo(session)
  if (machines?.every(({ agentFeatures }) => agentFeatures?.includes(SHARED_NETWORK_NAMES) ?? true)) return []
  return ['until the whole fleet is upgraded, the services of other projects resolve only as SERVICE.PROJECT']
}

/** Undefined for a user who cannot see other projects. */
async function readDeployed(session: Reader): Promise<Deployed | undefined> {
  const allowed = await Promise.all(
    [SERVICES, NAMESPACES].map((type) => hasPermission(session, permissionFor('list', type))),
  )
  if (allowed.includes(false)) return undefined
  const { api, signal } = session
  const [{ items: services }, { items: namespaces }] = await Promise.all([
    listObjects(api, SERVICES, { signal }),
    listObjects(api, NAMESPACES, { signal }),
  ])
  const labels = Object.fromEntries(namespaces.map(({ metadata }) => [metadata.name, metadata.labels ?? {}]))
  return { members: services.flatMap(listMemberships), labels }
}

function describeClosedNetwork(network: Network, namespace: string): string {
  const labels = Object.entries(admissionLabels(network)).map(([key, value]) => `${key}=${value}`)
  const problem = `network ${network.key}: other projects may refuse this project's connections, because its namespace is not labeled for ${network.name}`
  return `${problem}; ${LIST_REMEDY}, or ask an administrator to run: kubectl label namespace ${namespace} ${labels.join(' ')}`
}

function describeMissingPeers(network: Network, namespace: string, { members, labels }: Deployed): string[] {
  const { key, name, listed, isExternal } = network
  const others = members.filter((member) => member.network === name && member.namespace !== namespace)
  if (others.length === 0 && isExternal)
    return [
      `network ${key}: no other project shares ${name} yet; apply those that use it, also if 0.4.0 has deployed them`,
    ]

  const own = { network: name, namespace, admitted: selectNameSources(network) }
  const wanted = others.filter((other) => listed?.includes(other.namespace) ?? true)
  const unconnected = wanted.filter((other) => !admits(other, own, labels) || !admits(own, other, labels))
  const names = [...new Set(unconnected.map((other) => other.namespace))]
  return names.length > 0 ? [`network ${key}: not shared with ${names.join(', ')}; ${LIST_REMEDY}`] : []
}
