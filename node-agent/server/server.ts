/**
 * The agent's HTTPS endpoint for logs, status, commands and metrics.
 *
 * The API server may call all of it, with a certificate from the fleet's CA that has its name, and authorizes users
 * itself. Other clients can reach only the read-only monitoring paths; see delegated-access.ts.
 */

import { once } from 'node:events'
import type { IncomingMessage, ServerResponse } from 'node:http'
import { createServer, type Server } from 'node:https'
import type { AddressInfo } from 'node:net'
import type { Duplex } from 'node:stream'
import type { TLSSocket } from 'node:tls'
import type { Logger } from 'pino'
import { checkUnitName } from '../../crds/unit/unit-name.ts'
import { LOG_SEARCH_PATH } from '../../lib/domain/agent-api/log-search.ts'
import { MOVE_SOURCE_PATH } from '../../lib/domain/agent-api/move-source.ts'
import { type LoadSeries, STATS_HISTORY } from '../../lib/domain/agent-api/stats-history.ts'
import { MONITORING_PATHS, STATS_SUMMARY } from '../../lib/domain/agent-api/stats-summary.ts'
import { STATS_USAGE } from '../../lib/domain/agent-api/stats-usage.ts'
import { TUNNEL_PATH } from '../../lib/domain/agent-api/tunnel.ts'
import { splitUrl, withoutQuery } from '../../lib/http/query.ts'
import { closeOnCertificateExpiry, isPeerCertificateExpired, listenError } from '../../lib/http/serve.ts'
import { scaledTimeout } from '../../lib/time/timeouts.ts'
import { errorMessage } from '../../lib/util/errors.ts'
import { type BackendMonitor, parseCheckPath } from '../ingress/backend-monitor.ts'
import type { Traffic } from '../ingress/traffic.ts'
import type { LogSearchHandler } from '../logs/endpoint.ts'
import type { MachineTls, Renewal } from '../machine/certificate.ts'
import { EXPOSITION_TYPE } from '../monitoring/exposition.ts'
import { renderMetrics } from '../monitoring/index.ts'
import type { ObservedPod } from '../pods/observed-pod.ts'
import type { MachineStats } from '../stats/index.ts'
import type { UsageRecorder } from '../stats/recorder.ts'
import type { UnitDriver } from '../units/driver.ts'
import { serveMoveSource } from '../volume-transfers/copy/source.ts'
import { type ActionEvent, type ActionSubject, checkInstalled, handleAction, parseAction } from './action.ts'
import type { DelegatedAccess, Denial } from './delegated-access.ts'
import { acceptExec } from './exec.ts'
import { ingressLogHandler, parseLog, sendLog } from './log.ts'
import { type ContainerRoutes, createContainerRoutes } from './pods/index.ts'
import { refuseUpgrade, sendStatus } from './reply.ts'
import type { ReverseTunnels } from './reverse-tunnels.ts'
import { statusText } from './status-text.ts'
import { acceptTunnel, ownAddress } from './tunnel.ts'

export interface ServeSettings {
  readonly host: string
  /** 0 selects a free port. */
  readonly port: number
  /** PEM: the agent's certificate and key, and the CA for client certificates. */
  readonly tls: MachineTls
  /** Subscribes to renewals of `tls`. */
  readonly onTlsRenewal?: Renewal['subscribe']
  /** The machine's advertised address, if one is configured. */
  readonly address?: string | undefined
  /** The connections of servers that cannot reach `host`. */
  readonly reverseTunnels?: ReverseTunnels
}

interface ServeOptions extends ServeSettings {
  readonly driver: UnitDriver
  readonly load: MachineStats
  readonly usage?: Pick<UsageRecorder, 'export'>
  readonly traffic?: Traffic
  readonly backends?: Pick<BackendMonitor, 'check'>
  readonly searchLogs?: LogSearchHandler
  /** The pods as of the last Docker query. Default: none. */
  readonly pods?: () => readonly ObservedPod[]
  /** Without it, only the API server is admitted. */
  readonly access?: DelegatedAccess
  /** Without it, no volume can be moved from this machine. */
  readonly dataDir?: string
  /** The handlers of further upgrade requests, by path. Each settles when its session ends. */
  readonly upgrades?: ReadonlyMap<string, UpgradeHandler>
  /** Default: /run/docker.sock. */
  readonly dockerSocket?: string | undefined
  /** Resolves with the reason why a unit must not be restarted, if there is one. */
  readonly checkRestart?: (unitName: string) => Promise<string | undefined>
  /** Called after a manual action on a unit. */
  readonly onAction?: (event: ActionEvent) => void
  readonly log: Logger
  readonly signal: AbortSignal
}

