/** Starts the registry and its background loops: the store watch, CRDs, migrations, RBAC, quotas and Event expiry. */

import type { KeyObject } from 'node:crypto'
import { setMaxListeners } from 'node:events'
import type { Logger } from 'pino'
import { isComponentUser } from '../crds/access/identity.ts'
import { KINDS } from '../crds/index.ts'
import { SECURE_SETTINGS } from '../lib/domain/access/fleet-settings.ts'
import { startAdmission } from './admission/index.ts'
import { runQuotaStatus } from './admission/quota/status.ts'
import type { MemberSource } from './admission/server-machines.ts'
import { createWebhookConverter } from './apiextensions/conversion-webhook.ts'
import { createCustomKinds, withDefinitions } from './apiextensions/index.ts'
import type { Authorizer } from './auth/rbac/authorizer.ts'
import { WebhookClient } from './backends/webhook-client.ts'
import type { HealthCheck } from './http/routes/non-resource-routes.ts'
import { grantAnnouncedNames } from './legacy/etcd-v2/announced/migration.ts'
import { startMigration } from './migrations/migration.ts'
import { PAUSE_POLICIES_MIGRATION } from './migrations/paused-policies.ts'
import { allocateStoredServiceAddresses } from './migrations/service-addresses.ts'
import { runChangeExpiry } from './reconcilers/change-expiry.ts'
import { runEventExpiry } from './reconcilers/event-expiry.ts'
import { runLoadedImages } from './reconcilers/loaded-images/index.ts'
import { startRbac } from './reconcilers/rbac-controller.ts'
import { publishServiceCidr, runServiceCidrPublisher } from './reconcilers/service-cidr.ts'
import { Feed } from './registry/feed.ts'
import { fitHistoryToQuota } from './registry/history/archive.ts'
import { runHistoryRetention } from './registry/history/retention.ts'
import { ensureNamespaces, runNamespaceController } from './registry/namespaces.ts'
import { Registry } from './registry/registry.ts'
import { ensureServiceRange, type ServiceRangeOptions } from './service-range.ts'
import type { Store } from './store/store.ts'
import { createUserEventRecorder, type UserEventRecorder } from './user-events/index.ts'

export type Cleanup = () => Promise<unknown>

export interface NewFleetOptions extends ServiceRangeOptions {
  /** Has no effect on an existing fleet. */
  readonly secureDefaults?: boolean | undefined
}

interface RegistryOptions extends NewFleetOptions {
  /** The first one signs. Without any, LoadedImages get no receipts. */
  readonly signingKeys?: () => readonly KeyObject[]
  readonly controlPlane?: MemberSource | undefined
  readonly etcd?: { readonly quotaBytes?: number | undefined } | undefined
}

export interface RunningRegistry {
  readonly registry: Registry
  readonly authorizer: Authorizer
  readonly webhooks: WebhookClient
  readonly userEvents: UserEventRecorder
  readonly checks: readonly HealthCheck[]
  /** Resolves with the cause if the store watch fails. The caches are then stale until a restart. */
  readonly failed: Promise<Error>
  /** Makes `/readyz` fail during shutdown. */
  closing(): void
}

/** Resolves when all stored objects can be served. Adds the stop function to `cleanups`. */
export async function startRegistry(
  store: Store,
  log: Logger,
  cleanups: Cleanup[],
  options: RegistryOptions = {},
): Promise<RunningRegistry> {
  const feed = new Feed(store, withDefinitions(KINDS), log)
  const registry = new Registry(store, feed)
  registry.history.isComponent = isComponentUser
  registry.history.limits = fitHistoryToQuota(options.etcd?.quotaBytes)
  const webhooks = new WebhookClient()
  registry.conversion.webhook = createWebhookConverter(registry, webhooks)
  const custom = createCustomKinds(registry, log)
  const stop = new AbortController()
  setMaxListeners(0, stop.signal) // one listener for each loop and migration
  let failing: string | undefined
  let closing = false
  await feed.load()
  await custom.serve()
  let fail = (_error: Error): void => {}
  const failed = new Promise<Error>((resolve) => {
    fail = resolve
  })
  const following = feed.run(stop.signal).catch((error: unknown) => {
    failing = 'the store watch ended'
    log.fatal({ err: error }, 'the store watch ended; restart the server')
    fail(error instanceof Error ? error : new Error(String(error)))
  })
  const loops: Promise<unknown>[] = [following, runChangeExpiry(feed, stop.signal)]
  cleanups.push(() => {
    stop.abort()
    webhooks.close()
    return Promise.all(loops)
  })
  registry.serviceRange = await ensureServiceRange(registry, options)
  await ensureNamespaces(registry, options.secureDefaults ? SECURE_SETTINGS : undefined)
  await allocateStoredServiceAddresses(registry, log)
  // A full store must not prevent the start; the publisher retries.
  await publishServiceCidr(registry).catch((err: unknown) => log.warn({ err }, 'cannot publish the ServiceCIDR'))
  loops.push((await startMigration(registry, PAUSE_POLICIES_MIGRATION, log, stop.signal)).ended)
  loops.push((await startMigration(registry, grantAnnouncedNames(registry), log, stop.signal)).ended)
  const rbac = await startRbac(registry, log, stop.signal)
  const { controlPlane: etcd, signingKeys } = options
  const admissionDeps = { registry, authorizer: rbac.authorizer, webhooks, etcd, signingKeys }
  loops.push((await startAdmission(admissionDeps, log, stop.signal)).ended)
  loops.push(rbac.ended, custom.run(stop.signal), runEventExpiry(registry, log, stop.signal))
  loops.push(runNamespaceController(registry, log, stop.signal), runQuotaStatus(registry, log, stop.signal))
  loops.push(runLoadedImages(registry, log, stop.signal), runServiceCidrPublisher(registry, log, stop.signal))
  const userEvents = createUserEventRecorder(registry, log)
  registry.writeObserver = userEvents.recordChange
  loops.push(userEvents.run(stop.signal), runHistoryRetention(registry, log, stop.signal))
  const checks: HealthCheck[] = [
    { name: 'ping', live: true, failing: () => undefined },
    { name: 'store', live: true, failing: () => failing },
    { name: 'shutdown', live: false, failing: () => (closing ? 'the server is shutting down' : undefined) },
  ]
  const close = () => {
    closing = true
  }
  return { registry, authorizer: rbac.authorizer, webhooks, userEvents, checks, failed, closing: close }
}
