/**
 * Ends the TCP connections that a lost, removed or rebooted machine has left half-open. A program that is waiting for a
 * reply sends nothing, so its kernel would notice only after hours, if ever. Idle while all machines are healthy.
 */
import { setMaxListeners } from 'node:events'
import { isDeepStrictEqual } from 'node:util'
import type { Logger } from 'pino'
import { Subnet } from '../../crds/subnet/subnet.ts'
import { childController } from '../../lib/async/abort.ts'
import type { ApiClient } from '../../lib/client/client.ts'
import { DONE, type Result } from '../../lib/controller/controller.ts'
import { createLoop, type LoopOptions } from '../../lib/controller/loop.ts'
import type { Runnable } from '../../lib/controller/runnable.ts'
import { readSubnets } from '../../lib/domain/network/subnet-network.ts'
import { readBootTimeMs } from '../../lib/os/boot.ts'
import { systemClock } from '../../lib/time/clock.ts'
import { createCheckpoint } from '../last-known.ts'
import type { MachineNetwork } from '../network/index.ts'
import { leaseOf } from '../network/lease.ts'
import type { Elements } from '../network/listing.ts'
import { HOST_NAMESPACE, listContainerNamespaces } from '../network/sockets.ts'
import { createWarnOnce } from '../warn-once.ts'
import { createDepartedSweeper } from './departed.ts'
import {
  type LeaseHolder,
  listIsolated,
  listOtherHolders,
  listResets,
  listSuspects,
  type Peer,
  type RemovedPeer,
  trackRemoved,
} from './peers.ts'
import { createProber, type UnreachablePeer } from './reachability.ts'
import { refuseConnections } from './refusal.ts'
import { abortConnectionAttempts, type SweepOptions, sweep } from './sweep.ts'

export interface LostMachinesOptions extends Pick<SweepOptions, 'isWorkload'> {
  readonly client: Pick<ApiClient, 'patch'>
  readonly machineName: string
  readonly dataDir: string
  readonly network: Pick<MachineNetwork, 'localRange' | 'subnets' | 'subscribe' | 'subscribeToSubnets'>
  /** Called when the set of unreachable machines changes. */
  readonly onUnreachable: (peers: readonly Peer[]) => void
  /** The Service rules that the kernel has. */
  readonly readRules: () => Elements
  readonly log: Logger
}

type Options = LostMachinesOptions & SweepOptions

const PROBE_INTERVAL_MS = 1_000
/** For renewing the refusal, and for aborting new connection attempts. */
const REPEAT_MS = 10_000
const RETRY = { firstMs: 500, maxMs: 5_000 }
const COALESCE_MS = 250
const MAX_PUBLISHED_RESETS = 64

export function lostMachinesRunnable(options: LostMachinesOptions): Runnable {
  const warnOnce = createWarnOnce(options.log)
  return { name: 'lost machines', start: (signal) => run({ ...options, warnOnce }, childController(signal).signal) }
}

async function run(options: Options, signal: AbortSignal): Promise<void> {
  const { network, machineName, warnOnce } = options
  setMaxListeners(0, signal) // one listener for each probe
  const loop = createLoop()
  const subscriptions = [network.subscribe(loop.wake), network.subscribeToSubnets(loop.wake)]
  const findUnreachable = createProber(signal)
  const publisher = createResetPublisher(options, signal)
  const disconnect = createDisconnector(options, publisher.add)
  const followResets = createResetFollower(options)
  const sweepDeparted = createDepartedSweeper()
  let holders: readonly LeaseHolder[] = []
  let removed: readonly RemovedPeer[] = []
  let isCleanedUp = false
  const sync = async (): Promise<Result> => {
    const own = network.localRange()
    if (own && !isCleanedUp) {
      await refuseConnections([]) // left by an agent that crashed
      isCleanedUp = true
    }
    const analysis = readSubnets(own ? network.subnets() : [])
    removed = analysis.network ? trackRemoved(removed, holders, analysis.leases, systemClock.monotonicMs()) : []
    holders = listOtherHolders(analysis.leases, machineName)
    // The backend `alloc` may have no routes for the probe.
    const suspects = analysis.network?.backend.type === 'alloc' ? [] : [...listSuspects(holders), ...removed]
    await disconnect(await findUnreachable(suspects))
    if (analysis.network) await followResets(listResets(holders, machineName))
    const isolated = listIsolated(analysis.leases)
    await sweepDeparted(isolated, options.readRules())
    return suspects.length + isolated.length > 0 ? { requeueAfterMs: PROBE_INTERVAL_MS } : DONE
  }
  const onError = (error: unknown): void => warnOnce('failed to end the connections to a lost machine', error)
  const schedule = { retry: { delayMs: RETRY, onError }, coalesceMs: COALESCE_MS }
  await Promise.all([loop.run({ sync, ...schedule }, signal), publisher.run(schedule)])
  for (const unsubscribe of subscriptions) unsubscribe()
  await disconnect([]).catch(onError)
}

