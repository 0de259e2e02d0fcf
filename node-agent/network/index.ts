/**
 * This machine's part of the pod network. Leases a range once a root Subnet exists, programs routes to all other
 * ranges, and repairs outside changes. Owns the lease, /run/flannel/subnet.env, and the VXLAN device, routes and
 * nftables table that carry its mark. Reads all Subnets.
 */

import { randomInt } from 'node:crypto'
import { isDeepStrictEqual } from 'node:util'
import type { Logger } from 'pino'
import type { Ipv4Range } from '../../crds/subnet/ipv4-range.ts'
import { DEFAULT_SERVICE_RANGE, SERVICE_RANGE_OVERLAP } from '../../crds/subnet/service-range.ts'
import { Subnet } from '../../crds/subnet/subnet.ts'
import type { ApiClient } from '../../lib/client/client.ts'
import { createInformer } from '../../lib/client/informer.ts'
import { DONE, type Result } from '../../lib/controller/controller.ts'
import { createLoop, type LoopOptions } from '../../lib/controller/loop.ts'
import type { Runnable } from '../../lib/controller/runnable.ts'
import { readSubnets } from '../../lib/domain/network/subnet-network.ts'
import { installAdvice } from '../../lib/os/install-advice.ts'
import { sleep, systemClock } from '../../lib/time/clock.ts'
import { createCheckpoint } from '../last-known.ts'
import { createWarnOnce } from '../warn-once.ts'
import { createChangeFilter } from './change-filter.ts'
import { createDockerOverlay, type OverlayState } from './docker/index.ts'
import { createRestartGuard, type RestartGuard } from './docker/restart-guard.ts'
import { PeerRejectedError } from './kernel.ts'
import type { TunnelHosts } from './names.ts'
import { createProbe, type ProbeOptions } from './probe/index.ts'
import type { NetworkState } from './probe/verdict.ts'
import { createReconciler, type LocalRange } from './reconciler.ts'
import type { ServiceNetwork } from './service-overlap.ts'
import { type ServiceRangeOptions, watchServiceRange } from './service-range.ts'
import { createTable, type Table } from './table.ts'
import { SUBNETS_FILE } from './teardown.ts'
import { createWireguardCheck } from './wireguard/check.ts'
import { createWireguardMonitor } from './wireguard/monitor.ts'

export type { NetworkState } from './probe/verdict.ts'
export type { LocalRange as OwnRange } from './reconciler.ts'

export interface NetworkOptions
  extends Pick<ProbeOptions, 'leaseDurationMs' | 'isPodAddress'>,
    Pick<ServiceRangeOptions, 'servers'> {
  readonly client: ApiClient
  readonly machineName: string
  readonly machineID: string
  readonly dataDir: string
  /** The address that other machines use. Default: that of the default route's interface. */
  readonly address?: string | undefined
  /** Tears the network down on stop. */
  readonly isTemporary?: boolean | undefined
  /** Puts Docker's default bridge into the machine's range. */
  readonly dockerOverlay?: boolean | undefined
  /** Shared with the agent's other users of Docker. */
  readonly restartGuard?: RestartGuard
  /** How long to wait for the API server before using the checkpoint. Default 5,000. */
  readonly serverWaitMs?: number | undefined
  readonly log: Logger
  /** Called when the state changes; undefined means that the fleet has no pod network. */
  readonly onState: (state: NetworkState | undefined) => void
}

export interface MachineNetwork extends Runnable {
  /** Undefined until the machine has a range, or if the fleet has no pod network. */
  localRange(): LocalRange | undefined
  /** Resolves once no restart of Docker is imminent. Call it before starting a container. */
  dockerSettled(): Promise<void>
  isDockerSettled(): boolean
  /** The ranges of the whole pod network. */
  ranges(): readonly Ipv4Range[]
  /** The Service range; the default until `isServiceRangeKnown`. Keeps its identity while nothing changes. */
  services(): ServiceNetwork
  isServiceRangeKnown(): boolean
  /** The interface addresses of the network's machines, by name. */
  machines(): ReadonlyMap<string, string>
  tunnelHosts(): TunnelHosts | undefined
  /** True shortly after startup, while a range may still be assigned. */
  isRangePending(): boolean
  /** Calls `listener` when `localRange`, `services`, `tunnelHosts`, `isRangePending`, `isDockerSettled` or a link may have changed. Returns the unsubscribe function. */
  subscribe(listener: () => void): () => void
  /** The nftables table, which also holds the elements of Services. */
  readonly table: Pick<Table, 'syncElements'>
  /** From the informer, or from the checkpoint until it has synced. */
  subnets(): readonly Readonly<Subnet>[]
  /** Returns the unsubscribe function. */
  subscribeToSubnets(listener: () => void): () => void
  /** Subscribes to the output of `nft monitor`; see `Table`. Returns the unsubscribe function. */
  subscribeToRules(onLine: Table['onMonitorLine']): () => void
  /** Why NetworkPolicies cannot be enforced, for the condition NetworkReady; undefined once they can. */
  reportPolicyError(error: unknown): void
}

