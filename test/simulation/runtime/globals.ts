/** Connects the worker's timers, clocks and random numbers to the kernel, and disables its sockets. */
import { Server, Socket } from 'node:net'
import { kernel, rejectUnmodeled } from './kernel.ts'
import { Timer } from './timer.ts'

type Callback = (...args: unknown[]) => void

function clearTimer(timer: Timer | undefined): void {
  timer?.clear()
}

/** As in Node.js, a timer takes at least 1 ms, so a loop that waits for a fraction of that makes progress. */
function roundDelay(delayMs: number | undefined): number {
  return Math.max(1, Math.ceil(delayMs || 0))
}

/** Call it after each `startKernel`. */
export function installGlobals(): void {
  const { clock, random } = kernel
  Object.assign(globalThis, {
    Date: clock.Date,
    setTimeout: (callback: Callback, delayMs?: number, ...args: unknown[]) =>
      new Timer(() => callback(...args), roundDelay(delayMs)),
    setInterval: (callback: Callback, delayMs?: number, ...args: unknown[]) =>
      new Timer(() => callback(...args), roundDelay(delayMs), true),
    setImmediate: (callback: Callback, ...args: unknown[]) => new Timer(() => callback(...args), 0),
    clearTimeout: clearTimer,
    clearInterval: clearTimer,
    clearImmediate: clearTimer,
  })
  Object.assign(process, { hrtime: clock.hrtime })
  const originMs = clock.now - Number(process.hrtime.bigint() / 1_000_000n)
  performance.now = () => clock.now - originMs
  Math.random = random.next
  AbortSignal.timeout = (delayMs) => {
    const controller = new AbortController()
    setTimeout(() => controller.abort(new DOMException('the operation timed out', 'TimeoutError')), delayMs)
    return controller.signal
  }
  Server.prototype.listen = () => rejectUnmodeled('a listening socket')
  Socket.prototype.connect = () => rejectUnmodeled('an outgoing connection')
}
