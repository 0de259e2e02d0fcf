/** The console's fastify application: static files, sessions, watches and the proxy to the Kubernetes API. */
import { type IncomingMessage, type RequestListener, type Server, ServerResponse } from 'node:http'
import type { Socket } from 'node:net'
import Fastify, { type FastifyInstance, type FastifyReply, type FastifyRequest } from 'fastify'
import { DIAGNOSIS_PATH } from '../../../lib/domain/diagnosis/report.ts'
import { LOGS_PATH } from '../../../lib/domain/logs/api.ts'
import { ROLLBACK_PATH, SERVICE_PATH } from '../../../lib/domain/server-api/project-commands.ts'
import { USER_CONTEXT_PATH } from '../../../lib/domain/server-api/user-context.ts'
import { TIMELINE_PATH } from '../../../lib/domain/timeline/api.ts'
import { USAGE_PATH } from '../../../lib/domain/usage/api.ts'
import { SIMULATION_PATH } from '../../../lib/domain/workloads/simulation.ts'
import { addAssetRoutes } from './assets.ts'
import { requestedSubprotocols } from './link-sessions.ts'
import type { Guard } from './origin-guard.ts'
import { ProjectCommands } from './project-commands.ts'
import { proxyRequest, proxyUpgrade } from './proxy.ts'
import { HttpError, SECURITY_HEADERS } from './responses.ts'
import type { Sessions, UserSession } from './sessions.ts'
import type { Upstream } from './upstream.ts'
import { currentUserName } from './user-name.ts'
import { PROTOCOL, type WatchSockets } from './watches.ts'

declare module 'fastify' {
  interface FastifyContextConfig {
    readonly acceptsUpgrade?: boolean
  }
}

export interface AppOptions {
  readonly guard: Guard
  readonly sessions: Sessions
  readonly upstream: Upstream
  /** Directory of the built page. */
  readonly page: string
  readonly createServer: (listener: RequestListener) => Server
}

const API_ROOTS = [
  '/api',
  '/apis',
  '/version',
  '/openapi',
  '/readyz',
  DIAGNOSIS_PATH,
  SIMULATION_PATH,
  LOGS_PATH,
  TIMELINE_PATH,
  USAGE_PATH,
  USER_CONTEXT_PATH,
]
const MAX_BODY_BYTES = 64 * 1024
const UPGRADABLE = { config: { acceptsUpgrade: true } }

/** For upgrade requests only: the bytes received after the headers. */
const upgradeHeads = new WeakMap<IncomingMessage, Buffer>()

export async function createApp(options: AppOptions, watches: WatchSockets): Promise<FastifyInstance> {
  const { guard, sessions, page, createServer } = options
  const app = Fastify({ serverFactory: createServer, rewriteUrl: normalizeUrl, frameworkErrors: sendError })
  app.setErrorHandler(sendError)
  app.setNotFoundHandler(async ({ method }) => {
    throw new HttpError(405, `method ${method} is not allowed for this path`)
  })
  app.addHook('onRequest', async ({ raw, url, routeOptions }, reply) => {
    reply.headers(SECURITY_HEADERS)
    guard(raw)
    if (!url.startsWith('/')) throw new HttpError(400, 'the request target must be a path')
    if (upgradeHeads.has(raw) && !routeOptions.config.acceptsUpgrade) throw noWebSocket()
  })
  // Request bodies are left unread, so that the proxy can stream them.
  app.removeAllContentTypeParsers()
  app.addContentTypeParser('*', (_request, _body, done) => done(null))
  await sessions.install?.(app, guard)
  app.register((scope, _options, done) => {
    addSessionRoutes(scope, options)
    addProjectRoutes(scope, options)
    done()
  })
  addApiRoutes(app, options, watches)
  addAssetRoutes(app, page)
  app.server.on('upgrade', (request, socket, head) => routeUpgrade(app, request, socket as Socket, head))
  await app.ready()
  return app
}

/** Resolves dot segments before routing, so that the path that is matched is the path that is proxied. */
function normalizeUrl({ url = '/' }: IncomingMessage): string {
  if (!url.startsWith('/') || !URL.canParse(`http://console${url}`)) return url
  const { pathname, search } = new URL(`http://console${url}`)
  return pathname + search
}

