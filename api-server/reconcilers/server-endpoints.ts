/** Writes the EndpointSlices, the Endpoints and the `kubernetes` Service that list the given API servers. */

import { isIP } from 'node:net'
import { isDeepStrictEqual } from 'node:util'
import { EndpointSlice, Endpoints, Service } from '../../crds/index.ts'
import { SERVICE_CIDR_ANNOTATION } from '../../crds/keys/network.ts'
import type { ApiObject, Kind } from '../../crds/kind/kind.ts'
import { SERVICE_NAME_LABEL } from '../../crds/kubernetes/well-known-keys.ts'
import { SERVER_SLICES, WRITTEN_BY_SERVERS } from '../../crds/subnet/server-slices.ts'
import { CLUSTER_PORT } from '../../lib/domain/network/cluster-address.ts'
import type { Address } from '../address.ts'
import { objectOf } from '../registry/entry.ts'
import { ignoreStatus } from '../registry/errors.ts'
import type { ObjectLocation, Registry } from '../registry/registry.ts'

interface SliceContent {
  readonly addressType: 'IPv4' | 'IPv6' | 'FQDN'
  readonly endpoints: readonly {
    readonly addresses: readonly string[]
    readonly conditions: { readonly ready: true }
  }[]
  readonly ports: readonly { readonly name: string; readonly protocol: 'TCP'; readonly port: number }[]
}

const SLICE = EndpointSlice as Kind
const SERVICES_NAMESPACE = 'default'
const AGENT_SLICE_NAME = SERVER_SLICES
const KUBERNETES_SERVICE_NAME = 'kubernetes'

/** The start of the cache keys of the slices that list the servers. */
export const SERVER_SLICES_PREFIX = `${SERVICES_NAMESPACE}/${AGENT_SLICE_NAME}`

const ignoreRace = ignoreStatus(404, 409)

/**
 * An undefined value means that the label must be absent. A user's Service named `flotilla` must not select these
 * slices.
 */
type Labels = Readonly<Record<string, string | undefined>>

const labelsOf = (service: string): Labels => ({
  ...WRITTEN_BY_SERVERS,
  [SERVICE_NAME_LABEL]: service === AGENT_SLICE_NAME ? undefined : service,
})

const hasLabels = (actual: Readonly<Record<string, string>> | undefined, labels: Labels): boolean =>
  Object.entries(labels).every(([key, value]) => actual?.[key] === value)

function withLabels(actual: Readonly<Record<string, string>> | undefined, labels: Labels): Record<string, string> {
  const all = Object.entries({ ...actual, ...labels })
  return Object.fromEntries(all.flatMap(([key, value]) => (value === undefined ? [] : [[key, value]])))
}

/**
 * Groups servers into slices, each with one port and address type. The largest group takes the Service's name. The
 * result is sorted so that all servers write the same content.
 */
export function buildEndpointSlices(
  servers: readonly Address[],
  service = AGENT_SLICE_NAME,
): Map<string, SliceContent> {
  const groups = new Map<string, Address[]>()
  for (const server of servers) {
    const key = `${addressTypeOf(server.host).toLowerCase()}-${server.port}`
    groups.set(key, [...(groups.get(key) ?? []), server])
  }
  const sorted = [...groups].toSorted(
    ([oneKey, one], [otherKey, other]) => other.length - one.length || (oneKey < otherKey ? -1 : 1),
  )
  return new Map(sorted.map(([key, members], at) => [at === 0 ? service : `${service}-${key}`, contentOf(members)]))
}

function contentOf(servers: readonly Address[]): SliceContent {
  const [first = { host: '', port: 0 }] = servers
  const hosts = [...new Set(servers.map(({ host }) => host))].toSorted()
  return {
    addressType: addressTypeOf(first.host),
    endpoints: hosts.map((host) => ({ addresses: [host], conditions: { ready: true } })),
    ports: [{ name: 'https', protocol: 'TCP', port: first.port }],
  }
}

function addressTypeOf(host: string): SliceContent['addressType'] {
  const version = isIP(host)
  return version === 0 ? 'FQDN' : version === 6 ? 'IPv6' : 'IPv4'
}

export function isPublished(registry: Registry, { host, port }: Address): boolean {
  return [...managedSlices(registry, AGENT_SLICE_NAME).values()].some(
    ({ endpoints, ports }) =>
      ports.some((each) => each.port === port) && endpoints.some(({ addresses }) => addresses.includes(host)),
  )
}

/** Sets the slices to exactly `servers`. The next call corrects concurrent writes. */
export async function publish(registry: Registry, servers: readonly Address[]): Promise<void> {
  await publishAs(AGENT_SLICE_NAME, registry, servers)
  await publishKubernetesService(registry, servers)
}

async function publishAs(service: string, registry: Registry, servers: readonly Address[]): Promise<void> {
  const wanted = buildEndpointSlices(servers, service)
  for (const [name, content] of wanted) await writeSlice(registry, service, name, content)
  for (const name of managedSlices(registry, service).keys()) if (!wanted.has(name)) await deleteSlice(registry, name)
}

