/**
 * A fast path in front of node:http, which avoids its per-request objects and stream overhead. Simple requests are
 * served here in order. At the first other request the connection is handed to node:http permanently, which handles
 * slow senders, chunking, long polls and invalid HTTP.
 *
 * Response heads match those of node:http byte for byte.
 */
import { STATUS_CODES } from 'node:http'
import type { Socket } from 'node:net'
import { createReader, type FastPathRequest } from './reader.ts'

/**
 * Returns false, without side effects, if the request is not for the fast path. Otherwise calls `finish` once, with the
 * unwritten remainder of the response as a byte string.
 */
export type FastPathHandler = (request: FastPathRequest, finish: (rest: string) => void) => boolean

export interface FastPathConnection {
  /** Whether the current response closes the connection. */
  readonly isClosing: boolean
  /** Closes the connection after the pending response. */
  close(): void
}

interface ConnectionOptions {
  readonly handler: FastPathHandler
  /** Must synchronously hand the connection to node:http. */
  readonly handOver: () => void
  /** How long a client may take to read a response. */
  readonly sendTimeoutMs: number
}

/** A split request usually completes quickly; slow senders are handed to node:http. */
const PARTIAL_REQUEST_TIMEOUT_MS = 200
/** Responses are coalesced up to this size. */
const MAX_COALESCED_CHARS = 64 * 1024

export function serveConnection(socket: Socket, options: ConnectionOptions): FastPathConnection {
  return new Connection(socket, options)
}

interface PartialRequest {
  readonly chunks: Buffer[]
  bytes: number
  readonly minBytes: number
}

class Connection implements FastPathConnection {
  readonly #socket: Socket
  readonly #options: ConnectionOptions
  readonly #read = createReader()
  /** Data received while a response is pending. At most one chunk, because reading then pauses. */
  #buffered: Buffer[] = []
  /** An incomplete request and its minimum length. */
  #partial: PartialRequest | undefined
  /** Runs from the request's first byte, regardless of later data. */
  #requestTimer: NodeJS.Timeout | undefined
  #awaitsResponse = false
  #awaitsDrain: NodeJS.Timeout | undefined
  #hasEnded = false
  isClosing = false
  #out = ''

