/**
 * Assembles an API server from its store, registry, credentials and listeners. `startApiServer` resolves once it is
 * serving.
 */

import { mkdir } from 'node:fs/promises'
import type { Server } from 'node:https'
import { hostname } from 'node:os'
import { join, resolve } from 'node:path'
import type { Logger } from 'pino'
import { listenError } from '../lib/http/serve.ts'
import { writeDurable } from '../lib/os/durable-file.ts'
import { type Address, addressText, parseListen } from './address.ts'
import { type AuditLog, openAuditLog } from './audit/log.ts'
import { createAccountTokens } from './auth/account-tokens.ts'
import { createIdTokens, type IdTokens } from './auth/oidc/id-tokens.ts'
import { createUpgradeBackups } from './backups/before-upgrade.ts'
import { startBackups } from './backups/index.ts'
import { RepositoryManager } from './backups/repository.ts'
import { ClientConfigService } from './client-config.ts'
import { createDiagnosisService } from './diagnosis/diagnosis-service.ts'
import { createLazyPredictor } from './dry-run/index.ts'
import { type OldCaClients, trackOldCaClients } from './http/filters/old-ca-clients.ts'
import { createPriority } from './http/filters/priority.ts'
import type { TokenIssuers } from './http/filters/token-authenticator.ts'
import type { LegacyApi } from './http/routes/legacy-routes.ts'
import type { HealthCheck } from './http/routes/non-resource-routes.ts'
import { createApp, type Services } from './http/server/app.ts'
import { createMetrics, type Metrics } from './http/server/metrics.ts'
import type { Limits } from './http/server/tls-server.ts'
import { controllersKubeconfig, maintainCredentials } from './kubeconfigs.ts'
import { openLegacyApis } from './legacy-apis.ts'
import { certificateNames, publishedAddress, urlOf, withHost } from './listen-addresses.ts'
import { startNotifications } from './notifications/index.ts'
import type { ApiServerOptions } from './options.ts'
import { applyPendingCaRotation, type RotationParticipants, startCaRotation } from './pki/ca-rotation.ts'
import { openPki, type Pki } from './pki/files.ts'
import { startSigner } from './pki/signer.ts'
import { UserCertificates } from './pki/user-certificates.ts'
import {
  announcedServers,
  findServersWithoutCa,
  maintainKubernetesService,
  startAnnouncing,
} from './reconcilers/endpoint-reconciler.ts'
import { startReachabilityProbes } from './reconcilers/reachability.ts'
import { deleteServerLeases } from './reconcilers/removed-servers.ts'
import { startRootCaPublisher } from './reconcilers/root-ca-publisher.ts'
import { startTokenSecrets } from './reconcilers/token-secrets.ts'
import { startInBackground } from './registry/reconciler.ts'
import type { Registry } from './registry/registry.ts'
import { type Backends, startBackends } from './running-backends.ts'
import { type Cleanup, type RunningRegistry, startRegistry } from './running-registry.ts'
import { type EncryptedStore, withEncryption } from './store/encryption/sealed.ts'
import { openStore } from './store/open.ts'
import { Timeline } from './timeline/index.ts'
import { startSources } from './timeline/sources/index.ts'
import { startUsageHistory } from './usage/index.ts'
import { startUserRevocation } from './users/revocation.ts'

export type { ApiServerOptions }

export interface ApiServer {
  /** `https://127.0.0.1:6443` */
  readonly url: string
  /** One for each of `additionalListen`. */
  readonly otherUrls: readonly string[]
  /** URL of the dedicated etcd v2 listener. */
  readonly etcdV2Url: string | undefined
  /** URL of the dedicated fleet v1 listener: `http://127.0.0.1:49153` or `unix:///run/fleet.sock`. */
  readonly fleetV1Url: string | undefined
  /** Warnings for the user. */
  readonly notices: readonly string[]
  readonly kubeconfigPath: string
  readonly pki: Pki
  readonly registry: Registry
  /** Resolves with the cause if the server fails and must be restarted. */
  readonly failed: Promise<Error>
  controllersKubeconfig(): Promise<string>
  close(): Promise<void>
}