export async function publishKubernetesService(registry: Registry, servers: readonly Address[]): Promise<void> {
  await publishAs(KUBERNETES_SERVICE_NAME, registry, servers)
  await publishEndpoints(registry, servers)
  const kind = Service as Kind
  const [server] = servers
  if (server === undefined) return
  const place = { kind, namespace: SERVICES_NAMESPACE, name: KUBERNETES_SERVICE_NAME }
  const entry = registry.find(place)
  const { apiAddress, cidr } = registry.serviceRange
  const address = { clusterIP: apiAddress, clusterIPs: [apiAddress] }
  const annotations = { [SERVICE_CIDR_ANNOTATION]: cidr }
  const isCurrent = ({ metadata, spec }: Service) =>
    spec.clusterIP === apiAddress && metadata.annotations?.[SERVICE_CIDR_ANNOTATION] === cidr
  if (entry === undefined) {
    const metadata = {
      name: KUBERNETES_SERVICE_NAME,
      namespace: SERVICES_NAMESPACE,
      labels: { component: 'apiserver', provider: 'kubernetes' },
      annotations,
    }
    const ports = [{ name: 'https', protocol: 'TCP', port: CLUSTER_PORT, targetPort: server.port }]
    const service = { apiVersion: kind.apiVersion, kind: kind.kind, metadata, spec: { ...address, ports } }
    await registry.create(kind, SERVICES_NAMESPACE, service).catch(ignoreRace)
  } else if (!isCurrent(objectOf(entry) as Service)) {
    // Earlier releases created the Service without a cluster IP or the annotation.
    const families = { ipFamilies: ['IPv4'], ipFamilyPolicy: 'SingleStack' }
    const change = (current: ApiObject): ApiObject => ({
      ...current,
      metadata: { ...current.metadata, annotations: { ...current.metadata.annotations, ...annotations } },
      spec: { ...(current.spec as object), ...address, ...families },
    })
    await registry.update(place, change, undefined, { validatesAsNew: true }).catch(ignoreRace)
  }
}

/** Writes the Endpoints object for older clients. It cannot hold host names. */
async function publishEndpoints(registry: Registry, servers: readonly Address[]): Promise<void> {
  const subsets = [...buildEndpointSlices(servers).values()]
    .filter(({ addressType }) => addressType !== 'FQDN')
    .map(({ endpoints, ports }) => ({ addresses: endpoints.map(({ addresses: [ip = ''] }) => ({ ip })), ports }))
  const place = { kind: Endpoints as Kind, namespace: SERVICES_NAMESPACE, name: KUBERNETES_SERVICE_NAME }
  if (subsets.length > 0)
    await write(registry, place, { 'endpointslice.kubernetes.io/skip-mirror': 'true' }, { subsets })
}

function managedSlices(registry: Registry, service: string): Map<string, SliceContent> {
  const entries = [...registry.feed.cache(SLICE).entries.from('', `${SERVICES_NAMESPACE}/${service}`)]
  const managed = entries.filter(({ labels }) => hasLabels(labels, WRITTEN_BY_SERVERS))
  return new Map(managed.map((entry) => [entry.name, objectOf(entry) as unknown as SliceContent]))
}

const sliceAt = (name: string): ObjectLocation => ({ kind: SLICE, namespace: SERVICES_NAMESPACE, name })

async function writeSlice(registry: Registry, service: string, name: string, content: SliceContent): Promise<void> {
  const entry = registry.find(sliceAt(name))
  const before = entry && (objectOf(entry) as unknown as SliceContent)
  // addressType is immutable, so the next sync recreates the slice.
  if (before && before.addressType !== content.addressType) await deleteSlice(registry, name)
  else await write(registry, sliceAt(name), labelsOf(service), content)
}

/** Creates or updates the object, keeping any other labels. */
async function write(registry: Registry, place: ObjectLocation, labels: Labels, content: object): Promise<void> {
  const { kind, namespace = '', name } = place
  const entry = registry.find(place)
  if (entry === undefined) {
    const metadata = { name, namespace, labels: withLabels({}, labels) }
    const object = { apiVersion: kind.apiVersion, kind: kind.kind, metadata, ...content }
    await registry.create(kind, namespace, object).catch(ignoreRace)
    return
  }
  const before = objectOf(entry)
  const isUpToDate = Object.entries(content).every(([field, value]) => isDeepStrictEqual(before[field], value))
  if (isUpToDate && hasLabels(before.metadata.labels, labels)) return
  const change = (current: ApiObject): ApiObject => ({
    ...current,
    ...content,
    metadata: { ...current.metadata, labels: withLabels(current.metadata.labels, labels) },
  })
  await registry.update(place, change, undefined).catch(ignoreRace)
}

async function deleteSlice(registry: Registry, name: string): Promise<void> {
  await registry.delete(sliceAt(name)).catch(ignoreRace)
}
