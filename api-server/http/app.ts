/**
 * The HTTP face of the registry: TLS, who is calling, which handler. Built from its dependencies and returned; main.ts
 * listens. Resource paths go to one generic handler, so nothing here knows a kind.
 */

import type { IncomingHttpHeaders, IncomingMessage, ServerResponse } from 'node:http'
import type { Server } from 'node:https'
import type { FastifyInstance, FastifyReply, FastifyRequest } from 'fastify'
import type { Logger } from 'pino'
import type { KeyPair } from '../../lib/certificates.ts'
import type { Foresight } from '../../lib/foresight.ts'
import { cutAtCertificateEnd } from '../../lib/serve.ts'
import type { Identity } from '../auth/identity.ts'
import type { Authorizer } from '../auth/rbac/authorizer.ts'
import type { People } from '../people/index.ts'
import { methodNotAllowed, noSuchPath, StatusError } from '../registry/errors.ts'
import type { Registry } from '../registry/registry.ts'
import { createAccess } from './access.ts'
import type { AgentProxy } from './agent-proxy.ts'
import type { AuditLog } from './audit.ts'
import { Backups } from './backup.ts'
import type { Issuers } from './bearers.ts'
import { mediaTypeOf, readBody } from './body.ts'
import { type BodyLimits, DEFAULT_LIMITS, limitsFor } from './body-limits.ts'
import { authorOf, type ResourceDeps } from './call.ts'
import { type ControlPlane, planControlPlane } from './control-plane.ts'
import { createDiscovery } from './discovery.ts'
import { type Documents, type HealthCheck, serveDocument } from './documents.ts'
import { Endings, InFlight, identifyWrite } from './endings.ts'
import { createForetelling } from './foretelling.ts'
import { createLoad } from './load.ts'
import type { Metrics } from './metrics.ts'
import { createOpenApi } from './openapi.ts'
import type { Priority } from './priority.ts'
import { PROTOBUF, refuseProtobuf } from './protobuf/index.ts'
import { errorLine } from './read.ts'
import {
  parseResourcePath,
  RequestRecord,
  type ResourceRequest,
  splitUrl,
  verbOf,
  withoutLastSlash,
} from './request.ts'
import { planResource, serveResource } from './resources.ts'
import { planReview, REVIEW_KINDS } from './reviews.ts'
import { planSecretKeys, type SecretKeysPlane } from './secret-keys.ts'
import { createTlsServer, LIMITS, type Limits, sendFailure } from './tls-server.ts'
import { serveUpgrade } from './upgrades.ts'
import { WatchStreams } from './watches.ts'

export type { Limits } from './tls-server.ts'

export interface AppOptions {
  readonly registry: Registry
  readonly services: Services
  readonly tls: KeyPair & { readonly ca: string }
  readonly issuers: Issuers
  readonly proxy: AgentProxy
  readonly legacyApis?: readonly LegacyApi[]
  readonly log: Logger
  readonly limits?: Partial<Limits>
}

interface Routes extends ResourceDeps, Documents {
  readonly options: AppOptions
  readonly inFlight: InFlight
  readonly endings: Endings
  readonly backups: Backups
}

type Run = (reply: FastifyReply) => Promise<void> | void

declare module 'fastify' {
  interface FastifyRequest {
    /** The handler, chosen and authorized before the body is read. */
    run: Run | undefined
    record: RequestRecord | undefined
    /** Undefined: the defaults. */
    limits: BodyLimits | undefined
  }
}

export function createApp(options: AppOptions): FastifyInstance {
  const { log, services } = options
  const limits = { ...LIMITS, ...options.limits }
  const endings = new Endings(services)
  const app = createTlsServer(options, limits, endings)
  const routes = routesOf(options, endings)
  services.metrics.addStreams(routes.streams)
  // Bodies are decoded by whoever knows what they must be: here they are only collected, up to the limit.
  app.removeAllContentTypeParsers()
  app.addContentTypeParser('*', ({ limits = DEFAULT_LIMITS }, body, done) => readBody(body, limits.bytes, done))
  app.decorateRequest('limits', undefined)
  app.decorateRequest('run', undefined)
  app.decorateRequest('record', undefined)
  app.addHook('onRequest', (request, reply, done) => receive(routes, request, reply, done))
  app.setErrorHandler((error, request, reply) => fail(log, error, request, reply.sent ? reply : reply.hijack()))
  app.setNotFoundHandler((request, reply) => serve(log, request, reply.hijack()))
  app.all('/*', (request, reply) => serve(log, request, reply.hijack()))
  cutAtCertificateEnd(app.server as Server)
  app.server.on(
    'upgrade',
    (request, socket, head) => void serveUpgrade({ ...routes, proxy: options.proxy, log }, request, socket, head),
  )
  app.addHook('preClose', async () => {
    routes.streams.end()
    options.proxy.end()
    for (const legacy of options.legacyApis ?? []) legacy.letGo()
    await routes.backups.end()
    await routes.inFlight.settle(limits.closingMs)
    endings.close()
  })
  return app
}

