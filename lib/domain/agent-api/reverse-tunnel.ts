/**
 * The connection that an agent opens to a server that cannot reach it. After an HTTP upgrade it carries HTTP/2 with the
 * server as the client. Each CONNECT stream replaces one TCP connection to the agent's endpoint, including its TLS.
 */
import type { Http2Session, Http2Stream, SessionOptions } from 'node:http2'
import { Duplex } from 'node:stream'
import { scaledTimeout } from '../../time/timeouts.ts'

export const REVERSE_TUNNEL_PATH = '/agent-tunnel'
export const REVERSE_TUNNEL_PROTOCOL = 'reverse-h2.flotilla.dev'

const MIB = 1024 * 1024
const SESSION_OPTIONS: SessionOptions = {
  settings: { initialWindowSize: MIB, maxConcurrentStreams: 1_024, enablePush: false },
  maxSessionMemory: 128,
}
const SESSION_WINDOW_BYTES = 4 * MIB
/** Flow control keeps a peer that follows the protocol far below this. */
const MAX_UNSENT_BYTES = 4 * SESSION_WINDOW_BYTES
/** Pings also keep the mapping in a NAT router alive. */
const PING_INTERVAL_MS = 2_000
const SILENCE_TIMEOUT_MS = 6_000
/** How long a closed stream waits for the peer to close it too. */
const LINGER_MS = 2_000

/** Runs a session until `socket` closes, and closes `socket` if the session fails or the peer falls silent. */
export function startSession<Session extends Http2Session>(
  socket: Duplex,
  create: (transport: Duplex, options: SessionOptions) => Session,
): Session {
  // Node.js stops reading a session while a write is pending, so two peers with full send buffers would deadlock.
  const transport = new Duplex({
    read: () => socket.resume(),
    writev: (chunks, done) => {
      socket.write(Buffer.concat(chunks.map(({ chunk }) => chunk)))
      if (socket.writableLength > MAX_UNSENT_BYTES) socket.destroy(new Error('the peer does not read'))
      done()
    },
  })
  const session = create(transport, SESSION_OPTIONS)
  session.setLocalWindowSize(SESSION_WINDOW_BYTES)
  // Any data counts, because on a slow link a ping waits behind the streams. Counting intervals tolerates local stalls.
  let silentMs = 0
  const pings = setInterval(() => {
    if (silentMs >= scaledTimeout(SILENCE_TIMEOUT_MS)) socket.destroy(new Error(`no response within ${silentMs} ms`))
    else if (!session.destroyed) session.ping(() => {})
    silentMs += PING_INTERVAL_MS
  }, PING_INTERVAL_MS)
  socket.on('data', (chunk) => {
    silentMs = 0
    if (!transport.push(chunk)) socket.pause()
  })
  const close = (error?: Error) => socket.destroy(error)
  session.on('error', close).once('goaway', () => close())
  socket.on('error', close).once('end', close)
  socket.once('close', () => {
    clearInterval(pings)
    session.destroy(new Error(`the tunnel was closed${socket.errored ? `: ${socket.errored.message}` : ''}`))
    transport.destroy()
  })
  return session
}

/**
 * Presents a stream as a TCP connection for TLS. A TLS socket is destroyed with its transport, so the stream itself
 * would discard the end of a response that a slow client has not read yet.
 */
export function asConnection(stream: Http2Stream): Duplex {
  const connection: Duplex = new Duplex({
    autoDestroy: false,
    allowHalfOpen: false,
    read: () => stream.resume(),
    write: (chunk, _, done) => stream.write(chunk, done),
    final: (done) => {
      stream.end()
      done()
    },
    // A reset is the last resort, because the agent's HTTP/2 library closes a session that receives many.
    destroy: (error, done) => {
      if (!stream.destroyed) {
        const reset = setTimeout(() => stream.destroy(), LINGER_MS).unref()
        stream.once('close', () => clearTimeout(reset))
        stream.end().resume()
      }
      done(error)
    },
  })
  stream.on('data', (chunk) => {
    if (!connection.destroyed && !connection.push(chunk)) stream.pause()
  })
  stream.once('end', () => {
    // The TLS socket has copied the setting, and closes once its own reader reaches the end.
    connection.allowHalfOpen = true
    connection.push(null)
  })
  const reset = () => connection.destroy(new Error('the connection was reset'))
  // A write that waits for flow control would never finish.
  stream.once('aborted', () => stream.writableLength > 0 && reset())
  stream.on('error', (error) => connection.destroy(error)).once('close', () => stream.readableEnded || reset())
  return connection.on('error', () => {}) // the TLS socket reports it
}
