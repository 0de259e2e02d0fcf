/** Connects to a machine's agent over mTLS, directly or through its reverse tunnel. */
// biome-ignore lint/style/noRestrictedImports: a streaming proxy
import { Agent, request as httpsRequest } from 'node:https'
import { isIPv6 } from 'node:net'
import type { TLSSocket } from 'node:tls'
import { Machine } from '../../../crds/index.ts'
import type { ApiObject } from '../../../crds/kind/kind.ts'
import { ApiError } from '../../../lib/client/api-error.ts'
import { handshake } from '../../../lib/client/websocket.ts'
import type { KeyPair } from '../../../lib/pki/certificates.ts'
import { withDeadline } from '../../../lib/time/deadline.ts'
import { scaledTimeout } from '../../../lib/time/timeouts.ts'
import type { ReverseTunnels } from '../../backends/reverse-tunnels.ts'
import type { OpenAgentSocket } from '../../images/receivers.ts'
import { objectOf } from '../../registry/entry.ts'
import { unavailable } from '../../registry/errors.ts'
import type { Registry } from '../../registry/registry.ts'

export const CONNECT_TIMEOUT_MS = 5_000

export interface Route {
  readonly machine: string
  readonly path: string
  readonly method: string
  readonly headers: Readonly<Record<string, string>>
}

export type Outgoing = ReturnType<typeof httpsRequest>

export type Credentials = () => KeyPair & { readonly ca: string }

export function createDialer(
  registry: Registry,
  credentials: Credentials,
  reverseTunnels: ReverseTunnels,
): (route: Route, query: URLSearchParams) => Outgoing {
  // No keep-alive: a pooled connection can close just as it is reused, and actions must not be retried.
  const agent = new Agent({ maxSockets: 256 })
  return (route, query) => {
    const { address, port } = agentOf(registry, route.machine)
    const { certificate, key, ca } = credentials()
    const search = query.size > 0 ? `?${query}` : ''
    const socket = reverseTunnels.connect(route.machine)
    const outgoing = httpsRequest({
      agent,
      ...(socket && { socket }),
      host: address,
      port,
      method: route.method,
      path: route.path + search,
      headers: route.headers,
      servername: `machine-${route.machine}`,
      ca,
      cert: certificate,
      key,
      timeout: scaledTimeout(CONNECT_TIMEOUT_MS),
    })
    return outgoing.once('error', (error) => {
      if (socket) error.message += ` (through the tunnel from machine "${route.machine}")`
      if (socket || (outgoing.socket as TLSSocket | null)?.authorized) return
      reverseTunnels.reportDirectFailure(route.machine)
      const tunnel = reverseTunnels.has(route.machine) ? '' : ', and it has opened no tunnel to this server'
      error.message += `${tunnel}; retry in a few seconds, or run "flotilla why machine/${route.machine}"`
    })
  }
}

/** For sessions in which the server itself is the client. */
export function createSocketDialer(
  registry: Registry,
  credentials: Credentials,
  reverseTunnels: ReverseTunnels,
): OpenAgentSocket {
  return async (machine, path, signal) => {
    const { address, port } = agentOf(registry, machine)
    const { certificate, key, ca } = credentials()
    const socket = reverseTunnels.connect(machine)
    const url = new URL(`wss://${isIPv6(address) ? `[${address}]` : address}:${port}${path}`)
    const options = { ...(socket && { socket }), servername: `machine-${machine}`, ca, cert: certificate, key }
    try {
      return await withDeadline(signal, scaledTimeout(CONNECT_TIMEOUT_MS), (stop) => handshake(url, options, stop))
    } catch (error) {
      if (!socket && !(error instanceof ApiError)) reverseTunnels.reportDirectFailure(machine)
      throw error
    }
  }
}

function agentOf(registry: Registry, name: string): { readonly address: string; readonly port: number } {
  const machine: ApiObject = objectOf(registry.get({ kind: Machine, namespace: undefined, name }))
  const endpoint = (machine.status as { agent?: { address: string; port: number } } | undefined)?.agent
  if (endpoint === undefined)
    throw unavailable(`machine "${name}" has not reported an agent address; check that its agent is running`)
  return endpoint
}