  constructor(socket: Socket, options: ConnectionOptions) {
    this.#socket = socket
    this.#options = options
    for (const [event, listener] of this.#listeners) socket.on(event, listener)
  }

  close(): void {
    this.isClosing = true
    if (!this.#isBusy) this.#socket.destroy()
  }

  get #isBusy(): boolean {
    return this.#awaitsResponse || this.#awaitsDrain !== undefined
  }

  readonly #onData = (chunk: Buffer) => {
    if (this.#isBusy) this.#buffer(chunk)
    else if (this.#partial) this.#appendToPartial(this.#partial, chunk)
    else this.#take(chunk)
  }

  readonly #onEnd = () => {
    this.#hasEnded = true
    if (this.#partial) this.#handOver(this.#joinChunks())
    else if (!this.#isBusy) this.#socket.end()
  }

  readonly #onDrain = () => {
    clearTimeout(this.#awaitsDrain)
    this.#awaitsDrain = undefined
    this.#resume()
  }

  readonly #listeners: readonly (readonly [string, (chunk: Buffer) => void])[] = [
    ['data', this.#onData],
    ['end', this.#onEnd],
    ['drain', this.#onDrain],
    ['error', () => this.#socket.destroy()],
    ['close', () => this.#forget()],
  ]

  #buffer(bytes: Buffer): void {
    this.#buffered.push(bytes)
    this.#socket.pause()
  }

  #forget(): void {
    clearTimeout(this.#awaitsDrain)
    clearTimeout(this.#requestTimer)
  }

  #endWait(): void {
    clearTimeout(this.#requestTimer)
    this.#requestTimer = undefined
  }

  /** Buffers an incomplete request. */
  #joinChunks(): Buffer {
    const bytes = Buffer.concat(this.#partial?.chunks ?? [])
    this.#partial = undefined
    return bytes
  }

  #awaitRest(bytes: Buffer, minBytes: number): void {
    this.#partial = { chunks: [bytes], bytes: bytes.length, minBytes }
    this.#requestTimer ??= setTimeout(() => this.#handOver(this.#joinChunks()), PARTIAL_REQUEST_TIMEOUT_MS)
    if (this.#hasEnded) this.#handOver(this.#joinChunks())
  }

  #appendToPartial(partial: PartialRequest, chunk: Buffer): void {
    partial.chunks.push(chunk)
    partial.bytes += chunk.length
    if (partial.bytes >= partial.minBytes) this.#take(this.#joinChunks())
  }

  #take(bytes: Buffer): void {
    const text = bytes.toString('latin1')
    let at = 0
    let minBytes = 0
    while (at < bytes.length && !this.#isBusy) {
      const request = this.#read(bytes, text, at)
      if (typeof request === 'number') minBytes = request
      if (typeof request !== 'object' || !this.#dispatch(request)) break
      at = request.end
      if (this.#out.length > MAX_COALESCED_CHARS) this.#flush()
    }
    this.#flush()
    if (at > 0) this.#endWait()
    if (at === bytes.length) return
    const rest = bytes.subarray(at)
    if (this.#isBusy) this.#buffer(rest)
    else if (minBytes > 0) this.#awaitRest(rest, minBytes)
    else this.#handOver(rest)
  }

  /** Returns false if the request is not for the fast path. */
  #dispatch(request: FastPathRequest): boolean {
    let isAnswered = false
    const isTaken = this.#options.handler(request, (rest) => {
      if (isAnswered) return
      isAnswered = true
      this.#out += rest
      if (this.#awaitsResponse) this.#onResponse()
    })
    if (!isTaken) return false
    this.#awaitsResponse = !isAnswered
    return true
  }

  #onResponse(): void {
    this.#awaitsResponse = false
    this.#flush()
    this.#resume()
  }

  #flush(): void {
    const text = this.#out
    if (text === '') return
    this.#out = ''
    if (this.#socket.destroyed || this.#socket.write(text, 'latin1')) return
    this.#awaitsDrain ??= setTimeout(() => this.#socket.destroy(), this.#options.sendTimeoutMs).unref()
  }

  /** Continues with the data received meanwhile. */
  #resume(): void {
    if (this.#isBusy || this.#socket.destroyed) return
    if (this.isClosing) {
      this.#socket.end()
      return
    }
    if (this.#buffered.length > 0) {
      const held = Buffer.concat(this.#buffered.splice(0))
      this.#socket.resume()
      this.#take(held)
    }
    if (!this.#isBusy && this.#hasEnded) this.#socket.end()
  }

  #handOver(bytes: Buffer): void {
    const socket = this.#socket
    this.#endWait()
    for (const [event, listener] of this.#listeners) socket.off(event, listener)
    if (this.#hasEnded) {
      this.#hasEnded = false // node:http also handles the end of the stream
      this.#options.handOver()
      socket.emit('data', bytes)
      socket.emit('end')
      return
    }
    // Replay this before any newer data, because node:http may pause the stream partway through.
    socket.pause()
    socket.unshift(bytes)
    this.#options.handOver()
    socket.resume()
  }
}

export interface FastPathConnections {
  /** Serves a new connection until it calls `handOver`, with what it read emitted again as `data`. */
  begin(socket: Socket, handOver: () => void): void
  /** Closes fast-path connections after their pending responses. */
  close(): void
  /** Closes them immediately. */
  destroy(): void
}

/** `serve` is called for each new connection. */
export function trackFastPathConnections(
  serve: (socket: Socket, handOver: () => void) => FastPathConnection,
): FastPathConnections {
  const open = new Map<Socket, FastPathConnection>()
  return {
    begin: (socket, handOver) => {
      const forget = () => void open.delete(socket)
      const connection = serve(socket, () => {
        forget()
        socket.off('close', forget)
        handOver()
      })
      open.set(socket, connection)
      socket.once('close', forget)
    },
    close: () => {
      for (const connection of [...open.values()]) connection.close()
    },
    destroy: () => {
      for (const socket of [...open.keys()]) socket.destroy()
    },
  }
}

let dateSecond = 0
let dateText = ''

/** Cached per second. */
export function httpDate(): string {
  const second = Math.floor(Date.now() / 1000)
  if (second !== dateSecond) {
    dateSecond = second
    dateText = new Date(second * 1000).toUTCString()
  }
  return dateText
}

export function statusLine(status: number): string {
  return `HTTP/1.1 ${status} ${STATUS_CODES[status] ?? 'unknown'}\r\n`
}
