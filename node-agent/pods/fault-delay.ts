import { scaledTimeout } from '../../lib/time/timeouts.ts'

/** How long a symptom must last to count as a fault. A long lease at most doubles it, because pods are down meanwhile. */
export function faultDelay(baseMs: number): number {
  return Math.min(scaledTimeout(baseMs), 2 * baseMs)
}