function routesOf(options: AppOptions, endings: Endings): Routes {
  const { registry, log, services } = options
  const { kinds } = registry.feed
  return {
    options,
    registry,
    accountTokens: options.issuers.accounts,
    access: createAccess(registry, services.authorizer, options.issuers),
    streams: new WatchStreams(),
    load: createLoad(registry, options.proxy),
    foretell: createForetelling(registry, services.foresight, log),
    inFlight: new InFlight(),
    endings,
    backups: new Backups(registry),
    discovery: kinds.derived((all) => createDiscovery([...all, ...REVIEW_KINDS], 'flotilla')),
    openApi: createOpenApi(kinds),
  }
}

type Done = (error?: Error) => void

/** Authenticates, plans and queues the request before its body is read. */
function receive(routes: Routes, request: FastifyRequest, reply: FastifyReply, done: Done): void {
  const { path, query } = splitUrl(request.raw.url ?? '/')
  const record = new RequestRecord(query, request.raw.socket.remoteAddress)
  request.record = record
  routes.inFlight.add(reply.raw)
  routes.endings.follow(record, request.raw, reply.raw)
  const dispatch = () => {
    const legacy = routes.options.legacyApis?.find((each) => each.owns(path, request.raw.headers))
    if (legacy) {
      serveLegacy(legacy, routes, record, request, reply)
      endWithCaller(routes, record, request.raw, reply.raw)
      done()
    } else
      admit(routes, record, request, reply, done, () =>
        plan(routes, withoutLastSlash(path), record, request, reply.raw),
      )
  }
  const preparing = routes.access.prepare(request.raw)
  if (preparing === undefined) dispatch()
  // A client that disconnected meanwhile must not take a seat: it would never be released.
  else preparing.then(() => reply.raw.destroyed || dispatch(), done)
}

function admit(
  routes: Routes,
  record: RequestRecord,
  request: FastifyRequest,
  { raw }: FastifyReply,
  done: Done,
  decide: () => Run,
): void {
  try {
    request.run = decide()
    endWithCaller(routes, record, request.raw, raw)
    identifyWrite(record, raw)
  } catch (error) {
    identifyWrite(record, raw)
    done(error as Error)
    return
  }
  record.seat = routes.options.services.priority.enter(record, { start: done, refuse: done })
}

/** What is open for long ends when its caller was removed; a watcher is told why. */
function endWithCaller(
  { access }: Routes,
  { isLongRunning, verb, caller }: RequestRecord,
  request: IncomingMessage,
  response: ServerResponse,
): void {
  if (!isLongRunning || caller === undefined) return
  const forget = access.whenGone(request, (why) => {
    if (verb === 'watch' && response.headersSent && why instanceof StatusError) response.end(errorLine(why))
    else response.destroy()
  })
  response.once('close', forget)
}

/** Before anybody reads the body, which is for the legacy API to do. */
function serveLegacy(
  legacy: LegacyApi,
  { access }: Routes,
  record: RequestRecord,
  { raw, method }: FastifyRequest,
  reply: FastifyReply,
): void {
  reply.hijack()
  record.verb = method.toLowerCase()
  record.isLongRunning = record.query.has('wait')
  try {
    record.caller = access.caller(raw)
  } catch {
    // A certificate that does not count, or an impersonation that is not allowed: the legacy API refuses in its own words.
  }
  legacy.handle(raw, reply.raw, record.caller?.identity)
}

const PROBES = /^\/(?:livez|readyz|healthz|version|metrics)(?:\/|$)/

