/** The fallback for kernels that cannot abort sockets: new pods get a TCP keepalive that gives up after 40 s. */
import { once } from 'node:events'
import { type AddressInfo, connect, createServer } from 'node:net'
import { abortSockets, HOST_NAMESPACE } from '../network/sockets.ts'

const SHORT_KEEPALIVE = {
  'net.ipv4.tcp_keepalive_time': '20',
  'net.ipv4.tcp_keepalive_intvl': '5',
  'net.ipv4.tcp_keepalive_probes': '4',
}
const LOOPBACK = '127.0.0.1'
const CONNECT_TIMEOUT_MS = 5_000

let canAbort: Promise<boolean> | undefined

/** Empty if the kernel can abort sockets. */
export async function readKeepaliveSysctls(): Promise<Record<string, string>> {
  canAbort ??= abortTestConnection().catch(() => false)
  return (await canAbort) ? {} : SHORT_KEEPALIVE
}

/** Many hosts do not expose their kernel's configuration. */
async function abortTestConnection(): Promise<boolean> {
  const server = createServer((accepted) => accepted.on('error', () => undefined).resume())
  await once(server.listen(0, LOOPBACK), 'listening')
  const { port } = server.address() as AddressInfo
  const client = connect(port, LOOPBACK).on('error', () => undefined)
  try {
    await once(client, 'connect', { signal: AbortSignal.timeout(CONNECT_TIMEOUT_MS) })
    const pair = { local: `${LOOPBACK}:${client.localPort}`, remote: `${LOOPBACK}:${port}` }
    return await abortSockets(HOST_NAMESPACE, [pair])
  } finally {
    client.destroy()
    server.close()
  }
}
