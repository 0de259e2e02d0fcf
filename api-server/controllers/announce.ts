/**
 * Publishes the API servers' addresses in EndpointSlices: `default/flotilla`, which agents load-balance over, and
 * `default/kubernetes` with its Service, for Kubernetes clients.
 *
 * Each server that shares the store renews a Lease `flotilla-server-<id>` in kube-system and writes the EndpointSlices
 * from the unexpired Leases. Any other server removes a failed one within LEASE_DURATION_MS plus one sync. Expiry is
 * measured on the local monotonic clock from the last observed change, because server clocks may differ.
 */
import { createHash } from 'node:crypto'
import { isIP } from 'node:net'
import { setTimeout as delay } from 'node:timers/promises'
import { isDeepStrictEqual } from 'node:util'
import type { Logger } from 'pino'
import { EndpointSlice, Endpoints, Lease, Service } from '../../crds/index.ts'
import type { ApiObject, Kind } from '../../crds/kind/kind.ts'
import { SERVER_SLICES, WRITTEN_BY_SERVERS } from '../../crds/subnet/server-slices.ts'
import { CLUSTER_ADDRESS, CLUSTER_PORT } from '../../lib/fleet/cluster-address.ts'
import { type Address, addressText, parseAddress } from '../address.ts'
import { createStatusAnnotation, parseServerStatus, SERVER_STATUS_ANNOTATION } from '../diagnosis/server-status.ts'
import { objectOf, storeKey } from '../registry/entry.ts'
import { ignoreStatus } from '../registry/errors.ts'
import { createChangeNotifier } from '../registry/kind-cache.ts'
import type { ObjectLocation, Registry } from '../registry/registry.ts'
import { prefixRange, type Store } from '../store/store.ts'

const LEASE = Lease as Kind
const LEASES_NAMESPACE = 'kube-system'
const LEASE_PREFIX = 'flotilla-server-'
const RENEW_EVERY_MS = 3_000
const LEASE_DURATION_MS = 10_000
/** Age at which an expired Lease is deleted. */
const DELETED_AFTER_MS = 60_000
const WITHDRAW_TIMEOUT_MS = 1_500

/** When a Lease was last seen to change. */
interface Renewal {
  readonly version: bigint
  readonly atMs: number
  readonly address: Address
}

/** Keyed by Lease name. */
type Renewals = Map<string, Renewal>

interface Announced extends Address {
  /** Identifies the server's CA, which determines the encrypted Secrets that it can read. */
  readonly authority: () => string
  readonly status: (() => string) | undefined
}

interface AnnounceOptions {
  readonly host: string
  readonly url: string
  readonly authority: () => string
  /** Enables publishing the server's version, disk space and certificate expiry. */
  readonly dataDir?: string
}

export function announcedServers(registry: Registry): string[] {
  const leases = [...registry.feed.cache(LEASE).entries.from('', `${LEASES_NAMESPACE}/${LEASE_PREFIX}`)]
  return leases.map((entry) => (objectOf(entry) as { spec?: { holderIdentity?: string } }).spec?.holderIdentity ?? '')
}

/** What the announced servers publish about themselves, and the addresses of those that publish nothing. */
export function announcedStatuses(registry: Registry) {
  const entries = [...registry.feed.cache(LEASE).entries.from('', `${LEASES_NAMESPACE}/${LEASE_PREFIX}`)]
  const servers = entries.map((entry) => {
    const { metadata, spec } = objectOf(entry) as unknown as Partial<StoredLease>
    return {
      address: spec?.holderIdentity ?? '',
      status: parseServerStatus(metadata?.annotations?.[SERVER_STATUS_ANNOTATION]),
    }
  })
  return {
    statuses: servers.flatMap(({ status }) => status ?? []),
    olderServers: servers.flatMap(({ address, status }) => (status ? [] : address)),
  }
}

/** Announces `host` with the port of `url` until the returned function is called. */
export function startAnnouncing(
  registry: Registry,
  { host, url, authority, dataDir }: AnnounceOptions,
  log: Logger,
): () => Promise<void> {
  const stop = new AbortController()
  const status = dataDir === undefined ? undefined : createStatusAnnotation(dataDir)
  const self = { host, port: Number(new URL(url).port || 443), authority, status }
  const announcing = announce(registry, self, log, stop.signal)
  return () => {
    stop.abort()
    return announcing
  }
}