/** Throws whatever can be refused without looking into the body. */
function plan(
  routes: Routes,
  path: string,
  record: RequestRecord,
  request: FastifyRequest,
  response: ServerResponse,
): Run {
  const { query } = record
  record.verb = request.method.toLowerCase()
  if (path.startsWith('/api/') || path.startsWith('/apis/')) {
    const target = parseResourcePath(path, routes.registry.feed.kinds)
    if (target && routes.options.proxy.handles(target)) {
      aboutResource(routes, record, target, request)
      record.isLongRunning = true
      routes.access.authorize(request.raw, verbOf(request.method, target, query), target)
      return () => forward(routes, record, target, request, response)
    }
    if (target) return planTarget(routes, target, record, request)
  }
  record.isProbe = PROBES.test(path)
  record.caller = routes.access.caller(request.raw)
  const backup = routes.backups.plan(path, request.raw, record.caller)
  if (backup) {
    record.isLongRunning = true
    return () => backup(response)
  }
  const keys = planSecretKeys(routes.options.services.secretKeys, path, request.raw, record.caller)
  if (keys) return () => keys(response)
  const review = planReview(routes.access, path, request.raw)
  if (review) return () => review(request.body, request.raw, response)
  const { services, log } = routes.options
  const operation = planControlPlane({ access: routes.access, plane: services.controlPlane, log }, path, request.raw)
  if (operation) return () => operation(response)
  routes.access.authorizePath(request.raw, request.method, path)
  if (request.method !== 'GET' && request.method !== 'HEAD') return refuseWrite(path, request)
  return () => serveDocument(routes, path, query, request, response)
}

function planTarget(routes: Routes, target: ResourceRequest, record: RequestRecord, request: FastifyRequest): Run {
  aboutResource(routes, record, target, request)
  const resource = planResource(routes, target, record.query, request)
  const { kind, namespace, name } = target
  if (resource && name !== undefined && (record.verb === 'update' || record.verb === 'patch'))
    request.limits = limitsFor(routes.registry.find({ kind, namespace, name })?.bytes)
  return resource ? (reply) => serveResource(routes, resource, request, reply) : refuseUnserved(request)
}

async function forward(
  { options: { proxy, services } }: Routes,
  { query, caller }: RequestRecord,
  target: ResourceRequest,
  request: FastifyRequest,
  response: ServerResponse,
): Promise<void> {
  await proxy.forward(target, query, request.method, caller?.identity.user ?? '', response)
  const author = authorOf({ request })
  if (author && target.subresource === 'action' && response.statusCode === 200)
    services.people.acted(author, target.name ?? '', query.get('do') ?? '')
}

/** A collection below a group and version: it could be that of a kind. */
const RESOURCE_PATH = /^\/(api|apis\/[^/]+)\/[^/]+\/./

function aboutResource(routes: Routes, record: RequestRecord, target: ResourceRequest, request: FastifyRequest): void {
  record.target = target
  record.verb = verbOf(request.method, target, record.query)
  record.isLongRunning = record.verb === 'watch'
  record.caller = routes.access.caller(request.raw)
}

function refuseWrite(path: string, request: FastifyRequest): Run {
  if (RESOURCE_PATH.test(path)) return refuseUnserved(request)
  throw methodNotAllowed()
}

/** Whoever sends an object of a kind that is not served is told its name, where only the body says it. */
function refuseUnserved(request: FastifyRequest): Run {
  if (mediaTypeOf(request.headers['content-type']) !== PROTOBUF) throw noSuchPath()
  return () => {
    throw refuseProtobuf(Buffer.isBuffer(request.body) ? request.body : Buffer.alloc(0))
  }
}

async function serve(log: Logger, request: FastifyRequest, reply: FastifyReply): Promise<void> {
  try {
    await request.run?.(reply)
  } catch (error) {
    fail(log, error, request, reply)
  } finally {
    request.record?.seat?.release()
  }
}

function fail(
  log: Logger,
  error: unknown,
  { method, raw: { url = '' }, record }: FastifyRequest,
  reply: FastifyReply,
): void {
  const { message } = sendFailure(reply.raw, error, log, { method, url })
  if (record) record.refusal = message
}

export interface Services {
  readonly authorizer: Authorizer
  readonly priority: Priority
  /** Hears of what is done without a write. */
  readonly people: Pick<People, 'acted'>
  readonly foresight?: Foresight | undefined
  readonly metrics: Metrics
  /** Undefined where no audit log is wanted. */
  readonly audit: AuditLog | undefined
  readonly checks: readonly HealthCheck[]
  readonly secretKeys: SecretKeysPlane
  /** Undefined where the server runs no etcd of its own. */
  readonly controlPlane?: ControlPlane | undefined
}

export interface LegacyApi {
  /** Whether a path (without its query) is for this API to answer, for a request with these headers. */
  owns(path: string, headers: IncomingHttpHeaders): boolean
  /** `identity` is undefined for a certificate that does not count. Never throws. */
  handle(request: IncomingMessage, response: ServerResponse, identity: Identity | undefined): void
  /** The server is about to stop: ends the requests that wait. */
  letGo(): void
}
