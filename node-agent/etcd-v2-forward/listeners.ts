/** Keeps the agent's listeners for legacy clients open. An unavailable address does not prevent the agent from running. */

import type { Logger } from 'pino'
import { DONE, type Result } from '../../lib/controller/controller.ts'
import { createLoop } from '../../lib/controller/loop.ts'
import type { Runnable } from '../../lib/controller/runnable.ts'
import { sleep, systemClock } from '../../lib/time/clock.ts'
import type { MachineTls, Renewal } from '../machine/certificate.ts'
import { follow } from '../network/kernel.ts'
import { type BridgeOptions, bridgeAddresses, createBridgeGuard } from './bridge.ts'
import { fleetSocket } from './fleet-socket.ts'
import { type Forward, type ForwardOptions, forwardEtcdV2, type Upstream } from './forward.ts'
import { rootSocket } from './root-socket.ts'
import {
  type Address,
  ETCD_CLIENT_PORT,
  isReservedByServer,
  overlaps,
  readServerSettings,
  watchFile,
} from './server-settings.ts'

export interface LegacySettings extends Upstream, Pick<ForwardOptions, 'allowedHosts'> {
  /** etcd v2 addresses that are open to every client that can reach them. */
  readonly listen: readonly Address[]
  /** etcd v2 ports for local containers; see bridge.ts. */
  readonly bridgePorts?: readonly number[]
  /** The path of the socket for fleetctl. */
  readonly fleetSocket?: string | undefined
  /** The path of root's etcd v2 socket. */
  readonly rootSocket?: string | undefined
  /** The settings file of a server on this host, whose addresses are left free. */
  readonly serverSettings?: string
}

interface LegacyOptions extends LegacySettings {
  /** Required for `bridgePorts`. */
  readonly machine?: BridgeOptions
  /** Subscribes to renewals of `tls`. */
  readonly onTlsRenewal?: Renewal['subscribe'] | undefined
  readonly log: Logger
  /** Delay before retrying an unavailable address. Defaults to 10,000. */
  readonly retryMs?: number
}

const RETRY_MS = 10_000
const RESYNC_MS = 60_000
/** The machine's address is known shortly after the agent starts. */
const STARTUP_MS = 500

export function legacyListeners(given: LegacyOptions): Runnable[] {
  let renewed: MachineTls | undefined
  given.onTlsRenewal?.((tls) => {
    renewed = tls
  })
  const options = { ...given, renewedTls: () => renewed }
  const listeners = [etcdV2Listeners(options)]
  if (options.fleetSocket) listeners.push(fleetSocket({ ...options, path: options.fleetSocket }))
  if (options.rootSocket) listeners.push(rootSocket({ ...options, path: options.rootSocket }))
  return listeners
}

function etcdV2Listeners(options: LegacyOptions): Runnable {
  const { listen, bridgePorts = [], serverSettings, log, retryMs = RETRY_MS } = options
  const machine = bridgePorts.length > 0 ? options.machine : undefined
  const start = async (signal: AbortSignal): Promise<void> => {
    const loop = createLoop()
    const guard = machine && createBridgeGuard(machine, signal)
    const listeners = createListenerSet(options)
    watchFile(serverSettings, loop.wake, signal)
    const following = machine && followAddresses(loop.wake, signal)
    /** Resolves with whether all addresses are served. */
    const updateListeners = async (): Promise<boolean> => {
      const settings = await readServerSettings(serverSettings)
      const isFree = (address: Address) => !isReservedByServer(address, settings)
      const guarded = (machine ? await bridgeAddresses(bridgePorts, machine.address()) : [])
        .filter((address) => isFree(address) && !listen.some((other) => overlaps(other, address)))
        .map((address) => ({ ...address, guard }))
      const unguarded = listen.filter((address) => address.port !== ETCD_CLIENT_PORT || isFree(address))
      return listeners.keep([...unguarded, ...guarded])
    }
    const sync = async (): Promise<Result> => {
      const isStarting = machine?.address() === ''
      const isComplete = await updateListeners().catch((error: unknown) => {
        log.warn({ err: error }, 'cannot determine the addresses for etcd v2 clients; retrying')
        return false
      })
      if (isStarting) return { requeueAfterMs: STARTUP_MS }
      return isComplete ? DONE : { requeueAfterMs: retryMs }
    }
    await loop.run({ sync, resyncMs: RESYNC_MS }, signal)
    await Promise.all([listeners.keep([]), following])
  }
  return { name: 'etcd v2', start }
}

/** Docker creates its bridge when it starts, moments before the first container connects. */
async function followAddresses(onChange: () => void, signal: AbortSignal): Promise<void> {
  do await follow(['ip', '-4', 'monitor', 'address'], onChange, signal)
  while (await sleep(systemClock, RETRY_MS, signal))
}

type Wanted = Address & Pick<ForwardOptions, 'guard'>

function createListenerSet({ log, ...shared }: LegacyOptions) {
  const open = new Map<string, Forward>()
  const failures = new Map<string, string>()
  const add = async (key: string, wanted: Wanted): Promise<void> => {
    const { host, port } = wanted
    try {
      const forward = await forwardEtcdV2({ ...shared, ...wanted })
      open.set(key, forward)
      failures.delete(key)
      log.info({ host, port: forward.port }, 'serving etcd v2')
    } catch (error) {
      const why = (error as NodeJS.ErrnoException).code ?? String(error)
      if (why !== failures.get(key)) log.warn({ host, port, err: error }, 'cannot listen for etcd v2 clients; retrying')
      failures.set(key, why)
    }
  }
  return {
    /** Resolves with whether all of `addresses` are served. */
    keep: async (addresses: readonly Wanted[]): Promise<boolean> => {
      const wanted = new Map(addresses.map((address) => [`${address.host}:${address.port}`, address]))
      for (const [key, forward] of open) if (!wanted.has(key) && open.delete(key)) await forward.close()
      await Promise.all([...wanted].map(([key, address]) => open.has(key) || add(key, address)))
      return open.size === wanted.size
    },
  }
}
