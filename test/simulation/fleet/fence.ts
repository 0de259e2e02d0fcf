/** Models the systemd timers and gates that stop exclusive units, following the contract of `Fence`. */
import { monotonicUs } from '../../../lib/time/clock.ts'
import type { DropIn, Fence, FencedClaim, UnitFile } from '../../../node-agent/units/driver.ts'
import { elapse, kernel } from '../runtime/kernel.ts'
import { activeFleet } from './active.ts'

const DROP_IN = 'zz-flotilla-fence.conf'

export class ModeledFence implements Fence {
  readonly #gates = new Set<string>()
  readonly #onClose: () => void
  #untilUs = 0

  constructor(onClose: () => void) {
    this.#onClose = onClose
  }

  allows({ dropIns = [] }: UnitFile): boolean {
    const dropIn = dropIns.find(({ name }) => name === DROP_IN)
    return dropIn === undefined || [...this.#gates].some((uid) => dropIn.content.includes(uid))
  }

  unsupported(): undefined {
    return undefined
  }

  dropIn(_file: UnitFile, { uid, token }: FencedClaim): DropIn {
    const content = `[Unit]\nBindsTo=gate-${uid}.target\n[Service]\nEnvironment=FLOTILLA_FENCING_TOKEN=${token}\n`
    return { name: DROP_IN, content }
  }

  prepare(): Promise<void> {
    return elapse(1)
  }

  keepRunning(untilUs: number): void {
    if (!this.#hasExpired()) this.#setDeadline(untilUs)
  }

  async extend(untilUs: number): Promise<void> {
    await elapse(1)
    this.#setDeadline(untilUs)
  }

  async open(uid: string): Promise<string | undefined> {
    await elapse(1)
    if (this.#hasExpired()) return 'the fence has expired'
    this.#gates.add(uid)
    return undefined
  }

  async close(uid: string): Promise<void> {
    await elapse(1)
    if (this.#gates.delete(uid)) this.#onClose()
  }

  async openGates(): Promise<ReadonlySet<string>> {
    return new Set(this.#gates)
  }

  #hasExpired(): boolean {
    return monotonicUs() >= this.#untilUs && !activeFleet.defects.has('no fence')
  }

  #setDeadline(untilUs: number): void {
    this.#untilUs = untilUs
    const leftMs = Math.max(0, Math.ceil((untilUs - monotonicUs()) / 1_000))
    kernel.root.post(leftMs, () => {
      if (!this.#hasExpired()) return
      this.#gates.clear()
      this.#onClose()
    })
  }
}
