/**
 * A D-Bus connection, to a bus or a peer, on which every call has a timeout.
 *
 * dbus-next's MessageBus never settles calls on a closed connection, has no close event, leaks the handlers of
 * unanswered calls, and throws an uncatchable error if Hello is rejected. Only its wire layer (handshake, marshaling,
 * framing) is used here. The `unix:socket=` address form always selects node:net.
 */
import { Message, MessageType, Variant } from 'dbus-next'
import createConnection, { type Connection } from 'dbus-next/lib/connection.js'
import { retry } from '../../../lib/async/retry.ts'
import { DriverUnavailableError } from '../driver.ts'

const DBUS = { destination: 'org.freedesktop.DBus', path: '/org/freedesktop/DBus', interface: 'org.freedesktop.DBus' }
const PEER = {
  destination: 'org.freedesktop.systemd1',
  path: '/org/freedesktop/systemd1',
  interface: 'org.freedesktop.DBus.Peer',
}
const PING_MS = 25
/** A bus may allow only 128 pending calls per connection, and disconnects a client that exceeds the limit. */
const MAX_UNANSWERED = 100
const MAX_WAITING = 20_000
/** Serials are 32 bits wide and never 0. A call times out long before its serial is reused. */
const MAX_SERIAL = 2 ** 32 - 1

export interface BusCall {
  readonly destination: string
  readonly path: string
  readonly interface: string
  readonly member: string
  readonly signature?: string
  readonly body?: readonly unknown[]
  /** Includes time spent queued. Defaults to the connection's timeout. */
  readonly timeoutMs?: number
}

export interface BusSignal {
  readonly path: string
  readonly interface: string
  readonly member: string
  readonly body: readonly unknown[]
}

export interface BusConnection {
  /** Returns the reply body. Rejects with BusRefusedError (an error reply) or DriverUnavailableError (no reply). */
  call(call: BusCall): Promise<readonly unknown[]>
  addMatch(rule: string): Promise<void>
  /** Resolves with the cause when the connection closes. */
  readonly closed: Promise<Error>
  close(): void
}

interface BusConnectOptions {
  readonly socketPath: string
  readonly timeoutMs: number
  readonly onSignal: (signal: BusSignal) => void
  /** False for a peer-to-peer socket, which has no Hello or AddMatch and delivers all signals. */
  readonly isBus: boolean
}

/** An error reply, with its D-Bus error name and message. */
export class BusRefusedError extends Error {
  readonly errorName: string
  constructor(errorName: string, message: string) {
    super(message)
    this.errorName = errorName
  }
}

interface Pending {
  readonly message: Message
  readonly resolve: (body: readonly unknown[]) => void
  readonly reject: (error: Error) => void
  readonly timer: NodeJS.Timeout
}

export async function connectBus(options: BusConnectOptions): Promise<BusConnection> {
  const wire = createConnection({ busAddress: `unix:socket=${encodePath(options.socketPath)}` })
  const calls = callTable(wire, options.timeoutMs)
  const closed = watchClose(wire, calls.rejectAll)
  wire.on('message', (message: Message) => {
    if (message.type === MessageType.SIGNAL) options.onSignal(signalOf(message))
    else calls.settle(message)
  })
  try {
    if (options.isBus) await calls.call({ ...DBUS, member: 'Hello' })
    else await pingUntilReady(wire, closed, calls.call, options.timeoutMs)
  } catch (error) {
    wire.stream.destroy()
    throw error
  }
  return {
    call: calls.call,
    async addMatch(rule) {
      if (options.isBus) await calls.call({ ...DBUS, member: 'AddMatch', signature: 's', body: [rule] })
    },
    closed,
    close: () => wire.stream.destroy(),
  }
}

/** dbus-next splits addresses at these characters and does not decode escapes. */
function encodePath(path: string): string {
  if (/[;:,=]/.test(path))
    throw new Error(`bus socket path contains a character that is not allowed in D-Bus addresses: ${path}`)
  return path
}

function signalOf(message: Message): BusSignal {
  return { path: message.path, interface: message.interface, member: message.member, body: message.body ?? [] }
}

function watchClose(wire: Connection, rejectAll: (error: Error) => void): Promise<Error> {
  return new Promise((resolve) => {
    const end = (cause?: Error) => {
      const error = new DriverUnavailableError(
        `connection to the service manager was lost${cause ? `: ${cause.message}` : ''}`,
      )
      rejectAll(error)
      wire.stream.destroy()
      resolve(error)
    }
    wire.on('error', end)
    wire.on('end', () => end())
    wire.stream.on('close', () => end())
  })
}

