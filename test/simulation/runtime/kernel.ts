/**
 * Runs simulated processes on one virtual clock. Each event belongs to one process, and its promise callbacks finish
 * before the next event, so the running process is always known. Processes must therefore interact only through events.
 */
import { type Clock, createClock } from '@sinonjs/fake-timers'
import { type Random, seeded } from '../../support/inputs/random.ts'
import { Disk } from './disk.ts'

const realSetImmediate = setImmediate
/** The monotonic clock of a real process is never zero. */
const UPTIME_MS = 1_000

export class SimulatedProcess {
  readonly name: string
  readonly disk: Disk
  readonly exitListeners = new Set<() => void>()
  isAlive = true

  constructor(name: string, disk = new Disk(name)) {
    this.name = name
    this.disk = disk
  }

  /** Turns a callback into an event of this process, which is dropped after its death. */
  own(callback: () => unknown): () => void {
    return () => {
      if (!this.isAlive) return
      kernel.current = this
      callback()
    }
  }

  post(delayMs: number, callback: () => unknown): void {
    kernel.clock.setTimeout(this.own(callback), delayMs)
  }

  /** Like SIGKILL: the process runs no cleanup. */
  kill(): void {
    if (!this.isAlive) return
    this.isAlive = false
    for (const listener of this.exitListeners) listener()
  }
}

class Kernel {
  readonly clock: Clock
  readonly random: Random
  readonly trace: string[] = []
  /** Runs the scenario and the network, and never dies. */
  readonly root = new SimulatedProcess('operator')
  current = this.root
  #failure: Error | undefined

  constructor(seed: number, startMs: number) {
    this.clock = createClock(startMs)
    this.clock.tick(UPTIME_MS)
    this.random = seeded(seed)
  }

  record(text: string): void {
    const seconds = (performance.now() / 1_000).toFixed(3)
    this.trace.push(`${seconds.padStart(8)} ${text}`)
  }

  /** Ends the run, even if the product would catch the error. */
  abort(error: Error): void {
    this.#failure ??= error
  }

  /** Dispatches events until `main` has finished. Rejects if it does, or if the run is aborted. */
  async run<T>(main: () => Promise<T>): Promise<T> {
    let outcome: { readonly value: T } | undefined
    const finish = (value: T): void => {
      outcome = { value }
    }
    this.root.post(0, () => main().then(finish, (error: Error) => this.abort(error)))
    while (outcome === undefined) {
      this.clock.next()
      await new Promise((resolve) => realSetImmediate(resolve))
      if (this.#failure) throw this.#failure
    }
    return outcome.value
  }
}

/** The kernel of the current run. The first one serves modules that read files while they load. */
export let kernel = new Kernel(0, 0)

export function startKernel(seed: number, startMs: number): void {
  kernel = new Kernel(seed, startMs)
}

/** Suspends the running process for some virtual time. Never resolves if the process dies. */
export function elapse(delayMs: number): Promise<void> {
  return new Promise((resolve) => kernel.current.post(delayMs, resolve))
}

export function rejectUnmodeled(feature: string): never {
  const error = new Error(`the simulation has no model of ${feature}; add one to test/simulation/substitutes`)
  kernel.abort(error)
  throw error
}
