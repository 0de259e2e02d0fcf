/** `node:timers/promises`, on the virtual clock. */
import type { TimerOptions } from 'node:timers'
import { sleep, systemClock } from '../../../lib/time/clock.ts'
import { elapse } from '../runtime/kernel.ts'

export async function setTimeout<T>(delayMs: number, value?: T, options?: TimerOptions): Promise<T | undefined> {
  const hasElapsed = await sleep(systemClock, delayMs, options?.signal)
  if (!hasElapsed) throw new DOMException('The operation was aborted', 'AbortError')
  return value
}

export function setImmediate(): Promise<void> {
  return elapse(0)
}
