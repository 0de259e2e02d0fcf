/**
 * The API's dedicated listener: plain HTTP on an address that only trusted clients can reach, or the Unix socket that
 * fleetctl expects. Any client that can connect has the API's permissions.
 */
import { once } from 'node:events'
import type { IncomingMessage, Server, ServerResponse } from 'node:http'
import type { Identity } from '../../../crds/access/identity.ts'
import { bracketed } from '../../../lib/http/host.ts'
import {
  LENIENT_PARSER_OPTIONS,
  manageConnections,
  serializeRequests,
} from '../../../lib/http/legacy-parser/connections.ts'
import { createPlaintextServer } from '../../../lib/http/serve.ts'
import { listenOnSocket } from '../../../lib/os/unix-socket.ts'
import { BASE_PATHS, type FleetV1Api } from './api.ts'
import { errorBody } from './call.ts'

export type ListenAddress = { readonly host: string; readonly port: number } | { readonly socket: string }

export interface FleetV1Listener {
  /** The endpoint for fleetctl, such as `http://127.0.0.1:49153` or `unix:///run/fleet.sock`. */
  readonly url: string
  close(): Promise<void>
}

const MAX_CONNECTIONS = 5_000

/**
 * `allowedHosts` lists additional Host header values to accept. Rejects with the system error if the address cannot be
 * bound.
 */
export async function listenFleetV1(
  api: FleetV1Api,
  at: ListenAddress,
  allowedHosts: readonly string[] = [],
): Promise<FleetV1Listener> {
  const server = createPlaintextServer(LENIENT_PARSER_OPTIONS, {
    allowedHosts: 'socket' in at ? 'any' : [at.host, ...allowedHosts],
    serve: serializeRequests((request, response) => api.handle(request, response)),
    refuse,
  })
  const connections = manageConnections(server, { max: MAX_CONNECTIONS })
  if ('socket' in at) await listenOnSocket(server, at.socket, 0o660)
  else await once(server.listen(at), 'listening')
  return { url: urlOf(server, at), close: () => connections.close() }
}

function refuse(response: ServerResponse, message: string, code = 403): void {
  const body = errorBody({ code, message })
  response.writeHead(code, { 'Content-Type': 'application/json', 'Content-Length': Buffer.byteLength(body) }).end(body)
}

function urlOf(server: Server, at: ListenAddress): string {
  if ('socket' in at) return `unix://${at.socket}`
  const address = server.address()
  const port = typeof address === 'object' && address ? address.port : at.port
  return `http://${bracketed(at.host)}:${port}`
}

interface FleetTlsHandler {
  owns(path: string): boolean
  handle(request: IncomingMessage, response: ServerResponse, identity: Identity | undefined): void
  closeWatches(): void
}

/** Serves the API on the server's TLS port, with the permissions of the client certificate's user. */
export function createFleetTlsHandler(api: FleetV1Api): FleetTlsHandler {
  return {
    owns: (path) => BASE_PATHS.some((base) => path === base || path.startsWith(`${base}/`)),
    handle: (request, response, identity) => {
      if (identity === undefined) refuse(response, 'the client certificate is not valid', 401)
      else api.handle(request, response, identity)
    },
    // This API has no watches.
    closeWatches: () => undefined,
  }
}
