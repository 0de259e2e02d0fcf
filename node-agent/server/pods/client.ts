/** The streams of an exec or attach client, over WebSocket or SPDY. */
import type { IncomingMessage } from 'node:http'
import { type Duplex, Readable, Writable } from 'node:stream'
import { finished } from 'node:stream/promises'
import type { WebSocket } from 'ws'
import {
  CHANNEL,
  type Channel,
  CLOSE_NORMAL,
  EXEC_PROTOCOL,
  frame,
  offeredProtocols,
  openWebSocket,
  send,
  startKeepalive,
  unframe,
} from '../channels.ts'
import { refuseUpgrade } from '../reply.ts'
import { acceptSpdy, type SpdyStream } from '../spdy/connection.ts'
import { parseSize, type WindowSize } from '../terminal.ts'

export interface RequestedStreams {
  readonly stdin: boolean
  readonly stdout: boolean
  /** Always false with a TTY, which merges stderr into stdout. */
  readonly stderr: boolean
  readonly tty: boolean
}

export interface CommandClient {
  /** Ends when the client closes its input. */
  readonly stdin: Readable | undefined
  readonly stdout: Writable | undefined
  readonly stderr: Writable | undefined
  /** Calls `listener` with the latest terminal size, if any, and on each resize. */
  onResize(listener: (size: WindowSize) => void): void
  /** Sends the exit status after all output. Settles when the client disconnects. */
  finish(status: Buffer): Promise<void>
  /** Fires when the client disconnects. */
  readonly disconnected: AbortSignal
}

const SPDY_PROTOCOL = 'v4.channel.k8s.io'
const STREAMS_WITHIN_MS = 30_000
/** Clients normally disconnect on their own once they have read everything. */
const CLOSE_TIMEOUT_MS = 5_000

/** Returns undefined if the client was rejected or disconnected during setup. */
export async function acceptClient(
  request: IncomingMessage,
  socket: Duplex,
  head: Buffer,
  wanted: RequestedStreams,
): Promise<CommandClient | undefined> {
  if (request.headers.upgrade?.toLowerCase() === 'websocket') {
    const protocol = CHANNEL_PROTOCOLS.find(({ name }) => offeredProtocols(request).includes(name))
    if (protocol) return overWebSocket(await openWebSocket(request, socket, head, protocol.name), protocol, wanted)
    const names = CHANNEL_PROTOCOLS.flatMap(({ name }) => name || []).join(', ')
    refuseUpgrade(socket, 400, `the request must use one of the WebSocket protocols ${names}`)
    return undefined
  }
  return switchToSpdy(request, socket, head, SPDY_PROTOCOL) ? overSpdy(socket, wanted) : undefined
}

/** Returns false if the client was rejected. */
export function switchToSpdy({ headers }: IncomingMessage, socket: Duplex, head: Buffer, protocol: string): boolean {
  const offered = String(headers['x-stream-protocol-version'] ?? '').split(',')
  if (headers.upgrade?.toUpperCase() !== 'SPDY/3.1' || !offered.some((one) => one.trim() === protocol)) {
    refuseUpgrade(socket, 400, `the request must upgrade to WebSocket, or to SPDY/3.1 with ${protocol}`)
    return false
  }
  const lines = ['Connection: Upgrade', 'Upgrade: SPDY/3.1', `X-Stream-Protocol-Version: ${protocol}`]
  socket.write(`HTTP/1.1 101 Switching Protocols\r\n${lines.join('\r\n')}\r\n\r\n`)
  if (head.length > 0) socket.unshift(head)
  return true
}

/** Remembers the latest size, which may arrive before the listener is registered. */
function trackTerminalSize() {
  let last: WindowSize | undefined
  let resizeListener = (_size: WindowSize): void => {}
  return {
    take: (message: Buffer): void => {
      last = parseSize(message) ?? last
      if (last) resizeListener(last)
    },
    onResize: (listener: (size: WindowSize) => void): void => {
      resizeListener = listener
      if (last) listener(last)
    },
  }
}

