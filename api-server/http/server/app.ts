/** Assembles the fastify application of one TLS listener from its hooks and route plugins. main.ts starts it. */

import type { Server } from 'node:https'
import type { FastifyInstance } from 'fastify'
import type { Logger } from 'pino'
import { closeOnCertificateExpiry } from '../../../lib/http/serve.ts'
import type { KeyPair } from '../../../lib/pki/certificates.ts'
import type { AuditLog } from '../../audit/log.ts'
import type { Authorizer } from '../../auth/rbac/authorizer.ts'
import type { UpgradeBackups } from '../../backups/before-upgrade.ts'
import type { RepositoryManager } from '../../backups/repository.ts'
import type { DiagnosisService } from '../../diagnosis/diagnosis-service.ts'
import { createFailingIngressFinder } from '../../diagnosis/server-error-notice.ts'
import type { Predictor } from '../../dry-run/predictor.ts'
import type { UserCertificates } from '../../pki/user-certificates.ts'
import type { Registry } from '../../registry/registry.ts'
import type { Backends } from '../../running-backends.ts'
import type { UsageHistory } from '../../usage/history.ts'
import type { UserEventRecorder } from '../../user-events/index.ts'
import { PROTOBUF, readBody } from '../body.ts'
import { DEFAULT_LIMITS } from '../body-limits.ts'
import type { ResourceDeps } from '../call.ts'
import { createAccess } from '../filters/access.ts'
import type { Priority } from '../filters/priority.ts'
import { InFlightRequests, RequestRecorder } from '../filters/request-recorder.ts'
import type { TokenIssuers } from '../filters/token-authenticator.ts'
import { createEffectPredictor } from '../handlers/dry-run-effects.ts'
import { resourceRoutes } from '../handlers/resources.ts'
import { WatchStreams } from '../handlers/watches.ts'
import { createAggregatedRelays } from '../relay/aggregated.ts'
import { createProxyRelays } from '../relay/proxies.ts'
import type { FindRelay } from '../relay/relay.ts'
import { Backups, backupRoutes } from '../routes/backup.ts'
import { backupRepositoryRoutes } from '../routes/backup-repository.ts'
import { type ClientConfigSource, clientConfigRoutes } from '../routes/client-config.ts'
import { type ControlPlane, controlPlaneRoutes } from '../routes/control-plane.ts'
import { diagnosisRoutes } from '../routes/diagnosis.ts'
import { fleetInfoRoutes } from '../routes/fleet-info.ts'
import { issuerRoutes } from '../routes/issuer.ts'
import { type LegacyApi, legacyRoutes } from '../routes/legacy-routes.ts'
import { logRoutes } from '../routes/logs.ts'
import {
  discoveryRoutes,
  type HealthCheck,
  healthRoutes,
  metricsRoutes,
  openApiRoutes,
  versionRoutes,
} from '../routes/non-resource-routes.ts'
import { createResourceMetrics } from '../routes/resource-metrics.ts'
import { reviewRoutes } from '../routes/reviews.ts'
import { rolloutReviewRoutes } from '../routes/rollout-review.ts'
import { type SecretKeyManager, secretKeysRoutes } from '../routes/secret-keys.ts'
import { addSimulation } from '../routes/simulation.ts'
import { timelineRoutes } from '../routes/timeline.ts'
import { upgradeBackupRoutes } from '../routes/upgrade-backup.ts'
import { usageRoutes } from '../routes/usage.ts'
import { userContextRoutes } from '../routes/user-context.ts'
import { addHooks } from './hooks.ts'
import type { Metrics } from './metrics.ts'
import { handleNotFound } from './not-found.ts'
import { createTlsServer, drainConnections, LIMITS, type Limits, sendFailure } from './tls-server.ts'
import { serveUpgrade } from './upgrades.ts'

export interface AppOptions extends Backends {
  readonly registry: Registry
  readonly services: Services
  readonly tls: KeyPair & { readonly ca: string }
  /** Unlike `tls.ca`, follows renewals and rotations. */
  readonly trustedCas: () => string
  readonly issuers: TokenIssuers
  readonly legacyApis?: readonly LegacyApi[]
  readonly log: Logger
  readonly limits?: Partial<Limits>
}

export interface Services {
  readonly authorizer: Authorizer
  readonly priority: Priority
  /** Records user actions that do not write an object. */
  readonly userEvents: Pick<UserEventRecorder, 'recordUnitAction'>
  readonly usage: UsageHistory
  readonly predict: Predictor
  readonly diagnosis: DiagnosisService
  readonly metrics: Metrics
  /** Undefined if audit logging is disabled. */
  readonly audit: AuditLog | undefined
  readonly checks: readonly HealthCheck[]
  readonly secretKeys: SecretKeyManager
  readonly repository: RepositoryManager
  readonly upgradeBackups: UpgradeBackups
  readonly certificates: UserCertificates
  readonly clientConfig: ClientConfigSource
  /** Undefined unless the server manages its own etcd. */
  readonly controlPlane?: ControlPlane | undefined
}

