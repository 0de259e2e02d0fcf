/** The host name, /etc/hosts and /etc/resolv.conf of a pod, following the kubelet's rules. Pure. */

import { isIPv4 } from 'node:net'
import { OWN_NAMES } from '../../../crds/keys/workloads.ts'
import { checkServiceAlias, listAnnotation } from '../../../crds/kubernetes/docker-annotations.ts'
import type { Pod } from '../../../crds/kubernetes/index.ts'
import { trimEnd } from '../../../lib/encoding/trim.ts'
import { CLUSTER_DOMAIN } from '../../dns/records.ts'
import type { ResolvConf } from '../../dns/resolv-conf.ts'
import { ContainerError } from '../start-failure.ts'

export interface MachineDns {
  readonly resolvConf: ResolvConf
  /** The upstream servers of systemd-resolved; empty on a machine without it. */
  readonly resolvedUpstreams: readonly string[]
  /** False on a machine that is not on the pod network: nothing listens on the cluster DNS address there. */
  readonly hasClusterDns: boolean
  readonly dnsAddress: string
}

export interface DnsWarning {
  readonly reason: 'MissingClusterDNS' | 'DNSConfigForming'
  readonly message: string
}

const MAX_NAMESERVERS = 3
const MAX_SEARCHES = 32
const MAX_SEARCH_LINE_LENGTH = 2_048
const MAX_DOMAIN_LENGTH = 253
const MAX_LABEL_LENGTH = 63
const MAX_KERNEL_HOSTNAME_LENGTH = 64
const EMPTY: ResolvConf = { nameservers: [], searches: [], options: new Map() }

/** `dnsPolicy` selects the base configuration, and `dnsConfig` is merged into it. */
export function podResolvConf(
  pod: Readonly<Pod>,
  machine: MachineDns,
): { readonly resolvConf: ResolvConf; readonly warnings: readonly DnsWarning[] } {
  const {
    nameservers: ownServers = [],
    searches: ownSearches = [],
    options: ownOptions = [],
  } = pod.spec.dnsConfig ?? {}
  const base = baseConfig(pod, machine)
  const allServers = [...new Set([...base.nameservers, ...ownServers])]
  const allSearches = [...new Set([...base.searches, ...ownSearches])]
  const nameservers = allServers.slice(0, MAX_NAMESERVERS)
  const searches = withinSearchLimits(allSearches)
  const options = new Map(base.options)
  for (const { name, value = '' } of ownOptions) if (name) options.set(name, value)

  const warnings: DnsWarning[] = []
  const warn = (message: string) => warnings.push({ reason: 'DNSConfigForming', message })
  if (wantsClusterDns(pod) && !machine.hasClusterDns) {
    const message = 'The machine is not on the pod network and has no cluster DNS; falling back to dnsPolicy "Default"'
    warnings.push({ reason: 'MissingClusterDNS', message })
  }
  if (nameservers.length === 0) warn("The machine's /etc/resolv.conf lists no name server that the pod can reach")
  if (nameservers.length < allServers.length)
    warn(`Too many name servers; only these are used: ${nameservers.join(' ')}`)
  if (searches.length < allSearches.length) warn(`The search list is too long; it was cut to: ${searches.join(' ')}`)
  return { resolvConf: { nameservers, searches, options }, warnings }
}

function wantsClusterDns({ spec: { dnsPolicy = 'ClusterFirst', hostNetwork } }: Readonly<Pod>): boolean {
  return dnsPolicy === 'ClusterFirstWithHostNet' || (dnsPolicy === 'ClusterFirst' && !hostNetwork)
}

function baseConfig(pod: Readonly<Pod>, machine: MachineDns): ResolvConf {
  const { resolvConf } = machine
  if (pod.spec.dnsPolicy === 'None') return EMPTY
  if (!wantsClusterDns(pod) || !machine.hasClusterDns)
    return pod.spec.hostNetwork ? resolvConf : { ...resolvConf, nameservers: reachableNameservers(machine) }
  const domains = [`${pod.metadata.namespace}.svc.${CLUSTER_DOMAIN}`, `svc.${CLUSTER_DOMAIN}`, CLUSTER_DOMAIN]
  return {
    nameservers: [machine.dnsAddress],
    searches: [...domains, ...resolvConf.searches],
    options: new Map([['ndots', '5']]),
  }
}

