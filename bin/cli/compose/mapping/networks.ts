/** Isolates a project's networks with a pod label and a NetworkPolicy for each. Pure. */
import type { ApiObject } from '../../../../crds/kind/kind.ts'
import { MANAGED_BY, MANAGED_BY_LABEL } from '../../../../crds/kubernetes/compose-labels.ts'
import type { ComposeProject, ComposeService } from '../schema.ts'
import { objectMetadata, type ServiceContext, type ServicePart, sortedEntries } from './context.ts'
import type { Findings } from './findings.ts'
import { type Labels, namespaceName, projectLabels, toObjectName } from './names.ts'

const DRIVERS = ['bridge', 'overlay', 'default']
const MODES = ['host', 'none', 'bridge', 'default']

/** Policies add up: the first one closes all pods of the project, and each network opens its members to each other. */
export function mapNetworks(project: ComposeProject, findings: Findings): ApiObject[] {
  const labels = projectLabels(project.name)
  const metadata = (name: string) => ({ name, namespace: namespaceName(project.name), labels: { ...labels } })
  const closed = buildPolicy(metadata('compose.isolation'), { podSelector: { matchLabels: labels } }, 'Ingress')
  const keysByName = new Map<string, string>()
  const opened = sortedEntries(project.networks).map(([key, { driver = 'bridge', external }]) => {
    const report = findings.about('network', key)
    const rival = keysByName.get(toObjectName(key))
    if (rival !== undefined)
      report.refuse('name', `its objects would have the names of those of ${rival}; rename one of them`)
    keysByName.set(toObjectName(key), key)
    if (!DRIVERS.includes(driver))
      report.refuse('driver', `${driver} is not supported; publish ports, or use "network_mode: host"`)
    if (external)
      report.warn(
        'external',
        'open to every Compose project on the fleet that declares it as external; their services are named SERVICE.PROJECT',
      )
    const members = { matchLabels: { ...labels, ...membershipLabel(project, key) } }
    const spec = { podSelector: members, ingress: [{ from: [selectMembers(project, key)] }] }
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
  const peers = networks.map((key) => selectMembers(project, key))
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

function selectMembers(project: ComposeProject, key: string): object {
  const podSelector = { matchLabels: membershipLabel(project, key) }
  if (!project.networks[key]?.external) return { podSelector }
  return { namespaceSelector: { matchLabels: { [MANAGED_BY_LABEL]: MANAGED_BY } }, podSelector }
}

function buildPolicy(metadata: ApiObject['metadata'], spec: object, type: 'Ingress' | 'Egress'): ApiObject {
  return { apiVersion: 'networking.k8s.io/v1', kind: 'NetworkPolicy', metadata, spec: { ...spec, policyTypes: [type] } }
}
