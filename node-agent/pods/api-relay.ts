/**
 * Relays connections from pods to a reachable API server. The API's cluster IP is a local address while the agent runs,
 * so pods on any network reach it through their gateway. TLS passes through; the server certificate includes that
 * address.
 */

import { connect, createServer, type Socket } from 'node:net'
import { pipeline } from 'node:stream'
import type { Logger } from 'pino'
import type { buildConnector } from 'undici'
import { CLUSTER_PORT } from '../../crds/subnet/cluster-address.ts'
import { failOver, type ServerList } from '../../lib/client/server-list.ts'
import { DONE, type Result } from '../../lib/controller/controller.ts'
import { createLoop } from '../../lib/controller/loop.ts'
import { run, runOrThrow } from '../../lib/os/command.ts'
import { isExpectedListenError } from '../listen-errors.ts'
import type { MachineNetwork } from '../network/index.ts'
import { claimableAddress } from '../network/service-overlap.ts'
import { createWarnOnce } from '../warn-once.ts'

interface RelayOptions {
  readonly servers: ServerList
  readonly network: Pick<MachineNetwork, 'services' | 'isServiceRangeKnown' | 'subscribe'>
  readonly log: Logger
}

const CONNECT_MS = 3_000
const MAX_CONNECTIONS = 4_096
const RETRY_MS = 10_000
const KEEP_ALIVE_MS = 30_000
const DEVICE = ['dev', 'lo']

/** Runs until `signal` fires, then removes the address. */
export async function relayApi({ servers, network, log }: RelayOptions, signal: AbortSignal): Promise<void> {
  const wanted = () => (network.isServiceRangeKnown() ? claimableAddress(network.services(), 'apiAddress') : undefined)
  const loop = createLoop()
  let address: string | undefined
  let serving: AbortController | undefined
  const unsubscribe = network.subscribe(() => {
    if (wanted() === address) return
    serving?.abort()
    loop.wake()
  })
  signal.addEventListener('abort', () => serving?.abort(), { once: true })
  const sync = async (): Promise<Result> => {
    address = wanted()
    serving = new AbortController()
    if (address !== undefined) await serve(address, servers, serving.signal)
    // An agent that crashed may have left it behind.
    else if (network.isServiceRangeKnown())
      await run('ip', ['address', 'delete', `${network.services().apiAddress}/32`, ...DEVICE])
    return DONE
  }
  const warnOnce = createWarnOnce(log)
  const onError = (error: unknown): void =>
    warnOnce('API relay failed; pods cannot reach the API through this agent', error)
  // Another agent on this host may hold the address; keep retrying to take over.
  const health = { name: 'API relay', isLongRunning: true, isHandled: isExpectedListenError }
  await loop.run({ ...health, sync, resyncMs: RETRY_MS, retry: { delayMs: RETRY_MS, onError } }, signal)
  unsubscribe()
}

/** Resolves when `signal` fires; rejects if the address is in use. */
async function serve(address: string, servers: ServerList, signal: AbortSignal): Promise<void> {
  await runOrThrow('ip', ['address', 'replace', `${address}/32`, ...DEVICE, 'scope', 'host'])
  const open = new Set<Socket>()
  const dialServer = failOver(dial, servers)
  const server = createServer({ allowHalfOpen: true }, (client) => {
    open.add(client)
    client.on('error', () => client.destroy()).once('close', () => open.delete(client))
    relayConnection(client, address, dialServer)
  })
  return new Promise((resolve, reject) => {
    const stop = (): void => {
      server.close()
      for (const client of open) client.destroy()
      void run('ip', ['address', 'delete', `${address}/32`, ...DEVICE]).then(() => resolve(), reject)
    }
    server.maxConnections = MAX_CONNECTIONS
    server.on('error', reject).listen(CLUSTER_PORT, address, () => {
      if (signal.aborted) stop()
      else signal.addEventListener('abort', stop, { once: true })
    })
  })
}

/** Each connection fails over independently. */
function relayConnection(client: Socket, address: string, dialServer: buildConnector.connector): void {
  dialServer({ hostname: address, protocol: 'https:', port: String(CLUSTER_PORT) }, (error, upstream) => {
    if (error) return void client.destroy()
    for (const socket of [client, upstream]) socket.setNoDelay(true).setKeepAlive(true, KEEP_ALIVE_MS)
    pipeline(client, upstream, client, () => upstream.destroy())
  })
}

/** Plain TCP: the client performs the TLS handshake with the server. */
const dial: buildConnector.connector = ({ hostname, port }, callback) => {
  const socket = connect({ host: hostname, port: Number(port), allowHalfOpen: true })
  const fail = (error: Error): void => callback(error, null)
  socket.setTimeout(CONNECT_MS, () => socket.destroy(new Error(`timed out connecting to ${hostname}`)))
  socket.once('error', fail).once('connect', () => {
    socket.setTimeout(0)
    socket.off('error', fail).on('error', () => socket.destroy())
    callback(null, socket)
  })
}
