/**
 * The building blocks of a controller: workers that reconcile the keys of a queue and count, log, report and retry each
 * failure, and a trigger that coalesces changes.
 */
import { setMaxListeners } from 'node:events'
import type { Logger } from 'pino'
import { isApiError } from '../client/api-error.ts'
import { aborted, type Clock, systemClock } from '../time/clock.ts'
import { withDeadline } from '../time/deadline.ts'
import { scaledTimeout } from '../time/timeouts.ts'
import { errorMessage } from '../util/errors.ts'
import type { ServerLoad } from './batching.ts'
import type { EventRecorder, Subject } from './events.ts'
import { type HealthOptions, type HealthTracker, trackHealth } from './health.ts'
import { createQueue, type QueueOptions, type WorkQueue } from './queue.ts'
import type { Runnable } from './runnable.ts'

/** Nothing more to do until something changes. */
export const DONE = { requeueAfterMs: undefined } as const
export type Result = typeof DONE | { readonly requeueAfterMs: number }

/** A failure that a retry cannot fix. The key is not reconciled again until its object changes. */
export class TerminalError extends Error {
  constructor(message: string, options?: ErrorOptions) {
    super(message, options)
    this.name = 'TerminalError'
  }
}

export interface ReconcileContext {
  readonly signal: AbortSignal
  readonly log: Logger
}
/**
 * Drives the actual state toward the named object's spec. Must be idempotent. A thrown error is retried with backoff; a
 * deleted object is DONE.
 */
export type Reconcile = (request: { readonly name: string }, context: ReconcileContext) => Promise<Result>

/** What every controller is given besides its client and informers. */
export interface ControllerDeps {
  readonly events: Pick<EventRecorder, 'record'>
  readonly log: Logger
  readonly clock?: Clock
  /** Enables batching while the API server is busy. */
  readonly load?: ServerLoad
}

export interface ControllerOptions extends QueueOptions, Pick<HealthOptions, 'isHandled'> {
  readonly name: string
  readonly reconcile: Reconcile
  readonly log: Logger
  /** Number of keys reconciled concurrently. Defaults to 1. */
  readonly workers?: number
  /** Deadline of one reconcile. Defaults to 30 000. */
  readonly timeoutMs?: number
  /** Records a Warning Event on the object of a key that keeps failing. Omit it if keys do not name objects. */
  readonly warnings?: {
    readonly events: Pick<EventRecorder, 'record'>
    readonly objectOf: (key: string) => Subject | undefined
  }
}

/** The wall clock can be adjusted during a long delay, and timers overflow after 24 days. */
const MAX_REQUEUE_MS = 3_600_000
/** A failure is persistent after this many consecutive attempts that span at least this long. */
const PERSISTENT = { attempts: 5, ms: 5_000 }
/**
 * A change cuts the backoff of a repeatedly failing key short, but not below this delay. The change may be the failed
 * reconcile's own write, which would otherwise start a hot loop.
 */
const MIN_RETRY_DELAY_MS = 2_000
/** A key that fails again this soon after a success keeps its backoff: that success only prepared the next attempt. */
const RECOVERY_MS = 1_000

export interface ControllerStats {
  runs: number
  /** Writes based on a stale cache. They are expected, and count as failures only once they persist. */
  conflicts: number
  failures: number
}

export interface Controller extends Runnable {
  /** Schedules a reconcile of the named object. */
  enqueue(name: string): void
  /** Like `enqueue`, but waits for more changes first. */
  enqueueAfter(name: string, afterMs: number): void
  readonly stats: Readonly<ControllerStats>
}

type Outcome = 'success' | 'requeue_after' | 'error'

/** Receives the events of all controllers in this process. Injected so that the agent does not load prom-client. */
interface ControllerObserver {
  added(controller: string): void
  taken(controller: string, waitedMs: number): void
  retried(controller: string): void
  reconciled(controller: string, outcome: Outcome, durationMs: number): void
}

let observer: ControllerObserver | undefined
const runningQueues = new Map<WorkQueue, string>()

export function setControllerObserver(next: ControllerObserver): void {
  observer = next
}

/** The number of waiting keys of each running controller. */
export function queueDepths(): (readonly [controller: string, depth: number])[] {
  return [...runningQueues].map(([queue, name]) => [name, queue.size])
}

export function createController(options: ControllerOptions): Controller {
  const queue = createQueue(options, {
    added: () => observer?.added(options.name),
    taken: (waitedMs) => observer?.taken(options.name, waitedMs),
  })
  const stats: ControllerStats = { runs: 0, conflicts: 0, failures: 0 }
  const failing: Run['failing'] = new Map()
  const recovering: Run['recovering'] = new Map()
  const work = async (signal: AbortSignal): Promise<void> => {
    for (let key = await queue.take(signal); key !== undefined; key = await queue.take(signal)) {
      const startedMs = performance.now()
      const outcome = await runOnce(key, { options, queue, stats, failing, recovering, signal })
      if (!signal.aborted) observer?.reconciled(options.name, outcome, performance.now() - startedMs)
      queue.done(key)
    }
  }
  return {
    name: options.name,
    enqueue: (name) => queue.add(name),
    enqueueAfter: (name, afterMs) => queue.add(name, { afterMs }),
    stats,
    start: async (signal) => {
      runningQueues.set(queue, options.name)
      await Promise.all(Array.from({ length: options.workers ?? 1 }, () => work(signal)))
      runningQueues.delete(queue)
      // Pending timers would keep the process alive. A restarted controller enqueues its keys again.
      queue.clear()
      for (const { health } of failing.values()) health.close()
      failing.clear()
      recovering.clear()
    },
  }
}