/**
 * systemd's private socket does not process a message that arrives together with the end of the handshake until more
 * data follows, so this pings until it responds.
 */
async function pingUntilReady(
  wire: Connection,
  closed: Promise<Error>,
  call: BusConnection['call'],
  timeoutMs: number,
): Promise<void> {
  const endsAt = performance.now() + timeoutMs
  await waitForHandshake(wire, closed, timeoutMs)
  const ping = (): Promise<unknown> =>
    call({ ...PEER, member: 'Ping', timeoutMs: PING_MS }).catch((error: unknown) => {
      if (!(error instanceof BusRefusedError)) throw error // a refusal is a response too
    })
  await retry(ping, { isRetryable: () => !wire.stream.destroyed && performance.now() <= endsAt })
}

function waitForHandshake(wire: Connection, closed: Promise<Error>, timeoutMs: number): Promise<void> {
  return new Promise((resolve, reject) => {
    const timer = setTimeout(() => reject(new DriverUnavailableError(`no handshake in ${timeoutMs} ms`)), timeoutMs)
    wire.once('connect', () => {
      clearTimeout(timer)
      resolve()
    })
    void closed.then((error) => {
      clearTimeout(timer)
      reject(error)
    })
  })
}

function callTable(wire: Connection, defaultTimeoutMs: number) {
  const unanswered = new Map<number, Pending>()
  const waiting = new Map<number, Pending>()
  let lastSerial = 0
  let gone: Error | undefined

  const finish = (serial: number): Pending | undefined => {
    const pending = unanswered.get(serial) ?? waiting.get(serial)
    clearTimeout(pending?.timer)
    unanswered.delete(serial)
    waiting.delete(serial)
    return pending
  }
  const fail = (serial: number, error: Error) => finish(serial)?.reject(error)
  const sendNext = () => {
    for (const [serial, pending] of waiting) {
      if (unanswered.size >= MAX_UNANSWERED) return
      waiting.delete(serial)
      unanswered.set(serial, pending)
      try {
        wire.message(pending.message)
      } catch (error) {
        fail(serial, new DriverUnavailableError('failed to send to the service manager', { cause: error }))
      }
    }
  }
  const call = (request: BusCall): Promise<readonly unknown[]> =>
    new Promise((resolve, reject) => {
      if (gone) return reject(gone)
      if (waiting.size >= MAX_WAITING)
        return reject(new DriverUnavailableError(`${MAX_WAITING} calls are already queued`))
      const serial = (lastSerial % MAX_SERIAL) + 1
      lastSerial = serial
      const { member, timeoutMs = defaultTimeoutMs } = request
      const late = () => {
        fail(serial, new DriverUnavailableError(`${member}: no answer in ${timeoutMs} ms`))
        sendNext()
      }
      waiting.set(serial, { message: messageOf(request, serial), resolve, reject, timer: setTimeout(late, timeoutMs) })
      sendNext()
    })

  return {
    call,
    settle(reply: Message) {
      const pending = finish(Number(reply.replySerial))
      if (reply.type === MessageType.ERROR) pending?.reject(refusedBy(reply))
      else pending?.resolve(reply.body ?? [])
      sendNext()
    },
    rejectAll(error: Error) {
      gone = error
      for (const serial of [...unanswered.keys(), ...waiting.keys()]) fail(serial, error)
    },
  }
}

function refusedBy({ errorName, body }: Message): BusRefusedError {
  return new BusRefusedError(errorName, String(body?.[0] ?? errorName))
}

function messageOf(call: BusCall, serial: number): Message {
  return new Message({
    destination: call.destination,
    path: call.path,
    interface: call.interface,
    member: call.member,
    signature: call.signature ?? '',
    body: [...(call.body ?? [])],
    serial,
  })
}

/** Unwraps variants and converts 64-bit integers to numbers; the times and limits we read are below 2^53. */
export function plainValue(value: unknown): unknown {
  if (typeof value === 'bigint') return Number(value)
  if (value instanceof Variant) return plainValue(value.value)
  if (Array.isArray(value)) return value.map(plainValue)
  if (typeof value !== 'object' || value === null || Buffer.isBuffer(value)) return value
  return Object.fromEntries(Object.entries(value).map(([key, each]) => [key, plainValue(each)]))
}
