/** Isolates a project's networks with a pod label and a NetworkPolicy for each. Pure. */
import type { ApiObject } from '../../../../crds/kind/kind.ts'
import { MANAGED_BY, MANAGED_BY_LABEL } from '../../../../crds/kubernetes/compose-labels.ts'
import type { ComposeNetwork, ComposeProject, ComposeService } from '../schema.ts'
import { objectMetadata, type ServiceContext, type ServicePart, sortedEntries } from './context.ts'
import { EXTENSION, listNetworkProjects, readNetworkExtension } from './extension.ts'
import type { Findings } from './findings.ts'
import { type Labels, namespaceName, projectLabels, toObjectName } from './names.ts'

export const ISOLATION_POLICY = 'compose.isolation'

const DRIVERS = ['bridge', 'overlay', 'default']
const PROJECTS_KEY = `${EXTENSION}.projects`
const MODES = ['host', 'none', 'bridge', 'default']

/** Policies add up: the first one closes all pods of the project, and each network opens its members to each other. */
export function mapNetworks(project: ComposeProject, findings: Findings): ApiObject[] {
  const labels = projectLabels(project.name)
  const metadata = (name: string) => ({ name, namespace: namespaceName(project.name), labels: { ...labels } })
  const closed = buildPolicy(metadata(ISOLATION_POLICY), { podSelector: { matchLabels: labels } }, 'Ingress')
  const keysByName = new Map<string, string>()
  const opened = sortedEntries(project.networks).map(([key, network]) => {
    const { driver = 'bridge', external } = network
    const report = findings.about('network', key)
    const rival = keysByName.get(toObjectName(key))
    if (rival !== undefined)
      report.refuse('name', `its objects would have the names of those of ${rival}; rename one of them`)
    keysByName.set(toObjectName(key), key)
    if (!DRIVERS.includes(driver))
      report.refuse('driver', `${driver} is not supported; publish ports, or use "network_mode: host"`)
    const { projects } = readNetworkExtension(network, report)
    if (projects !== undefined && !external) report.refuse(PROJECTS_KEY, 'needs "external: true"; add it')
    if (projects === undefined && external)
      report.warn(
        'external',
        `open to every Compose project that declares it as external and has a labeled namespace; to choose the projects, set "${PROJECTS_KEY}". Their services are named SERVICE.PROJECT`,
      )
    const members = { matchLabels: { ...labels, ...membershipLabel(project, key) } }
    const spec = { podSelector: members, ingress: [{ from: selectMembers(project, key) }] }
    return buildPolicy(metadata(`network.${toObjectName(key)}`), spec, 'Ingress')
  })
  return [closed, ...opened]
}

export function mapMembership(context: ServiceContext): ServicePart {
  const { service, project, report } = context
  const mode = service.network_mode
  if (mode !== undefined && !MODES.includes(mode))
    report.refuse(
      'network_mode',
      `${mode} is not supported; remove it and connect by service name, or run both programs in one service`,
    )
  if (mode === 'host') {
    report.warn('network_mode', 'the service listens on whichever machine runs it; to choose, set "x-flotilla.machine"')
    return { pod: { hostNetwork: true, dnsPolicy: 'ClusterFirstWithHostNet' } }
  }
  const networks = Object.keys(service.networks ?? {}).toSorted()
  const podLabels: Labels = Object.assign({}, ...networks.map((key) => membershipLabel(project, key)))
  if (!isCutOff(project, service)) return { podLabels }
  const peers = networks.flatMap((key) => selectMembers(project, key))
  const spec = { podSelector: { matchLabels: context.labels }, ...(peers.length > 0 && { egress: [{ to: peers }] }) }
  return { podLabels, objects: [buildPolicy(objectMetadata(context, `${context.objectName}-egress`), spec, 'Egress')] }
}

/** Whether the service has no route beyond its own networks. */
export function isCutOff(project: ComposeProject, { network_mode: mode, networks = {} }: ComposeService): boolean {
  if (mode !== undefined) return mode === 'none'
  const keys = Object.keys(networks)
  return keys.length > 0 && keys.every((key) => project.networks[key]?.internal === true)
}

function membershipLabel(project: ComposeProject, key: string): Labels {
  const { external, name = key } = project.networks[key] ?? {}
  const label = external
    ? `external-network.flotilla.dev/${toObjectName(name)}`
    : `network.flotilla.dev/${toObjectName(key)}`
  return { [label]: 'true' }
}

function selectMembers(project: ComposeProject, key: string): object[] {
  const podSelector = { matchLabels: membershipLabel(project, key) }
  const network = project.networks[key]
  if (!network?.external) return [{ podSelector }]
  // The project's own services reach each other even if their namespace is not selected.
  return [{ podSelector }, { namespaceSelector: selectNamespaces(project, network), podSelector }]
}

/** Any user can label a pod, but cannot choose the name or the labels of its namespace. */
function selectNamespaces(project: ComposeProject, network: ComposeNetwork): object {
  const projects = listNetworkProjects(network)
  if (projects === undefined) return { matchLabels: { [MANAGED_BY_LABEL]: MANAGED_BY } }
  const values = [...new Set([project.name, ...projects].map(namespaceName))].toSorted()
  return { matchExpressions: [{ key: 'kubernetes.io/metadata.name', operator: 'In', values }] }
}

/** The keys of the external networks that name no projects, and therefore admit the labeled namespaces. */
export function listFleetWideNetworks({ networks }: ComposeProject): string[] {
  return sortedEntries(networks)
    .filter(([, network]) => network.external && listNetworkProjects(network) === undefined)
    .map(([key]) => key)
}

export function describeClosedNetwork(key: string, namespace: string): string {
  const problem = `network ${key}: this project's services cannot connect to other projects, because its namespace is not labeled`
  const command = `kubectl label namespace ${namespace} ${MANAGED_BY_LABEL}=${MANAGED_BY}`
  return `${problem}; list the projects in "${PROJECTS_KEY}" of the network in each file, or ask an administrator to run: ${command}`
}

function buildPolicy(metadata: ApiObject['metadata'], spec: object, type: 'Ingress' | 'Egress'): ApiObject {
  return { apiVersion: 'networking.k8s.io/v1', kind: 'NetworkPolicy', metadata, spec: { ...spec, policyTypes: [type] } }
}