/** Resync interval, for changes that raise no event. */
const RESYNC_MS = 60_000
const RETRY = { firstMs: 500, maxMs: RESYNC_MS }
/** Changes are batched for as long as the last round took, within these limits: it may have waited for a timeout. */
const COALESCE = { minMs: 50, maxMs: 1_000 }

export function createMachineNetwork(options: NetworkOptions): MachineNetwork {
  const { log, serverWaitMs = 5_000, restartGuard = createRestartGuard() } = options
  const { wake, run } = createLoop()
  const source = createSubnetSource(options, wake)
  const { informer, checkpoint, subnets, isAbsent } = source
  const table = createTable()
  const { notify, settle, ...listeners } = createListeners()
  const monitorFanOut = createMonitorFanOut(table)
  const onChange = (): void => {
    notify()
    wake()
  }
  const serviceRange = watchServiceRange(options, subnets, onChange)
  const wireguard = createWireguardMonitor(wake)
  const wireguardCheck = createWireguardCheck({ ...options, subnets: informer.list })
  informer.subscribe(wireguardCheck.wake)
  const reconciler = createReconciler({
    ...options,
    wireguard,
    checkpoint,
    subnets,
    services: serviceRange.current,
    table: { ...table, onMonitorLine: monitorFanOut.onMonitorLine },
    now: systemClock.now,
    randomInt: (count) => randomInt(count),
    warnOnce: createWarnOnce(log),
    onTunnelHosts: notify,
    onLocalRange: () => {
      notify()
      probe.wake()
      overlay.wake()
    },
    // Pods are told too, because their bridge may have been removed.
    onKernelChange: onChange,
  })
  const status = createStatus(options, serviceRange.current)
  const probe = createProbe({ ...options, target: reconciler.probeTarget, onVerdict: status.setProbe, onMiss: wake })
  const overlay = createDockerOverlay({
    ...options,
    restartGuard,
    target: () => dockerTarget(reconciler.localRange()) ?? (isAbsent() ? 'none' : undefined),
    onState: (state) => {
      status.setDocker(state)
      notify()
    },
  })
  const sync = async (signal: AbortSignal): Promise<Result> => {
    try {
      serviceRange.refresh()
      source.beginRound()
      // A server that has sent the Subnets is about to send the Service range.
      if (!source.isSynced() || serviceRange.isKnown()) status.setSetup(await reconciler.reconcile(signal))
      reconciler.throwIfPeerRejected()
      return DONE
    } finally {
      if (isAbsent()) {
        settle()
        overlay.wake()
      }
    }
  }
  const start = async (signal: AbortSignal): Promise<void> => {
    const following = informer.start(signal)
    const others = [probe, overlay, serviceRange, wireguard, wireguardCheck].map((part) => part.start(signal))
    void sleep(systemClock, 2 * serverWaitMs, signal).then(settle)
    const hasCheckpoint = await source.loadCheckpoint()
    // Without a checkpoint there is nothing to fall back on, so wait for the API server.
    await Promise.race([source.synced, hasCheckpoint ? sleep(systemClock, serverWaitMs, signal) : following])
    await run({ sync: () => sync(signal), ...scheduleOf(status.reportSetupError) }, signal)
    await Promise.all([following, ...others])
    await reconciler.stop()
  }
  return {
    name: 'network',
    start,
    localRange: reconciler.localRange,
    ranges: reconciler.ranges,
    tunnelHosts: reconciler.tunnelHosts,
    services: serviceRange.current,
    isServiceRangeKnown: serviceRange.isKnown,
    dockerSettled: overlay.settled,
    isDockerSettled: overlay.isSettled,
    reportPolicyError: status.reportPolicyError,
    table,
    subnets,
    machines: () => machinesIn(subnets()),
    subscribeToSubnets: informer.subscribe,
    subscribeToRules: monitorFanOut.add,
    ...listeners,
  }
}

/** The Subnets come from the checkpoint until a server has listed them. Calls `wake` when they need a round. */
function createSubnetSource({ client, log, dataDir, machineName }: NetworkOptions, wake: () => void) {
  const informer = createInformer({ client, log, kind: Subnet })
  const checkpoint = createCheckpoint<readonly Subnet[]>(dataDir, SUBNETS_FILE, systemClock.monotonicMs)
  let checkpointed: readonly Subnet[] | undefined
  let isSynced = false
  const subnets = () => (isSynced ? informer.list() : (checkpointed ?? []))
  const { beginRound, needsRound } = createChangeFilter(machineName, subnets)
  informer.subscribe((key, previous) => {
    if (needsRound(previous, informer.get(key))) wake()
  })
  const synced = informer.ready.then(() => {
    isSynced = true
    wake()
  })
  return {
    informer,
    checkpoint,
    subnets,
    synced,
    beginRound,
    isSynced: () => isSynced,
    isAbsent: () => isSynced && informer.list().length === 0,
    /** Resolves with whether there is one. */
    loadCheckpoint: async (): Promise<boolean> => {
      checkpointed = await checkpoint.read(readSubnets)
      return checkpointed !== undefined
    },
  }
}

