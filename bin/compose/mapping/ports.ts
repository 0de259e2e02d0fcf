/** Publishes the ports of a service, each only as widely as Docker would. Pure. */

import { isIPv6 } from 'node:net'
import type { ApiObject } from '../../../crds/kind/kind.ts'
import { PUBLISHED_SUFFIX } from '../../../lib/domain/compose/names.ts'
import { buildOpenPortsPolicy } from '../../cli/ingress/route.ts'
import type { ComposePort, ComposeService } from '../schema.ts'
import { objectMetadata, type ServiceContext, type ServicePart } from './context.ts'
import { EXTENSION, hasExtensionKey } from './extension.ts'
import { isCutOff } from './networks.ts'

export interface ContainerPort {
  readonly containerPort: number
  readonly protocol: string
}

interface PublishedPort extends ContainerPort {
  /** Undefined if the fleet chooses it. */
  readonly published: number | undefined
  /** Undefined for all addresses. */
  readonly address: string | undefined
  readonly appProtocol: string | undefined
}

const INGRESS_PORTS = [80, 443]
const ALL_ADDRESSES = ['', '0.0.0.0', '::']
/** Keeps the objects within the API server's size limits. */
const MAX_PORTS = 1_000

export function mapPorts(context: ServiceContext): ServicePart {
  const { service, project, report } = context
  const { ports = [] } = service
  const isOnHost = service.network_mode === 'host'
  if (ports.length > 0 && (isOnHost || isCutOff(project, service))) {
    const cause = isOnHost ? 'is on the host network' : 'has no network that leads outside'
    report.warn('ports', `ignored, as in Docker: the service ${cause}`)
    return {}
  }
  // On the host network, a declared port would be reserved on the machine.
  if (isOnHost) return {}
  if (ports.length > MAX_PORTS) {
    report.refuse('ports', `more than ${MAX_PORTS} ports; publish a smaller range, or use "network_mode: host"`)
    return {}
  }
  const published = ports.flatMap((port) => readPort(context, port) ?? [])
  const local = published.filter(isLoopback)
  const hostPorts = local.map(({ containerPort, protocol, published: hostPort, address: hostIP }) => {
    return { containerPort, protocol, hostPort, hostIP }
  })
  const declared = listContainerPorts(service).filter((port) => !local.some((other) => isSamePort(port, other)))
  const containerPorts = [...declared, ...hostPorts]
  const external = published.filter((port) => !isLoopback(port))
  return {
    container: containerPorts.length > 0 ? { ports: containerPorts } : {},
    objects: buildPublishingObjects(context, external),
  }
}

/** The targets of `ports`, and the single ports of `expose`. */
export function listContainerPorts({ ports = [], expose = [] }: ComposeService): ContainerPort[] {
  const exposed = expose
    .map((entry) => entry.split('/'))
    .map(([port, protocol]) => ({ target: Number(port), protocol }))
  const all = [...ports, ...exposed]
    .filter(({ target }) => Number.isInteger(target))
    .map(({ target, protocol = 'tcp' }) => ({ containerPort: target, protocol: protocol.toUpperCase() }))
  return unique(all, isSamePort)
}

function isSamePort(first: ContainerPort, second: ContainerPort): boolean {
  return first.containerPort === second.containerPort && first.protocol === second.protocol
}

function unique<Item>(items: readonly Item[], isSame: (first: Item, second: Item) => boolean): Item[] {
  return items.filter((item, index) => items.findIndex((other) => isSame(item, other)) === index)
}

function isLoopback({ address }: Pick<PublishedPort, 'address'>): boolean {
  return address?.startsWith('127.') === true
}

