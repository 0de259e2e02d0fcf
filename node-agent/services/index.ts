/**
 * The Service proxy. Watches Services and EndpointSlices and programs the machine's nftables table. It is idle while
 * the machine is not in a pod network.
 */
import { EventEmitter, once } from 'node:events'
import { networkInterfaces } from 'node:os'
import { isDeepStrictEqual } from 'node:util'
import type { Logger } from 'pino'
import type { Service } from '../../crds/kubernetes/index.ts'
import { MAX_PORT_CONFLICTS, type PortConflict } from '../../crds/machine/port-conflicts.ts'
import { parseRange } from '../../crds/subnet/ipv4-range.ts'
import { childController } from '../../lib/async/abort.ts'
import { createBackoff } from '../../lib/async/backoff.ts'
import type { ApiReader } from '../../lib/client/client.ts'
import { DONE, type Result } from '../../lib/controller/controller.ts'
import type { EventRecorder } from '../../lib/controller/events.ts'
import { AGAIN, createLoop, type Loop, type SyncResult } from '../../lib/controller/loop.ts'
import type { Runnable } from '../../lib/controller/runnable.ts'
import { systemClock } from '../../lib/time/clock.ts'
import { createCacheWriter } from '../cache-writer.ts'
import { createDnsManager } from '../dns/index.ts'
import type { DnsState } from '../dns/name-servers.ts'
import { createCheckpoint } from '../last-known.ts'
import type { Peer } from '../lost-machines/peers.ts'
import type { MachineNetwork, OwnRange } from '../network/index.ts'
import { allowLoopback } from '../network/kernel-settings.ts'
import type { Elements } from '../network/listing.ts'
import { isDockerBridge, isPodNetworkLink } from '../network/names.ts'
import { createWarnOnce, type WarnOnce } from '../warn-once.ts'
import { createBridge } from './bridge.ts'
import { createCatchUp } from './catch-up.ts'
import { createConnections } from './connections.ts'
import { type IsInRotation, trackDepartingPorts } from './departures.ts'
import { buildElements } from './elements.ts'
import { type HostPort, isLoopback } from './endpoints.ts'
import { createFrontendIndex, type MachineFacts } from './frontend-index.ts'
import { type Objects, type ServiceCache, watchServices } from './known-services.ts'
import { createListenerCache } from './listener-cache.ts'
import { findPortConflicts } from './port-conflicts.ts'

export interface ServicesOptions {
  readonly client: ApiReader
  readonly machineName: string
  readonly dataDir: string
  readonly network: Pick<
    MachineNetwork,
    'localRange' | 'subscribe' | 'table' | 'machines' | 'ranges' | 'services' | 'tunnelHosts'
  >
  /** Whether systemd may have the service for the DNS server. */
  readonly hasDnsService: boolean
  /** Reports a problem with the upstream name servers; undefined means none. */
  readonly onDnsState?: (state: DnsState | undefined) => void
  /** Called after each update with the LoadBalancer ports that the machine cannot open. */
  readonly onPortConflicts?: (conflicts: readonly PortConflict[]) => void
  /** Called when a process opens or closes a port that a Service wants. */
  readonly onListenersChange?: () => void
  readonly events?: Pick<EventRecorder, 'record'>
  readonly serverWaitMs?: number | undefined
  readonly log: Logger
}

/** Resync interval: no event signals a new listener or a changed machine address. */
const RESYNC_MS = 10_000
/** Retry delay for a ready unit that is not listening yet, and after a failure. */
const RETRY = { firstMs: 250, maxMs: RESYNC_MS }
/** Changes are batched for this long. */
const COALESCE_MS = 20

export interface MachineServices extends Runnable {
  /** Waits until Services are known. Empty if the machine is not in a pod network. */
  inNamespace(namespace: string, signal: AbortSignal): Promise<readonly Readonly<Service>[]>
  /** Waits until the rules reflect the namespace's current Services. Never rejects: pods also start without a server. */
  catchUp(namespace: string, signal: AbortSignal): Promise<void>
  /** Replaces the host ports of the machine's pods. */
  forwardHostPorts(ports: readonly HostPort[]): void
  /** Replaces the machines whose endpoints are skipped. */
  setUnreachable(peers: readonly Peer[]): void
  /** The rules that were last applied. */
  readRules(): Elements
  readonly isInRotation: IsInRotation
  /** On all machines, without the terminating ones. 0 until Services are known. */
  countEndpoints(namespace: string, serviceName: string): number
}