/** If startup fails, closes everything that was opened and rejects. */
export async function startApiServer(options: ApiServerOptions): Promise<ApiServer> {
  const addresses = [options.listen, ...(options.additionalListen ?? [])].map(parseListen)
  const dataDir = resolve(options.dataDir)
  await mkdir(dataDir, { recursive: true, mode: 0o700 })
  const cleanups: Cleanup[] = []
  const shutdown = new AbortController()
  const etcd = options.etcd && { ...options.etcd, shutdown: shutdown.signal }
  const close = () => closeAll(cleanups, shutdown)
  try {
    const server = await startComponents({ ...options, dataDir, ...(etcd && { etcd }) }, addresses, cleanups)
    return { ...server, close }
  } catch (error) {
    await close()
    throw error
  }
}

async function closeAll(cleanups: Cleanup[], shutdown: AbortController): Promise<void> {
  shutdown.abort()
  for (const close of cleanups.splice(0).toReversed()) await close()
}

async function startComponents(
  options: ApiServerOptions,
  addresses: readonly Address[],
  cleanups: Cleanup[],
): Promise<Omit<ApiServer, 'close'>> {
  const { dataDir, log } = options
  const metrics = createMetrics()
  const { store, pki, fleetID, damaged } = await openEncryptedStore(options, metrics, cleanups)
  const running = await startRegistry(store, log, cleanups, { ...options, signingKeys: pki.tokenKeys })
  await applyPendingCaRotation({ registry: running.registry, pki, log })
  const backends = await startBackends(running.registry, pki, log, cleanups)
  running.webhooks.dialer = backends.dialer
  const issuers = createIssuers(options, pki)
  const audit = await openAudit(options, cleanups)
  const backupDeps = { dataDir, store, registry: running.registry, pki, log, keyFile: options.backupKeyFile }
  const repository = new RepositoryManager(backupDeps, options.backups?.intervalMs)
  const clientConfig = new ClientConfigService({ ...running, fleetID, controlPlane: options.controlPlane })
  const services = {
    ...createServices(options, running, audit, metrics, issuers),
    secretKeys: store.secretKeys,
    usage: startUsageHistory({ ...running, ...backends, dataDir, log }, cleanups),
    repository,
    upgradeBackups: createUpgradeBackups(backupDeps, options.backups),
    clientConfig,
    certificates: trackUserCertificates(running.registry, pki, log, cleanups),
  }
  const timeline = new Timeline({ ...running, diagnosis: services.diagnosis, log })
  if (options.recordsChanges ?? options.recordsProblems ?? true)
    cleanups.push(startSources({ ...services, ...running, sink: timeline, log }))
  const { limits, advertise, advertiseHost, tlsSan = [], allowedHosts = [] } = options
  const names = [advertise, advertiseHost, ...tlsSan].filter((name) => name !== undefined)
  const legacy = { ...options, allowedHosts: [...allowedHosts, ...names] }
  const { apis: legacyApis, ...listeners } = await openLegacyApis(legacy, { store, running, audit, log }, cleanups)
  const serving = {
    ...running,
    services,
    backends,
    issuers,
    legacyApis,
    pki,
    log,
    limits,
    names,
    oldClients: trackOldCaClients(),
  }
  const urls = await listenAll(addresses, serving, cleanups)
  const url = urls[0] ?? ''
  const announced = advertise && addressText(publishedAddress(addresses, urls, advertise))
  if (announced) clientConfig.setIdentity(announced, options.servers?.own)
  cleanups.push(startSigner(running.registry, pki, log))
  cleanups.push(startReachabilityProbes({ ...running, ...backends, pki, announced, log }))
  cleanups.push(startRootCaPublisher(running.registry, pki, log))
  cleanups.push(startUserRevocation(running.registry, log))
  cleanups.push(startTokenSecrets({ ...running, ...issuers, pki, log }))
  cleanups.push(await announce(options, running.registry, pki, addresses, urls))
  cleanups.push(async () => running.closing())
  const kubeconfigDeps = { ...running, dataDir, pki, clientConfig, log }
  const kubeconfigPath = await maintainCredentials(kubeconfigDeps, withHost(advertiseHost, url), cleanups)
  const servers = options.servers ?? rotationParticipantsOf(running.registry, advertise, url)
  cleanups.push(startCaRotation({ ...running, pki, servers, oldClients: serving.oldClients.lastSeen, log }))
  const backups = startBackups(options.backups, backupDeps)
  cleanups.push(backups.stop, services.upgradeBackups.stop)
  cleanups.push(startInBackground((signal) => repository.run(signal)))
  cleanups.push(startNotifications({ ...running, ...backends, diagnosis: services.diagnosis, name: servers.own, log }))
  cleanups.push(timeline.start(rotationParticipantsOf(running.registry, advertise, url).own, options.recordsProblems))
  metrics.addBackups(backups.samples)
  await writeEndpoints(dataDir, { api: url, etcdV2: listeners.etcdV2Url, fleetV1: listeners.fleetV1Url })
  return {
    url,
    ...listeners,
    otherUrls: urls.slice(1),
    kubeconfigPath,
    pki,
    registry: running.registry,
    failed: Promise.race([running.failed, damaged]),
    controllersKubeconfig: () => controllersKubeconfig(pki, dataDir, url),
  }
}

