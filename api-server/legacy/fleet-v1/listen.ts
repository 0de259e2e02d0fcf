import { lstat, rm } from 'node:fs/promises'
import type { IncomingMessage, Server, ServerResponse } from 'node:http'
import { createConnection } from 'node:net'
import { LENIENT, manageConnections, serializeRequests } from '../../../lib/http/lenient/connections.ts'
import { createPlainServer } from '../../../lib/http/serve.ts'
import type { Identity } from '../../auth/identity.ts'
import { BASES, type FleetV1Api } from './api.ts'
import { errorBody } from './call.ts'

/**
 * The API's dedicated listener: plain HTTP on an address that only trusted clients can reach, or the Unix socket that
 * fleetctl expects. Any client that can connect has the API's permissions.
 */

export type ListenAt = { readonly host: string; readonly port: number } | { readonly socket: string }

export interface FleetV1Listener {
  /** The endpoint for fleetctl, such as `http://127.0.0.1:49153` or `unix:///run/fleet.sock`. */
  readonly url: string
  close(): Promise<void>
}

const MAX_CONNECTIONS = 5_000
const PROBE_MS = 1_000
/** Yields mode 0660. */
const SOCKET_UMASK = 0o117

/**
 * `allowedHosts` lists additional Host header values to accept. Rejects with the system error if the address cannot be
 * bound.
 */
export async function listenFleetV1(
  api: FleetV1Api,
  at: ListenAt,
  allowedHosts: readonly string[] = [],
): Promise<FleetV1Listener> {
  const server = createPlainServer(LENIENT, {
    allowedHosts: 'socket' in at ? 'any' : [at.host, ...allowedHosts],
    serve: serializeRequests((request, response) => api.handle(request, response)),
    refuse,
  })
  const connections = manageConnections(server, { max: MAX_CONNECTIONS })
  if ('socket' in at) await removeDeadSocket(at.socket)
  await bind(server, at)
  return { url: urlOf(server, at), close: () => connections.close() }
}

function refuse(response: ServerResponse, message: string): void {
  const body = errorBody({ code: 403, message })
  response.writeHead(403, { 'Content-Type': 'application/json', 'Content-Length': Buffer.byteLength(body) }).end(body)
}

function bind(server: Server, at: ListenAt): Promise<void> {
  return new Promise((resolve, reject) => {
    server.once('error', reject)
    const done = () => resolve()
    if (!('socket' in at)) {
      server.listen(at, done)
      return
    }
    // The umask makes the socket have its final permissions from the moment it is created.
    const before = process.umask(SOCKET_UMASK)
    server.listen(at.socket, done)
    process.umask(before)
  })
}

/** Removes a stale socket left by a killed server. Other file types are not touched. */
async function removeDeadSocket(path: string): Promise<void> {
  const found = await lstat(path).catch(() => undefined) // missing or inaccessible; binding reports any error
  if (found?.isSocket() && (await probe(path)) === 'ECONNREFUSED') await rm(path, { force: true })
}

/** Returns the connection error, or undefined if the connection succeeds or times out. */
function probe(path: string): Promise<string | undefined> {
  return new Promise((resolve) => {
    const socket = createConnection(path)
    const end = (code: string | undefined) => {
      socket.destroy()
      resolve(code)
    }
    socket.setTimeout(PROBE_MS, () => end(undefined))
    socket.once('connect', () => end(undefined))
    socket.once('error', ({ code }: NodeJS.ErrnoException) => end(code))
  })
}

function urlOf(server: Server, at: ListenAt): string {
  if ('socket' in at) return `unix://${at.socket}`
  const address = server.address()
  const port = typeof address === 'object' && address ? address.port : at.port
  return `http://${at.host.includes(':') ? `[${at.host}]` : at.host}:${port}`
}

/** Serves the API on the server's TLS port, with the permissions of the client certificate's user. */

interface FleetTlsHandler {
  owns(path: string): boolean
  handle(request: IncomingMessage, response: ServerResponse, identity: Identity | undefined): void
  letGo(): void
}

export function createFleetTlsHandler(api: FleetV1Api): FleetTlsHandler {
  return {
    owns: (path) => BASES.some((base) => path === base || path.startsWith(`${base}/`)),
    handle: (request, response, identity) => {
      if (identity === undefined) rejectUnauthenticated(response)
      else api.handle(request, response, identity)
    },
    // This API has no watches.
    letGo: () => undefined,
  }
}

function rejectUnauthenticated(response: ServerResponse): void {
  const body = errorBody({ code: 401, message: 'the client certificate is not valid' })
  response.writeHead(401, { 'Content-Type': 'application/json', 'Content-Length': Buffer.byteLength(body) })
  response.end(body)
}
