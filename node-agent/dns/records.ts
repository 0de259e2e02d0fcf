/** Builds the DNS records of Services, endpoints and machines, following the Kubernetes DNS specification. Pure. */
import type { Answer, SrvAnswer, StringAnswer, TxtAnswer } from 'dns-packet'
import { SERVICE_ALIASES } from '../../crds/keys/network.ts'
import { checkServiceAlias, listAnnotation } from '../../crds/kubernetes/docker-annotations.ts'
import type { EndpointSlice, Service } from '../../crds/kubernetes/index.ts'
import type { NamespaceLabels } from '../../crds/kubernetes/shared-networks.ts'
import { parseAddress } from '../../crds/subnet/ipv4-range.ts'
import { slicesByService } from '../services/endpoints.ts'
import { type Aliases, listSharedNames } from './shared-names.ts'

export const CLUSTER_DOMAIN = 'cluster.local'
export const MACHINES_DOMAIN = 'machines.flotilla'
/** The DNS server's own name in reverse lookups. */
const OWN_NAME = `kube-dns.kube-system.svc.${CLUSTER_DOMAIN}`
/** The version of the specification. */
const VERSION = '1.1.0'

type Own = Extract<Answer, StringAnswer | SrvAnswer | TxtAnswer>
/** A record without its owner name. */
export type DnsRecord = Own extends infer One ? (One extends Own ? Pick<One, 'type' | 'data'> : never) : never
/** By name, lowercase and without the trailing dot. */
export type Records = ReadonlyMap<string, readonly DnsRecord[]>

interface DnsRecordSources {
  readonly services: readonly Readonly<Service>[]
  readonly slices: readonly Readonly<EndpointSlice>[]
  readonly namespaces?: NamespaceLabels
  readonly dnsAddress: string
  /** Addresses by name. */
  readonly machines: ReadonlyMap<string, string>
}

export function buildDnsRecords({
  services,
  slices,
  namespaces = {},
  machines,
  dnsAddress,
}: DnsRecordSources): Records {
  const records = new Map<string, Map<string, DnsRecord>>()
  const add: Add = (name, record) => {
    const key = name.toLowerCase()
    const there = records.get(key) ?? new Map<string, DnsRecord>()
    records.set(key, there.set(`${record.type} ${JSON.stringify(record.data)}`, record))
  }
  add(`dns-version.${CLUSTER_DOMAIN}`, { type: 'TXT', data: VERSION })
  addAddress(add, OWN_NAME, dnsAddress)
  for (const [name, address] of machines) add(`${name}.${MACHINES_DOMAIN}`, { type: 'A', data: address })
  const slicesOf = slicesByService(slices)
  for (const service of services) {
    const { name, namespace } = service.metadata
    addService(add, service, qualifiedName(name, namespace), slicesOf.get(`${namespace}/${name}`) ?? [])
  }
  addAliases(add, services.map(ownAliasesOf), services, records)
  // Added last, so that a project's own names take precedence.
  addAliases(add, listSharedNames(services, namespaces), services, records)
  return new Map([...records].map(([name, all]) => [name, [...all.values()]]))
}

export function qualifiedName(name: string, namespace = ''): string {
  return `${name}.${namespace}.svc.${CLUSTER_DOMAIN}`
}

type Add = (name: string, record: DnsRecord) => void

function ownAliasesOf(service: Readonly<Service>): Aliases {
  return { service, namespace: service.metadata.namespace, names: listAnnotation(service, SERVICE_ALIASES) }
}

/**
 * An alias has the addresses of all Services that list it, as in Docker. It never changes the name of a Service or of an
 * endpoint. A CNAME record cannot share its name, so it counts only if it is alone.
 */
function addAliases(
  add: Add,
  wanted: readonly Aliases[],
  services: DnsRecordSources['services'],
  records: ReadonlyMap<string, ReadonlyMap<string, DnsRecord>>,
): void {
  const aliases = new Map<string, DnsRecord[]>()
  for (const { service, namespace, names } of wanted) {
    for (const alias of names) {
      // An older server may have stored any value.
      if (checkServiceAlias(alias) !== undefined) continue
      const aliasName = qualifiedName(alias.toLowerCase(), namespace)
      const own = records.get(qualifiedName(service.metadata.name, service.metadata.namespace))?.values() ?? []
      aliases.set(aliasName, [...(aliases.get(aliasName) ?? []), ...own])
    }
  }
  // A headless Service without endpoints has no records.
  for (const { metadata } of aliases.size > 0 ? services : [])
    aliases.delete(qualifiedName(metadata.name, metadata.namespace))
  for (const [aliasName, candidates] of aliases) {
    if (records.has(aliasName)) continue
    const addresses = candidates.filter(({ type }) => type === 'A')
    for (const record of addresses.length > 0 ? addresses : candidates.slice(0, 1)) add(aliasName, record)
  }
}

function addAddress(add: Add, name: string, address: string): void {
  add(name, { type: 'A', data: address })
  add(`${address.split('.').toReversed().join('.')}.in-addr.arpa`, { type: 'PTR', data: name })
}

function addService(add: Add, { spec }: Readonly<Service>, name: string, slices: DnsRecordSources['slices']): void {
  if (spec.type === 'ExternalName') {
    const target = spec.externalName?.replace(/\.$/, '')
    if (target) add(name, { type: 'CNAME', data: target })
  } else if (spec.clusterIP === 'None') for (const slice of slices) addEndpoints(add, name, slice)
  else if (parseAddress(spec.clusterIP ?? '') !== undefined) {
    addAddress(add, name, spec.clusterIP ?? '')
    for (const port of spec.ports ?? []) addPort(add, name, port, name)
  }
}

/** The Service's own name lists all of its ports, as in CoreDNS. A named port also has a name of its own. */
function addPort(
  add: Add,
  service: string,
  {
    name,
    protocol,
    port,
  }: { readonly name?: string | undefined; readonly protocol?: string; readonly port?: number | undefined },
  target: string,
): void {
  if (!port) return
  const record = { type: 'SRV' as const, data: { priority: 0, weight: 100, port, target } }
  add(service, record)
  if (target !== service) add(target, record)
  if (name) add(`_${name}._${(protocol ?? 'TCP').toLowerCase()}.${service}`, record)
}

/** A headless Service resolves to the addresses of its endpoints. */
function addEndpoints(add: Add, service: string, { endpoints, ports = [] }: Readonly<EndpointSlice>): void {
  for (const { addresses, hostname, conditions } of endpoints) {
    const [address = ''] = addresses
    if (conditions?.ready === false || parseAddress(address) === undefined) continue
    const name = `${hostname || address.replaceAll('.', '-')}.${service}`
    add(service, { type: 'A', data: address })
    addAddress(add, name, address)
    for (const port of ports) addPort(add, service, port, name)
  }
}
