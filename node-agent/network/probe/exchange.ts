/** Sends probe packets from the probe's namespace, and replies to the probes of other machines. */
import { randomBytes } from 'node:crypto'
import type { RemoteInfo } from 'node:dgram'
import { encode } from 'dns-packet'
import { PROBE_PORT } from '../names.ts'
import { type NamespaceConfig, openNamespace } from './namespace.ts'

/**
 * A peer answers twice: with a reply, and with a callback to this port. To a stateful firewall the callback is a new inbound
 * connection, so a machine that lets only replies in finds that out itself.
 */
const CALLBACK_PORT = PROBE_PORT + 1
/**
 * Used round-robin, so that a port's last conntrack entry has expired and the firewall treats each probe as a new
 * connection.
 */
const CLIENT_PORTS = Array.from({ length: 24 }, (_, at) => CALLBACK_PORT + 1 + at)

/** A packet is one of these bytes and the sender's token. A large request is padded to the MTU, but its reply is not. */
const [REQUEST, REPLY, CALLBACK, LARGE_REQUEST, LARGE_REPLY] = [1, 2, 3, 4, 5]
const ANSWERS: Readonly<Record<number, string>> = { [REPLY]: 'reply', [CALLBACK]: 'callback', [LARGE_REPLY]: 'large' }
/** The IP and UDP headers. */
const HEADER_BYTES = 28
const TOKEN_BYTES = 8
const DNS_PORT = 53
export const PROBED_NAME = 'kubernetes.default.svc.cluster.local'

/** A request that probes answer from any address. `flotilla machine add` sends it from the hosts. */
export const OUTSIDE_REQUEST = { sourcePort: CALLBACK_PORT + 1, packet: packetOf(REQUEST, Buffer.alloc(TOKEN_BYTES)) }

/** The responses received: `dns`, `service`, `reply ADDRESS`, `callback ADDRESS` or `large ADDRESS`. */
export type Answer = string

export interface Exchange {
  /** Sends one query to DNS, one request to the probe's Service address, and a small and a large one to each peer's probe address. */
  send(peers: readonly string[]): void
  close(): void
}

export async function openExchange(
  wiring: NamespaceConfig,
  onAnswer: (answer: Answer) => void,
  signal: AbortSignal,
): Promise<Exchange> {
  const sockets = await openNamespace(wiring, [PROBE_PORT, CALLBACK_PORT, ...CLIENT_PORTS], signal)
  const token = randomBytes(TOKEN_BYTES)
  const server = sockets.get(PROBE_PORT)
  const answer = (packet: Buffer, { address, port }: RemoteInfo): void => {
    if (packet.length <= TOKEN_BYTES || !CLIENT_PORTS.includes(port)) return
    if (packet[0] === LARGE_REQUEST)
      server?.send(packetOf(LARGE_REPLY, packet.subarray(1, 1 + TOKEN_BYTES)), port, address)
    if (packet.length !== 1 + TOKEN_BYTES || packet[0] !== REQUEST) return
    server?.send(packetOf(REPLY, packet.subarray(1)), port, address)
    if (address !== wiring.gateway) server?.send(packetOf(CALLBACK, packet.subarray(1)), CALLBACK_PORT, address)
  }
  const receive = (packet: Buffer, { address, port }: RemoteInfo): void => {
    if (address === wiring.dnsAddress && port === DNS_PORT) onAnswer('dns')
    else if (!token.equals(packet.subarray(1))) return
    else if (address === wiring.dnsAddress) onAnswer('service')
    else onAnswer(`${ANSWERS[packet[0] ?? 0]} ${address}`)
  }
  for (const socket of sockets.values()) socket.on('message', socket === server ? answer : receive)
  const query = encode({ type: 'query', id: 1, questions: [{ type: 'A', name: PROBED_NAME }] })
  const large = Buffer.concat([packetOf(LARGE_REQUEST, token)], wiring.mtu - HEADER_BYTES)
  let sent = 0
  return {
    send: (peers) => {
      const client = sockets.get(CLIENT_PORTS[sent++ % CLIENT_PORTS.length] ?? 0)
      client?.send(query, DNS_PORT, wiring.dnsAddress)
      for (const address of [wiring.dnsAddress, ...peers]) client?.send(packetOf(REQUEST, token), PROBE_PORT, address)
      for (const address of peers) client?.send(large, PROBE_PORT, address)
    },
    close: () => {
      for (const socket of sockets.values()) socket.close()
    },
  }
}

function packetOf(kind: number, token: Buffer): Buffer {
  return Buffer.concat([Buffer.of(kind), token])
}