/** Withdraws the announcement on abort. The next sync retries failures. */
async function announce(registry: Registry, self: Announced, log: Logger, signal: AbortSignal): Promise<void> {
  const text = addressText(self)
  const name = LEASE_PREFIX + createHash('sha256').update(text).digest('hex').slice(0, 12)
  const renewals: Renewals = new Map()
  while (!signal.aborted) {
    await syncEndpoints(registry, name, self, renewals).catch((error: unknown) => {
      if (!signal.aborted) log.warn({ err: error }, 'failed to publish the API server endpoints, will retry')
    })
    await delay(RENEW_EVERY_MS, undefined, { signal }).catch(() => undefined)
  }
  renewals.delete(name)
  const withdrawal = registry
    .delete(leaseAt(name))
    .then(() => publish(registry, unexpired(renewals)))
    .catch((err: unknown) =>
      log.debug({ err }, 'failed to delete the Lease of this server; it stays published until it expires'),
    )
  // A store without quorum must not block shutdown.
  await Promise.race([withdrawal, delay(WITHDRAW_TIMEOUT_MS, undefined, { ref: false })])
}

async function syncEndpoints(registry: Registry, name: string, self: Announced, renewals: Renewals): Promise<void> {
  await renew(registry, name, self)
  recordRenewals(registry, name, renewals)
  await deleteStale(registry, renewals)
  await publish(registry, unexpired(renewals))
}

/** Ignores a race lost to another server. */
const ignoreRace = ignoreStatus(404, 409)

const leaseAt = (name: string): ObjectLocation => ({ kind: LEASE, namespace: LEASES_NAMESPACE, name })

async function renew(registry: Registry, name: string, { authority, status, ...address }: Announced): Promise<void> {
  const renewTime = `${new Date().toISOString().slice(0, -1)}000Z`
  const spec = { holderIdentity: addressText(address), leaseDurationSeconds: LEASE_DURATION_MS / 1000, renewTime }
  const annotations = {
    [AUTHORITY]: authorityMark(authority(), renewTime),
    ...(status && { [SERVER_STATUS_ANNOTATION]: status() }),
  }
  if (registry.find(leaseAt(name)) === undefined) {
    const metadata = { name, namespace: LEASES_NAMESPACE, annotations }
    const lease = { apiVersion: LEASE.apiVersion, kind: LEASE.kind, metadata, spec } as unknown as ApiObject
    await registry.create(LEASE, LEASES_NAMESPACE, lease).catch(ignoreRace)
  } else {
    const marked = ({ metadata }: ApiObject) => ({
      ...metadata,
      annotations: { ...metadata.annotations, ...annotations },
    })
    const change = (current: ApiObject) => ({ ...current, metadata: marked(current), spec }) as ApiObject
    await registry.update(leaseAt(name), change, undefined)
  }
}

const AUTHORITY = 'flotilla.dev/authority'

/** Valid for one renewal only, because an older server renews the Lease without updating the annotation. */
const authorityMark = (authority: string, renewTime: string) => `${renewTime} ${authority}`

/** Addresses of the servers that do not report being able to read Secrets encrypted under `authority`. */
export async function findServersWithoutCa(authority: string, store: Pick<Store, 'list'>): Promise<string[]> {
  const { items } = await store.list(prefixRange(storeKey(LEASE, LEASES_NAMESPACE, LEASE_PREFIX)))
  return items.flatMap(({ value }) => {
    const { metadata, spec } = JSON.parse(Buffer.from(value).toString()) as StoredLease
    const isMarked = metadata.annotations?.[AUTHORITY] === authorityMark(authority, spec.renewTime)
    return isMarked ? [] : [spec.holderIdentity]
  })
}

interface StoredLease {
  readonly metadata: { readonly annotations?: Readonly<Record<string, string>> }
  readonly spec: { readonly holderIdentity: string; readonly renewTime: string }
}

/**
 * Records the renewals since the last sync. An unpublished Lease of another server is valid only after it is seen to
 * change.
 */
function recordRenewals(registry: Registry, own: string, renewals: Renewals): void {
  const nowMs = performance.now()
  const entries = [...registry.feed.cache(LEASE).entries.from('', `${LEASES_NAMESPACE}/${LEASE_PREFIX}`)]
  for (const entry of entries) {
    const { spec } = objectOf(entry) as { spec?: { holderIdentity?: string } }
    const address = parseAddress(spec?.holderIdentity ?? '')
    const last = renewals.get(entry.name)
    if (address === undefined || last?.version === entry.version) continue
    const counts = last !== undefined || entry.name === own || isPublished(registry, address)
    renewals.set(entry.name, { version: entry.version, atMs: counts ? nowMs : nowMs - LEASE_DURATION_MS, address })
  }
  const names = new Set(entries.map(({ name }) => name))
  for (const name of renewals.keys()) if (!names.has(name)) renewals.delete(name)
}

