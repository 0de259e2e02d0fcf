/**
 * Publishes the API servers' addresses in EndpointSlices: `default/flotilla`, which agents load-balance over, and
 * `default/kubernetes` with its Service, for Kubernetes clients.
 *
 * Each server that shares the store renews a Lease `flotilla-server-<id>` in kube-system and writes the EndpointSlices
 * from the unexpired Leases. Any other server removes a failed one within LEASE_DURATION_MS plus one sync. Expiry is
 * measured on the local monotonic clock from the last observed change, because server clocks may differ.
 */

import { createHash } from 'node:crypto'
import { setTimeout as delay } from 'node:timers/promises'
import type { Logger } from 'pino'
import { Lease, Service } from '../../crds/index.ts'
import { SERVER_AUTHORITY } from '../../crds/keys/access.ts'
import { ServerStatusJson } from '../../crds/keys/json/server.ts'
import { SERVER_STATUS_ANNOTATION } from '../../crds/keys/server.ts'
import type { ApiObject, Kind } from '../../crds/kind/kind.ts'
import { UNTRACKED } from '../../crds/kubernetes/lease.ts'
import type { FleetServer } from '../../lib/client/client-config.ts'
import { type Address, addressText, parseAddress } from '../address.ts'
import { objectOf, storeKey } from '../registry/entry.ts'
import { ignoreStatus } from '../registry/errors.ts'
import { runReconciler, startInBackground, startReconciler } from '../registry/reconciler.ts'
import type { ObjectLocation, Registry } from '../registry/registry.ts'
import { prefixRange, type Store } from '../store/store.ts'
import { isPublished, publish, publishKubernetesService } from './server-endpoints.ts'
import { createStatusAnnotation, type StatusSource } from './server-status.ts'

const LEASE = Lease as Kind
const LEASES_NAMESPACE = 'kube-system'
const LEASE_PREFIX = 'flotilla-server-'
/** The prefix of the servers' Leases in the watch cache. */
export const SERVER_LEASE_KEYS = `${LEASES_NAMESPACE}/${LEASE_PREFIX}`
const RENEW_EVERY_MS = 3_000
const LEASE_DURATION_MS = 10_000
/** Age at which an expired Lease is deleted. */
const DELETED_AFTER_MS = 60_000
/** The same interval as in kube-apiserver. */
const RESYNC = { requeueAfterMs: 10_000 }
const WITHDRAW_TIMEOUT_MS = 1_500

/** When a Lease was last seen to change. */
interface Renewal {
  readonly version: bigint
  readonly atMs: number
  readonly address: Address
  /** How far that server's clock is ahead of this one, to within a sync. Unknown after a gap in its renewals. */
  readonly clockOffsetMs: number | undefined
}

/** Keyed by Lease name. */
type Renewals = Map<string, Renewal>

const observedRenewals = new WeakMap<Registry, Renewals>()

interface ServerAnnouncement extends Address {
  /** Identifies the server's CA, which determines the encrypted Secrets that it can read. */
  readonly authority: () => string
  readonly status: (() => string) | undefined
}

interface AnnounceOptions {
  readonly host: string
  readonly url: string
  readonly authority: () => string
  /** Enables publishing the server's version, disk space and certificate expiry. */
  readonly statusSource?: StatusSource
}

export function announcedServers(registry: Registry): string[] {
  const leases = [...registry.feed.cache(LEASE).entries.from('', SERVER_LEASE_KEYS)]
  return leases.map((entry) => (objectOf(entry) as { spec?: { holderIdentity?: string } }).spec?.holderIdentity ?? '')
}

/** The running servers, sorted by URL. */
export function listPublishedServers(registry: Registry): FleetServer[] {
  const entries = [...registry.feed.cache(LEASE).entries.from('', SERVER_LEASE_KEYS)]
  const servers = entries.flatMap((entry) => {
    const { metadata, spec } = objectOf(entry) as unknown as Partial<StoredLease>
    const address = parseAddress(spec?.holderIdentity ?? '')
    if (address === undefined || !isPublished(registry, address)) return []
    const status = ServerStatusJson.read({ metadata })
    return { name: status?.name ?? address.host, url: `https://${addressText(address)}` }
  })
  return servers.toSorted((one, other) => one.url.localeCompare(other.url))
}

/** The address of the first running server whose release has a timeline. */
export function findTimelineRecorder(registry: Registry): string | undefined {
  for (const entry of registry.feed.cache(LEASE).entries.from('', SERVER_LEASE_KEYS)) {
    const { metadata, spec } = objectOf(entry) as unknown as Partial<StoredLease>
    const address = parseAddress(spec?.holderIdentity ?? '')
    const status = ServerStatusJson.read({ metadata })
    if (address && status?.hasTimeline && isPublished(registry, address)) return addressText(address)
  }
  return undefined
}

