/** The tunnels that agents have opened to this server, and the choice between a tunnel and a direct connection. */
import { type ClientHttp2Session, connect } from 'node:http2'
import type { Duplex } from 'node:stream'
import { asConnection, REVERSE_TUNNEL_PROTOCOL, startSession } from '../../lib/domain/agent-api/reverse-tunnel.ts'
import { StatusError, unavailable } from '../registry/errors.ts'

const AUTHORITY = 'agent'

export class ReverseTunnels {
  /** The machines whose agent answered this server's last probe, and every direct connection since. */
  readonly direct = new Set<string>()
  /** Called when a tunnel opens or closes, or a machine leaves `direct`. */
  onChange = (): void => {}
  /** By machine name. Addresses are not unique behind NAT. */
  readonly #tunnels = new Map<string, { readonly socket: Duplex; readonly session: ClientHttp2Session }>()
  #isClosed = false

  has(machine: string): boolean {
    return this.#tunnels.has(machine)
  }

  /** Completes the upgrade request of an authenticated machine. Throws 409 if it has a tunnel, or 503. */
  accept(machine: string, socket: Duplex, head: Buffer): void {
    if (this.#isClosed || socket.destroyed) throw unavailable('the server is shutting down')
    if (this.has(machine)) throw new StatusError(409, 'Conflict', `machine "${machine}" already has a tunnel`)
    socket.write(
      `HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: ${REVERSE_TUNNEL_PROTOCOL}\r\n\r\n`,
    )
    socket.unshift(head)
    const session = startSession(socket, (transport, options) =>
      connect(`http://${AUTHORITY}`, { ...options, createConnection: () => transport }),
    )
    this.#tunnels.set(machine, { socket, session })
    socket.once('close', () => {
      this.#tunnels.delete(machine)
      this.onChange()
    })
    this.onChange()
  }

  /** Returns a connection to the agent's endpoint, or undefined if the caller should connect directly. */
  connect(machine: string): Duplex | undefined {
    const session = this.direct.has(machine) ? undefined : this.#tunnels.get(machine)?.session
    if (session === undefined || session.closed || session.destroyed) return undefined
    return asConnection(session.request({ ':method': 'CONNECT', ':authority': AUTHORITY }))
  }

  reportDirectFailure(machine: string): void {
    if (this.direct.delete(machine)) this.onChange()
  }

  /** Closes all tunnels and accepts no more, because they would block shutdown. */
  close(): void {
    this.#isClosed = true
    for (const { socket } of this.#tunnels.values()) socket.destroy()
  }
}