/**
 * A pod has its own loopback interface and no IPv6 address, so it cannot query such servers directly. The cluster DNS server
 * runs on the machine and forwards to them.
 */
function reachableNameservers({ resolvConf, resolvedUpstreams, hasClusterDns, dnsAddress }: MachineDns): string[] {
  const isReachable = (server: string) => isIPv4(server) && !server.startsWith('127.') && server !== '0.0.0.0'
  const substitutes = hasClusterDns ? [dnsAddress] : resolvedUpstreams.filter(isReachable)
  if (resolvConf.nameservers.length === 0) return substitutes
  return resolvConf.nameservers.flatMap((server) => (isReachable(server) ? [server] : substitutes))
}

function withinSearchLimits(domains: readonly string[]): string[] {
  const searches = domains.filter((domain) => domain.length <= MAX_DOMAIN_LENGTH).slice(0, MAX_SEARCHES)
  while (searches.join(' ').length > MAX_SEARCH_LINE_LENGTH) searches.pop()
  return searches
}

function shortHostname({ metadata, spec }: Readonly<Pod>): string {
  if (spec.hostnameOverride) return spec.hostnameOverride
  return trimEnd((spec.hostname || metadata.name).slice(0, MAX_LABEL_LENGTH), '.-')
}

/** Undefined for a pod without a subdomain, or with `hostnameOverride`. */
function fqdnOf(pod: Readonly<Pod>): string | undefined {
  const { subdomain, hostnameOverride } = pod.spec
  if (!subdomain || hostnameOverride) return undefined
  return `${shortHostname(pod)}.${subdomain}.${pod.metadata.namespace}.svc.${CLUSTER_DOMAIN}`
}

/** Throws a ContainerError if `setHostnameAsFQDN` asks for a name that the kernel cannot hold. */
export function kernelHostname(pod: Readonly<Pod>): string {
  const fqdn = pod.spec.setHostnameAsFQDN ? fqdnOf(pod) : undefined
  if (fqdn === undefined) return shortHostname(pod)
  if (fqdn.length <= MAX_KERNEL_HOSTNAME_LENGTH) return fqdn
  throw new ContainerError(
    'CreateContainerConfigError',
    `FQDN ${fqdn} is too long for a host name (${fqdn.length} characters, at most ${MAX_KERNEL_HOSTNAME_LENGTH}); shorten it or unset setHostnameAsFQDN`,
  )
}

const STANDARD_HOSTS = [
  '127.0.0.1\tlocalhost',
  '::1\tlocalhost ip6-localhost ip6-loopback',
  'fe00::0\tip6-localnet',
  'fe00::0\tip6-mcastprefix',
  'fe00::1\tip6-allnodes',
  'fe00::2\tip6-allrouters',
]

/** For a pod with its own network namespace. Programs recognize the file by its first line. */
export function podHostsFile(pod: Readonly<Pod>, address: string): string {
  const own = [address, fqdnOf(pod), shortHostname(pod)].filter((field) => field !== undefined).join('\t')
  const validNames = listAnnotation(pod, OWN_NAMES).filter((name) => checkServiceAlias(name) === undefined)
  const otherNames = validNames.map((name) => `${address}\t${name}`)
  return ['# Kubernetes-managed hosts file.', ...STANDARD_HOSTS, own, ...otherNames, ...aliasLines(pod), ''].join('\n')
}

export function hostNetworkHostsFile(pod: Readonly<Pod>, machineHosts: string): string {
  return ['# Kubernetes-managed hosts file (host network).', machineHosts.trimEnd(), ...aliasLines(pod), ''].join('\n')
}

function aliasLines({ spec: { hostAliases = [] } }: Readonly<Pod>): string[] {
  if (hostAliases.length === 0) return []
  const entries = hostAliases.map(({ ip, hostnames = [] }) => [ip, ...hostnames].join('\t'))
  return ['', '# Entries added by HostAliases.', ...entries]
}