function trackUserCertificates(registry: Registry, pki: Pki, log: Logger, cleanups: Cleanup[]): UserCertificates {
  const certificates = new UserCertificates({ registry, pki, log, listServers: () => announcedServers(registry) })
  cleanups.push(pki.startRenewal(() => certificates.prune(), log))
  return certificates
}

async function pkiOf({ pki, dataDir, certificateDays }: ApiServerOptions): Promise<Pki> {
  return pki ?? openPki(dataDir, { ...(certificateDays && { leafDays: certificateDays }) })
}

interface OpenedStore {
  readonly store: EncryptedStore
  readonly fleetID: string | undefined
  readonly pki: Pki
  /** Resolves if the open store is found to be damaged. */
  readonly damaged: Promise<Error>
}

/** Opens the store, with Secrets encrypted under keys derived from the CA key. */
async function openEncryptedStore(
  options: ApiServerOptions,
  metrics: Metrics,
  cleanups: Cleanup[],
): Promise<OpenedStore> {
  const { dataDir, log } = options
  const opening = pkiOf(options)
  opening.catch(() => undefined) // awaited below, once the store is known to be closed with the rest
  let onDamage: (error: Error) => void = () => undefined
  const damaged = new Promise<Error>((resolve) => {
    onDamage = resolve
  })
  const backend = await openStore(options.store ?? 'embedded', {
    dataDir,
    log,
    onDamage,
    onTransaction: metrics.transactionEnded,
    ...(options.etcd && { etcd: options.etcd }),
  })
  cleanups.push(async () => backend[Symbol.asyncDispose]())
  const pki = await opening
  const authorityKeys = () => pki.authorityKeys()
  const serversWithoutCa = () => findServersWithoutCa(pki.caHash, backend)
  const store = await withEncryption(backend, { authorityKeys, incompatibleServers: serversWithoutCa, log })
  cleanups.push(startInBackground((signal) => store.secretKeys.run(signal)))
  cleanups.push(pki.startRenewal(() => store.secretKeys.rewrap(), log))
  return { store, pki, damaged, fleetID: backend.shared?.storeID }
}

async function announce(
  options: ApiServerOptions,
  registry: Registry,
  pki: Pki,
  addresses: readonly Address[],
  urls: readonly string[],
): Promise<Cleanup> {
  const { advertise, advertiseHost, controlPlane, log } = options
  controlPlane?.onHostRemoved((host) =>
    deleteServerLeases(registry, host).catch((err: unknown) =>
      log.warn({ err, host }, 'failed to delete the Leases of a removed server; they stay until they expire'),
    ),
  )
  const authority = () => pki.caHash
  if (advertise !== undefined)
    return startAnnouncing(registry, { host: advertise, url: urls[0] ?? '', authority, statusSource: options }, log)
  return await maintainKubernetesService(registry, publishedAddress(addresses, urls, advertiseHost), log)
}

/** A server without an advertise address is the only user of its store. */
function rotationParticipantsOf(registry: Registry, advertise: string | undefined, url: string): RotationParticipants {
  const port = Number(new URL(url).port || 443)
  const own = addressText({ host: advertise ?? hostname(), port })
  return {
    own,
    all: async () => (advertise === undefined ? [own] : [...new Set([own, ...announcedServers(registry)])]),
  }
}

