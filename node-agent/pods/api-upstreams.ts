/**
 * The API relay's connections to the servers. A pod's watch cannot distinguish a dead, hung or partitioned server from
 * a quiet fleet, so the servers in use are checked, and the connections to a failed one are closed.
 */
import { connect, type Socket } from 'node:net'
import { formatServerUrl } from '../../lib/client/server-addresses.ts'
import type { ServerConnection } from '../../lib/client/server-connection.ts'
import { createServerList, raceServers, type ServerAddress, type ServerList } from '../../lib/client/server-list.ts'
import { DONE, type Result } from '../../lib/controller/controller.ts'
import { createLoop } from '../../lib/controller/loop.ts'
import { probeTcp } from '../../lib/os/tcp-probe.ts'
import { scaledTimeout } from '../../lib/time/timeouts.ts'

/** Opens an authenticated client for the health checks of one server. */
export type ConnectToServer = (server: ServerAddress) => Pick<ServerConnection, 'probe' | 'close'>

export interface Upstreams {
  /** Plain TCP: the client performs the TLS handshake with the server. Rejects if no server is reachable. */
  open(): Promise<Socket>
  /** Runs the checks until the signal aborts. It is idle while no pod uses the API. */
  monitor(connectToServer: ConnectToServer, signal: AbortSignal): Promise<void>
}

interface UsedServer {
  readonly address: ServerAddress
  readonly sockets: Set<Socket>
}

const CONNECT_MS = 3_000
const CHECK_INTERVAL_MS = 3_000
const CHECK_TIMEOUT_MS = 3_000

export function createUpstreams(known: Pick<ServerList, 'inOrder'>): Upstreams {
  // Separate from the agent's list, which must not prefer a server merely because it accepts TCP connections.
  const servers = createServerList([])
  const used = new Map<string, UsedServer>()
  const loop = createLoop()

  async function open(): Promise<Socket> {
    servers.replace(known.inOrder())
    const { address, socket } = await dialFirst(servers)
    if (used.size === 0) loop.wake()
    const url = formatServerUrl(address)
    const server = used.get(url) ?? { address, sockets: new Set() }
    used.set(url, server)
    server.sockets.add(socket)
    return socket.once('close', () => server.sockets.delete(socket))
  }

  /** It must fail its check and then lose a race. Without a healthy alternative, a slow server is better than none. */
  async function hasFailed(address: ServerAddress, checker: Checker, signal: AbortSignal): Promise<boolean> {
    if (await checker.requireReady(address).catch(() => undefined)) return false
    const candidates = createServerList([address, ...known.inOrder()])
    const listener = probeTcp(address.host, address.port, scaledTimeout(CONNECT_MS), signal)
    const winner = await raceServers(candidates, checker.requireReady).catch(() => undefined)
    if (winner === undefined) return ['refused', 'unreachable'].includes(await listener)
    servers.recordSuccess(winner)
    return formatServerUrl(winner) !== formatServerUrl(address)
  }

  async function monitor(connectToServer: ConnectToServer, signal: AbortSignal): Promise<void> {
    const checker = createChecker(connectToServer, signal)
    const check = async ([url, { address, sockets }]: [string, UsedServer]): Promise<void> => {
      if (await hasFailed(address, checker, signal)) for (const socket of sockets) socket.destroy()
      if (sockets.size === 0) used.delete(url)
    }
    const sync = async (): Promise<Result> => {
      await Promise.all([...used].map(check))
      return used.size > 0 ? { requeueAfterMs: CHECK_INTERVAL_MS } : DONE
    }
    await loop.run({ name: 'API relay checks', sync }, signal)
    await checker.close()
  }

  return { open, monitor }
}

interface Checker {
  /** Rejects unless the server responds and reaches its store. */
  readonly requireReady: (address: ServerAddress) => Promise<ServerAddress>
  close(): Promise<unknown>
}

function createChecker(connectToServer: ConnectToServer, signal: AbortSignal): Checker {
  const clients = new Map<string, ReturnType<ConnectToServer>>()
  return {
    requireReady: async (address) => {
      signal.throwIfAborted()
      const url = formatServerUrl(address)
      const client = clients.get(url) ?? connectToServer(address)
      clients.set(url, client)
      const { isReady } = await client.probe({ timeoutMs: scaledTimeout(CHECK_TIMEOUT_MS), signal })
      if (!isReady) throw new Error(`${url} is not ready`)
      return address
    },
    close: () => Promise.all([...clients.values()].map((client) => client.close())),
  }
}

function dialFirst(servers: ServerList): Promise<{ readonly address: ServerAddress; readonly socket: Socket }> {
  const attempt = async (address: ServerAddress) => ({ address, socket: await dial(address) })
  return raceServers(servers, attempt, ({ socket }) => socket.destroy())
}

function dial({ host, port }: ServerAddress): Promise<Socket> {
  return new Promise((resolve, reject) => {
    const socket = connect({ host, port, allowHalfOpen: true })
    socket.setTimeout(CONNECT_MS, () => socket.destroy(new Error(`timed out connecting to ${host}`)))
    socket.on('error', reject).once('connect', () => resolve(socket.setTimeout(0)))
  })
}