export type UpgradeHandler = (request: IncomingMessage, socket: Duplex, head: Buffer) => Promise<void>

export interface AgentEndpoint {
  readonly host: string
  readonly port: number
  /** Settles once `signal` has fired and the endpoint is closed, sessions included. */
  readonly closed: Promise<void>
}

const API_SERVER_NAME = 'flotilla:api-server'
/** Each log or exec is a process on the machine. */
const MAX_SESSIONS = 128
/** Counted separately, so that proxied traffic cannot lock out logs and exec. */
const MAX_TUNNELS = 512
const MAX_CONNECTIONS = 1_024
/** A client certificate is optional in the handshake, and checked for each request. */
const TLS = {
  requestCert: true,
  rejectUnauthorized: false,
  minVersion: 'TLSv1.2',
} as const
const HANDSHAKE_TIMEOUT_MS = 5_000
const FORBIDDEN = [403, 'only the API server may call this agent'] as const
const tooMany = (limit: number) => [503, `more than ${limit} sessions are open on this machine`] as const

/** Resolves when listening. Rejects if the address is in use or the certificates are invalid. */
export async function serveAgent(options: ServeOptions): Promise<AgentEndpoint> {
  const { host, port, tls, onTlsRenewal, log, signal } = options
  const timeoutMs = scaledTimeout(HANDSHAKE_TIMEOUT_MS)
  const timeouts = { handshakeTimeout: timeoutMs, headersTimeout: timeoutMs, connectionsCheckingInterval: timeoutMs }
  const server = createServer({ ...tls, ...TLS, ...timeouts })
  server.maxConnections = MAX_CONNECTIONS
  const containers = createContainerRoutes(options.dockerSocket)
  const endpoint: Endpoint = { ...options, containers, sessions: { open: 0 }, tunnels: { open: 0 } }
  server.on('request', (request, response) => void handleRequest(request, response, endpoint))
  server.on('upgrade', (request, socket, head) => void upgrade(request, socket, head, endpoint))
  server.on('tlsClientError', (error) => log.debug({ err: error }, 'TLS handshake failed'))
  onTlsRenewal?.((renewed) => server.setSecureContext({ ...renewed, minVersion: TLS.minVersion }))
  closeOnCertificateExpiry(server)
  const closed = closeOn(signal, server)
  await once(server.listen({ host, port }), 'listening').catch((cause: unknown) => {
    throw listenError({ api: 'the agent', where: `${host}:${port}`, flag: '--listen HOST:PORT' }, cause)
  })
  void options.reverseTunnels?.run((connection) => server.emit('connection', connection), signal)
  const address = server.address() as AddressInfo
  return { host: address.address, port: address.port, closed }
}

/** Tracks sockets itself: the HTTP server does not close upgraded connections or those still in the handshake. */
function closeOn(signal: AbortSignal, server: Server): Promise<void> {
  const sockets = new Set<Duplex>()
  server.on('connection', (socket) => {
    sockets.add(socket)
    socket.once('close', () => sockets.delete(socket))
  })
  return new Promise((resolve) => {
    const close = (): void => {
      server.close(() => resolve())
      for (const socket of sockets) socket.destroy()
    }
    if (signal.aborted) close()
    else signal.addEventListener('abort', close, { once: true })
  })
}

interface Endpoint extends ServeOptions {
  readonly containers: ContainerRoutes
  readonly sessions: { open: number }
  readonly tunnels: { open: number }
}

