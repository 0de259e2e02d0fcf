/** Isolates a project's networks with a pod label and a NetworkPolicy for each. Pure. */
import type { ApiObject } from '../../../crds/kind/kind.ts'
import { type Labels, namespaceName, projectLabels, toObjectName } from '../../../lib/domain/compose/names.ts'
import type { ComposeProject, ComposeService } from '../schema.ts'
import { objectMetadata, type ServiceContext, type ServicePart, sortedEntries } from './context.ts'
import { EXTENSION, readNetworkExtension } from './extension.ts'
import type { Findings } from './findings.ts'
import { listNetworks, memberLabels, ownMemberLabel, readNetwork, selectMembers } from './network-members.ts'

export const ISOLATION_POLICY = 'compose.isolation'

const DRIVERS = ['bridge', 'overlay', 'default']
export const PROJECTS_KEY = `${EXTENSION}.projects`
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
    if (projects === undefined && external)
      report.warn(
        'external',
        `open to every Compose project that uses it and has a labeled namespace; to choose the projects, set "${PROJECTS_KEY}"`,
      )
    const resolved = readNetwork(project, key)
    const members = { matchLabels: { ...labels, ...ownMemberLabel(resolved) } }
    const spec = { podSelector: members, ingress: [{ from: selectMembers(resolved) }] }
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
  const networks = listNetworks(project, Object.keys(service.networks ?? {}))
  const podLabels: Labels = Object.assign({}, ...networks.map(memberLabels))
  if (!isCutOff(project, service)) return { podLabels }
  const peers = networks.flatMap(selectMembers)
  const spec = { podSelector: { matchLabels: context.labels }, ...(peers.length > 0 && { egress: [{ to: peers }] }) }
  return { podLabels, objects: [buildPolicy(objectMetadata(context, `${context.objectName}-egress`), spec, 'Egress')] }
}

/** Whether the service has no route beyond its own networks. */
export function isCutOff(project: ComposeProject, { network_mode: mode, networks = {} }: ComposeService): boolean {
  if (mode !== undefined) return mode === 'none'
  const keys = Object.keys(networks)
  return keys.length > 0 && keys.every((key) => project.networks[key]?.internal === true)
}

function buildPolicy(metadata: ApiObject['metadata'], spec: object, type: 'Ingress' | 'Egress'): ApiObject {
  return { apiVersion: 'networking.k8s.io/v1', kind: 'NetworkPolicy', metadata, spec: { ...spec, policyTypes: [type] } }
}
