/**
 * A client for systemd's D-Bus interface. Reconnects with backoff, resubscribes, tracks jobs and turns signals into
 * change hints. Signals are only hints: a daemon-reload emits UnitRemoved for every unit.
 */
import type { Logger } from 'pino'
import { retry } from '../../../lib/async/retry.ts'
import { scaledTimeout } from '../../../lib/time/timeouts.ts'
import { DriverUnavailableError } from '../driver.ts'
import {
  type BusCall,
  type BusConnection,
  BusRefusedError,
  type BusSignal,
  connectBus,
  plainValue,
} from './dbus-connection.ts'

const NAME = 'org.freedesktop.systemd1'
const MANAGER = { path: '/org/freedesktop/systemd1', interface: `${NAME}.Manager` }
const PROPERTIES = 'org.freedesktop.DBus.Properties'
const BACKOFF_MS = [20, 50, 100, 250, 500, 1000, 2000]

/**
 * systemd signals each change twice, on the type's interface and on Unit. Matching only Unit halves the parsing when
 * many units start at once.
 */
const MATCHES = [
  ...['JobRemoved', 'UnitNew', 'UnitRemoved', 'Reloading'].map((m) => `type='signal',sender='${NAME}',member='${m}'`),
  `type='signal',sender='${NAME}',interface='${PROPERTIES}',member='PropertiesChanged',arg0='${NAME}.Unit'`,
  `type='signal',sender='org.freedesktop.DBus',member='NameOwnerChanged',arg0='${NAME}'`,
]

/** Errors that mean systemd did not respond, as opposed to rejecting the call. */
const NO_REPLY_ERRORS = new Set(
  ['NoReply', 'Disconnected', 'ServiceUnknown', 'NameHasNoOwner', 'Timeout', 'TimedOut', 'LimitsExceeded'].map(
    (name) => `org.freedesktop.DBus.Error.${name}`,
  ),
)

export interface BusAddress {
  readonly socketPath: string
  /** False for systemd's private peer-to-peer socket. */
  readonly isBus: boolean
}

/** `isAfterJob`: a job of the unit has finished. Other hints may only mean that systemd loaded or unloaded it. */
type HintListener = (name: string, isAfterJob: boolean) => void

export interface SystemdBus {
  /** Rejects with BusRefusedError (an error reply) or DriverUnavailableError (no reply). */
  manager(
    member: string,
    signature?: string,
    body?: readonly unknown[],
    timeoutMs?: number,
  ): Promise<readonly unknown[]>
  managerProperty(property: string): Promise<unknown>
  property(path: string, interfaceName: string, property: string): Promise<unknown>
  /** The job's result (`done`, `failed`, `canceled`, …), or '' on timeout. */
  jobResult(job: string, timeoutMs: number): Promise<string>
  /** The result of the unit's last job if this connection saw it fail, otherwise ''. */
  failedJob(unit: string): string
  /**
   * Calls the listener with the name of a unit that may have changed, and with '' after each connect and reload.
   * Returns the function that unsubscribes.
   */
  onHint(listener: HintListener): () => void
  close(): Promise<void>
}

interface SystemdBusOptions {
  readonly address: BusAddress
  readonly log: Logger
  /** Timeout for the first connection. Defaults to 5,000. */
  readonly connectTimeoutMs?: number
  readonly callTimeoutMs?: number
}

/** Rejects with DriverUnavailableError if the first connection times out. */
export async function openSystemdBus(options: SystemdBusOptions): Promise<SystemdBus> {
  const { connectTimeoutMs = scaledTimeout(5_000), callTimeoutMs = scaledTimeout(10_000) } = options
  const listeners = new Set<HintListener>()
  const hint = (name: string, isAfterJob = false) => {
    for (const listener of listeners) listener(name, isAfterJob)
  }
  const jobs = jobTable()
  const onSignal = (signal: BusSignal) => {
    if (signal.member === 'JobRemoved')
      jobs.ended(String(signal.body[1]), String(signal.body[2]), String(signal.body[3]))
    if (signal.member === 'NameOwnerChanged') link.ownerChanged(signal.body[2] !== '')
    if (signal.member === 'Reloading' && signal.body[0] === false) hint('')
    const unit = unitOfSignal(signal)
    if (unit) hint(unit, signal.member === 'JobRemoved')
  }
  const events = { onUp: () => hint(''), onDown: jobs.rejectAll, onSignal }
  const link = keepConnected({ ...options, connectTimeoutMs, callTimeoutMs, ...events })
  await link.firstUp
  return {
    ...systemdCalls(link.connection, callTimeoutMs),
    jobResult: jobs.result,
    failedJob: jobs.failureOf,
    onHint(listener) {
      listeners.add(listener)
      return () => listeners.delete(listener)
    },
    close: link.close,
  }
}

