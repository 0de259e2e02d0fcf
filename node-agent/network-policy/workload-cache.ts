/**
 * Watches the workloads that this machine's rules depend on: its own pods and, only while a policy of one of them selects
 * peers, the fleet's Pods, Units and Namespaces. A change to any other workload does not call `onChange`.
 */
import { isDeepStrictEqual } from 'node:util'
import type { Logger } from 'pino'
import { Namespace, Pod } from '../../crds/kubernetes/index.ts'
import type { Subnet } from '../../crds/subnet/subnet.ts'
import { Unit } from '../../crds/unit/unit.ts'
import type { ApiReader } from '../../lib/client/client.ts'
import { createInformer, distinctChanges, type Informer } from '../../lib/client/informer.ts'
import { findLabelCandidates } from '../../lib/client/label-index.ts'
import { type MachineAddresses, machineAddresses } from '../../lib/domain/network/host-addresses.ts'
import { fieldEquals } from '../../lib/http/query.ts'
import { type Clock, systemClock } from '../../lib/time/clock.ts'
import { isPeer, type PeerSelector, type PolicySnapshot, peerSelectorsOf } from './plan.ts'
import { labelsOf, listRemoteRanges, podWorkload, unitWorkload, type Workload } from './workloads.ts'

export interface WorkloadCacheOptions {
  readonly client: ApiReader
  readonly machineName: string
  readonly subnets: () => readonly Readonly<Subnet>[]
  /** Local pods that are starting, which the API may not show yet. */
  readonly starting: () => readonly Workload[]
  readonly onChange: () => void
  readonly log: Logger
  readonly clock?: Clock
}

type Policies = PolicySnapshot['policies']

export interface WorkloadCache {
  /** Starts the watches that the policies need. Undefined until they have synced. Keeps its identity until a change. */
  snapshot(policies: Policies): PolicySnapshot | undefined
  /** Resolves when the watches that the policies need have synced. */
  sync(policies: () => Policies): Promise<void>
  /** Must be called when the policies change. */
  invalidate(): void
  stop(): Promise<void>
}

/** The fleet's watches outlast their use by this long, so that a series of short-lived pods lists the fleet only once. */
const LINGER_MS = 300_000

export function createWorkloadCache(options: WorkloadCacheOptions): WorkloadCache {
  const { subnets, clock = systemClock } = options
  let own: ReturnType<typeof watchOwnPods> | undefined
  let fleet: ReturnType<typeof watchFleet> | undefined
  let last: PolicySnapshot | undefined
  let filter: PeerFilter = { peers: [], namespaces: {}, machines: new Map() }
  let neededAtMs = 0
  const onChange = (): void => {
    last = undefined
    options.onChange()
  }
  const findPeers = (policies: Policies, pods: readonly Readonly<Pod>[]): PeerSelector[] => {
    const peers = peerSelectorsOf(policies, [...pods.map(({ metadata }) => metadata), ...options.starting()])
    if (peers.length > 0) fleet ??= watchFleet(options, () => filter, onChange)
    return peers
  }
  const describeRemotePods = (): PolicySnapshot['remote'] => {
    if (fleet === undefined || filter.peers.length === 0) return undefined
    return { knownAddresses: fleet.podAddresses(), ranges: listRemoteRanges(subnets(), options.machineName) }
  }
  const isOutdated = (machines: MachineAddresses): boolean => {
    if (last === undefined || !isDeepStrictEqual(filter.machines, machines)) return true
    return last.remote !== undefined && last.remote.knownAddresses !== fleet?.podAddresses()
  }
  const stopFleet = async (): Promise<void> => {
    const stopping = fleet?.stop()
    fleet = undefined
    await stopping
  }
  return {
    snapshot: (policies) => {
      own ??= watchOwnPods(options, onChange)
      if (!own.isReady) return undefined
      const machines = machineAddresses(subnets())
      if (filter.peers.length > 0) neededAtMs = clock.monotonicMs()
      if (isOutdated(machines)) {
        const pods = own.list()
        const peers = findPeers(policies, pods)
        filter = { peers, machines, namespaces: (peers.length > 0 && fleet?.namespaceLabels()) || {} }
        if (peers.length > 0 && !fleet?.isReady) return undefined
        const parties = fleet?.select(filter) ?? []
        const local = pods.flatMap((pod) => podWorkload(pod, machines) ?? [])
        last = { policies, parties, own: local, namespaces: filter.namespaces, remote: describeRemotePods() }
      }
      if (filter.peers.length === 0 && clock.monotonicMs() - neededAtMs > LINGER_MS) void stopFleet()
      return last
    },
    sync: async (policies) => {
      own ??= watchOwnPods(options, onChange)
      const { ready, list } = own
      await ready
      // Stopped in the meantime.
      if (own === undefined) return
      last = undefined
      if (findPeers(policies(), list()).length > 0) await fleet?.ready
    },
    invalidate: () => {
      last = undefined
    },
    stop: async () => {
      const stopping = own?.stop()
      own = undefined
      last = undefined
      await Promise.all([stopping, stopFleet()])
    },
  }
}

