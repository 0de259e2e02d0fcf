/**
 * Open watch streams. Events are batched into one write per event loop iteration, and encoded once for all watchers
 * that receive the same batch. A client that stops reading is disconnected, to bound its buffer. Over WebSocket, which
 * Java clients try first, each event is one text frame, as in kube-apiserver; client messages other than pings are
 * ignored.
 */
import type { IncomingMessage, ServerResponse } from 'node:http'
import { type Duplex, Writable } from 'node:stream'
import { crc32 } from 'node:zlib'
import { type WebSocket, WebSocketServer } from 'ws'
import type { Kind } from '../../../crds/kind/kind.ts'
import { drained } from '../../../lib/async/drained.ts'
import { badRequest } from '../../registry/errors.ts'

/** Limits sending to a fifth of the server's time, with at most MAX_PAUSE_MS of added latency. */
const PAUSE_FACTOR = 4
const MAX_PAUSE_MS = 50

export class WatchStreams {
  readonly #open = new Set<WatchStream>()
  readonly #pendingFlush = new Set<WatchStream>()
  #scheduled = false
  #closing = false
  /** Events written to watchers since the start. */
  eventsSent = 0

  get size(): number {
    return this.#open.size
  }

  open(out: WatchOutput, options: WatchStreamOptions): WatchStream {
    const stream = new WatchStream(out, options, this)
    this.#open.add(stream)
    this.whenClosed(stream, () => {})
    if (this.#closing) stream.end()
    return stream
  }

  /** Replaces the stream's close callback. The stream is always unregistered first. */
  whenClosed(stream: WatchStream, run: () => void): void {
    stream.onClose(() => {
      this.#open.delete(stream)
      this.#pendingFlush.delete(stream)
      run()
    })
  }

  /** Schedules a flush of the stream. */
  scheduleFlush(stream: WatchStream): void {
    this.#pendingFlush.add(stream)
    if (this.#scheduled) return
    this.#scheduled = true
    setImmediate(() => this.#flush())
  }

  /** Ends all streams cleanly, including any that are opened later. */
  end(): void {
    this.#closing = true
    for (const stream of this.#open) stream.end()
  }

  /**
   * Flushes all pending streams. A slow flush delays the next one: a write costs about the same for one event as for
   * five, so larger batches leave time for other requests.
   */
  #flush(): void {
    const start = performance.now()
    const scheduleFlush = [...this.#pendingFlush]
    this.#pendingFlush.clear()
    const frame = frames()
    for (const stream of scheduleFlush) stream.flush(frame)
    const elapsedMs = performance.now() - start
    const resume = (): void => {
      this.#scheduled = false
      const [first] = this.#pendingFlush
      if (first !== undefined) this.scheduleFlush(first)
    }
    if (elapsedMs < 1) resume()
    else setTimeout(resume, Math.min(elapsedMs * PAUSE_FACTOR, MAX_PAUSE_MS))
  }
}

/** Returns a function that joins lines and reuses the result for identical batches. */
function frames(): (lines: readonly Buffer[]) => Frame {
  const frameCache = new Map<Buffer | undefined, Frame>()
  return (lines) => {
    const known = frameCache.get(lines[0])
    if (known !== undefined && sameLines(known.lines, lines)) return known
    const frame = frameOf(lines)
    frameCache.set(lines[0], frame)
    return frame
  }
}

function sameLines(a: readonly Buffer[], b: readonly Buffer[]): boolean {
  return a.length === b.length && a.every((line, at) => line === b[at])
}

const END_OF_CHUNK = Buffer.from('\r\n')

function frameOf(lines: readonly Buffer[]): Frame {
  const size = lines.reduce((sum, line) => sum + line.length, 0)
  const head = Buffer.from(`${size.toString(16)}\r\n`)
  const chunk = Buffer.concat([head, ...lines, END_OF_CHUNK])
  return { lines, chunk, bytes: chunk.subarray(head.length, head.length + size) }
}

const MAX_WAITING_BYTES = 8 * 1024 * 1024
const PIECE_BYTES = 128 * 1024
const BOOKMARK_EVERY_MS = 10_000
const MIN_BOOKMARK_DELAY_MS = 2_000

interface WatchStreamOptions {
  readonly bookmarks: boolean
  readonly bookmarkMs?: number
  /** The type of bookmark objects, which must match the watch's other events. */
  readonly kind: Pick<Kind, 'kind' | 'apiVersion'>
  readonly timeoutMs: number
  /** Newest version that was published to every watcher. */
  readonly version: () => bigint
}

/** A response whose headers were sent, or a WebSocket adapter. It receives only complete lines. */
export type WatchOutput = Writable & Partial<Pick<ServerResponse, 'chunkedEncoding' | 'socket'>>

/** A batch of lines, joined (`bytes`) and in chunked transfer encoding (`chunk`). */
interface Frame {
  readonly lines: readonly Buffer[]
  readonly bytes: Buffer
  readonly chunk: Buffer
}

class WatchStream {
  readonly #out: WatchOutput
  readonly #options: WatchStreamOptions
  readonly #streams: WatchStreams
  readonly #timeout: NodeJS.Timeout
  #bookmarkTimer: NodeJS.Timeout | undefined
  #lines: Buffer[] = []
  #waitingBytes = 0
  #onClose: () => void = () => {}
  /** The version of the initial events. Undefined until they have been sent. */
  #initialVersion: bigint | undefined

  constructor(out: WatchOutput, options: WatchStreamOptions, streams: WatchStreams) {
    this.#out = out
    this.#options = options
    this.#streams = streams
    out.on('close', () => this.#release())
    this.#timeout = setTimeout(() => this.end(), options.timeoutMs)
    if (options.bookmarks) this.#scheduleBookmark(crc32(out.socket?.remoteAddress ?? ''))
  }

  get closed(): boolean {
    return this.#out.destroyed || this.#out.writableEnded
  }

  /** `run` is called once, when the client disconnects or the stream ends. */
  onClose(run: () => void): void {
    this.#onClose = run
    if (this.closed) this.#release()
  }

  /**
   * Sends `initial` with backpressure and buffers later events meanwhile. No bookmark is sent before `version` is
   * reached, because a client that resumed from it would miss objects.
   */
  async begin(initial: Iterable<Buffer>, version: bigint): Promise<void> {
    let piece: Buffer[] = []
    let bytes = 0
    for (const line of initial) {
      piece.push(line)
      bytes += line.length
      if (bytes < PIECE_BYTES) continue
      if (this.closed) return
      if (!this.#out.write(Buffer.concat(piece))) await drained(this.#out)
      piece = []
      bytes = 0
    }
    if (this.closed) return
    if (bytes > 0) this.#out.write(Buffer.concat(piece))
    this.#initialVersion = version
    if (this.#lines.length > 0) this.#streams.scheduleFlush(this)
  }

  send(line: Buffer): void {
    if (this.closed) return
    this.#waitingBytes += line.length
    if (this.#lines.push(line) === 1 && this.#initialVersion !== undefined) this.#streams.scheduleFlush(this)
    if (this.#initialVersion === undefined && this.#waitingBytes > MAX_WAITING_BYTES) this.#out.destroy()
  }

  flush(frame: (lines: readonly Buffer[]) => Frame): void {
    const lines = this.#lines
    if (lines.length === 0 || this.closed) return
    this.#lines = []
    this.#waitingBytes = 0
    this.#streams.eventsSent += lines.length
    const { socket, chunkedEncoding, writableLength } = this.#out
    if (writableLength > MAX_WAITING_BYTES) this.#out.destroy()
    // Bypasses the response, which would re-encode the chunk for every watcher, in four writes each.
    else if (chunkedEncoding && socket) socket.write(frame(lines).chunk)
    else this.#out.write(frame(lines).bytes)
  }

  bookmark(annotations?: Record<string, string>): void {
    if (this.#initialVersion === undefined) return
    const { kind, version } = this.#options
    const newest = version()
    const metadata = {
      resourceVersion: String(newest > this.#initialVersion ? newest : this.#initialVersion),
      creationTimestamp: null,
      ...(annotations && { annotations }),
    }
    const object = { kind: kind.kind, apiVersion: kind.apiVersion, metadata }
    this.send(Buffer.from(`${JSON.stringify({ type: 'BOOKMARK', object })}\n`))
  }

  /** Ends the stream cleanly, so that the client resumes from its last resourceVersion. */
  end(last?: Buffer): void {
    if (this.closed) return
    if (this.#options.bookmarks) this.bookmark()
    const lines = last === undefined ? this.#lines : [...this.#lines, last]
    // Drop buffered events if the initial ones are incomplete; they would arrive out of order.
    const rest = this.#initialVersion === undefined && last === undefined ? [] : lines
    this.#lines = []
    this.#out.end(Buffer.concat(rest))
  }

  /** A host's watches share a phase, so that their bookmarks wake the server and the client once. Other hosts have others. */
  #scheduleBookmark(phaseMs: number): void {
    const everyMs = Math.max(BOOKMARK_EVERY_MS, this.#options.bookmarkMs ?? 0)
    const earliestMs = performance.now() + MIN_BOOKMARK_DELAY_MS
    const delayMs = MIN_BOOKMARK_DELAY_MS + everyMs - ((earliestMs + phaseMs) % everyMs)
    this.#bookmarkTimer = setTimeout(() => {
      this.bookmark()
      this.#scheduleBookmark(phaseMs)
    }, delayMs)
  }

  #release(): void {
    clearTimeout(this.#timeout)
    clearTimeout(this.#bookmarkTimer)
    this.#lines = []
    const run = this.#onClose
    this.#onClose = () => {}
    run()
  }
}

/** Clients have no reason to send larger messages. */
const MAX_PAYLOAD_BYTES = 64 * 1024
/** Time allowed for the closing handshake. */
const CLOSING_MS = 2_000
const NORMAL = 1000

/** Browsers pass bearer tokens as a subprotocol with this prefix. */
const TOKEN = 'base64url.bearer.authorization.k8s.io.'

export function isWebSocket({ headers, method }: IncomingMessage): boolean {
  return method === 'GET' && headers.upgrade?.toLowerCase() === 'websocket'
}

/**
 * Completes the handshake and returns a stream that sends each line as a frame. Rejects with 400 for an invalid
 * handshake.
 */
export function acceptWebSocket(request: IncomingMessage, socket: Duplex, head: Buffer): Promise<WatchOutput> {
  const offered = String(request.headers['sec-websocket-protocol'] ?? '').split(',')
  const protocols = offered.map((one) => one.trim()).filter((one) => one !== '' && !one.startsWith(TOKEN))
  if (protocols.length > 1) throw badRequest('a watch accepts at most one WebSocket subprotocol')
  const server = new WebSocketServer({
    noServer: true,
    clientTracking: false,
    maxPayload: MAX_PAYLOAD_BYTES,
    perMessageDeflate: false,
    handleProtocols: () => protocols[0] ?? false,
  })
  return new Promise((resolve, reject) => {
    server.on('wsClientError', (error) => reject(badRequest(`invalid WebSocket handshake: ${error.message}`)))
    server.handleUpgrade(request, socket, head, (opened) => resolve(new EventFrames(opened)))
  })
}

class EventFrames extends Writable {
  readonly #socket: WebSocket

  constructor(socket: WebSocket) {
    super()
    this.#socket = socket
    socket.on('error', () => socket.terminate())
    socket.on('close', () => this.destroy())
  }

  override _write(lines: Buffer, _encoding: string, done: (error?: Error | null) => void): void {
    let from = 0
    for (let end = lines.indexOf(NEWLINE); end >= 0; end = lines.indexOf(NEWLINE, from)) {
      const isLast = end === lines.length - 1
      // The 'close' event reports a disconnected client.
      this.#socket.send(lines.subarray(from, end + 1), { binary: false }, isLast ? () => done() : undefined)
      from = end + 1
    }
    if (from === 0) done()
  }

  override _final(done: () => void): void {
    this.#socket.close(NORMAL)
    const late = setTimeout(() => this.#socket.terminate(), CLOSING_MS)
    this.#socket.once('close', () => clearTimeout(late))
    done()
  }

  override _destroy(error: Error | null, done: (error: Error | null) => void): void {
    if (!this.writableFinished) this.#socket.terminate()
    done(error)
  }
}

const NEWLINE = 10