async function openAudit(
  { audit = {}, dataDir, log }: ApiServerOptions,
  cleanups: Cleanup[],
): Promise<AuditLog | undefined> {
  if (audit === false) return undefined
  const opened = await openAuditLog({ file: join(dataDir, 'audit.log'), ...audit }, log)
  cleanups.push(() => opened.close())
  return opened
}

/** An unreachable OIDC provider affects only its own users. */
function createIssuers({ oidc, log }: ApiServerOptions, pki: Pki): TokenIssuers {
  const idTokens = oidc && createIdTokens(oidc, { log })
  idTokens?.provider.start()
  return { accountTokens: createAccountTokens(pki.tokenKeys), idTokens }
}

function createServices(
  options: ApiServerOptions,
  { registry, authorizer, userEvents, checks: own }: RunningRegistry,
  audit: AuditLog | undefined,
  metrics: Metrics,
  { idTokens }: TokenIssuers,
): Omit<Services, 'secretKeys' | 'usage' | 'repository' | 'upgradeBackups' | 'clientConfig' | 'certificates'> {
  const { controlPlane } = options
  const priority = createPriority(registry)
  metrics.addSources(registry, priority)
  const diagnosis = createDiagnosisService(options, registry)
  metrics.addProblems(diagnosis.countProblems)
  const checks = [
    ...own,
    ...(controlPlane ? [controlPlane.check] : []),
    ...(idTokens ? [createOidcCheck(idTokens)] : []),
  ]
  return {
    authorizer,
    priority,
    userEvents,
    predict: createLazyPredictor(),
    diagnosis,
    metrics,
    audit,
    checks,
    controlPlane,
  }
}

function createOidcCheck({ provider }: IdTokens): HealthCheck {
  return { name: 'oidc', live: false, failing: () => undefined, degradation: () => provider.failure }
}

interface ServingContext {
  readonly registry: Registry
  readonly services: Services
  readonly backends: Backends
  readonly legacyApis: readonly LegacyApi[]
  readonly pki: Pki
  readonly issuers: TokenIssuers
  readonly log: Logger
  readonly limits?: Partial<Limits> | undefined
  /** Certificate names in addition to the listen addresses. */
  readonly names: readonly string[]
  readonly oldClients: OldCaClients
}

/** Returns the URLs in the order of `addresses`. */
async function listenAll(
  addresses: readonly Address[],
  serving: ServingContext,
  cleanups: Cleanup[],
): Promise<string[]> {
  const { registry, services, backends, legacyApis, pki, issuers, log, limits, names, oldClients } = serving
  const hosts = addresses.map(({ host }) => host)
  const serverPair = () =>
    pki.serverCredentials(certificateNames(registry.serviceRange.apiAddress, [...hosts, ...names]))
  const tls = { ...(await serverPair()), ca: pki.caCertificate }
  const shared = { registry, services, issuers, legacyApis, tls, ...backends, log }
  const urls: string[] = []
  const servers: Server[] = []
  for (const { host, port } of addresses) {
    const app = createApp({ ...shared, trustedCas: () => pki.caCertificate, ...(limits && { limits }) })
    cleanups.push(() => app.close())
    await app.listen({ host, port }).catch((cause: unknown) => {
      throw listenError({ api: 'the Kubernetes API', where: `${host}:${port}`, flag: '--listen HOST:PORT' }, cause)
    })
    urls.push(urlOf(host, app.server.address()))
    servers.push(app.server as Server)
    oldClients.watch(app.server as Server)
  }
  const renew = async () => {
    const { certificate, key } = await serverPair()
    const ca = pki.caCertificate
    for (const server of servers) server.setSecureContext({ cert: certificate, key, ca })
    oldClients.setTrustedCas(ca)
  }
  cleanups.push(pki.startRenewal(renew, log))
  return urls
}

interface Endpoints {
  readonly api: string
  readonly etcdV2: string | undefined
  readonly fleetV1: string | undefined
}

async function writeEndpoints(dataDir: string, endpoints: Endpoints): Promise<void> {
  await writeDurable(join(dataDir, 'endpoints.json'), `${JSON.stringify(endpoints, null, 2)}\n`, 0o644)
}
