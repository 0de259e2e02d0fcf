/** Relays connections from another network namespace to the API server, and counts their bytes. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { readFileSync, writeFileSync } from 'node:fs'
import { type AddressInfo, connect, type Server, type Socket } from 'node:net'
import { join } from 'node:path'
import { tempDir } from '../../support/temp-dir.ts'
import { within } from '../../support/within.ts'
import type { BenchFleet } from '../flotilla/running.ts'

export interface Uplink {
  /** Leads through the relay. */
  readonly kubeconfig: string
  countBytesSent(): number
  close(): void
}

const LISTEN_TIMEOUT_MS = 60_000
const LISTEN_SCRIPT = `const server = net.createServer().listen(0, '127.0.0.1', () => process.send('listening', server))`

/** A socket stays in the namespace that it was created in, so a child process creates it and passes it on. */
async function listenBeside(pid: number): Promise<Server> {
  const args = [`--target=${pid}`, '--net', process.execPath, '-e', LISTEN_SCRIPT]
  const child = spawn('nsenter', args, { stdio: ['ignore', 'ignore', 'inherit', 'ipc'] })
  const [, server] = await within(LISTEN_TIMEOUT_MS, once(child, 'message'), 'the relay').finally(() => child.kill())
  return server
}

/** Listens in the network namespace of the process `pid`. */
export async function openUplink({ api: { host, port }, dataDir }: BenchFleet, pid: number): Promise<Uplink> {
  const clients: Socket[] = []
  const relay = await listenBeside(pid)
  relay.on('connection', (client) => {
    const server = connect({ host, port, noDelay: true })
    clients.push(client.setNoDelay())
    client.on('error', () => server.destroy()).on('close', () => server.destroy())
    server.on('error', () => client.destroy())
    client.pipe(server).pipe(client)
  })
  const relayPort = (relay.address() as AddressInfo).port
  const kubeconfig = join(tempDir(), 'kubeconfig')
  const original = readFileSync(join(dataDir, 'kubeconfig'), 'utf8')
  writeFileSync(kubeconfig, original.replaceAll(`${host}:${port}`, `${host}:${relayPort}`), { mode: 0o600 })
  return {
    kubeconfig,
    countBytesSent: () => clients.reduce((total, { bytesRead }) => total + bytesRead, 0),
    close() {
      relay.close()
      for (const client of clients) client.destroy()
    },
  }
}
