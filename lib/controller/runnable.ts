/** Long-lived parts, and groups of them that start in order and stop in reverse (controllers before their caches). */
import { setMaxListeners } from 'node:events'
import { setParentSignal } from '../async/abort.ts'
import { setRunnableName } from './health.ts'

export interface Runnable {
  readonly name: string
  /**
   * Runs until `signal` aborts and settles only after it has stopped. Rejecting, or resolving before the abort, is a
   * failure.
   */
  start(signal: AbortSignal): Promise<void>
  /** Resolves when later members of a group may start. If absent, they start immediately. Never rejects. */
  readonly ready?: Promise<void>
}

interface RunningTask {
  readonly name: string
  readonly stopping: AbortController
  readonly settled: Promise<void>
}

/** Combines runnables. If one fails, the others are stopped in reverse order and its error is thrown. */
export function group(name: string, members: readonly Runnable[]): Runnable {
  let markReady = (): void => {}
  const ready = new Promise<void>((resolve) => {
    markReady = resolve
  })
  return { name, ready, start: (signal) => runAll(members, signal, markReady) }
}

async function runAll(members: readonly Runnable[], signal: AbortSignal, markReady: () => void): Promise<void> {
  const started: RunningTask[] = []
  const end = trackTermination(signal)
  try {
    for (const member of members) {
      if (end.signal.aborted) break
      started.push(startOne(member, end, signal))
      await Promise.race([member.ready, end.terminated])
    }
    if (!end.signal.aborted) markReady()
    await end.terminated
  } finally {
    end.dispose()
    await stopAll(started)
  }
  if (end.failure) throw end.failure
}

/** Tracks the end of a group: the caller's abort, or the first failure. */
interface Termination {
  readonly signal: AbortSignal
  readonly terminated: Promise<void>
  failure: Error | undefined
  readonly terminate: () => void
  readonly dispose: () => void
}

function trackTermination(parent: AbortSignal): Termination {
  const controller = new AbortController()
  const terminate = () => controller.abort()
  const terminated = new Promise<void>((resolve) => {
    controller.signal.addEventListener('abort', () => resolve(), { once: true })
  })
  if (parent.aborted) terminate()
  parent.addEventListener('abort', terminate, { once: true })
  return {
    signal: controller.signal,
    terminated,
    failure: undefined,
    terminate,
    dispose: () => parent.removeEventListener('abort', terminate),
  }
}

function startOne(member: Runnable, end: Termination, parent: AbortSignal): RunningTask {
  const stopping = new AbortController()
  setParentSignal(stopping.signal, parent)
  setRunnableName(stopping.signal, member.name)
  // Each of the member's workers adds a listener.
  setMaxListeners(0, stopping.signal)
  const fail = (cause?: unknown): void => {
    if (stopping.signal.aborted && cause === undefined) return
    end.failure ??= new Error(cause === undefined ? `${member.name} stopped unexpectedly` : `running ${member.name}`, {
      cause,
    })
    end.terminate()
  }
  const settled = Promise.resolve()
    .then(() => member.start(stopping.signal))
    .then(() => fail(), fail)
  return { name: member.name, stopping, settled }
}

async function stopAll(started: readonly RunningTask[]): Promise<void> {
  for (const { stopping, settled } of started.toReversed()) {
    stopping.abort()
    await settled
  }
}