function unexpired(renewals: Renewals): Address[] {
  const since = performance.now() - LEASE_DURATION_MS
  return [...renewals.values()].filter(({ atMs }) => atMs > since).map(({ address }) => address)
}

/** The resourceVersion precondition protects a Lease that was just renewed. */
async function deleteStale(registry: Registry, renewals: Renewals): Promise<void> {
  const before = performance.now() - DELETED_AFTER_MS
  for (const [name, { atMs, version }] of [...renewals]) {
    if (atMs > before) continue
    const preconditions = { resourceVersion: String(version) }
    await registry.delete(leaseAt(name), { preconditions }).catch(ignoreRace)
  }
}

/**
 * Maintains the `kubernetes` Service for a single server. Resolves after the first sync; the returned function stops
 * it.
 */
export async function maintainKubernetesService(
  registry: Registry,
  server: Address,
  log: Logger,
): Promise<() => Promise<void>> {
  const stop = new AbortController()
  const changes = createChangeNotifier(registry.feed.cache(Service), stop.signal)
  const sync = async () => {
    changes.seen()
    await publishKubernetesService(registry, [server]).catch((err: unknown) =>
      log.warn({ err }, 'failed to update the kubernetes Service, will retry'),
    )
  }
  const keep = async () => {
    while (!stop.signal.aborted) {
      await changes.next(RESYNC_INTERVAL_MS)
      if (!stop.signal.aborted) await sync()
    }
  }
  await sync()
  const keeping = keep()
  return () => {
    stop.abort()
    return keeping
  }
}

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
/** The same interval as in kube-apiserver. */
const RESYNC_INTERVAL_MS = 10_000

const SERVICE_NAME = 'kubernetes.io/service-name'

/**
 * An undefined value means that the label must be absent. A user's Service named `flotilla` must not select these
 * slices.
 */
type Labels = Readonly<Record<string, string | undefined>>

const labelsOf = (service: string): Labels => ({
  ...WRITTEN_BY_SERVERS,
  [SERVICE_NAME]: service === AGENT_SLICE_NAME ? undefined : service,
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

function isPublished(registry: Registry, { host, port }: Address): boolean {
  return [...managedSlices(registry, AGENT_SLICE_NAME).values()].some(
    ({ endpoints, ports }) =>
      ports.some((each) => each.port === port) && endpoints.some(({ addresses }) => addresses.includes(host)),
  )
}

/** Sets the slices to exactly `servers`. The next call corrects concurrent writes. */
async function publish(registry: Registry, servers: readonly Address[]): Promise<void> {
  await publishAs(AGENT_SLICE_NAME, registry, servers)
  await publishKubernetesService(registry, servers)
}

async function publishAs(service: string, registry: Registry, servers: readonly Address[]): Promise<void> {
  const wanted = buildEndpointSlices(servers, service)
  for (const [name, content] of wanted) await writeSlice(registry, service, name, content)
  for (const name of managedSlices(registry, service).keys()) if (!wanted.has(name)) await deleteSlice(registry, name)
}

async function publishKubernetesService(registry: Registry, servers: readonly Address[]): Promise<void> {
  await publishAs(KUBERNETES_SERVICE_NAME, registry, servers)
  await publishEndpoints(registry, servers)
  const kind = Service as Kind
  const [server] = servers
  if (server === undefined) return
  const place = { kind, namespace: SERVICES_NAMESPACE, name: KUBERNETES_SERVICE_NAME }
  const entry = registry.find(place)
  const address = { clusterIP: CLUSTER_ADDRESS, clusterIPs: [CLUSTER_ADDRESS] }
  if (entry === undefined) {
    const metadata = {
      name: KUBERNETES_SERVICE_NAME,
      namespace: SERVICES_NAMESPACE,
      labels: { component: 'apiserver', provider: 'kubernetes' },
    }
    const ports = [{ name: 'https', protocol: 'TCP', port: CLUSTER_PORT, targetPort: server.port }]
    const service = { apiVersion: kind.apiVersion, kind: kind.kind, metadata, spec: { ...address, ports } }
    await registry.create(kind, SERVICES_NAMESPACE, service).catch(ignoreRace)
  } else if ((objectOf(entry) as Service).spec.clusterIP !== CLUSTER_ADDRESS) {
    // Earlier releases created the Service without a cluster IP.
    const families = { ipFamilies: ['IPv4'], ipFamilyPolicy: 'SingleStack' }
    const change = (current: ApiObject): ApiObject => ({
      ...current,
      spec: { ...(current.spec as object), ...address, ...families },
    })
    await registry.update(place, change, undefined, { asNew: true }).catch(ignoreRace)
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
