/** An injectable clock. Use monotonic time for intervals and decisions, and wall time only for timestamps. */
export interface Clock {
  /** Milliseconds that never jump; comparable within one process only. */
  monotonicMs(): number
  /** Wall time, for timestamps that people and other processes read. */
  now(): Date
  /** Calls `fn` once after `delayMs`; the returned function cancels it and may be called at any time. */
  timer(delayMs: number, fn: () => void): () => void
}

export const systemClock: Clock = {
  monotonicMs: () => performance.now(),
  now: () => new Date(),
  timer: (delayMs, fn) => {
    const timer = setTimeout(fn, delayMs)
    return () => clearTimeout(timer)
  },
}

/** The wall clock can be adjusted, and timers are limited to 24 days. */
const RECHECK_INTERVAL_MS = 3_600_000

/** Calls `fn` at wall time `timeMs`, or now if that has passed. Returns a cancel function. The timer is unref'd. */
export function scheduleAt(timeMs: number, fn: () => void): () => void {
  let timer: NodeJS.Timeout | undefined
  const check = (): void => {
    const leftMs = timeMs - Date.now()
    if (leftMs <= 0) fn()
    else timer = setTimeout(check, Math.min(leftMs, RECHECK_INTERVAL_MS)).unref()
  }
  check()
  return () => clearTimeout(timer)
}

/** Resolves true after `delayMs`, false as soon as `signal` fires; never rejects, so loops read `while (await sleep(…))`. */
export function sleep(clock: Clock, delayMs: number, signal?: AbortSignal): Promise<boolean> {
  if (signal?.aborted) return Promise.resolve(false)
  return new Promise((resolve) => {
    const stop = () => {
      cancel()
      resolve(false)
    }
    const cancel = clock.timer(delayMs, () => {
      signal?.removeEventListener('abort', stop)
      resolve(true)
    })
    signal?.addEventListener('abort', stop, { once: true })
  })
}

const STEP_CHECK_MS = 10_000

/** Like `sleep`, but also resolves true soon after the wall clock is stepped or the host resumes from suspend. */
export async function sleepUntilClockStep(clock: Clock, delayMs: number, signal: AbortSignal): Promise<boolean> {
  const readStepMs = watchClock(clock)
  const endMs = clock.monotonicMs() + delayMs
  while (await sleep(clock, Math.min(STEP_CHECK_MS, endMs - clock.monotonicMs()), signal))
    if (clock.monotonicMs() >= endMs || readStepMs() !== 0) return true
  return false
}

/** Smaller steps, such as NTP adjustments, are ignored. */
const MIN_REPORTED_STEP_MS = 5_000

/** The returned function reports how far the clock was stepped since its last call, or 0. */
export function watchClock(clock: Pick<Clock, 'monotonicMs' | 'now'>): () => number {
  const difference = (): number => clock.now().getTime() - clock.monotonicMs()
  let before = difference()
  return () => {
    const setByMs = difference() - before
    if (Math.abs(setByMs) < MIN_REPORTED_STEP_MS) return 0
    before += setByMs
    return setByMs
  }
}

/** The next step for an error that a wrong clock can cause. */
export function checkClock(host: string): string {
  return `check the clock of ${host}, which reads ${new Date().toISOString().slice(0, 16)}Z (timedatectl set-ntp true)`
}

export function aborted(signal: AbortSignal): Promise<undefined> {
  if (signal.aborted) return Promise.resolve(undefined)
  return new Promise((resolve) => signal.addEventListener('abort', () => resolve(undefined), { once: true }))
}

/** CLOCK_MONOTONIC in µs, as systemd uses it. Does not advance during suspend. */
export function monotonicUs(): number {
  return Number(process.hrtime.bigint() / 1_000n)
}
