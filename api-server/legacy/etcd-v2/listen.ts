/**
 * The API's dedicated listener: plain HTTP on an address that only trusted clients can reach, or TLS with the
 * operator's certificates, as in etcd 2.
 */

import type { IncomingHttpHeaders, IncomingMessage, RequestListener, ServerResponse } from 'node:http'
import { createServer as createTlsServer, type ServerOptions, type Server as TlsServer } from 'node:https'
import type { Socket } from 'node:net'
import { TLSSocket } from 'node:tls'
import { ETCD_V2_USER, type Identity, machineOf } from '../../../crds/access/identity.ts'
import { FORWARDED_API_HEADER, ROOT_CLIENT_HEADER } from '../../../lib/domain/server-api/legacy-forwarding.ts'
import { bracketed } from '../../../lib/http/host.ts'
import {
  LENIENT_PARSER_OPTIONS,
  manageConnections,
  serializeRequests,
} from '../../../lib/http/legacy-parser/connections.ts'
import {
  type BrowserGuard,
  closeOnCertificateExpiry,
  createBrowserGuard,
  createPlaintextServer,
  isPeerCertificateExpired,
  withBrowserGuard,
} from '../../../lib/http/serve.ts'
import { type Authorizer, isAdministrator } from '../../auth/rbac/authorizer.ts'
import { ALLOW_ALL, type ClientPolicy, DENIAL_MESSAGE } from '../client-policy.ts'
import type { EtcdV2Api } from './api.ts'
import { isDiscoveryPath } from './discovery.ts'
import { failure, failureBody, failureStatus } from './failure.ts'
import { createFastPath, type FastPathHandler } from './fast-path.ts'
import { isFleetLockPath } from './fleet-lock.ts'
import { refuseCaller, send } from './reply.ts'
import type { Caller } from './request.ts'

interface ListenOptions {
  readonly host: string
  /** 0 selects a free port. */
  readonly port: number
  readonly tls?: ListenerTls
  /** Additional Host header values to accept on plain HTTP. */
  readonly allowedHosts?: readonly string[]
  /** Does not apply if `tls` requires client certificates. */
  readonly policy?: ClientPolicy
}

/** PEM. */
export interface ListenerTls {
  readonly cert: string
  readonly key: string
  /** If set, clients must present a certificate from this CA. */
  readonly ca?: string | undefined
}

interface EtcdV2Listener {
  /** `http://127.0.0.1:4001` */
  readonly url: string
  /** Applies to new connections of a TLS listener. */
  setTls(tls: ListenerTls): void
  /** Close the API first, so that open watches end. */
  close(): Promise<void>
}

const MAX_CONNECTIONS = 25_000

/** Rejects with the system error if the address cannot be bound. */
export async function listenEtcdV2(
  api: Pick<EtcdV2Api, 'handleFastPath' | 'handle'>,
  { host, port, tls, allowedHosts = [], policy = ALLOW_ALL }: ListenOptions,
): Promise<EtcdV2Listener> {
  const serve = serializeRequests((request, response) => {
    if (tls?.ca === undefined && isDenied(request, policy)) refuseCaller(response, DENIAL_MESSAGE)
    else api.handle(request, response, callerOf(request.socket))
  })
  const names = [host, ...allowedHosts]
  const server = tls
    ? createTlsListener({ ...LENIENT_PARSER_OPTIONS, ...tlsOptions(tls) }, serve)
    : createPlaintextServer(LENIENT_PARSER_OPTIONS, { allowedHosts: names, serve, refuse: refuseCaller })
  const fastPath = tls
    ? undefined
    : createFastPath(guardFastPath(api.handleFastPath, createBrowserGuard(names), policy))
  const connections = manageConnections(server, { max: MAX_CONNECTIONS, ...(fastPath && { begin: fastPath.begin }) })
  if (tls) closeOnCertificateExpiry(server as TlsServer)
  await new Promise<void>((resolve, reject) => {
    server.once('error', reject)
    server.listen({ host, port }, () => resolve())
  })
  const address = server.address()
  const bound = typeof address === 'object' && address ? address.port : port
  return {
    url: `${tls ? 'https' : 'http'}://${bracketed(host)}:${bound}`,
    setTls: (next) => (server as TlsServer).setSecureContext(tlsOptions(next)),
    close: () => connections.close(fastPath?.close),
  }
}

