/**
 * Finds the loops that keep failing or are stuck. A loop or controller is monitored if its signal descends from a
 * monitored one, through `group` or `childController`, so it needs no wiring of its own.
 */
import { parentSignal } from '../async/abort.ts'
import { isRequestFailure } from '../client/api-error.ts'
import type { Clock } from '../time/clock.ts'
import { scaledTimeout } from '../time/timeouts.ts'
import { errorMessage } from '../util/errors.ts'

export interface HealthOptions {
  /** Distinguishes the loop from the others of its runnable. */
  readonly name?: string
  /** Defaults to 120,000, scaled for slow hosts. */
  readonly stuckAfterMs?: number
  /** An attempt may last indefinitely. It is never stuck, and counts as a success once it has lasted a while. */
  readonly isLongRunning?: boolean
  /** Selects the errors that are normal, or that the loop reports in another way. */
  readonly isHandled?: (error: unknown) => boolean
}

export interface HealthTracker {
  begin(): void
  /** Ends an attempt. Without an error, it succeeded. */
  end(error?: unknown): void
  close(): void
}

export interface LoopProblem {
  /** The outermost runnable that contains the loop. */
  readonly subsystem: string
  readonly name: string | undefined
  /** Undefined if the loop is stuck. */
  readonly error: string | undefined
}

export interface HealthMonitor {
  /** A loop for which `isExcused` returns true starts over, as if it had just succeeded. */
  check(isExcused: (subsystem: string, error: unknown) => boolean): LoopProblem[]
}

interface LoopState {
  readonly subsystem: string
  readonly options: HealthOptions
  runningSinceMs?: number | undefined
  failure?: Failure | undefined
}

interface Failure {
  readonly attempts: number
  readonly firstMs: number
  readonly lastMs: number
  readonly error: unknown
}

/** A failure is persistent after this many consecutive attempts that span at least this long. */
const PERSISTENT = { attempts: 3, ms: 30_000 }
const STUCK_MS = 120_000
const UNMONITORED: HealthTracker = { begin: () => {}, end: () => {}, close: () => {} }

const monitors = new WeakMap<AbortSignal, { readonly loops: Set<LoopState>; readonly clock: Clock }>()
const runnableNames = new WeakMap<AbortSignal, string>()

export function setRunnableName(signal: AbortSignal, name: string): void {
  runnableNames.set(signal, name)
}

/** Monitors the loops that start under `signal` from now on. */
export function monitorLoops(signal: AbortSignal, clock: Clock): HealthMonitor {
  const loops = new Set<LoopState>()
  monitors.set(signal, { loops, clock })
  const check: HealthMonitor['check'] = (isExcused) => {
    const nowMs = clock.monotonicMs()
    for (const loop of loops) {
      if (!isExcused(loop.subsystem, loop.failure?.error)) continue
      loop.failure = undefined
      if (loop.runningSinceMs !== undefined) loop.runningSinceMs = nowMs
    }
    return [...loops].flatMap((loop) => findProblem(loop, nowMs) ?? [])
  }
  return { check }
}

function findProblem(loop: LoopState, nowMs: number): LoopProblem | undefined {
  const { subsystem, options, failure, runningSinceMs = nowMs } = loop
  const { name, stuckAfterMs = scaledTimeout(STUCK_MS) } = options
  if (hasRecovered(loop, nowMs)) return undefined
  if (nowMs - runningSinceMs >= stuckAfterMs) return { subsystem, name, error: undefined }
  if (failure === undefined) return undefined
  const isPersistent = failure.attempts >= PERSISTENT.attempts && failure.lastMs - failure.firstMs >= PERSISTENT.ms
  return isPersistent ? { subsystem, name, error: errorMessage(failure.error) } : undefined
}

function hasRecovered({ options, runningSinceMs }: LoopState, nowMs: number): boolean {
  return options.isLongRunning === true && nowMs - (runningSinceMs ?? nowMs) >= PERSISTENT.ms
}

/** A failed API request does not count: an unreachable or older server is not a fault of the loop. */
export function trackHealth(signal: AbortSignal, options: HealthOptions = {}): HealthTracker {
  let subsystem = 'agent'
  let ancestor: AbortSignal | undefined = signal
  while (ancestor && !monitors.has(ancestor)) {
    subsystem = runnableNames.get(ancestor) ?? subsystem
    ancestor = parentSignal(ancestor)
  }
  const monitor = ancestor && monitors.get(ancestor)
  if (monitor === undefined) return UNMONITORED
  const { loops, clock } = monitor
  const loop: LoopState = { subsystem, options }
  loops.add(loop)
  return {
    begin: () => {
      loop.runningSinceMs = clock.monotonicMs()
    },
    end: (error) => {
      const nowMs = clock.monotonicMs()
      const previous = hasRecovered(loop, nowMs) ? undefined : loop.failure
      const { attempts = 0, firstMs = nowMs } = previous ?? {}
      const isFailure = error !== undefined && !isRequestFailure(error) && !options.isHandled?.(error)
      loop.failure = isFailure ? { attempts: attempts + 1, firstMs, lastMs: nowMs, error } : undefined
      loop.runningSinceMs = undefined
    },
    close: () => void loops.delete(loop),
  }
}
