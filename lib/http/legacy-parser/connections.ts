/**
 * Connection handling for legacy clients. As with etcd, a connection may stay idle indefinitely, even before its first
 * request. The longest-idle ones are closed only at the connection limit; TCP keepalive detects dead peers.
 */
import type { RequestListener, Server, ServerOptions } from 'node:http'
import type { Server as TlsServer } from 'node:https'
import type { Socket } from 'node:net'
import { MAX_REWRITTEN_BYTES, RequestReader } from './reader.ts'

/** For a partially received request, which may be typed by hand. */
const REQUEST_TIMEOUT_MS = 300_000
const TCP_KEEP_ALIVE_MS = 30_000
const CLOSING_MS = 2_000

export const LENIENT_PARSER_OPTIONS: ServerOptions = {
  headersTimeout: 0,
  requestTimeout: REQUEST_TIMEOUT_MS,
  keepAliveTimeout: 0,
  connectionsCheckingInterval: 5_000,
  maxHeaderSize: MAX_REWRITTEN_BYTES,
  keepAlive: true,
  keepAliveInitialDelay: TCP_KEEP_ALIVE_MS,
  noDelay: true,
}

export interface ConnectionOptions {
  /** Connections beyond this are closed on arrival unless an idle one can be evicted. */
  readonly max: number
  /** Minimum idle time before eviction. Default 120 000. */
  readonly idleMs?: number
  /** Serves a new connection until it calls `handOver`, with what it read emitted again as `data`. */
  readonly begin?: (socket: Socket, handOver: () => void) => void
}

export interface Connections {
  /**
   * Closes the server and idle connections, and gives in-flight responses two seconds. A caller that uses `begin` must
   * pass `endIdle`, because its connections look idle here.
   */
  close(endIdle?: () => void): Promise<void>
  destroy(): void
}

/** Call it before anything else listens to the server's connections. */
export function manageConnections(server: Server | TlsServer, options: ConnectionOptions): Connections {
  const { max, idleMs = 120_000, begin = awaitFirstBytes } = options
  const event = 'setSecureContext' in server ? 'secureConnection' : 'connection'
  const ordinary = server.listeners(event)
  server.removeAllListeners(event)
  const idle = new IdleConnections()
  const open = new Set<Socket>()
  const evictIdle = () => idle.end(idleMs)
  server.maxConnections = max
  // The size is bounded instead; Node would drop all headers after the first 2,000.
  server.maxHeadersCount = 0
  server.on(event, (socket: Socket) => {
    open.add(socket)
    idle.markIdle(socket)
    socket.on('data', () => idle.markIdle(socket))
    socket.once('close', () => {
      open.delete(socket)
      idle.forget(socket)
    })
    if (open.size >= max) evictIdle()
    begin(socket, () => {
      for (const listener of ordinary) listener.call(server, socket)
      readLeniently(socket)
    })
  })
  server.on('drop', evictIdle)
  server.on('request', ({ socket }, response) => {
    idle.markActive(socket)
    response.once('close', () => idle.markRequestDone(socket))
  })
  const destroy = () => {
    for (const socket of open) socket.destroy()
  }
  return {
    close: async (endIdle = () => idle.end(0)) => {
      const closed = new Promise((resolve) => server.close(resolve))
      server.closeIdleConnections()
      endIdle()
      const timer = setTimeout(destroy, CLOSING_MS)
      await closed
      clearTimeout(timer)
    },
    destroy,
  }
}

/** Delays the handover, because node:http starts its timeouts as soon as it sees a connection. */
function awaitFirstBytes(socket: Socket, handOver: () => void): void {
  const onError = () => socket.destroy()
  const onEnd = () => socket.end()
  socket.on('error', onError).on('end', onEnd)
  socket.once('data', (chunk) => {
    socket.off('error', onError).off('end', onEnd)
    handOver()
    socket.emit('data', chunk)
  })
}

/** Inserts the lenient reader in front of node:http's parser. */
function readLeniently(socket: Socket): void {
  const parse = socket.listeners('data').at(-1)
  if (parse === undefined) return
  const reader = new RequestReader()
  let late: NodeJS.Timeout | undefined
  socket.off('data', parse as () => void)
  socket.on('data', (chunk: Buffer) => {
    const bytes = reader.push(chunk)
    if (!reader.hasBufferedInput) {
      clearTimeout(late)
      late = undefined
    } else late ??= setTimeout(() => socket.destroy(), REQUEST_TIMEOUT_MS).unref()
    if (bytes.length > 0) parse.call(socket, bytes)
  })
  socket.once('close', () => {
    clearTimeout(late)
    reader.close()
  })
}

/** Idle connections, oldest first. */
class IdleConnections {
  readonly #since = new Map<Socket, number>()
  /** In-flight requests per connection, which may be pipelined. */
  readonly #active = new WeakMap<Socket, number>()

  markIdle(socket: Socket): void {
    if (this.#active.get(socket)) return
    this.#since.delete(socket)
    this.#since.set(socket, Date.now())
  }

  markActive(socket: Socket): void {
    this.#active.set(socket, (this.#active.get(socket) ?? 0) + 1)
    this.#since.delete(socket)
  }

  markRequestDone(socket: Socket): void {
    this.#active.set(socket, (this.#active.get(socket) ?? 1) - 1)
    if (!socket.destroyed) this.markIdle(socket)
  }

  forget(socket: Socket): void {
    this.#since.delete(socket)
  }

  end(idleMs: number): void {
    const before = Date.now() - idleMs
    for (const [socket, since] of this.#since) {
      if (since > before) return
      socket.destroy()
    }
  }
}

/** Pipelined requests beyond this pause the socket. */
const MAX_AHEAD = 1_000

/**
 * Serves pipelined requests sequentially, so that a read sees the preceding write. node:http would run them
 * concurrently.
 */
export function serializeRequests(serve: RequestListener): RequestListener {
  const queues = new WeakMap<Socket, (() => void)[]>()
  return (request, response) => {
    const { socket } = request
    const queue = queues.get(socket) ?? []
    queues.set(socket, queue)
    queue.push(() => serve(request, response))
    if (queue.length >= MAX_AHEAD) socket.pause()
    response.once('close', () => {
      queue.shift()
      if (socket.destroyed) return
      if (queue.length < MAX_AHEAD && socket.isPaused()) socket.resume()
      queue[0]?.()
    })
    if (queue.length === 1) queue[0]?.()
  }
}
