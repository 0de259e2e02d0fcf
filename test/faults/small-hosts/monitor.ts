/** The test's end of load.pl's connection. It shows where a workload runs and when it stops, without asking Flotilla. */
import { once } from 'node:events'
import { type AddressInfo, createServer, type Socket } from 'node:net'
import { createInterface } from 'node:readline'

/** One process of the workload. The times are those of `performance.now`. */
export interface Run {
  /** The address of its host. */
  readonly address: string
  readonly startMs: number
  used: number
  refusedMs?: number
  finishedMs?: number
  stoppedMs?: number
}

export class LoadMonitor implements Disposable {
  readonly runs: Run[] = []
  readonly #server = createServer((socket) => this.#accept(socket))
  readonly #sockets = new Set<Socket>()
  #isReleased = false

  /** Returns the address for load.pl. */
  async listen(host: string): Promise<string> {
    await once(this.#server.listen(0, host), 'listening')
    return `${host}:${(this.#server.address() as AddressInfo).port}`
  }

  /** For a relay from another network namespace. */
  async listenOnPath(path: string): Promise<void> {
    await once(this.#server.listen(path), 'listening')
  }

  /** Starts the load, in the waiting process and in all later ones. */
  release(): void {
    this.#isReleased = true
    for (const socket of this.#sockets) socket.write('\n')
  }

  /** Stops the load. Later processes stay idle. */
  withdraw(): void {
    this.#isReleased = false
    for (const socket of this.#sockets) socket.destroy()
  }

  #accept(socket: Socket): void {
    const run: Run = { address: socket.remoteAddress ?? '', startMs: performance.now(), used: 0 }
    this.runs.push(run)
    this.#sockets.add(socket)
    socket.on('close', () => {
      run.stoppedMs = performance.now()
      this.#sockets.delete(socket)
    })
    const lines = createInterface({ input: socket })
    // A reset is followed by "close".
    lines.on('error', () => undefined)
    socket.on('error', () => undefined)
    lines.on('line', (line) => {
      const [event, amount] = line.split(' ')
      if (event === 'used') run.used = Number(amount)
      if (event === 'refused') run.refusedMs ??= performance.now()
      if (event === 'finished') run.finishedMs = performance.now()
    })
    if (this.#isReleased) socket.write('\n')
  }

  [Symbol.dispose](): void {
    this.withdraw()
    this.#server.close()
  }
}