function scheduleOf(onError: (error: unknown) => void): Omit<LoopOptions, 'sync'> {
  return { resyncMs: RESYNC_MS, retry: { delayMs: RETRY, onError }, coalesceMs }
}

function coalesceMs(syncMs: number): number {
  return Math.min(Math.max(COALESCE.minMs, syncMs), COALESCE.maxMs)
}

/** The overlay compares its targets by identity. */
const dockerTargets = new WeakMap<LocalRange, LocalRange>()

function dockerTarget(own: LocalRange | undefined): LocalRange | undefined {
  if (own && !dockerTargets.has(own)) dockerTargets.set(own, { ...own, mtu: own.dockerMtu ?? own.mtu })
  return own && dockerTargets.get(own)
}

/** Fans out `nft monitor` lines to the owner of each table. */
function createMonitorFanOut({ onMonitorLine: onLine }: Pick<Table, 'onMonitorLine'>) {
  const all = new Set([onLine])
  return {
    onMonitorLine: (line: string | undefined) => [...all].map((each) => each(line)).includes(true),
    add: (other: Table['onMonitorLine']) => {
      all.add(other)
      return () => all.delete(other)
    },
  }
}

function machinesIn(subnets: readonly Readonly<Subnet>[]): ReadonlyMap<string, string> {
  const held = subnets.flatMap(({ spec: { machineName: name, publicIP, privateIP: address = publicIP } }) =>
    name !== undefined && address !== undefined ? [{ name, address }] : [],
  )
  return new Map(held.map(({ name, address }) => [name, address]))
}

/** Tracks the subscribers to the machine's range, and whether a range is still expected. */
function createListeners() {
  const all = new Set<() => void>()
  const notify = (): void => {
    for (const listener of all) listener()
  }
  let isRangePending = true
  return {
    notify,
    isRangePending: () => isRangePending,
    settle: () => {
      if (!isRangePending) return
      isRangePending = false
      notify()
    },
    subscribe: (listener: () => void) => {
      all.add(listener)
      return () => all.delete(listener)
    },
  }
}

/** Combines the states of the setup, the NetworkPolicies, the probe and Docker, and reports each change once. */
function createStatus({ log, onState }: NetworkOptions, services: () => ServiceNetwork) {
  const parts: Partial<Record<'setup' | 'policies' | 'probe', NetworkState | undefined>> = {}
  let combined: NetworkState | undefined
  let reported: NetworkState | undefined
  let docker: OverlayState | undefined
  const update = (): void => {
    const { setup, policies, probe } = parts
    // A complete setup is not enough: the machine is ready only once the probe has succeeded.
    combined = setup?.isReady ? (policies ?? withDocker(probe, docker) ?? combined) : setup
    const state = combined && withServices(combined, services())
    if (isDeepStrictEqual(state, reported)) return
    reported = state
    if (state) log[state.isReady ? 'info' : 'warn']({ reason: state.reason, state: state.message }, 'network')
    onState(state)
  }
  const set = (part: keyof typeof parts) => (value: NetworkState | undefined) => {
    parts[part] = value
    update()
  }
  const setDocker = (state: OverlayState | undefined): void => {
    docker = state
    update()
  }
  const warnOnce = createWarnOnce(log)
  const reportSetupError = (error: unknown): void => {
    if (error instanceof PeerRejectedError) warnOnce('cannot add the route to a machine', error)
    else set('setup')({ isReady: false, message: reasonOf(error) })
  }
  const reportPolicyError = (error: unknown): void => {
    const message = `cannot enforce NetworkPolicies: ${reasonOf(error)}`
    set('policies')(error === undefined ? undefined : { isReady: false, reason: 'PoliciesNotEnforced', message })
  }
  return { setSetup: set('setup'), setProbe: set('probe'), setDocker, reportSetupError, reportPolicyError }
}

/** Readiness waits for an imminent restart of Docker. Pods work whether or not its default bridge has joined. */
function withDocker(probe: NetworkState | undefined, docker: OverlayState | undefined): NetworkState | undefined {
  if (!probe?.isReady) return probe
  if (docker?.reason) return { ...probe, reason: docker.reason, message: `${probe.message}; ${docker.message}` }
  return docker && probe
}

function withServices(state: NetworkState, { cidr, warning }: ServiceNetwork): NetworkState {
  return {
    ...state,
    ...(cidr !== DEFAULT_SERVICE_RANGE.cidr && { serviceCIDR: cidr }),
    ...(warning && { message: `${state.message}; ${warning}` }),
    ...(warning && state.isReady && !state.reason && { reason: SERVICE_RANGE_OVERLAP }),
  }
}

/** Formats the error as a single line for a condition message. */
function reasonOf(error: unknown): string {
  if (!(error instanceof Error)) return String(error)
  const isMissing = (error.cause as NodeJS.ErrnoException | undefined)?.code === 'ENOENT'
  const lines = error.message.split('\n').flatMap((line) => line.trim() || [])
  return `${lines.join('; ')}${isMissing ? `; ${installAdvice('iproute2 nftables')}` : ''}`
}