export function createApp(options: AppOptions): FastifyInstance {
  const { registry, services, issuers, proxy, reverseTunnels, aggregator, log, legacyApis = [] } = options
  const { certificates, priority } = services
  const { kinds } = registry.feed
  const limits = { ...LIMITS, ...options.limits }
  const recorder = new RequestRecorder(services)
  const inFlight = new InFlightRequests()
  const access = createAccess(registry, services.authorizer, issuers, options.trustedCas)
  const [findProxy, findAggregated] = [createProxyRelays(registry, options), createAggregatedRelays(aggregator)]
  const findRelay: FindRelay = (request, path, query) =>
    findProxy(request, path, query) ?? findAggregated(request, path, query)
  const backups = new Backups(registry)
  const streams = new WatchStreams()
  const resources: ResourceDeps = {
    registry,
    access,
    streams,
    accountTokens: issuers.accountTokens,
    resourceMetrics: createResourceMetrics(registry, proxy, reverseTunnels, services.usage),
    predictEffects: createEffectPredictor(registry, services.predict, log),
  }
  services.metrics.addStreams(streams)

  const app = createTlsServer(options, limits, recorder)
  closeOnCertificateExpiry(app.server as Server)
  // Handlers decode bodies, because decoding depends on the kind. The parser only collects the bytes.
  app.removeAllContentTypeParsers()
  // fastify caches the lookup only for types that are registered by name.
  for (const type of ['application/json', 'application/merge-patch+json', PROTOBUF, '*'])
    app.addContentTypeParser(type, ({ limits = DEFAULT_LIMITS }, body, done) => readBody(body, limits.bytes, done))
  addHooks(app, { registry, access, certificates, priority, inFlight, recorder, findRelay })
  app.setNotFoundHandler(handleNotFound)
  app.setErrorHandler((error, { record }, reply) => {
    record.errorMessage = sendFailure(reply, error, log).message
  })

  // biome-ignore-start lint/nursery/noMisusedPromises: fastify awaits async plugins, but the rule sees only the callback overload
  app.register(legacyRoutes, { apis: legacyApis })
  app.register(healthRoutes, { checks: services.checks })
  app.register(versionRoutes)
  app.register(clientConfigRoutes, { source: services.clientConfig, certificates, access })
  app.register(fleetInfoRoutes, { registry, access })
  app.register(metricsRoutes, { metrics: services.metrics })
  app.register(discoveryRoutes, { kinds, aggregator })
  app.register(openApiRoutes, { kinds, aggregator })
  app.register(issuerRoutes, { accounts: issuers.accountTokens })
  app.register(backupRoutes, { backups, access })
  app.register(upgradeBackupRoutes, { backups: services.upgradeBackups, access })
  app.register(backupRepositoryRoutes, { manager: services.repository, access })
  app.register(secretKeysRoutes, { keys: services.secretKeys, access, registry })
  app.register(controlPlaneRoutes, { controlPlane: services.controlPlane, access, log })
  const findNotices = addSimulation(app, registry, access, services.controlPlane)
  app.register(timelineRoutes, { registry, access })
  const findFailingIngresses = createFailingIngressFinder(registry, services.usage, log)
  app.register(diagnosisRoutes, { diagnosis: services.diagnosis, access, findNotices, findFailingIngresses })
  app.register(logRoutes, { registry, access, proxy })
  app.register(reviewRoutes, { access })
  app.register(userContextRoutes, { registry, access })
  app.register(usageRoutes, { usage: services.usage, access })
  app.register(rolloutReviewRoutes, { registry, access })
  app.register(resourceRoutes, { resources, proxy, userEvents: services.userEvents })
  // biome-ignore-end lint/nursery/noMisusedPromises: end of the plugins
  // Node.js emits upgrade requests on the server, so they never reach fastify's router.
  const upgrades = { ...resources, recorder, proxy, reverseTunnels, findRelay, log }
  app.server.on('upgrade', (request, socket, head) => void serveUpgrade(upgrades, request, socket, head))

  app.addHook('preClose', async () => {
    await drainConnections(app.server, limits.drainMs)
    streams.end()
    proxy.end()
    for (const legacy of legacyApis) legacy.closeWatches()
    await backups.end()
    await inFlight.waitUntilIdle(limits.shutdownGraceMs)
    recorder.close()
  })
  return app
}