/** Never rejects: an error is sent as the response or closes the connection. */
async function handleRequest(request: IncomingMessage, response: ServerResponse, endpoint: Endpoint): Promise<void> {
  const left = new AbortController()
  // Closing the endpoint destroys the connections, so this also fires when the agent stops.
  response.once('close', () => left.abort())
  endpoint.sessions.open += 1
  try {
    await route(request, response, endpoint, left.signal)
  } catch (error) {
    if (!left.signal.aborted) fail(response, error, endpoint.log)
  } finally {
    endpoint.sessions.open -= 1
  }
}

async function route(
  request: IncomingMessage,
  response: ServerResponse,
  {
    driver,
    load,
    usage,
    traffic,
    backends,
    pods,
    searchLogs,
    access,
    containers,
    sessions,
    checkRestart,
    onAction = () => {},
  }: Endpoint,
  signal: AbortSignal,
): Promise<void> {
  const denial = isApiServer(request) ? undefined : await checkOtherClient(request, access)
  if (denial) return sendStatus(response.setHeader('connection', 'close'), ...denial)
  const url = new URL(request.url ?? '/', 'https://agent')
  const metrics = await renderMetrics(url.pathname, load, pods?.() ?? [], traffic)
  if (metrics !== undefined) return void response.writeHead(200, { 'content-type': EXPOSITION_TYPE }).end(metrics)
  if (url.pathname === '/healthz') return void response.end('ok')
  if (url.pathname === STATS_SUMMARY) return sendJson(response, await load.summary())
  if (url.pathname === STATS_USAGE && usage)
    return sendJson(response, await usage.export(Number(url.searchParams.get('hour'))))
  if (url.pathname === STATS_HISTORY) return sendJson(response, historyFor(load, url.searchParams))
  if (url.pathname === LOG_SEARCH_PATH && searchLogs) return searchLogs(url.searchParams, response, signal)
  const checkedIngress = parseCheckPath(url.pathname)
  if (checkedIngress && backends) return sendJson(response, await backends.check(checkedIngress))
  const log = containers.logHandler(url) ?? (traffic && ingressLogHandler(traffic, url))
  const handle: Handler | Refusal = log
    ? ({ response, signal }) => log(response, signal)
    : handlerOf(request.method, url)
  if (typeof handle === 'function' && sessions.open > MAX_SESSIONS)
    return sendStatus(response, ...tooMany(MAX_SESSIONS))
  if (typeof handle !== 'function') return sendStatus(response, handle.code, handle.message)
  await handle({ driver, checkRestart, onAction, request, response, signal })
}

async function checkOtherClient(
  request: IncomingMessage,
  access: DelegatedAccess | undefined,
): Promise<Denial | undefined> {
  const subresource = MONITORING_PATHS.get(withoutQuery(request.url ?? ''))
  return access && subresource && request.method === 'GET' ? access(request, subresource) : FORBIDDEN
}

function sendJson(response: ServerResponse, value: unknown): void {
  response.writeHead(200, { 'content-type': 'application/json' }).end(JSON.stringify(value))
}

function historyFor(load: MachineStats, query: URLSearchParams): LoadSeries {
  const [unit, pod] = [query.get('unit'), query.get('pod')]
  const sinceMs = Date.parse(query.get('since') ?? '') || 0
  return load.history(unit ? `unit/${unit}` : pod ? `pod/${pod}` : '', sinceMs)
}

/** After the headers are sent, only a broken connection can signal that the response is incomplete. */
function fail(response: ServerResponse, error: unknown, log: Logger): void {
  log.warn({ err: error }, 'request failed')
  if (response.headersSent) response.destroy()
  else sendStatus(response, 500, errorMessage(error))
}

