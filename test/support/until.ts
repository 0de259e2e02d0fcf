import { setTimeout as delay } from 'node:timers/promises'
import { inspect } from 'node:util'
import { TIMEOUT_FACTOR } from './timeouts.ts'
import { within } from './within.ts'

export interface UntilOptions {
  /** How long the condition may take to hold on a quiet machine. Default 5 000. */
  readonly timeoutMs?: number
  /** Describes the condition at the start of the error message. */
  readonly what: string
}

const FIRST_PAUSES_MS = 25
/** Polling slows down over time, because it competes for CPU with the awaited work. */
const PAUSE_PER_WAITED = 0.1
const LONGEST_PAUSE_MS = 200
/** Caps the extra delay that keeps slow checks, such as commands, to half of the elapsed time. */
const LONGEST_REST_MS = 500
const SHOWN_CHARACTERS = 500

function show(value: unknown): string {
  const text = value instanceof Error ? String(value) : inspect(value, { depth: 4, breakLength: 120 })
  return text.length > SHOWN_CHARACTERS ? `${text.slice(0, SHOWN_CHARACTERS)}…` : text
}

function nextPauseMs(lastMs: number, waitedMs: number): number {
  return Math.min(lastMs * 2, Math.max(FIRST_PAUSES_MS, Math.min(waitedMs * PAUSE_PER_WAITED, LONGEST_PAUSE_MS)))
}

/**
 * Polls `condition` until it returns a truthy value, and returns that value. An exception counts as "not yet". The
 * timeout error includes `what` and the last result or exception.
 */
export async function until<T>(
  condition: () => T | Promise<T>,
  { timeoutMs: quietMs = 5_000, what }: UntilOptions,
): Promise<Exclude<T, undefined | null | false | 0 | ''>> {
  const timeoutMs = quietMs * TIMEOUT_FACTOR
  const startMs = performance.now()
  const deadline = startMs + timeoutMs
  let last: unknown
  for (let pauseMs = 1; ; pauseMs = nextPauseMs(pauseMs, performance.now() - startMs)) {
    const requestedMs = performance.now()
    const leftMs = Math.max(1, Math.ceil(deadline - requestedMs))
    let isSettled = false
    const check = Promise.resolve()
      .then(condition)
      .finally(() => {
        isSettled = true
      })
    try {
      const response = await within(leftMs, check, 'the condition itself', 1)
      if (response) return response as Exclude<T, undefined | null | false | 0 | ''>
      last = response
    } catch (error) {
      // A check that the deadline interrupted is less informative than the previous result.
      if (last === undefined || isSettled) last = error
    }
    if (performance.now() >= deadline) throw new Error(`${what}: not within ${timeoutMs} ms; last: ${show(last)}`)
    await delay(Math.max(pauseMs, Math.min(performance.now() - requestedMs, LONGEST_REST_MS)))
  }
}

/** Polls until the text matches. The timeout error includes the last text. */
export async function untilMatches(
  read: () => Promise<string>,
  expected: RegExp,
  options: Omit<UntilOptions, 'what'>,
): Promise<void> {
  const check = async () => {
    const text = await read()
    if (!expected.test(text)) throw new Error(text)
    return true
  }
  await until(check, { what: String(expected), ...options })
}
