/** A TCP relay that can reset or refuse connections, and whose target port can change. */
import { connect, createServer, type Server, type Socket } from 'node:net'

export class Relay {
  readonly #sockets = new Set<Socket>()
  readonly #answers = new Map<Socket, Socket>()
  readonly #server: Server
  /** Target port on loopback. 0 rejects all connections. */
  target = 0

  constructor() {
    this.#server = createServer((client) => this.#join(client))
  }

  async listen(): Promise<number> {
    await new Promise<void>((resolve) => this.#server.listen(0, '127.0.0.1', resolve))
    return (this.#server.address() as { port: number }).port
  }

  #join(client: Socket): void {
    if (this.target === 0) {
      client.resetAndDestroy()
      return
    }
    const server = connect(this.target, '127.0.0.1')
    this.#answers.set(server, client)
    server.on('close', () => this.#answers.delete(server))
    for (const [one, other] of [
      [client, server],
      [server, client],
    ] as const) {
      this.#sockets.add(one)
      one
        .on('error', () => one.destroy())
        .on('close', () => {
          this.#sockets.delete(one)
          other.destroy()
        })
      one.pipe(other)
    }
  }

  /** Holds back server data on the current connections until released, to simulate a slow reader. */
  hold(): () => void {
    const held = [...this.#answers]
    for (const [server] of held) server.unpipe().pause()
    return () => {
      for (const [server, client] of held) if (!server.destroyed) server.pipe(client)
    }
  }

  /** Resets every connection. */
  cut(): void {
    for (const socket of this.#sockets) socket.resetAndDestroy()
  }

  async close(): Promise<void> {
    const closed = new Promise((resolve) => this.#server.close(resolve))
    this.cut()
    await closed
  }
}