async function upgrade(request: IncomingMessage, socket: Duplex, head: Buffer, endpoint: Endpoint): Promise<void> {
  const { driver, containers, log, pods, dataDir } = endpoint
  const isTunnel = request.url?.startsWith(`${TUNNEL_PATH}?`)
  const [sessions, limit] = isTunnel ? [endpoint.tunnels, MAX_TUNNELS] : [endpoint.sessions, MAX_SESSIONS]
  const handler = endpoint.upgrades?.get(splitUrl(request.url ?? '/').path)
  socket.on('error', () => socket.destroy())
  sessions.open += 1
  try {
    if (!isApiServer(request))
      refuseUpgrade(
        socket.once('finish', () => socket.destroy()),
        ...FORBIDDEN,
      )
    else if (sessions.open > limit) refuseUpgrade(socket, ...tooMany(limit))
    else if (isTunnel) await acceptTunnel(request, socket, head, pods?.() ?? [], () => ownAddress(endpoint))
    else if (handler) await handler(request, socket, head)
    else if (dataDir && request.url?.startsWith(`${MOVE_SOURCE_PATH}?`))
      await serveMoveSource(request, socket, { dataDir, driver })
    else {
      const inContainer = containers.upgradeHandler(new URL(request.url ?? '/', 'https://agent'))
      await (inContainer?.(request, socket, head) ?? acceptExec(request, socket, head, driver.kind))
    }
  } catch (error) {
    log.warn({ err: error }, 'session failed')
    socket.destroy()
  } finally {
    sessions.open -= 1
  }
}

function isApiServer(request: IncomingMessage): boolean {
  const socket = request.socket as TLSSocket
  return (
    socket.authorized &&
    !isPeerCertificateExpired(socket) &&
    socket.getPeerCertificate().subject?.CN === API_SERVER_NAME
  )
}

interface Call {
  readonly driver: UnitDriver
  readonly checkRestart: ServeOptions['checkRestart']
  readonly onAction: (event: ActionEvent) => void
  readonly request: IncomingMessage
  readonly response: ServerResponse
  /** Fires when the client disconnects. */
  readonly signal: AbortSignal
}

type Handler = (call: Call) => Promise<void>

interface Refusal {
  readonly code: number
  readonly message: string
}

const METHODS: Readonly<Record<string, string>> = { log: 'GET', status: 'GET', action: 'POST' }
const PATH = /^(?:\/units\/([^/]+))?\/(log|status|action)$/

function handlerOf(method: string | undefined, { pathname, searchParams }: URL): Handler | Refusal {
  const [, name, verb = ''] = PATH.exec(pathname) ?? []
  if (METHODS[verb] === undefined || (name === undefined && verb !== 'log'))
    return { code: 404, message: `unknown path ${pathname}` }
  if (METHODS[verb] !== method) return { code: 405, message: `${verb} requires the method ${METHODS[verb]}` }
  const unitName = name === undefined ? undefined : decodeURIComponent(name)
  const wrongName = unitName === undefined ? undefined : checkUnitName(unitName)
  if (wrongName !== undefined) return { code: 400, message: wrongName }
  if (verb === 'log') return logHandler(unitName, searchParams)
  return verb === 'status' ? statusHandler(unitName ?? '') : actionHandler(unitName ?? '', searchParams)
}

function logHandler(unitName: string | undefined, query: URLSearchParams): Handler | Refusal {
  const which = parseLog(query)
  if (typeof which === 'string') return { code: 400, message: which }
  if (unitName === undefined && which.format !== 'json')
    return { code: 400, message: 'the log of a whole machine requires output=json' }
  return ({ driver, response, signal }) => sendLog(driver, unitName, which, response, signal)
}

function statusHandler(unitName: string): Handler {
  return async ({ driver, response, signal }) => {
    const text = await statusText(driver, unitName, signal)
    response.writeHead(200, { 'content-type': 'text/plain; charset=utf-8' }).end(text)
  }
}

function actionHandler(unitName: string, query: URLSearchParams): Handler | Refusal {
  const action = parseAction(query)
  if (typeof action === 'string') return { code: 400, message: action }
  return async ({ driver, checkRestart, onAction, request, response, signal }) => {
    const obstacle = action.do === 'restart' ? await checkRestart?.(unitName) : undefined
    const refused = obstacle ?? (await checkInstalled(driver, unitName))
    if (refused !== undefined) return sendStatus(response, 409, refused)
    await handleAction(driver, subjectOf(request, unitName), action, onAction, response, signal)
  }
}

/** The headers are trusted, because only the API server can connect. */
function subjectOf({ headers }: IncomingMessage, unitName: string): ActionSubject {
  const header = (name: string): string => decodeURIComponent(String(headers[name] ?? ''))
  return {
    unitName,
    name: header('flotilla-unit') || unitName,
    uid: header('flotilla-unit-uid'),
    actor: header('flotilla-user') || 'unknown',
  }
}