/** The returned function refuses new connections to the peers, and then aborts the existing ones. */
function createDisconnector(
  options: Options,
  onAborted: (peer: UnreachablePeer) => void,
): (peers: readonly UnreachablePeer[]) => Promise<void> {
  let current: readonly UnreachablePeer[] = []
  let isApplied = true
  let appliedAtMs = 0
  return async (peers) => {
    if (!isDeepStrictEqual(peers, current)) {
      current = peers
      isApplied = false
      options.log.info({ machines: peers.map(({ machineName }) => machineName) }, 'unreachable machines changed')
      options.onUnreachable(peers)
    }
    const isRepeatDue = peers.length > 0 && systemClock.monotonicMs() - appliedAtMs >= REPEAT_MS
    if (isApplied && !isRepeatDue) return
    await refuseConnections(peers)
    if (isApplied) await abortConnectionAttempts(peers, options)
    else if (peers.length > 0)
      await sweep(peers, [HOST_NAMESPACE, ...(await listContainerNamespaces())], options, onAborted)
    isApplied = true
    appliedAtMs = systemClock.monotonicMs()
  }
}

/** The returned function aborts the sockets whose other end is gone, once for each reset. */
function createResetFollower(options: Options): (resets: readonly Required<Peer>[]) => Promise<void> {
  const keyOf = ({ machineName, resetAtMs }: Peer): string => `${machineName} ${resetAtMs}`
  // No socket predates this machine's boot. A time in the future comes from a wrong clock, and would match them all.
  const isRelevant = ({ resetAtMs }: Required<Peer>): boolean =>
    resetAtMs > readBootTimeMs() && resetAtMs < systemClock.now().getTime()
  // After an agent restart, such a time may have passed, and would match healthy idle connections.
  const checkpoint = createCheckpoint<readonly string[]>(options.dataDir, 'connection-resets', systemClock.monotonicMs)
  let handled: ReadonlySet<string> | undefined
  return async (resets) => {
    handled ??= new Set(await checkpoint.read(Array.isArray))
    const added = resets.filter((reset) => !handled?.has(keyOf(reset)))
    if (added.length === 0) return
    const due = added.filter(isRelevant)
    if (due.length > 0) await sweep(due, [HOST_NAMESPACE, ...(await listContainerNamespaces())], options)
    handled = new Set(resets.map(keyOf))
    await checkpoint.save([...handled], true)
  }
}

/**
 * A partitioned machine misses the TCP resets, so it reads them from this machine's lease when it returns. This has its
 * own loop, so that an unavailable API server does not delay the probes.
 */
function createResetPublisher({ client, network, machineName: ownName }: Options, signal: AbortSignal) {
  const pending = new Map<string, UnreachablePeer>()
  const loop = createLoop()
  const sync = async (): Promise<Result> => {
    const peers = [...pending.values()]
    const lease = peers.length > 0 && leaseOf(readSubnets(network.subnets()), ownName, network.localRange()?.range)
    if (!lease) return DONE
    const { metadata, status } = lease.subnet
    const kept = status?.connectionResets?.filter(({ machineName }) => !pending.has(machineName)) ?? []
    const added = peers.map(({ machineName, since, hostAddresses }) => ({
      machineName,
      time: since,
      hostNetwork: hostAddresses.length > 0,
    }))
    const connectionResets = [...kept, ...added].slice(-MAX_PUBLISHED_RESETS)
    const body = { metadata: { resourceVersion: metadata.resourceVersion }, status: { connectionResets } }
    if (!isDeepStrictEqual(connectionResets, status?.connectionResets))
      await client.patch(Subnet, metadata.name, { type: 'merge', subresource: 'status', body, signal })
    for (const peer of peers) if (pending.get(peer.machineName) === peer) pending.delete(peer.machineName)
    return DONE
  }
  return {
    add: (peer: UnreachablePeer): void => {
      pending.set(peer.machineName, peer)
      loop.wake()
    },
    run: (schedule: Omit<LoopOptions, 'sync'>): Promise<void> =>
      loop.run({ name: 'connection resets', sync, ...schedule }, signal),
  }
}