function runInformers(informers: readonly Pick<Informer<unknown>, 'start' | 'ready'>[], onReady: () => void) {
  const stopping = new AbortController()
  const ended = Promise.all(informers.map((informer) => informer.start(stopping.signal)))
  const running = {
    isReady: false,
    ready: Promise.all(informers.map(({ ready }) => ready)).then((): void => {
      running.isReady = true
      onReady()
    }),
    stop: async (): Promise<void> => {
      stopping.abort()
      await ended
    },
  }
  return running
}

const NO_MACHINES: MachineAddresses = new Map()

function addressOf(pod: Readonly<Pod>): string | undefined {
  return podWorkload(pod, NO_MACHINES)?.addresses[0]
}

function watchOwnPods({ client, machineName, log }: WorkloadCacheOptions, onChange: () => void) {
  const pods = createInformer({ client, kind: Pod, fieldSelector: fieldEquals('spec.nodeName', machineName), log })
  distinctChanges(pods, (pod) => [pod.metadata.labels, podWorkload(pod, NO_MACHINES)]).subscribe(onChange)
  const list = () => pods.list().filter(({ spec }) => !spec.hostNetwork)
  return Object.assign(runInformers([pods], onChange), { list })
}

interface PeerFilter {
  readonly peers: readonly PeerSelector[]
  readonly namespaces: PolicySnapshot['namespaces']
  readonly machines: MachineAddresses
}

function watchFleet({ client, log }: WorkloadCacheOptions, currentFilter: () => PeerFilter, onChange: () => void) {
  const pods = createInformer({ client, kind: Pod, log })
  const units = createInformer({ client, kind: Unit, log })
  const namespaces = createInformer({ client, kind: Namespace, log })
  const asPeer = <T>(object: T, toWorkload: (object: T, machines: MachineAddresses) => Workload | undefined) => {
    const filter = currentFilter()
    const workload = toWorkload(object, filter.machines)
    return workload && filter.peers.some((peer) => isPeer(workload, peer, filter.namespaces)) ? workload : undefined
  }
  distinctChanges(pods, (pod) => asPeer(pod, podWorkload)).subscribe(onChange)
  distinctChanges(units, (unit) => asPeer(unit, unitWorkload)).subscribe(onChange)
  distinctChanges(namespaces, ({ metadata }) => metadata.labels ?? {}).subscribe(onChange)
  let podAddresses: readonly string[] | undefined
  // The next resync is soon enough for a pod that is not a peer, because its traffic is denied either way.
  distinctChanges(pods, addressOf).subscribe(() => {
    podAddresses = undefined
  })
  return Object.assign(runInformers([pods, units, namespaces], onChange), {
    /** Keeps its identity until an address changes. */
    podAddresses: (): readonly string[] => {
      podAddresses ??= pods.list().flatMap((pod) => addressOf(pod) ?? [])
      return podAddresses
    },
    namespaceLabels: () => labelsOf(namespaces.list()),
    select: ({ peers }: PeerFilter): Workload[] => {
      const selectors = peers.map(({ podSelector }) => podSelector)
      return [
        ...findLabelCandidates(pods, selectors).flatMap((pod) => asPeer(pod, podWorkload) ?? []),
        ...findLabelCandidates(units, selectors).flatMap((unit) => asPeer(unit, unitWorkload) ?? []),
      ]
    },
  })
}
