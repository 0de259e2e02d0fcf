/** A TCP proxy in front of a server, whose connections can be cut. */
import { once } from 'node:events'
import { readFileSync, writeFileSync } from 'node:fs'
import { type AddressInfo, connect, createServer, type Socket } from 'node:net'
import { join } from 'node:path'
import { tempDir } from '../../support/temp-dir.ts'

export interface BreakableEndpoint {
  /** The given kubeconfig, with the relay as its server. */
  readonly kubeconfig: string
  /** Resets every connection that is open now. */
  cut(): void
  /** While true, also resets every new connection. */
  refuse(isRefusing: boolean): void
  close(): Promise<void>
}

export async function openBreakableEndpoint(kubeconfig: string): Promise<BreakableEndpoint> {
  const text = readFileSync(kubeconfig, 'utf8')
  const [server = '', port] = /https:\/\/127\.0\.0\.1:(\d+)/.exec(text) ?? []
  const sockets = new Set<Socket>()
  let isDown = false
  const relay = createServer((near) => {
    if (isDown) return void near.resetAndDestroy()
    const far = connect(Number(port), '127.0.0.1')
    for (const [one, other] of [
      [near, far],
      [far, near],
    ] as const) {
      sockets.add(one)
      one.on('error', () => other.destroy())
      one.on('close', () => {
        sockets.delete(one)
        other.destroy()
      })
      one.pipe(other)
    }
  })
  relay.listen(0, '127.0.0.1')
  await once(relay, 'listening')
  const path = join(tempDir(), 'kubeconfig')
  writeFileSync(path, text.replace(server, `https://127.0.0.1:${(relay.address() as AddressInfo).port}`), {
    mode: 0o600,
  })
  const cut = (): void => {
    for (const socket of sockets) socket.resetAndDestroy()
  }
  return {
    kubeconfig: path,
    cut,
    refuse: (isRefusing) => {
      isDown = isRefusing
      if (isDown) cut()
    },
    close: async () => {
      cut()
      relay.close()
      await once(relay, 'close')
    },
  }
}