interface KeyFailure {
  readonly attempts: number
  readonly sinceMs: number
  readonly isConflict: boolean
  readonly health: HealthTracker
}

interface Run {
  readonly options: ControllerOptions
  readonly queue: WorkQueue
  readonly stats: ControllerStats
  /** Consecutive failures by key. */
  readonly failing: Map<string, KeyFailure>
  /** When each failing key first succeeded again, oldest first. */
  readonly recovering: Map<string, number>
  readonly signal: AbortSignal
}

async function runOnce(name: string, run: Run): Promise<Outcome> {
  const { options, queue, stats, failing, recovering, signal } = run
  for (const [key, sinceMs] of recovering) {
    if (monotonicMs(run) - sinceMs < RECOVERY_MS) break
    resetBackoff(key, run)
  }
  const reconcileId = ++stats.runs
  // Most reconciles log nothing.
  let logger: Logger | undefined
  const getLog = (): Logger => {
    logger ??= options.log.child({ controller: options.name, reconcileId: reconcileId.toString(16).padStart(8, '0') })
    return logger
  }
  try {
    const { requeueAfterMs } = await withDeadline(signal, scaledTimeout(options.timeoutMs ?? 30_000), (s) => {
      // Each concurrent request of a reconcile listens to the signal.
      setMaxListeners(0, s)
      return options.reconcile(
        { name },
        {
          signal: s,
          get log() {
            return getLog()
          },
        },
      )
    })
    const failure = failing.get(name)
    failure?.health.end()
    if (failure?.isConflict) resetBackoff(name, run)
    else if (failure && !recovering.has(name)) recovering.set(name, monotonicMs(run))
    if (requeueAfterMs !== undefined) queue.add(name, { afterMs: Math.min(requeueAfterMs, MAX_REQUEUE_MS) })
    return requeueAfterMs === undefined ? 'success' : 'requeue_after'
  } catch (error) {
    if (!signal.aborted) handleFailure(name, error, run, getLog())
    return 'error'
  }
}

const monotonicMs = ({ options }: Run): number => (options.clock ?? systemClock).monotonicMs()

function resetBackoff(name: string, { queue, failing, recovering }: Run): void {
  queue.forget(name)
  failing.get(name)?.health.close()
  failing.delete(name)
  recovering.delete(name)
}

function handleFailure(name: string, error: unknown, run: Run, log: Logger): void {
  const { options, queue, stats, failing, recovering } = run
  const warn = (outcome: string): void => {
    const object = options.warnings?.objectOf(name)
    const message = `The ${options.name} controller ${outcome}: ${errorMessage(error)}`
    if (object) options.warnings?.events.record(object, { type: 'Warning', reason: 'ReconcileFailed', message })
  }
  if (error instanceof TerminalError) {
    stats.failures++
    resetBackoff(name, run)
    log.error({ name, err: error }, 'reconcile gave up')
    warn('will not retry until this object changes')
    return
  }
  const nowMs = monotonicMs(run)
  const { attempts: earlier = 0, sinceMs = nowMs, health = trackKey(name, run) } = failing.get(name) ?? {}
  health.end(error)
  const attempts = earlier + 1
  const isConflict = isStaleWrite(error)
  failing.set(name, { attempts, sinceMs, isConflict, health })
  recovering.delete(name)
  const isPersistent = attempts >= PERSISTENT.attempts && nowMs - sinceMs >= scaledTimeout(PERSISTENT.ms)
  const isExpected = isConflict && !isPersistent
  const afterMs = queue.retry(name, isExpected || attempts < PERSISTENT.attempts ? 0 : MIN_RETRY_DELAY_MS)
  observer?.retried(options.name)
  if (isExpected) {
    stats.conflicts++
    log.debug({ name, afterMs }, 'object changed concurrently')
    return
  }
  stats.failures++
  log.warn({ name, attempts, afterMs, err: error }, 'reconcile failed')
  if (isPersistent) warn('keeps failing and will retry')
}

/** A reconcile has a deadline, so one that is stuck fails. */
function trackKey(key: string, { options, signal }: Run): HealthTracker {
  return trackHealth(signal, { ...options, name: `${options.name}: ${key}` })
}

/** The target of a write was created, modified or deleted after the cache last saw it. */
export function isStaleWrite(error: unknown): boolean {
  return isApiError(error, 404, 409)
}

/** A source of change notifications, such as an informer. */
export interface Source {
  readonly subscribe: (onChange: (key: string) => void) => () => void
  /** Filters the changes that fire the trigger. By default, all do. */
  readonly isRelevant?: (key: string) => boolean
}

/** Calls `fire` once at startup and once per event loop iteration that has changes, without added delay. */
export function createTrigger(name: string, sources: readonly Source[], fire: () => void): Runnable {
  return {
    name,
    start: async (signal) => {
      let due: NodeJS.Immediate | undefined
      const scheduleFire = (): void => {
        due ??= setImmediate(() => {
          due = undefined
          fire()
        })
      }
      const unsubscribes = sources.map(({ subscribe, isRelevant = () => true }) =>
        subscribe((key) => {
          if (isRelevant(key)) scheduleFire()
        }),
      )
      scheduleFire()
      await aborted(signal)
      for (const unsubscribe of unsubscribes) unsubscribe()
      clearImmediate(due)
    },
  }
}