/** Undefined if the port is not published. */
function readPort(context: ServiceContext, port: ComposePort): PublishedPort | undefined {
  const { report } = context
  const { target: containerPort, host_ip: hostAddress = '', app_protocol: appProtocol } = port
  const protocol = (port.protocol ?? 'tcp').toUpperCase()
  const [first, last] = (port.published ?? '').split('-').map(Number)
  const published = first || undefined
  const address = ALL_ADDRESSES.includes(hostAddress) ? undefined : hostAddress
  const skip = (reason: string): undefined => void report.warn('ports', `${containerPort} is not published: ${reason}`)

  if (protocol !== 'TCP' && protocol !== 'UDP') report.refuse('ports', `${protocol} is not supported; use TCP or UDP`)
  if (isIPv6(address ?? '')) return skip(`${address} is an IPv6 address`)
  if (address !== undefined && published === undefined) return skip(`on ${address}, it needs a fixed host port`)
  if (last !== undefined) report.warn('ports', `${containerPort} is published on ${first}, the first port of its range`)
  if (published === undefined)
    report.warn('ports', `${containerPort} gets a node port; "flotilla get services -n ${context.namespace}" shows it`)
  if (address !== undefined && !isLoopback({ address }))
    report.warn('ports', `${published} is published only on ${address}, which must be an address of a machine`)
  const isIngressPort = protocol === 'TCP' && INGRESS_PORTS.includes(published ?? 0)
  if (isIngressPort && !mayTakeIngressPort(context)) return undefined
  return { containerPort, protocol, published, address, appProtocol }
}

/** A Service on port 80 or 443 keeps the Ingress proxy from starting on every machine. */
function mayTakeIngressPort({ extension, project, report }: ServiceContext): boolean {
  if (extension.host !== undefined) {
    report.warn('ports', `80 and 443 are not published: the Ingress proxy serves "${EXTENSION}.host" on them`)
    return false
  }
  const remedy = `publish other ports, or give the service a host name with "${EXTENSION}: {host: NAME}"`
  if (Object.values(project.services).some((service) => hasExtensionKey(service, 'host')))
    report.refuse('ports', `the project's host names need 80 and 443 for the Ingress proxy; ${remedy}`)
  return true
}

function buildPublishingObjects(context: ServiceContext, ports: readonly PublishedPort[]): ApiObject[] {
  if (ports.length === 0) return []
  const everywhere = ports.filter(({ published, address }) => published !== undefined && address === undefined)
  const ephemeral = ports.filter(({ published }) => published === undefined)
  const addresses = [...new Set(ports.flatMap(({ address }) => address ?? []))]
  const services = [
    buildService(context, 'published', everywhere, { type: 'LoadBalancer', allocateLoadBalancerNodePorts: false }),
    buildService(context, 'ephemeral', ephemeral, { type: 'NodePort' }),
    ...addresses.map((address, index) => {
      const bound = ports.filter((port) => port.address === address)
      return buildService(context, `address-${index + 1}`, bound, { externalIPs: [address] })
    }),
  ]
  const targets = unique(ports, isSamePort).map(({ containerPort, protocol }) => ({ protocol, port: containerPort }))
  const metadata = objectMetadata(context, `${context.objectName}${PUBLISHED_SUFFIX}`)
  return [...services.flat(), buildOpenPortsPolicy(metadata, context.labels, targets)]
}

function buildService(
  context: ServiceContext,
  suffix: string,
  ports: readonly PublishedPort[],
  settings: object,
): ApiObject[] {
  if (ports.length === 0) return []
  const all = ports.map(({ containerPort, published = containerPort, protocol, appProtocol }) => ({
    name: `${protocol.toLowerCase()}-${published}`,
    port: published,
    protocol,
    targetPort: containerPort,
    ...(appProtocol && { appProtocol }),
  }))
  // A port may be listed for 0.0.0.0 and again for [::].
  const distinct = unique(all, (first, second) => first.name === second.name && first.targetPort === second.targetPort)
  for (const port of distinct)
    if (distinct.find(({ name }) => name === port.name) !== port)
      context.report.refuse('ports', `${port.port} is published twice; change one of them`)
  const spec = { ...settings, ...readinessSettings(context), selector: { ...context.labels }, ports: distinct }
  return [
    { apiVersion: 'v1', kind: 'Service', metadata: objectMetadata(context, `${context.objectName}-${suffix}`), spec },
  ]
}

/** For 0.4.0 servers. Later ones ignore it, and publish an unhealthy container only while there is no healthy one. */
export function readinessSettings({ replicas, service }: ServiceContext): { publishNotReadyAddresses?: true } {
  const hasAlternative = replicas > 1 || service.deploy?.update_config?.order === 'start-first'
  return hasAlternative ? {} : { publishNotReadyAddresses: true }
}
