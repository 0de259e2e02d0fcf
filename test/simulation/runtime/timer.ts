/** The handle of a timer, which belongs to the process that has created it. */
import { kernel } from './kernel.ts'

export class Timer {
  readonly #event: () => void
  readonly #delayMs: number
  #cancel: () => void
  #isCleared = false

  constructor(callback: () => void, delayMs: number, repeats = false) {
    this.#event = kernel.current.own(() => {
      if (repeats) this.refresh()
      callback()
    })
    this.#delayMs = delayMs
    this.#cancel = this.#schedule()
  }

  /** Schedules another timer, because the `refresh` of fake-timers 15.5 corrupts the order of its heap. */
  refresh(): this {
    this.#cancel()
    if (!this.#isCleared) this.#cancel = this.#schedule()
    return this
  }

  clear(): void {
    this.#isCleared = true
    this.#cancel()
  }

  ref(): this {
    return this
  }

  unref(): this {
    return this
  }

  #schedule(): () => void {
    const { clock } = kernel
    const id = clock.setTimeout(this.#event, this.#delayMs)
    return () => clock.clearTimeout(id)
  }
}