/** The private socket has no match rules, so it also delivers signals that concern no unit. */
function unitOfSignal({ member, path, body }: BusSignal): string | undefined {
  if (member === 'JobRemoved') return String(body[2])
  if (member === 'UnitNew' || member === 'UnitRemoved') return String(body[0])
  return unitOfPath(path)
}

function systemdCalls(connection: () => BusConnection, defaultTimeoutMs: number) {
  const call = async (request: Omit<BusCall, 'destination'>) => {
    const timeoutMs = request.timeoutMs ?? defaultTimeoutMs
    const body = await translateNoReply(connection().call({ ...request, destination: NAME, timeoutMs }))
    return body.map(plainValue)
  }
  const property = async (path: string, interfaceName: string, name: string) => {
    const body = [interfaceName, name]
    return (await call({ path, interface: PROPERTIES, member: 'Get', signature: 'ss', body }))[0]
  }
  const manager: SystemdBus['manager'] = (member, signature = '', body = [], timeoutMs = defaultTimeoutMs) =>
    call({ ...MANAGER, member, signature, body, timeoutMs })
  return { manager, property, managerProperty: (name: string) => property(MANAGER.path, MANAGER.interface, name) }
}

interface LinkOptions extends Required<SystemdBusOptions> {
  readonly onUp: () => void
  readonly onDown: (error: Error) => void
  readonly onSignal: (signal: BusSignal) => void
}

function keepConnected(options: LinkOptions) {
  const stopping = new AbortController()
  let current: BusConnection | undefined
  let last: Error = new DriverUnavailableError('not connected to systemd yet')
  const up = async () => {
    const connection = await connectBus({
      ...options.address,
      timeoutMs: options.callTimeoutMs,
      onSignal: options.onSignal,
    })
    await subscribe(connection, options.address.isBus).catch((error: unknown) => {
      connection.close()
      throw error
    })
    current = connection
    return connection
  }
  const firstUp = connectWithin(up, options.connectTimeoutMs, stopping.signal)
  const running = follow()
  async function follow(): Promise<void> {
    let next: Promise<BusConnection> = firstUp
    for (;;) {
      // A failed first connection is reported to the caller. Reconnects fail only on close.
      const connection = await next.catch(() => undefined)
      if (!connection) return
      options.onUp()
      last = await connection.closed
      current = undefined
      options.onDown(last)
      if (!stopping.signal.aborted) options.log.warn({ err: last }, 'lost the connection to systemd; reconnecting')
      next = connectWithin(up, Number.POSITIVE_INFINITY, stopping.signal)
    }
  }
  return {
    firstUp,
    connection(): BusConnection {
      if (!current) throw last
      return current
    },
    /** A new owner of the bus name does not have our subscription. */
    ownerChanged(isThere: boolean) {
      // A failure here means that the connection is closing, which is handled elsewhere.
      if (isThere && current) void subscribe(current, false).then(options.onUp, () => current?.close())
    },
    async close() {
      stopping.abort()
      current?.close()
      await running
    },
  }
}

async function subscribe(connection: BusConnection, withMatches: boolean): Promise<void> {
  if (withMatches) await Promise.all(MATCHES.map((rule) => connection.addMatch(rule)))
  await translateNoReply(connection.call({ destination: NAME, ...MANAGER, member: 'Subscribe' })).catch(
    (error: unknown) => {
      if (!(error instanceof BusRefusedError) || !error.errorName.endsWith('.AlreadySubscribed')) throw error
    },
  )
}

