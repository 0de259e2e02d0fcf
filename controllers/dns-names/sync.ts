/** Brings the records of one DNSName up to date at its provider, and releases a name that is being deleted. */
import { randomUUID } from 'node:crypto'
import { DNS_SECRET_NAMESPACE, DNSName } from '../../crds/dns/dns-name.ts'
import { RELEASE_FINALIZER } from '../../crds/keys/ingress.ts'
import { Secret } from '../../crds/kubernetes/index.ts'
import { ignoreApiError } from '../../lib/client/api-error.ts'
import type { ApiClient } from '../../lib/client/client.ts'
import { findCondition } from '../../lib/controller/conditions.ts'
import type { EventRecorder } from '../../lib/controller/events.ts'
import type { Election } from '../../lib/controller/leader.ts'
import { openProvider } from '../../lib/domain/dns/open.ts'
import { type Provider, ZoneFullError } from '../../lib/domain/dns/provider.ts'
import { sameJson } from '../../lib/encoding/same-json.ts'
import type { Clock } from '../../lib/time/clock.ts'
import { withDeadline } from '../../lib/time/deadline.ts'
import { scaledTimeout } from '../../lib/time/timeouts.ts'
import { errorMessage } from '../../lib/util/errors.ts'
import type { Fleet } from './addresses.ts'
import { converge } from './converge.ts'
import { type Outcome, type Plan, plan } from './plan.ts'
import { addressMarkers, ownerMarkers, readRecords } from './records.ts'
import { buildStatus } from './status.ts'

export interface SyncDeps extends Pick<Election, 'awaitLeadership'> {
  readonly client: Pick<ApiClient, 'get' | 'patch' | 'update'>
  readonly events: Pick<EventRecorder, 'record'>
  readonly clock: Clock
  readonly observeFleet: () => Fleet
}

export const PROVIDER_TIMEOUT_MS = 45_000
const RELEASE_TIMEOUT_MS = 20_000

/**
 * Resolves with the provider's error if it calls for an early retry. Every error is also reported in the status. Rejects
 * if the API fails.
 */
export async function syncName(deps: SyncDeps, stored: DNSName, signal: AbortSignal): Promise<unknown> {
  const { client, clock, observeFleet } = deps
  const ownerID = stored.status?.ownerID ?? randomUUID()
  const name = await prepare(deps, stored, ownerID, signal)
  const key = await readKey(deps, name, signal)
  let failure: unknown
  let lastRead: Pick<Outcome, 'addresses' | 'otherOwnerID'> = {
    addresses: name.status?.addresses ?? [],
    otherOwnerID: name.status?.otherOwnerID,
  }
  const outcome = await withDeadline(signal, scaledTimeout(PROVIDER_TIMEOUT_MS), async (limited) => {
    const provider = await open(deps, name, key, limited)
    if (needsAccessCheck(name)) await checkAccess(provider, name.metadata.name)
    let fleet: Fleet | undefined
    const readPlan = async (): Promise<Plan> => {
      const records = await readRecords(provider, name.metadata.name)
      fleet ??= observeFleet()
      const planned = plan({ name, ownerID, records, fleet })
      // An address that was withdrawn must be reported even if a later update fails.
      const isOwner = records.owners.includes(ownerID) && planned.otherOwnerID === undefined
      if (isOwner || planned.addresses.length > 0) lastRead = { addresses: planned.addresses }
      return planned
    }
    return await converge({ provider, server: name.spec.server, readPlan, clock, signal: limited })
  }).catch((error: unknown): Outcome => {
    signal.throwIfAborted()
    // A zone stays full until the user acts, and early retries would use up the rate limit that a failover needs.
    if (error instanceof ZoneFullError) return { reason: 'ZoneFull', message: error.message, ...lastRead }
    failure = error
    return { reason: 'ProviderFailed', message: errorMessage(error), ...lastRead }
  })
  const status = buildStatus(name, outcome, observeFleet(), clock.now())
  if (!sameJson(status, name.status)) {
    await client.update(DNSName, { ...name, status }, { subresource: 'status', signal })
    const type = outcome.reason === 'Published' ? 'Normal' : 'Warning'
    // Every "ingress dns add" begins with a dry run, whose advice would be outdated a moment later.
    if (outcome.reason !== 'DryRun')
      deps.events.record(name, { type, reason: outcome.reason, message: outcome.message })
  }
  return failure
}