function overWebSocket(socket: WebSocket, protocol: ChannelProtocol, wanted: RequestedStreams): CommandClient {
  const { frame, unframe, encodeStatus } = protocol
  const { take, onResize } = trackTerminalSize()
  const left = new AbortController()
  const stopPings = startKeepalive(socket)
  const stdin = wanted.stdin ? new Readable({ read: () => socket.resume() }) : undefined
  socket.on('error', () => socket.terminate())
  const gone = new Promise<void>((resolve) => {
    socket.once('close', () => {
      stopPings()
      stdin?.destroy()
      left.abort()
      resolve()
    })
  })
  socket.on('message', (data: Buffer) => {
    const { channel, payload } = unframe(data)
    if (channel === CHANNEL.resize) take(payload)
    if (channel === CHANNEL.stdin && stdin?.push(payload) === false) socket.pause()
    if (channel !== CHANNEL.close || payload[0] !== CHANNEL.stdin) return
    stdin?.push(null)
    // An ended stream no longer calls `read`, which would leave the socket paused and without pings.
    socket.resume()
  })
  if (protocol.sendsInitialMessage) {
    const first = wanted.stdout ? CHANNEL.stdout : wanted.stderr ? CHANNEL.stderr : CHANNEL.status
    send(socket, frame(first, Buffer.alloc(0))).catch(() => socket.terminate())
  }
  const output = (channel: Channel) =>
    new Writable({
      write: (chunk, _encoding, done) => void send(socket, frame(channel, chunk)).then(() => done(), done),
    }).on('error', () => socket.terminate())
  const stdout = wanted.stdout ? output(CHANNEL.stdout) : undefined
  const stderr = wanted.stderr ? output(CHANNEL.stderr) : undefined
  return {
    stdin,
    stdout,
    stderr,
    onResize,
    disconnected: left.signal,
    finish: async (status) => {
      // Discard remaining input, because the client's close frame is queued behind it.
      socket.removeAllListeners('message').resume()
      // With a slow client, the last chunks are still queued in these streams.
      await Promise.race([gone, Promise.allSettled([stdout, stderr].map((stream) => stream && finished(stream.end())))])
      const outcome = encodeStatus(status)
      if (outcome) await send(socket, frame(CHANNEL.status, outcome)).catch(() => undefined)
      socket.close(CLOSE_NORMAL)
      await gone
    },
  }
}

/** Returns undefined if the client did not open all streams. */
async function overSpdy(socket: Duplex, wanted: RequestedStreams): Promise<CommandClient | undefined> {
  const names = ['error', ...(['stdin', 'stdout', 'stderr'] as const).filter((one) => wanted[one])]
  if (wanted.tty) names.push('resize')
  const streams = new Map<string, SpdyStream>()
  const left = new AbortController()
  let gone = Promise.resolve()
  const areThere = await new Promise<boolean>((resolve) => {
    const late = setTimeout(resolve, STREAMS_WITHIN_MS, false)
    gone = acceptSpdy(socket, (stream) => {
      streams.set(stream.headers.get('streamtype') ?? '', stream)
      if (names.every((name) => streams.has(name))) resolve(true)
    }).then(() => {
      left.abort()
      resolve(false)
    })
    left.signal.addEventListener('abort', () => clearTimeout(late))
  })
  if (!areThere) {
    socket.destroy()
    return undefined
  }
  const { take, onResize } = trackTerminalSize()
  streams.get('resize')?.on('data', take)
  const stdin = streams.get('stdin')
  return {
    stdin,
    stdout: streams.get('stdout'),
    stderr: streams.get('stderr'),
    onResize,
    disconnected: left.signal,
    finish: async (status) => {
      stdin?.resume()
      for (const name of ['stdout', 'stderr']) streams.get(name)?.end()
      streams.get('error')?.end(status)
      const late = setTimeout(() => socket.destroy(), CLOSE_TIMEOUT_MS)
      await gone
      clearTimeout(late)
    },
  }
}

/** A version of the WebSocket protocol for exec and attach. */
interface ChannelProtocol {
  /** Empty for a client that offers no protocol. */
  readonly name: string
  /** Whether the session starts with an empty message, which browser terminals wait for. */
  readonly sendsInitialMessage: boolean
  frame(channel: number, payload: Buffer): Buffer | string
  unframe: typeof unframe
  /** Converts the final Status to the last message, if there is one. */
  encodeStatus(status: Buffer): Buffer | undefined
}

const DIGIT_ZERO = 0x30

const BINARY = { frame, unframe }

/** Text messages: the channel as a digit, then the payload in base64. */
const BASE64: Pick<ChannelProtocol, 'frame' | 'unframe'> = {
  frame: (channel, payload) => `${channel}${payload.toString('base64')}`,
  unframe: (message) => ({
    channel: (message[0] ?? 0) - DIGIT_ZERO,
    payload: Buffer.from(message.toString('latin1', 1), 'base64'),
  }),
}

const asStatus = (status: Buffer): Buffer => status

/** Before v4, a failure is reported as plain text and success not at all. */
function asText(status: Buffer): Buffer | undefined {
  const { message, details } = JSON.parse(status.toString()) as {
    readonly message?: string
    readonly details?: { readonly causes: readonly { readonly message: string }[] }
  }
  const exitCode = details?.causes[0]?.message
  return message === undefined ? undefined : Buffer.from(exitCode ? `${message}: ${exitCode}` : message)
}

/** In order of preference. v5 differs from v4 only in that it can close stdin. */
const CHANNEL_PROTOCOLS: readonly ChannelProtocol[] = [
  { name: EXEC_PROTOCOL, ...BINARY, sendsInitialMessage: false, encodeStatus: asStatus },
  { name: 'v4.channel.k8s.io', ...BINARY, sendsInitialMessage: false, encodeStatus: asStatus },
  { name: 'v4.base64.channel.k8s.io', ...BASE64, sendsInitialMessage: true, encodeStatus: asStatus },
  { name: 'channel.k8s.io', ...BINARY, sendsInitialMessage: true, encodeStatus: asText },
  { name: 'base64.channel.k8s.io', ...BASE64, sendsInitialMessage: true, encodeStatus: asText },
  { name: '', ...BINARY, sendsInitialMessage: true, encodeStatus: asText },
]