/** What the announced servers publish about themselves, and the addresses of those that publish nothing. */
export function announcedStatuses(registry: Registry) {
  const entries = [...registry.feed.cache(LEASE).entries.from('', SERVER_LEASE_KEYS)]
  const servers = entries.map((entry) => {
    const { metadata, spec } = objectOf(entry) as unknown as Partial<StoredLease>
    const status = ServerStatusJson.read({ metadata })
    const clockOffsetMs = observedRenewals.get(registry)?.get(entry.name)?.clockOffsetMs
    return { address: spec?.holderIdentity ?? '', status: status && { ...status, clockOffsetMs } }
  })
  return {
    statuses: servers.flatMap(({ status }) => status ?? []),
    olderServers: servers.flatMap(({ address, status }) => (status ? [] : address)),
  }
}

/** Announces `host` with the port of `url` until the returned function is called. */
export function startAnnouncing(
  registry: Registry,
  { host, url, authority, statusSource }: AnnounceOptions,
  log: Logger,
): () => Promise<void> {
  const status = statusSource && createStatusAnnotation(statusSource)
  const self = { host, port: Number(new URL(url).port || 443), authority, status }
  return startInBackground((signal) => announce(registry, self, log, signal))
}

/** Withdraws the announcement on abort. */
async function announce(registry: Registry, self: ServerAnnouncement, log: Logger, signal: AbortSignal): Promise<void> {
  const text = addressText(self)
  const name = LEASE_PREFIX + createHash('sha256').update(text).digest('hex').slice(0, 12)
  const renewals: Renewals = new Map()
  observedRenewals.set(registry, renewals)
  const reconcile = () => syncEndpoints(registry, name, self, renewals).then(() => ({ requeueAfterMs: RENEW_EVERY_MS }))
  await runReconciler({ name: 'server-endpoints', log, reconcile }, signal)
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

async function syncEndpoints(
  registry: Registry,
  name: string,
  self: ServerAnnouncement,
  renewals: Renewals,
): Promise<void> {
  await renew(registry, name, self)
  recordRenewals(registry, name, renewals)
  await deleteStale(registry, renewals)
  await publish(registry, unexpired(renewals))
}

/** Ignores a race lost to another server. */
const ignoreRace = ignoreStatus(404, 409)

const leaseAt = (name: string): ObjectLocation => ({ kind: LEASE, namespace: LEASES_NAMESPACE, name })

async function renew(
  registry: Registry,
  name: string,
  { authority, status, ...address }: ServerAnnouncement,
): Promise<void> {
  const renewTime = `${new Date().toISOString().slice(0, -1)}000Z`
  const spec = { holderIdentity: addressText(address), leaseDurationSeconds: LEASE_DURATION_MS / 1000, renewTime }
  const annotations = {
    [SERVER_AUTHORITY]: authorityMark(authority(), renewTime),
    ...(status && { [SERVER_STATUS_ANNOTATION]: status() }),
  }
  if (registry.find(leaseAt(name)) === undefined) {
    const metadata = { name, namespace: LEASES_NAMESPACE, annotations }
    const lease = { apiVersion: LEASE.apiVersion, kind: LEASE.kind, metadata, spec } as unknown as ApiObject
    await registry.create(LEASE, LEASES_NAMESPACE, lease).catch(ignoreRace)
  } else {
    const marked = ({ metadata }: ApiObject) => ({
      ...metadata,
      ...UNTRACKED,
      annotations: { ...metadata.annotations, ...annotations },
    })
    const change = (current: ApiObject) => ({ ...current, metadata: marked(current), spec }) as ApiObject
    await registry.update(leaseAt(name), change, undefined)
  }
}

/** Valid for one renewal only, because an older server renews the Lease without updating the annotation. */
const authorityMark = (authority: string, renewTime: string) => `${renewTime} ${authority}`

/** Addresses of the servers that do not report being able to read Secrets encrypted under `authority`. */
export async function findServersWithoutCa(authority: string, store: Pick<Store, 'list'>): Promise<string[]> {
  const { items } = await store.list(prefixRange(storeKey(LEASE, LEASES_NAMESPACE, LEASE_PREFIX)))
  return items.flatMap(({ value }) => {
    const { metadata, spec } = JSON.parse(Buffer.from(value).toString()) as StoredLease
    const isMarked = metadata.annotations?.[SERVER_AUTHORITY] === authorityMark(authority, spec.renewTime)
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
  const entries = [...registry.feed.cache(LEASE).entries.from('', SERVER_LEASE_KEYS)]
  for (const entry of entries) {
    const { spec } = objectOf(entry) as unknown as Partial<StoredLease>
    const address = parseAddress(spec?.holderIdentity ?? '')
    const last = renewals.get(entry.name)
    if (address === undefined || last?.version === entry.version) continue
    const isLive = last !== undefined || entry.name === own || isPublished(registry, address)
    const isTimely = last !== undefined && nowMs - last.atMs < LEASE_DURATION_MS
    const clockOffsetMs = isTimely ? Date.parse(spec?.renewTime ?? '') - Date.now() : undefined
    const atMs = isLive ? nowMs : nowMs - LEASE_DURATION_MS
    renewals.set(entry.name, { version: entry.version, atMs, address, clockOffsetMs })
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
  const reconcile = () => publishKubernetesService(registry, [server]).then(() => RESYNC)
  await reconcile().catch(() => undefined) // the loop reports it
  return startReconciler({ name: 'kubernetes-service', log, watch: registry.feed.cache(Service), reconcile })
}
