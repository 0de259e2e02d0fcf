/** A watcher that never reads, so its events accumulate in the kernel and then in the server. */
import { once } from 'node:events'
import { connect, type Socket } from 'node:net'
import { connect as connectTls } from 'node:tls'
import type { Target } from './connection.ts'
import { template } from './template.ts'

const CONNECT_TIMEOUT_MS = 20_000

/** Resolves once the request is sent. */
export async function stalledWatch(target: Target, request: string): Promise<Disposable> {
  const { host, port, tls } = target
  const raw = connect({ host, port })
  const socket: Socket = tls ? connectTls({ socket: raw, ...tls, servername: 'localhost' }) : raw
  socket.on('error', () => undefined) // the server may drop the connection
  await once(socket, tls ? 'secureConnect' : 'connect', { signal: AbortSignal.timeout(CONNECT_TIMEOUT_MS) })
  socket.write(template(request)(0))
  socket.pause()
  raw.pause()
  return { [Symbol.dispose]: () => void socket.destroy() }
}
