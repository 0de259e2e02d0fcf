/** Keeps a leader from writing while its lease is overdue, without stopping its controllers. */
import type { ApiClient, CallOptions } from '../client/client.ts'
import type { Clock } from '../time/clock.ts'
import { withDeadline } from '../time/deadline.ts'
import { scaledTimeout } from '../time/timeouts.ts'

export interface LeaderGate {
  /** Reads the clock, so it is correct right after a freeze, before any timer has fired. */
  isOpen(): boolean
  /** Opens the gate until this monotonic time. */
  openUntil(deadlineMs: number): void
  /** The term is over: fails every call, waiting or in flight. */
  close(): void
  /**
   * Runs `call` once the gate is open, and aborts it when the gate shuts: a request that is still queued for a
   * connection must not be sent under another leader. Rejects if the gate stays shut for too long.
   */
  run<T>(signal: AbortSignal | undefined, call: (signal: AbortSignal) => Promise<T>): Promise<T>
}

/** The call was interrupted, and says nothing about the object that it was for. */
export class LeaderPausedError extends Error {}

const MAX_WAIT_MS = 30_000

/** `onExpired` is called when a deadline passes without having been extended. */
export function createLeaderGate(clock: Clock, onExpired: () => void): LeaderGate {
  const waiting = new Set<(error?: Error) => void>()
  const inFlight = new Set<AbortController>()
  let openUntilMs = Number.NEGATIVE_INFINITY
  let cancelTimer = (): void => {}
  const isOpen = (): boolean => clock.monotonicMs() < openUntilMs
  const shut = (reason: Error): void => {
    cancelTimer()
    openUntilMs = Number.NEGATIVE_INFINITY
    for (const call of inFlight) call.abort(reason)
  }
  const expire = (): void => {
    shut(new LeaderPausedError('the leader lease was not renewed in time'))
    onExpired()
  }
  const opened = (signal: AbortSignal): Promise<void> =>
    new Promise((resolve, reject) => {
      const settle = (error?: Error): void => {
        waiting.delete(settle)
        if (error) reject(error)
        else resolve()
      }
      waiting.add(settle)
      signal.addEventListener('abort', () => settle(signal.reason), { once: true })
    })
  return {
    isOpen,
    openUntil: (deadlineMs) => {
      if (deadlineMs <= clock.monotonicMs()) return
      cancelTimer()
      openUntilMs = deadlineMs
      cancelTimer = clock.timer(deadlineMs - clock.monotonicMs(), expire)
      for (const settle of waiting) settle()
    },
    close: () => {
      const reason = new Error('this process is no longer the leader')
      shut(reason)
      for (const settle of waiting) settle(reason)
    },
    run: async (signal, call) => {
      while (!isOpen()) await withDeadline(signal, scaledTimeout(MAX_WAIT_MS), opened)
      signal?.throwIfAborted()
      const own = new AbortController()
      const cancel = () => own.abort(signal?.reason)
      signal?.addEventListener('abort', cancel, { once: true })
      inFlight.add(own)
      try {
        return await call(own.signal)
      } finally {
        inFlight.delete(own)
        signal?.removeEventListener('abort', cancel)
      }
    },
  }
}

/** Sends all requests but watches through the gate. Reads wait too, so that an outage does not run up their backoff. */
export function gatedClient(client: ApiClient, run: LeaderGate['run']): ApiClient {
  const { metadata } = client
  const gated = <O extends CallOptions, T>(options: O | undefined, call: (options: O) => Promise<T>): Promise<T> =>
    run(options?.signal, (signal) => call({ ...options, signal } as O))
  return {
    get: (kind, name, options) => gated(options, (o) => client.get(kind, name, o)),
    list: (kind, options) => gated(options, (o) => client.list(kind, o)),
    getHistory: (kind, name, options) => gated(options, (o) => client.getHistory(kind, name, o)),
    create: (kind, object, options) => gated(options, (o) => client.create(kind, object, o)),
    post: (kind, name, options) => gated(options, (o) => client.post(kind, name, o)),
    update: (kind, object, options) => gated(options, (o) => client.update(kind, object, o)),
    patch: (kind, name, options) => gated(options, (o) => client.patch(kind, name, o)),
    delete: (kind, name, options) => gated(options, (o) => client.delete(kind, name, o)),
    createToken: (account, options) => gated(options, (o) => client.createToken(account, o)),
    getScale: (resource, name, options) => gated(options, (o) => client.getScale(resource, name, o)),
    updateScale: (resource, scale, options) => gated(options, (o) => client.updateScale(resource, scale, o)),
    request: (method, path, options) => gated(options, (o) => client.request(method, path, o)),
    openSocket: (path, signal) => run(signal, (gatedSignal) => client.openSocket(path, gatedSignal)),
    impersonate: (user) => {
      const other = client.impersonate(user)
      return {
        ...other,
        request: (method, path, options) => gated(options, (o) => other.request(method, path, o)),
        openSocket: (path, signal) => run(signal, (gatedSignal) => other.openSocket(path, gatedSignal)),
      }
    },
    watch: client.watch,
    upgrade: client.upgrade,
    reconnect: client.reconnect,
    close: client.close,
    metadata: {
      resources: (options) => gated(options, (o) => metadata.resources(o)),
      get: (resource, name, options) => gated(options, (o) => metadata.get(resource, name, o)),
      list: (resource, options) => gated(options, (o) => metadata.list(resource, o)),
      patch: (resource, name, options) => gated(options, (o) => metadata.patch(resource, name, o)),
      delete: (resource, name, options) => gated(options, (o) => metadata.delete(resource, name, o)),
      watch: metadata.watch,
    },
  }
}
