/** The filter chain of every request. All hooks run before the body is read, in the order of `addHooks`. */

import type { TLSSocket } from 'node:tls'
import type { FastifyInstance, FastifyReply, FastifyRequest, onRequestHookHandler } from 'fastify'
import { CLIENT_CONFIG_PATH, COMMAND_USER_AGENT } from '../../../lib/client/client-config.ts'
import { splitUrl } from '../../../lib/http/query.ts'
import { isPeerCertificateExpired } from '../../../lib/http/serve.ts'
import { warningHeaders } from '../../../lib/http/warning-headers.ts'
import type { UserCertificates } from '../../pki/user-certificates.ts'
import { noSuchPath, StatusError } from '../../registry/errors.ts'
import type { Registry } from '../../registry/registry.ts'
import type { Access } from '../filters/access.ts'
import type { Priority } from '../filters/priority.ts'
import { assignAuditId, type InFlightRequests, type RequestRecorder } from '../filters/request-recorder.ts'
import { errorEventLine } from '../handlers/read.ts'
import { type FindRelay, type Relay, relayRequest } from '../relay/relay.ts'
import { parseResourcePath, RequestRecord, trimTrailingSlashes, verbOf } from '../request.ts'
import { authorizeUnrouted } from './not-found.ts'

declare module 'fastify' {
  interface FastifyRequest {
    /** Set if another server handles the request. */
    relay: Relay | undefined
    /** `routeOptions.config`. fastify builds `routeOptions` again on every access. */
    settings: FastifyContextConfig
  }
}

interface HookDeps {
  readonly findRelay: FindRelay
  readonly registry: Registry
  readonly access: Access
  readonly certificates: UserCertificates
  readonly priority: Priority
  readonly inFlight: InFlightRequests
  readonly recorder: RequestRecorder
}

export function addHooks(app: FastifyInstance, deps: HookDeps): void {
  for (const name of ['path', 'record', 'grant', 'limits', 'relay', 'settings']) app.decorateRequest(name, undefined)
  for (const createHook of [
    audit,
    verifyToken,
    resolveTarget,
    authenticate,
    trackCertificate,
    authorize,
    prioritize,
    relay,
  ])
    app.addHook('onRequest', createHook(deps))
}

/** Starts the record that goes to the audit log and the metrics when the response closes. */
function audit({ inFlight, recorder }: HookDeps): onRequestHookHandler {
  return (request, reply, done) => {
    // Only the router uses the rewritten URL; see `toRoutingPath`.
    request.raw.url = request.originalUrl
    const { path, query } = splitUrl(request.originalUrl)
    request.path = trimTrailingSlashes(path)
    request.settings = request.routeOptions.config
    request.record = new RequestRecord(query, request.raw.socket.remoteAddress)
    inFlight.add(reply.raw)
    recorder.track(request.record, request.raw, reply.raw)
    done()
  }
}

function verifyToken({ access }: HookDeps): onRequestHookHandler {
  return (request, reply, done) => {
    const verifying = access.prepare(request.raw)
    if (verifying === undefined) done()
    // A client that disconnected meanwhile must not take a seat: it would never be released.
    else verifying.then(() => reply.raw.destroyed || done(), done)
  }
}

/** CRDs add and remove kinds at run time, so kinds are resolved here and not by the router. Throws 400 or 405. */
function resolveTarget({ registry, findRelay }: HookDeps): onRequestHookHandler {
  return (request, reply, done) => {
    const { path, method, record } = request
    record.verb = method.toLowerCase()
    record.isAudited = method !== 'GET' && method !== 'HEAD' && request.settings.isAdministrative === true
    request.relay = findRelay(request.raw, path, record.query)
    if (request.relay) {
      assignAuditId(Object.assign(record, request.relay.record), reply.raw)
      return done()
    }
    if (path.startsWith('/api/') || path.startsWith('/apis/'))
      record.target = parseResourcePath(path, registry.feed.kinds)
    // Another spelling of a proxy path must not reach the handlers of the object itself.
    if (record.target?.subresource === 'proxy') throw noSuchPath()
    try {
      if (record.target) record.verb = verbOf(method, record.target, record.query)
    } finally {
      assignAuditId(record, reply.raw)
    }
    record.isLongRunning = record.verb === 'watch'
    done()
  }
}

function authenticate({ access }: HookDeps): onRequestHookHandler {
  return (request, reply, done) => {
    try {
      request.record.caller = access.caller(request.raw)
    } catch (error) {
      // kubectl hides the message of a 401 during discovery, but prints warnings.
      if (error instanceof StatusError && isPeerCertificateExpired(request.raw.socket as TLSSocket))
        reply.raw.setHeader('warning', warningHeaders([error.message]).warning ?? [])
      // A legacy API rejects a request without a caller in its own error format.
      if (!request.settings.isLegacy) throw error
    }
    done()
  }
}

/** Commands check their certificate before they renew it, so that request does not count as a use. */
function trackCertificate({ certificates }: HookDeps): onRequestHookHandler {
  return ({ raw, path, record }, reply, done) => {
    if (record.caller === undefined || path.startsWith(CLIENT_CONFIG_PATH)) return done()
    const warning = certificates.recordUse(raw.socket as TLSSocket)
    // kubectl prints the header. Our commands have printed the warning already.
    if (warning !== undefined && raw.headers['user-agent'] !== COMMAND_USER_AGENT)
      reply.raw.setHeader('warning', warningHeaders([warning]).warning ?? [])
    done()
  }
}

function authorize({ access }: HookDeps): onRequestHookHandler {
  return (request, reply, done) => {
    const { settings } = request
    if (request.relay) request.relay.authorize(access)
    else if (request.is404) authorizeUnrouted(access, request)
    else if (settings.authorize) request.grant = settings.authorize(request)
    else access.authorizePath(request.raw, request.method, request.path)
    closeOnRevocation(access, request, reply)
    done()
  }
}

/** Closes a long-running request when its credential is revoked. A watch receives the reason as an ERROR event. */
function closeOnRevocation(access: Access, { record, raw }: FastifyRequest, { raw: response }: FastifyReply): void {
  if (!record.isLongRunning || record.caller === undefined) return
  const cancel = access.onCredentialEnd(raw, (why) => {
    if (record.verb === 'watch' && response.headersSent && why instanceof StatusError) response.end(errorEventLine(why))
    else response.destroy()
  })
  response.once('close', cancel)
}

function prioritize({ priority }: HookDeps): onRequestHookHandler {
  return ({ record, settings }, _reply, done) => {
    record.isProbe = settings.isProbe === true
    if (settings.isLegacy) done()
    else record.seat = priority.enter(record, { start: done, reject: done })
  }
}

/** Ends the chain for a relayed request, so that no route reads its body. */
function relay(): onRequestHookHandler {
  return ({ relay, record }, reply, done) => {
    if (relay === undefined || record.caller === undefined) return done()
    relayRequest(relay, record.caller, reply).then(() => record.seat?.release(), done)
  }
}
