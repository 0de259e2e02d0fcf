/** Listener shared by the loopback and TLS consoles: connection limits, and a shutdown that does not wait for clients. */
import { once } from 'node:events'
import type { Server } from 'node:http'
import type { AddressInfo, Socket } from 'node:net'
import { type AppOptions, createApp } from './app.ts'
import { createWatchSockets } from './watches.ts'

export const LIMITS = {
  headersTimeout: 10_000,
  requestTimeout: 60_000,
  keepAliveTimeout: 75_000,
  maxHeaderSize: 64 * 1024,
}
const MAX_CONNECTIONS = 2_048

export interface Listening {
  readonly server: Server
  readonly port: number
  /** Also closes the upstream. */
  close(): Promise<void>
}

/** Listens on the first available port. If there is none, closes the upstream and rejects. */
export async function listen(options: AppOptions, host: string, ports: readonly number[]): Promise<Listening> {
  const watches = createWatchSockets(options.upstream)
  const { server } = await createApp(options, watches)
  server.maxConnections = MAX_CONNECTIONS
  // closeAllConnections() would miss upgraded connections.
  const open = new Set<Socket>()
  server.on('connection', (socket: Socket) => {
    open.add(socket)
    socket.once('close', () => open.delete(socket))
  })
  const close = async (): Promise<void> => {
    server.close()
    for (const socket of open) socket.destroy()
    watches.close()
    await options.upstream.close()
  }
  let failure: unknown
  for (const port of ports) {
    try {
      await once(server.listen(port, host), 'listening')
      return { server, port: (server.address() as AddressInfo).port, close }
    } catch (error) {
      failure = error
    }
  }
  await close()
  throw failure
}
