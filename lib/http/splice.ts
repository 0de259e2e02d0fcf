import type { Duplex } from 'node:stream'
import { collectRelayedBuffers } from './relayed-buffers.ts'

/** How long a connection may take to flush its data after its peer has closed. */
const FLUSH_TIMEOUT_MS = 30_000

/** Copies bytes in both directions, with backpressure and half-close. Settles when both connections are closed. */
export async function splice(one: Duplex, other: Duplex): Promise<void> {
  await Promise.all([copy(one, other), copy(other, one)])
}

function copy(from: Duplex, to: Duplex): Promise<void> {
  return new Promise((resolve) => {
    const closed = (): void => {
      resolve()
      if (!from.readableEnded || to.writableFinished || to.destroyed) return void to.destroy()
      const late = setTimeout(() => to.destroy(), FLUSH_TIMEOUT_MS)
      to.once('finish', () => to.destroy()).once('close', () => clearTimeout(late))
    }
    from.on('error', () => from.destroy())
    if (from.destroyed) closed()
    else from.once('close', closed).pipe(to)
  })
}

/** Like `splice`, but a close of either connection destroys the other at once. The caller handles `client`'s errors. */
export function pipeUntilClosed(client: Duplex, remote: Duplex): void {
  remote.on('error', () => client.destroy())
  remote.on('close', () => client.destroy())
  client.on('close', () => remote.destroy())
  client.pipe(remote).pipe(client)
  for (const stream of [client, remote]) collectRelayedBuffers(stream)
}
