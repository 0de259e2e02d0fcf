/** One of the product's services, which is restarted after a crash. */
import type { Disk } from '../runtime/disk.ts'
import { kernel, SimulatedProcess } from '../runtime/kernel.ts'

const RESTART_MS = 1_000

export class Daemon {
  readonly #name: string
  readonly #disk: Disk
  readonly #main: () => Promise<void>
  /** Undefined while the service is stopped. */
  process: SimulatedProcess | undefined

  constructor(name: string, disk: Disk, main: () => Promise<void>) {
    this.#name = name
    this.#disk = disk
    this.#main = main
  }

  start(delayMs = 0): void {
    this.stop()
    this.process = new SimulatedProcess(this.#name, this.#disk)
    const fail = (cause: unknown): void => kernel.abort(new Error(`${this.#name} has exited`, { cause }))
    this.process.post(delayMs, () => this.#main().then(fail, fail))
  }

  stop(): void {
    this.process?.kill()
    this.process = undefined
  }

  crash(): void {
    if (this.process) this.start(RESTART_MS)
  }
}
