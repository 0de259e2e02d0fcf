/** Delivers messages between processes, with seeded delays. Like TCP, it holds them during a partition. */
import { kernel, type SimulatedProcess } from './kernel.ts'

const RETRANSMIT_MS = 500
/** Rare long delays let one watch fall behind another. */
const DELAY = { usualMs: 4, longMs: 300, longShare: 0.02 }

export class Network {
  /** The names of the hosts that are cut off from all others. */
  readonly isolated = new Set<string>()
  /** The watches whose events are held back, each as the name of a process and a path. */
  readonly stalledWatches = new Set<string>()

  connects(...ends: readonly SimulatedProcess[]): boolean {
    return ends.every(({ disk }) => !this.isolated.has(disk.hostName))
  }
}

/** One direction of a connection. A message is a callback that runs in the receiver, after all earlier ones. */
export class Channel {
  readonly #network: Network
  readonly #sender: SimulatedProcess
  readonly #receiver: SimulatedProcess
  readonly #pending: (() => void)[] = []
  /** If set, this channel carries the events of that watch. */
  watch: string | undefined

  constructor(network: Network, sender: SimulatedProcess, receiver: SimulatedProcess) {
    this.#network = network
    this.#sender = sender
    this.#receiver = receiver
  }

  send(message: () => void): void {
    if (this.#sender.isAlive) this.sendFromKernel(message)
  }

  /** For the reset that follows the sender's death. */
  sendFromKernel(message: () => void): void {
    this.#pending.push(message)
    if (this.#pending.length > 1) return
    const { random } = kernel
    const limitMs = random.chance(DELAY.longShare) ? DELAY.longMs : DELAY.usualMs
    this.#receiver.post(1 + random.below(limitMs), () => this.#deliver())
  }

  dropPending(): void {
    this.#pending.length = 0
  }

  #deliver(): void {
    if (this.#pending.length === 0) return
    const isStalled = this.watch !== undefined && this.#network.stalledWatches.has(this.watch)
    if (!isStalled && this.#network.connects(this.#sender, this.#receiver)) {
      for (const message of this.#pending.splice(0)) message()
    } else {
      this.#receiver.post(RETRANSMIT_MS, () => this.#deliver())
    }
  }
}
