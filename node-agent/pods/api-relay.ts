/**
 * Relays connections from pods to a reachable API server. The API's cluster IP is a local address while the agent runs,
 * so pods on any network reach it through their gateway. TLS passes through; the server certificate includes that
 * address.
 */

import { createServer, type Socket } from 'node:net'
import { pipeline } from 'node:stream'
import type { Logger } from 'pino'
import type { ServerList } from '../../lib/client/server-list.ts'
import { DONE, type Result } from '../../lib/controller/controller.ts'
import { createLoop } from '../../lib/controller/loop.ts'
import { CLUSTER_PORT } from '../../lib/domain/network/cluster-address.ts'
import { run, runOrThrow } from '../../lib/os/command.ts'
import { isExpectedListenError } from '../listen-errors.ts'
import type { MachineNetwork } from '../network/index.ts'
import { claimableAddress } from '../network/service-overlap.ts'
import { createWarnOnce } from '../warn-once.ts'
import { type ConnectToServer, createUpstreams, type Upstreams } from './api-upstreams.ts'

interface RelayOptions {
  readonly servers: ServerList
  readonly connectToServer?: ConnectToServer | undefined
  readonly network: Pick<MachineNetwork, 'services' | 'isServiceRangeKnown' | 'subscribe'>
  readonly log: Logger
}

const MAX_CONNECTIONS = 4_096
const RETRY_MS = 10_000
/** Detects a server that has rebooted between two checks, and a pod that is gone. */
const KEEP_ALIVE_MS = 30_000
const DEVICE = ['dev', 'lo']

/** Runs until `signal` fires, then removes the address. */
export async function relayApi(
  { servers, connectToServer, network, log }: RelayOptions,
  signal: AbortSignal,
): Promise<void> {
  const wanted = () => (network.isServiceRangeKnown() ? claimableAddress(network.services(), 'apiAddress') : undefined)
  const upstreams = createUpstreams(servers)
  const monitoring = connectToServer && upstreams.monitor(connectToServer, signal)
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
    if (address !== undefined) await serve(address, upstreams, serving.signal)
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
  await monitoring
}

/** Resolves when `signal` fires; rejects if the address is in use. */
async function serve(address: string, upstreams: Upstreams, signal: AbortSignal): Promise<void> {
  await runOrThrow('ip', ['address', 'replace', `${address}/32`, ...DEVICE, 'scope', 'host'])
  const open = new Set<Socket>()
  const server = createServer({ allowHalfOpen: true }, (client) => {
    open.add(client)
    client.on('error', () => client.destroy()).once('close', () => open.delete(client))
    relayConnection(client, upstreams).catch(() => client.destroy())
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

async function relayConnection(client: Socket, upstreams: Upstreams): Promise<void> {
  const upstream = await upstreams.open()
  if (client.destroyed) return void upstream.destroy()
  for (const socket of [client, upstream]) socket.setNoDelay(true).setKeepAlive(true, KEEP_ALIVE_MS)
  pipeline(client, upstream, client, () => upstream.destroy())
}