function createTlsListener(options: ServerOptions, serve: RequestListener) {
  const serveValid: RequestListener = (request, response) => {
    if (isPeerCertificateExpired(request.socket as TLSSocket))
      refuseCaller(response, 'the client certificate has expired')
    else serve(request, response)
  }
  return createTlsServer(options, withBrowserGuard(createBrowserGuard('any'), serveValid, refuseCaller))
}

/** Passes requests that the guard or the policy blocks to node:http, which rejects them. */
function guardFastPath(handler: FastPathHandler, guard: BrowserGuard, policy: ClientPolicy): FastPathHandler {
  return (request, answer) => !policy.isDenied && guard(request) === undefined && handler(request, answer)
}

/** The version and the health check stay public, as they are in the Kubernetes API. */
function isDenied({ url = '' }: IncomingMessage, policy: ClientPolicy): boolean {
  return policy.isDenied && !SHARED_PATHS.has(url)
}

function callerOf(socket: Socket): Caller {
  if (!(socket instanceof TLSSocket) || !socket.authorized) return {}
  const { CN }: { CN?: string | readonly string[] } = socket.getPeerCertificate().subject ?? {}
  return typeof CN === 'string' ? { certificateName: CN } : {}
}

function tlsOptions({ cert, key, ca }: ListenerTls) {
  return { cert, key, ...(ca !== undefined && { ca, requestCert: true, rejectUnauthorized: true }) }
}

interface TlsHandler {
  owns(path: string, headers: IncomingHttpHeaders): boolean
  handle(request: IncomingMessage, response: ServerResponse, identity: Identity | undefined): void
  closeWatches(): void
}

/** On this port these paths belong to the Kubernetes API, unless an agent forwards an etcd client's request. */
const SHARED_PATHS: ReadonlySet<string> = new Set(['/version', '/health'])
const isPassedOn = (headers: IncomingHttpHeaders) => headers[FORWARDED_API_HEADER] === 'etcd-v2'

const guard = createBrowserGuard('any')

/** Serves the API on the server's TLS port, where, unlike on the dedicated listener, clients must be authorized. */
export function createTlsHandler(api: EtcdV2Api, policy: ClientPolicy, authorizer: Authorizer): TlsHandler {
  return {
    owns: (path, headers) =>
      path === '/v2' ||
      path.startsWith('/v2/') ||
      isDiscoveryPath(path) ||
      isFleetLockPath(path) ||
      (SHARED_PATHS.has(path) && isPassedOn(headers)),
    handle: (request, response, identity) => {
      const isAnonymousClient = isPassedOn(request.headers) && request.headers[ROOT_CLIENT_HEADER] === undefined
      if (isAnonymousClient && isDenied(request, policy)) return refuseCaller(response, DENIAL_MESSAGE)
      if (identity === undefined) return refuse(response)
      const caller = { from: protocolOf(request), isAdministrator: isAdministrator(authorizer, identity), identity }
      if (!caller.isAdministrator && !isLegacyClient(identity)) return refuse(response)
      // A browser presents its client certificate even when a foreign page submits a form.
      withBrowserGuard(guard, () => api.handle(request, response, caller), refuseCaller)(request, response)
    },
    closeWatches: () => api.closeWatches(),
  }
}

/** A request that an agent forwards was originally sent over plain HTTP. */
function protocolOf({ headers }: IncomingMessage): 'http' | 'https' {
  return isPassedOn(headers) && headers['x-forwarded-proto'] === 'http' ? 'http' : 'https'
}

/** All machines are allowed, because their containers expect etcd on the loopback address, as on CoreOS. */
function isLegacyClient(identity: Identity): boolean {
  return identity.user === ETCD_V2_USER || machineOf(identity) !== undefined
}

function refuse(response: ServerResponse): void {
  const refused = failure(110, 'Insufficient credentials')
  const headers = ['Content-Type', 'application/json', 'X-Etcd-Index', '0']
  send(response, failureStatus(refused), headers, failureBody(refused, 0))
}