/** Upgrade requests pass through the same hooks and routes as other requests. A response ends the connection. */
function routeUpgrade(app: FastifyInstance, request: IncomingMessage, socket: Socket, head: Buffer): void {
  socket.on('error', () => socket.destroy())
  const response = new ServerResponse(request)
  try {
    response.assignSocket(socket)
  } catch {
    // The socket is still busy with a pipelined request.
    socket.destroy()
    return
  }
  response.shouldKeepAlive = false
  response.once('finish', () => socket.destroySoon())
  upgradeHeads.set(request, head)
  app.routing(request, response)
}

function addSessionRoutes(app: FastifyInstance, { sessions, upstream }: AppOptions): void {
  app.removeAllContentTypeParsers()
  app.addContentTypeParser('*', { parseAs: 'string', bodyLimit: MAX_BODY_BYTES }, (_, body, done) => done(null, body))
  app.get('/session', async (request) => {
    const session = sessions.find(request)
    const user = await currentUserName(upstream, session)
    const namespace = session && (session.namespace ?? upstream.namespace)
    return { mode: sessions.mode, user, server: upstream.server, oidc: sessions.hasOidc, namespace }
  })
  app.post<{ Body: string }>('/session', ({ body }, reply) => sessions.signIn(parseObject(body), reply))
  app.delete('/session', async (request) => {
    sessions.signOut(request)
    return {}
  })
}

function addProjectRoutes(app: FastifyInstance, { sessions, upstream }: AppOptions): void {
  const commands = new ProjectCommands(upstream)
  app.post<{ Body: string }>(ROLLBACK_PATH, async (request) =>
    commands.rollBack(authenticate(sessions, request), parseObject(request.body)),
  )
  app.post<{ Body: string }>(SERVICE_PATH, async (request) =>
    commands.changeService(authenticate(sessions, request), parseObject(request.body)),
  )
  app.server.once('close', () => commands.close())
}

function authenticate(sessions: Sessions, request: FastifyRequest): UserSession {
  const visitor = sessions.find(request)
  if (visitor) return visitor
  throw new HttpError(401, 'Sign in first.')
}

function parseObject(body: string): Readonly<Record<string, unknown>> {
  try {
    return { ...JSON.parse(body) }
  } catch {
    throw new HttpError(400, 'the request body must be a JSON object')
  }
}

function addApiRoutes(app: FastifyInstance, { sessions, upstream }: AppOptions, watches: WatchSockets): void {
  const proxy = async (request: FastifyRequest, reply: FastifyReply): Promise<void> => {
    const { raw, url } = request
    const [visitor, head] = [authenticate(sessions, request), upgradeHeads.get(raw)]
    if (head) await proxyUpgrade(upstream, visitor, url, raw, raw.socket, head)
    else await proxyRequest(upstream, visitor, url, raw, reply.raw)
    reply.hijack()
  }
  for (const path of API_ROOTS.flatMap((root) => [root, `${root}/*`])) app.all(path, UPGRADABLE, proxy)
  app.get('/watches', UPGRADABLE, async (request, reply) => {
    const { raw, headers } = request
    const [visitor, head] = [authenticate(sessions, request), upgradeHeads.get(raw)]
    if (!head || !requestedSubprotocols(headers['sec-websocket-protocol']).includes(PROTOCOL)) throw noWebSocket()
    reply.hijack()
    watches.accept(visitor, raw, raw.socket, head)
  })
}

const noWebSocket = (): HttpError =>
  new HttpError(404, `WebSockets are served only at /watches (subprotocol ${PROTOCOL}) and on API paths`)

/** Sends plain text to a browser that navigated here, and JSON to any other client. */
function sendError(error: Error & { statusCode?: number }, { raw }: FastifyRequest, reply: FastifyReply): void {
  const code = error instanceof HttpError ? error.code : error.statusCode
  const message = code === undefined ? `internal console error: ${error.message}` : error.message
  reply.code(code ?? 500).headers(SECURITY_HEADERS)
  // Closing the connection avoids reading the rest of the body.
  if (!raw.complete) reply.header('connection', 'close')
  reply.send(/\btext\/html\b/.test(raw.headers.accept ?? '') ? `${message}\n` : { message })
}