/** Retries until `withinMs` elapses or `signal` aborts, then throws the last error. */
async function connectWithin(
  connect: () => Promise<BusConnection>,
  withinMs: number,
  signal: AbortSignal,
): Promise<BusConnection> {
  signal.throwIfAborted()
  const endsAt = performance.now() + withinMs
  const delayMs = (attempt: number): number => BACKOFF_MS[Math.min(attempt, BACKOFF_MS.length) - 1] ?? 2000
  return await retry(connect, {
    isRetryable: (_error, attempt) => performance.now() + delayMs(attempt) <= endsAt,
    delayMs,
    signal,
  })
}

async function translateNoReply<T>(reply: Promise<T>): Promise<T> {
  try {
    return await reply
  } catch (error) {
    if (!(error instanceof BusRefusedError) || !NO_REPLY_ERRORS.has(error.errorName)) throw error
    throw new DriverUnavailableError(`systemd did not answer: ${error.message}`, { cause: error })
  }
}

/** Returns the message of an error reply. Other errors, such as an unreachable systemd, are thrown. */
export async function catchRefusal(reply: Promise<unknown>): Promise<string | undefined> {
  try {
    await reply
    return undefined
  } catch (error) {
    if (error instanceof BusRefusedError) return error.message
    throw error
  }
}

const PATH_PREFIX = '/org/freedesktop/systemd1/unit/'

/** The unit's name out of its object path; undefined for any other object. */
export function unitOfPath(path: string): string | undefined {
  if (!path.startsWith(PATH_PREFIX)) return undefined
  const label = path.slice(PATH_PREFIX.length)
  if (label === '_') return ''
  return label.replace(/_([0-9a-f]{2})/g, (_, hex: string) => String.fromCharCode(Number.parseInt(hex, 16)))
}

/** The object path of a unit: every byte but letters and digits becomes `_xx`, a leading digit too. */
export function pathOfUnit(name: string): string {
  const escaped = (char: string) => `_${char.charCodeAt(0).toString(16).padStart(2, '0')}`
  return PATH_PREFIX + name.replace(/^[0-9]|[^A-Za-z0-9]/g, escaped)
}

const MAX_EARLY = 2000
const MAX_FAILURES = 2000
/** Other results (done, canceled, skipped, …) leave the unit in a state that some client requested. */
const FAILURES = new Set(['failed', 'dependency', 'timeout', 'assert', 'unsupported'])

/**
 * Tracks job results and each unit's last failure. Results are retained because JobRemoved may arrive before the reply
 * that names the job.
 */
interface JobTable {
  ended(job: string, unit: string, result: string): void
  /** The result of the unit's last job if it was seen to fail, otherwise ''. */
  failureOf(unit: string): string
  /** Returns '' on timeout. Rejects if the connection is lost. */
  result(job: string, timeoutMs: number): Promise<string>
  rejectAll(error: Error): void
}

interface Waiter {
  readonly resolve: (result: string) => void
  readonly reject: (error: Error) => void
}

function jobTable(): JobTable {
  const early = new Map<string, string>()
  const waiting = new Map<string, Waiter>()
  const failures = new Map<string, string>()
  return {
    ended(job, unit, result) {
      failures.delete(unit)
      if (FAILURES.has(result)) failures.set(unit, result)
      dropOldest(failures, MAX_FAILURES)
      const waiter = waiting.get(job)
      if (waiter) return waiter.resolve(result)
      early.set(job, result)
      dropOldest(early, MAX_EARLY)
    },
    failureOf: (unit) => failures.get(unit) ?? '',
    async result(job, timeoutMs) {
      const known = early.get(job)
      if (known !== undefined) return known
      let timer: NodeJS.Timeout | undefined
      try {
        return await new Promise<string>((resolve, reject) => {
          timer = setTimeout(() => resolve(''), timeoutMs)
          waiting.set(job, { resolve, reject })
        })
      } finally {
        clearTimeout(timer)
        waiting.delete(job)
      }
    },
    rejectAll(error) {
      early.clear()
      for (const waiter of waiting.values()) waiter.reject(error)
    },
  }
}

function dropOldest(map: Map<string, unknown>, most: number): void {
  const oldest = map.size > most ? map.keys().next().value : undefined
  if (oldest !== undefined) map.delete(oldest)
}