/** The rules stay when the agent stops, so connections outlive it. */
export function servicesRunnable(options: ServicesOptions): MachineServices {
  const following = new EventEmitter().setMaxListeners(0)
  let known: ServiceCache | undefined
  const onKnown = (next: ServiceCache | undefined): void => {
    known = next
    following.emit('change')
  }
  const loop = createLoop()
  const catchUp = createCatchUp(options.client)
  // A restarted agent keeps forwarding them until it has listed the pods, which may wait for Docker.
  const checkpoint = createCheckpoint<readonly HostPort[]>(options.dataDir, 'host-ports', systemClock.monotonicMs)
  let unreachable: readonly Peer[] = []
  let hostPorts: readonly HostPort[] | undefined
  let rules: Elements = new Map()
  const onRules = (applied: Elements): void => {
    rules = applied
  }
  return {
    name: 'services',
    async start(signal) {
      const saved = await checkpoint.read(Array.isArray)
      hostPorts ??= saved ?? []
      const state = { hostPorts: () => hostPorts ?? [], unreachable: () => unreachable }
      await run({ ...options, onKnown, onRules, onApplied: catchUp.markApplied, ...state }, loop, signal)
    },
    readRules: () => rules,
    isInRotation: (uid) => known?.isInRotation(uid) ?? false,
    countEndpoints: (namespace, serviceName) => known?.countEndpoints(`${namespace}/${serviceName}`) ?? 0,
    setUnreachable(peers) {
      unreachable = peers
      loop.wake()
    },
    forwardHostPorts(ports) {
      if (isDeepStrictEqual(ports, hostPorts)) return
      hostPorts = ports
      loop.wake()
      checkpoint.save(ports, true).catch((err: unknown) => options.log.warn({ err }, 'failed to checkpoint host ports'))
    },
    async catchUp(namespace, signal) {
      if (!options.network.localRange()) return
      await catchUp.wait(namespace, signal).catch((err: unknown) => {
        if (!signal.aborted) options.log.warn({ err, namespace }, 'cannot confirm that the Service rules are current')
      })
    },
    async inNamespace(namespace, signal) {
      while (known === undefined && options.network.localRange()) await once(following, 'change', { signal })
      await known?.ready
      return (known?.objects().services ?? []).filter(({ metadata }) => metadata.namespace === namespace)
    },
  }
}

type RunOptions = ServicesOptions & {
  readonly onKnown: (known: ServiceCache | undefined) => void
  readonly onRules: (rules: Elements) => void
  readonly onApplied: (objects: Objects) => void
  readonly hostPorts: () => readonly HostPort[]
  readonly unreachable: () => readonly Peer[]
}

async function run(options: RunOptions, loop: Loop, signal: AbortSignal): Promise<void> {
  const unsubscribe = options.network.subscribe(loop.wake)
  const sync = async (): Promise<Result> => {
    if (!options.network.localRange()) return DONE
    await serve(options, loop, signal)
    return AGAIN
  }
  await loop.run({ sync, resyncMs: RESYNC_MS, isLongRunning: true }, signal)
  unsubscribe()
}

/** Runs until the machine leaves the pod network. */
async function serve(options: RunOptions, loop: Loop, signal: AbortSignal): Promise<void> {
  const { network } = options
  const leaving = childController(signal)
  const known = watchServices({ ...options, onChange: loop.wake }, leaving.signal)
  options.onKnown(known)
  const warnOnce = createWarnOnce(options.log)
  const proxier = createProxier(options, warnOnce)
  const dns = createDnsManager({ ...options, onState: options.onDnsState }, leaving.signal)
  const writeCache = createCacheWriter('Services', options.log, leaving.signal)
  await known.ready
  const sync = async (): Promise<SyncResult> => {
    const localRange = network.localRange()
    if (!localRange) return DONE
    const dnsSynced = dns.sync(known.forDns()).catch((error: unknown) => {
      warnOnce('failed to update DNS records', error)
      return error
    })
    try {
      const { applied, ...result } = await proxier.apply(known, localRange)
      const error = await dnsSynced
      if (applied) options.onApplied(applied)
      return { ...result, error }
    } finally {
      await dnsSynced
      await writeCache(known.checkpoint)
    }
  }
  await loop.run(
    {
      sync,
      resyncMs: RESYNC_MS,
      retry: { delayMs: RETRY, onError: (error) => warnOnce('failed to update Service rules', error) },
      coalesceMs: COALESCE_MS,
      until: () => !network.localRange(),
    },
    signal,
  )
  options.onKnown(undefined)
  if (!signal.aborted) options.onPortConflicts?.([])
  leaving.abort()
  await Promise.all([known.stopped, proxier.idle(), dns.stop(!signal.aborted)])
  await (signal.aborted ? known.checkpoint(true) : known.removeCheckpoint()).catch(() => undefined) // the API server is the source of truth
}

/** `applied` holds the objects that the rules now reflect. */
type ProxierResult = Result & { readonly applied?: Objects }

