/**
 * Pings peers through the tunnel with empty UDP packets. A keepalive gets no reply, and postpones the receiver's own.
 * These packets do reach the peer's counters, and its kernel answers them with "port unreachable" even while its agent
 * is down. Only a connected socket receives that answer, so each peer has one.
 */
import { createSocket, type Socket } from 'node:dgram'

export interface Pinger {
  /** Pings these addresses, and forgets all others. */
  ping(addresses: ReadonlySet<string>): void
  /** Refers to the last ping. */
  hasAnswered(address: string): boolean
  close(): void
}

export function createPinger(port: number): Pinger {
  const sockets = new Map<string, Socket>()
  const answered = new Set<string>()
  const open = (address: string): Socket => {
    const socket = createSocket('udp4')
    socket.on('error', ({ code }: NodeJS.ErrnoException) => {
      if (code === 'ECONNREFUSED') answered.add(address)
    })
    socket.once('connect', () => socket.send(''))
    socket.connect(port, address)
    return socket
  }
  const ping = (addresses: ReadonlySet<string>): void => {
    for (const [address, socket] of sockets) {
      // A socket without an answer is replaced, because its source address may be outdated.
      if (addresses.has(address) && answered.has(address)) continue
      socket.close()
      sockets.delete(address)
    }
    answered.clear()
    for (const address of addresses) {
      const socket = sockets.get(address)
      if (socket) socket.send('')
      else sockets.set(address, open(address))
    }
  }
  return { ping, hasAnswered: (address) => answered.has(address), close: () => ping(new Set()) }
}