/** Stores the finalizer and the ID before any record depends on them. */
async function prepare(deps: SyncDeps, stored: DNSName, ownerID: string, signal: AbortSignal): Promise<DNSName> {
  const { finalizers = [] } = stored.metadata
  const name = finalizers.includes(RELEASE_FINALIZER)
    ? stored
    : await setFinalizers(deps, stored, [...finalizers, RELEASE_FINALIZER], signal)
  if (name.status?.ownerID === ownerID) return name
  const status = { ...name.status, ownerID }
  return await deps.client.update(DNSName, { ...name, status }, { subresource: 'status', signal })
}

/** A key that cannot write must be noticed before a machine fails. */
function needsAccessCheck({ metadata, status }: DNSName): boolean {
  const hasFailed = findCondition(status?.conditions, 'Ready')?.reason === 'ProviderFailed'
  return hasFailed || status?.observedGeneration !== metadata.generation
}

async function checkAccess(provider: Provider, host: string): Promise<void> {
  await provider.checkAccess(host)
  // A TSIG key may be limited to some names and types. Removing a marker that does not exist changes nothing.
  await provider.update({ remove: ownerMarkers(host, [randomUUID()]) })
}

/** Removes the fleet's TXT records and keeps the A records. A failing provider does not block the deletion. */
export async function releaseName(deps: SyncDeps, name: DNSName, signal: AbortSignal): Promise<void> {
  const { name: host, finalizers = [] } = name.metadata
  if (!finalizers.includes(RELEASE_FINALIZER)) return
  const key = await readKey(deps, name, signal)
  try {
    await withDeadline(signal, RELEASE_TIMEOUT_MS, async (limited) => {
      const provider = await open(deps, name, key, limited)
      const { owners, addressLists } = await readRecords(provider, host)
      const isSoleOwner = owners.length === 1 && owners[0] === name.status?.ownerID
      const markers = [...addressMarkers(host, addressLists), ...ownerMarkers(host, owners)]
      if (isSoleOwner) await provider.update({ remove: markers })
    })
  } catch (error) {
    signal.throwIfAborted()
    const message = `its TXT records may remain, so adding it again may require --take-over: ${errorMessage(error)}`
    deps.events.record(name, { type: 'Warning', reason: 'ReleaseFailed', message })
  }
  const others = finalizers.filter((finalizer) => finalizer !== RELEASE_FINALIZER)
  await setFinalizers(deps, name, others, signal)
}

function setFinalizers(deps: SyncDeps, name: DNSName, finalizers: string[], signal: AbortSignal): Promise<DNSName> {
  const body = { metadata: { resourceVersion: name.metadata.resourceVersion, finalizers } }
  return deps.client.patch(DNSName, name.metadata.name, { type: 'merge', body, signal })
}

async function readKey({ client }: SyncDeps, { spec }: DNSName, signal: AbortSignal): Promise<string | undefined> {
  const { name, key } = spec.secretRef
  const secret = await client.get(Secret, name, { namespace: DNS_SECRET_NAMESPACE, signal }).catch(ignoreApiError(404))
  const base64 = secret?.data?.[key]
  return typeof base64 === 'string' ? Buffer.from(base64, 'base64').toString() : undefined
}

async function open(deps: SyncDeps, name: DNSName, key: string | undefined, signal: AbortSignal): Promise<Provider> {
  const { metadata, spec } = name
  const { zone = metadata.name, provider, server, secretRef } = spec
  if (key === undefined) {
    const problem = `Secret ${DNS_SECRET_NAMESPACE}/${secretRef.name} has no entry ${secretRef.key}`
    throw new Error(`${problem}; run "flotilla ingress dns add" again with --key-file`)
  }
  const opened = await openProvider({ name: zone, provider, server }, key, signal)
  return {
    ...opened,
    update: async (update) => {
      // Reading from a slow provider can outlast the leader lease.
      await deps.awaitLeadership(signal)
      await opened.update(update)
    },
  }
}
