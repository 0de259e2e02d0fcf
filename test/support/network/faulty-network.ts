/** A TCP relay that can reset connections or silently drop traffic. */
import { once } from 'node:events'
import { type AddressInfo, connect, createServer, type Socket } from 'node:net'

export interface FaultyNetwork extends AsyncDisposable {
  readonly port: number
  /** Connections open now. */
  readonly open: number
  /** From all clients so far. */
  readonly sentBytes: number
  /** Resets every open connection but keeps accepting new ones. */
  cut(): void
  /** Silently drops all traffic on existing and new connections. */
  swallow(): void
  /** Resets every connection and refuses new ones, as if the server had stopped. */
  shut(): Promise<void>
}

export async function openFaultyNetwork(targetPort: number): Promise<FaultyNetwork> {
  const sockets = new Set<Socket>()
  let isSwallowing = false
  let sentBytes = 0
  const relay = createServer((near) => {
    near.on('data', (chunk) => {
      sentBytes += chunk.length
    })
    const far = connect(targetPort, '127.0.0.1')
    join(near, far, sockets, () => isSwallowing)
    join(far, near, sockets, () => isSwallowing)
  })
  relay.listen(0, '127.0.0.1')
  await once(relay, 'listening')
  const { port } = relay.address() as AddressInfo
  const cut = (): void => {
    for (const socket of sockets) socket.resetAndDestroy()
  }
  const shut = async (): Promise<void> => {
    if (!relay.listening) return
    const closed = once(relay, 'close')
    relay.close()
    cut()
    await closed
  }
  return {
    port,
    get open() {
      return sockets.size / 2
    },
    get sentBytes() {
      return sentBytes
    },
    cut,
    swallow: () => {
      isSwallowing = true
    },
    shut,
    [Symbol.asyncDispose]: shut,
  }
}

function join(from: Socket, to: Socket, sockets: Set<Socket>, isSwallowing: () => boolean): void {
  sockets.add(from)
  from.on('data', (chunk) => {
    if (!isSwallowing()) to.write(chunk)
  })
  from.on('end', () => {
    if (!isSwallowing()) to.end()
  })
  from.on('error', () => {
    if (!isSwallowing()) to.destroy()
  })
  from.on('close', () => {
    sockets.delete(from)
    if (!isSwallowing()) to.destroy()
  })
}
