/** Makes the names of a service resolve, and maps its own resolver settings. Pure. */
import { isIP } from 'node:net'
import { SHARED_NETWORKS } from '../../../crds/keys/compose.ts'
import { ALL_PORTS, SERVICE_ALIASES } from '../../../crds/keys/network.ts'
import { DOCKER_DNS, OWN_NAMES } from '../../../crds/keys/workloads.ts'
import type { ApiObject } from '../../../crds/kind/kind.ts'
import { checkServiceAlias } from '../../../crds/kubernetes/docker-annotations.ts'
import { checkSubdomain } from '../../../crds/kubernetes/shared/names.ts'
import { workloadName } from '../../../lib/domain/compose/names.ts'
import { objectMetadata, type PodFields, type ServiceContext, type ServicePart } from './context.ts'
import { formatSharedNetworks, listNetworks } from './network-members.ts'

/** The kernel's limit. */
const MAX_HOSTNAME_LENGTH = 64

export function mapDns(context: ServiceContext): ServicePart {
  const isOnHost = context.service.network_mode === 'host'
  return {
    pod: { ...mapHostname(context), ...mapExtraHosts(context), ...mapResolver(context) },
    podAnnotations: isOnHost ? {} : { [DOCKER_DNS]: 'true', [OWN_NAMES]: listOwnNames(context).join(',') },
    objects: [buildService(context)],
  }
}

/** Leaves out the aliases that other services define, which must not restart this one. */
function listOwnNames({ name, service, objectName }: ServiceContext): string[] {
  const aliases = Object.values(service.networks ?? {}).flatMap((network) => network?.aliases ?? [])
  const names = [name, objectName, service.container_name, service.hostname, ...aliases]
  const lowercase = names.flatMap((text) => text?.toLowerCase() || [])
  return [...new Set(lowercase)].filter((text) => checkServiceAlias(text) === undefined).toSorted()
}

/**
 * The address outlives the pods, because proxies resolve a name only once. Most services declare no ports. Only 0.4.0
 * servers need `publishNotReadyAddresses` to let an unhealthy container keep its name.
 */
function buildService(context: ServiceContext): ApiObject {
  const aliases = listAliases(context)
  const networks = listNetworks(context.project, Object.keys(context.service.networks ?? {}))
  const annotations = {
    [ALL_PORTS]: 'true',
    [SHARED_NETWORKS]: formatSharedNetworks(networks),
    ...(aliases.length > 0 && { [SERVICE_ALIASES]: aliases.join(',') }),
  }
  return {
    apiVersion: 'v1',
    kind: 'Service',
    metadata: { ...objectMetadata(context, context.objectName), annotations },
    spec: { publishNotReadyAddresses: true, selector: { ...context.labels } },
  }
}

function listAliases(context: ServiceContext): string[] {
  const { name, service, project, objectName, replicas } = context
  const links = Object.values(project.services).flatMap((other) => other.links ?? [])
  const defaultContainerName = `${project.name}-${name}-1`
  const hasDefaultName = replicas === 1 && checkServiceAlias(defaultContainerName) === undefined
  const namesByKey: Readonly<Record<string, readonly (string | undefined)[]>> = {
    name: [name],
    container_name: [service.container_name ?? (hasDefaultName ? defaultContainerName : undefined)],
    hostname: [service.hostname],
    'networks.aliases': Object.values(service.networks ?? {}).flatMap((network) => network?.aliases ?? []),
    links: links.filter((link) => link.startsWith(`${name}:`)).map((link) => link.slice(name.length + 1)),
  }
  const aliases = Object.entries(namesByKey).flatMap(([key, names]) =>
    names.flatMap((text) => text?.toLowerCase() || []).filter((alias) => checkAlias(context, key, alias)),
  )
  return [...new Set(aliases)].filter((alias) => alias !== objectName).toSorted()
}

/** Reports an alias that would not resolve to the service, and returns false for it. */
function checkAlias({ name, project, report }: ServiceContext, key: string, alias: string): boolean {
  if (checkServiceAlias(alias) !== undefined) {
    report.warn(key, `${alias} does not resolve: it is not a DNS name`)
    return false
  }
  const otherServices = Object.keys(project.services).filter((other) => other !== name)
  const owner = otherServices.find((other) => alias === other.toLowerCase() || alias === workloadName(other))
  // Colliding service names are reported with the objects that they would share.
  if (owner === undefined || key === 'name') return true
  if (key === 'hostname') report.warn(key, `${alias} resolves only to the service ${owner}`)
  else report.refuse(key, `${alias} is also the name of the service ${owner}; rename one of them`)
  return false
}

function mapHostname({ service: { hostname, network_mode: mode }, report }: ServiceContext): PodFields {
  if (!hostname) return {}
  if (mode === 'host') {
    report.warn('hostname', "ignored: a service on the host network has the machine's host name")
    return {}
  }
  const hostnameOverride = hostname.toLowerCase().replaceAll('_', '-')
  if (hostnameOverride.length > MAX_HOSTNAME_LENGTH || checkSubdomain(hostnameOverride) !== undefined) {
    report.warn('hostname', `ignored: ${hostname} is not a valid host name`)
    return {}
  }
  if (hostnameOverride !== hostname) report.warn('hostname', `the container sees ${hostname} as ${hostnameOverride}`)
  return { hostnameOverride }
}

function mapExtraHosts({ service, report }: ServiceContext): PodFields {
  const namesByAddress = new Map<string, string[]>()
  for (const entry of (service.extra_hosts ?? []).toSorted()) {
    const [host = ''] = entry.toLowerCase().split(/[=:]/, 1)
    const address = entry.slice(host.length + 1).replace(/[[\]]/g, '')
    if (address === 'host-gateway')
      report.warn('extra_hosts', `${host} is ignored: a pod can run on any machine; use MACHINE.machines.flotilla`)
    else if (isIP(address) === 0 || checkSubdomain(host) !== undefined)
      report.refuse('extra_hosts', `${entry} is not a DNS name with an IP address; correct it`)
    else namesByAddress.set(address, [...(namesByAddress.get(address) ?? []), host])
  }
  const hostAliases = [...namesByAddress].map(([ip, hostnames]) => ({ ip, hostnames }))
  return hostAliases.length > 0 ? { hostAliases } : {}
}

function mapResolver({ service }: ServiceContext): PodFields {
  const searches = (service.dns_search ?? []).filter((domain) => domain !== '' && domain !== '.')
  const options = (service.dns_opt ?? []).map((option) => {
    const [name = '', value] = option.split(':')
    return { name, ...(value !== undefined && { value }) }
  })
  const dnsConfig = { ...(searches.length > 0 && { searches }), ...(options.length > 0 && { options }) }
  return Object.keys(dnsConfig).length > 0 ? { dnsConfig } : {}
}