function createProxier(
  { machineName, network, hostPorts, unreachable, onPortConflicts, onListenersChange, onRules, events }: RunOptions,
  warnOnce: WarnOnce,
) {
  const listenerBackoff = createBackoff(RETRY)
  const bridge = createBridge(systemClock.monotonicMs)
  const connections = createConnections((error) =>
    warnOnce(
      'failed to clear connections to removed endpoints, so clients may hang; check that conntrack is installed',
      error,
    ),
  )
  const departingPorts = trackDepartingPorts(systemClock.monotonicMs)
  const updateFrontends = createFrontendIndex(departingPorts)
  const listeners = createListenerCache(systemClock.monotonicMs)
  const apply = async (known: ServiceCache, own: OwnRange): Promise<ProxierResult> => {
    const applied = known.objects()
    const { unitPorts = [], zone, reserved } = applied
    const machine = {
      ...describeMachine(machineName, own, network),
      zone,
      reserved,
      hostPorts: hostPorts(),
      unreachable: unreachable(),
    }
    const changes = known.takeChanges()
    const listensAt = listeners.read(changes)
    const { context, frontends } = updateFrontends(changes, { machine, unitPorts, listensAt })
    let before: Elements = new Map()
    const onRejected = (frontend: string, cause: string): void => {
      const message = `${machineName} does not forward ${frontend}, because nft rejected its rules: ${cause}`
      warnOnce(`skipping the Service frontend ${frontend}`, cause)
      for (const { metadata } of listServicesAt(frontends.get(frontend)?.address ?? '', known.objects()))
        events?.record(
          { apiVersion: 'v1', kind: 'Service', metadata },
          { type: 'Warning', reason: 'RulesRejected', message },
        )
    }
    const after = await network.table.syncElements((there) => {
      before = there
      return buildElements(frontends, there)
    }, onRejected)
    // The network is about to create the table, or has just removed it.
    if (after === undefined) return { requeueAfterMs: RETRY.firstMs }
    onRules(after)
    const machinePorts = { address: network.machines().get(machineName) ?? '', context, listensAt }
    const conflicts = known.loadBalancers()?.flatMap((state) => findPortConflicts(state, machinePorts))
    if (conflicts) onPortConflicts?.(conflicts.slice(0, MAX_PORT_CONFLICTS))
    if (listeners.takeChange()) onListenersChange?.()
    await allowLoopback(
      machine.hostPorts.length > 0 || context.units.some(({ endpoint }) => isLoopback(endpoint)),
      own.docker !== undefined,
    )
    await bridge
      .ensureHairpin(before, after)
      .catch((error: unknown) =>
        warnOnce('failed to configure the pod bridge; pods may not reach local endpoints through Services', error),
      )
    connections.clearStale(before, after)
    const isAwaitingListener = context.units.some(({ protocol, port }) => !listensAt(protocol, port))
    const expiryMs = departingPorts.nextExpiryMs()
    if (isAwaitingListener) {
      listeners.expire()
      return { applied, requeueAfterMs: Math.min(listenerBackoff.nextMs(), expiryMs ?? RESYNC_MS) }
    }
    listenerBackoff.reset()
    return expiryMs === undefined ? { ...DONE, applied } : { applied, requeueAfterMs: expiryMs }
  }
  return { apply, idle: connections.idle }
}

function listServicesAt(address: string, { services }: Objects): Objects['services'] {
  return services.filter(({ spec }) => spec.clusterIP === address || spec.externalIPs?.includes(address))
}

function describeMachine(
  machineName: string,
  own: OwnRange,
  network: ServicesOptions['network'],
): MachineFacts['machine'] {
  const range = parseRange(own.range)
  if (range === undefined) throw new Error(`${own.range} is not an address range`)
  const { outside: addresses, all } = localAddresses()
  const fleet = {
    ranges: network.ranges(),
    addresses: new Set([...network.machines().values(), ...all].filter((address) => !addresses.includes(address))),
  }
  return {
    machineName,
    range,
    gateway: own.gateway,
    addresses,
    fleet,
    services: network.services(),
    tunnelHosts: network.tunnelHosts(),
  }
}

/** `outside` holds the addresses of external interfaces. Containers on Docker's bridges can reach those anyway. */
function localAddresses(): { readonly outside: string[]; readonly all: string[] } {
  const found = Object.entries(networkInterfaces()).flatMap(([link, entries = []]) =>
    entries.filter(({ family }) => family === 'IPv4').map((entry) => ({ ...entry, link })),
  )
  const outside = found.filter(({ link, internal }) => !internal && !isPodNetworkLink(link) && !isDockerBridge(link))
  // An external IP on `lo` is the usual way to accept traffic that is routed to the machine, so it may be captured.
  const all = found.filter(({ internal }) => !internal)
  return { outside: outside.map(({ address }) => address), all: all.map(({ address }) => address) }
}
