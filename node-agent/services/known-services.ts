/** All Services and EndpointSlices, from informers or, until those sync, from a checkpoint. */
import { isDeepStrictEqual } from 'node:util'
import type { Logger } from 'pino'
import { ALLOWED_PORTS } from '../../crds/keys/network.ts'
import { EndpointSlice, Service } from '../../crds/kubernetes/index.ts'
import { Namespace } from '../../crds/kubernetes/namespace.ts'
import { zoneOf } from '../../crds/kubernetes/node-labels.ts'
import type { NamespaceLabels } from '../../crds/kubernetes/shared-networks.ts'
import { listReservedSockets } from '../../crds/machine/listening-sockets.ts'
import { Machine } from '../../crds/machine/machine.ts'
import { Unit } from '../../crds/unit/unit.ts'
import type { ApiReader } from '../../lib/client/client.ts'
import { createInformer, type Informer, keyOf } from '../../lib/client/informer.ts'
import { isExcluded } from '../../lib/domain/ingress/machines.ts'
import { opensLoadBalancerPorts } from '../../lib/domain/network/load-balancer.ts'
import { readAllowedPorts } from '../../lib/domain/ports/allowed-ports.ts'
import { fieldEquals } from '../../lib/http/query.ts'
import { sleep, systemClock } from '../../lib/time/clock.ts'
import { createCheckpoint } from '../last-known.ts'
import { labelsOf } from '../network-policy/workloads.ts'
import { type IsInRotation, trackRotation } from './departures.ts'
import {
  type Port,
  portKey,
  portOf,
  type ReservedPorts,
  type ServiceState,
  serviceKeyOf,
  statesOf,
} from './endpoints.ts'

export interface Objects {
  readonly services: readonly Readonly<Service>[]
  readonly slices: readonly Readonly<EndpointSlice>[]
  /** The ports that the Units of this machine declare. Absent from a copy that version 0.1 wrote. */
  readonly unitPorts?: readonly Port[]
  /** This machine's zone, or ''. Absent from a copy that version 0.3 wrote. */
  readonly zone?: string
  /** Absent from a copy that version 0.4 wrote. */
  readonly reserved?: ReservedPorts
  /** Absent from a copy that version 0.4 wrote. */
  readonly namespaces?: NamespaceLabels
}

export interface ServiceCache {
  /** Resolves when the informers have synced, the checkpoint is in use, or `signal` fires. */
  readonly ready: Promise<void>
  objects(): Objects
  readonly isInRotation: IsInRotation
  countEndpoints(serviceKey: string): number
  /** The Services that changed, or whose slices did, since the last call. The first call returns all. */
  takeChanges(): readonly ServiceState[]
  /** The Services whose own ports the machines open, by name. Undefined until the informers have synced. */
  loadBalancers(): readonly ServiceState[] | undefined
  /** Like `objects`, but keeps its identity until a change affects DNS records. */
  forDns(): Objects
  /** Writes the checkpoint for a boot without a server. Throttled unless `isLast`. */
  checkpoint(isLast?: boolean): Promise<void>
  /** Deletes the checkpoint when the pod network is removed. */
  removeCheckpoint(): Promise<void>
  /** Resolves when all informers have stopped. */
  readonly stopped: Promise<unknown>
}

export interface ServiceCacheOptions {
  readonly client: ApiReader
  readonly machineName: string
  readonly dataDir: string
  /** How long to wait for the API server before using the checkpoint. Default 5,000. */
  readonly serverWaitMs?: number | undefined
  readonly onChange: () => void
  readonly log: Logger
}

export function watchServices(options: ServiceCacheOptions, signal: AbortSignal): ServiceCache {
  const { client, dataDir, serverWaitMs = 5_000, log } = options
  const copy = createCheckpoint<Objects>(dataDir, 'services', systemClock.monotonicMs)
  let copied: Objects = { services: [], slices: [] }
  let isSynced = false
  let [changes, keptChanges] = [0, 0]
  const onChange = (): void => {
    changes += 1
    if (isSynced) options.onChange()
  }
  const services = createInformer({ client, kind: Service, log })
  const slices = createInformer({ client, kind: EndpointSlice, log })
  const changed = new Set<string>()
  let unseenCopy: readonly ServiceState[] = []
  let forDns: Objects | undefined
  services.subscribe((key) => {
    changed.add(key)
    forDns = undefined
    onChange()
  })
  slices.subscribe((name, previous) => {
    for (const key of [previous, slices.get(name)].flatMap((slice) => (slice ? serviceKeyOf(slice) : []))) {
      changed.add(key)
      // Only the endpoints of headless Services have records.
      if (services.get(key)?.spec.clusterIP === 'None') forDns = undefined
    }
    onChange()
  })
  const units = watchUnitPorts(options, onChange)
  const settings = watchSettings(options, () => {
    forDns = undefined
    onChange()
  })
  const informers = [services, slices, units.informer, ...settings.informers]
  const stopped = Promise.all(informers.map((informer) => informer.start(signal)))
  const synced = Promise.all(informers.map(({ ready }) => ready)).then(() => {
    isSynced = true
    options.onChange()
  })
  const start = async (): Promise<void> => {
    const found = await copy.read(isComplete)
    if (found) copied = found
    unseenCopy = statesOf(copied.services, copied.slices)
    // The informers may no longer have them.
    for (const { key } of unseenCopy) changed.add(key)
    await Promise.race([synced, found ? sleep(systemClock, serverWaitMs, signal) : stopped])
  }
  const objects = () =>
    isSynced
      ? { services: services.list(), slices: slices.list(), unitPorts: units.ports(), ...settings.read() }
      : copied
  const readState = (key: string): ServiceState => ({
    key,
    service: services.get(key),
    slices: slices.inGroup(serviceKeyOf, key),
  })
  return {
    ready: start(),
    stopped,
    objects,
    isInRotation: trackRotation(slices, options.machineName, systemClock.monotonicMs),
    countEndpoints: (key) => {
      const endpoints = readState(key).slices.flatMap((slice) => slice.endpoints)
      return endpoints.filter(({ conditions }) => conditions?.terminating !== true).length
    },
    takeChanges: () => {
      const ofCopy = unseenCopy
      unseenCopy = []
      if (!isSynced) return ofCopy
      const keys = [...changed]
      changed.clear()
      return keys.map(readState)
    },
    loadBalancers: () => (isSynced ? listLoadBalancers(services).map(readState) : undefined),
    forDns: () => {
      if (isSynced) forDns ??= objects()
      return forDns ?? copied
    },
    checkpoint: async (isLast) => {
      const now = changes
      if (now !== keptChanges && isSynced && (await copy.save(objects(), isLast))) keptChanges = now
    },
    removeCheckpoint: copy.remove,
  }
}

function isComplete({ services, slices }: Objects): boolean {
  const hasServices = services.every(({ metadata, spec }) => metadata && spec)
  return (
    hasServices && slices.every(({ metadata, endpoints }) => metadata && endpoints.every(({ addresses }) => addresses))
  )
}

function listLoadBalancers(services: Informer<Service>): string[] {
  const balanced = services.inGroup(groupByType, 'LoadBalancer').filter(({ spec }) => opensLoadBalancerPorts(spec))
  return balanced.map(keyOf).toSorted()
}

function groupByType({ spec }: Readonly<Service>): string | undefined {
  return spec.type
}

/** Calls `onChange` only when the set of declared ports changes, not on every status update of a Unit. */
function watchUnitPorts({ client, machineName, log }: ServiceCacheOptions, onChange: () => void) {
  let ports: readonly Port[] = []
  const update = (): void => {
    const declared = informer.list().flatMap(({ spec }) => spec.ports ?? [])
    const valid = declared.flatMap(({ protocol, port }) => portOf(protocol, port) ?? [])
    const next = [...new Map(valid.map((port) => [portKey(port), port])).values()]
    if (isDeepStrictEqual(next, ports)) return
    ports = next
    onChange()
  }
  const fieldSelector = fieldEquals('spec.machineName', machineName)
  const informer: Informer<Unit> = createInformer({ client, kind: Unit, fieldSelector, onChange: update, log })
  return { informer, ports: () => ports }
}

type MachineSettings = Pick<Objects, 'zone' | 'reserved' | 'namespaces'>

/** Calls `onChange` only when the zone of this machine, the reservations of its ports or a namespace changes. */
function watchSettings({ client, machineName, log }: ServiceCacheOptions, onChange: () => void) {
  let last: MachineSettings | undefined
  let labels: NamespaceLabels | undefined
  const read = (): MachineSettings => {
    labels ??= labelsOf(namespaces.list())
    const machine = machines.get(machineName)
    const sockets = listReservedSockets(machine?.status, new Date())
    const allowed = namespaces
      .inGroup(groupByAllowedPorts, ALLOWED_PORTS)
      .map((namespace) => ({ namespace: namespace.metadata.name, ports: readAllowedPorts(namespace) }))
    const joinedAt = machine?.metadata.creationTimestamp ?? undefined
    const isProxyExcluded = machine !== undefined && isExcluded(machine)
    const reserved: ReservedPorts = { sockets, joinedAt, isProxyExcluded, allowed }
    return { zone: machine ? zoneOf(machine) : '', reserved, namespaces: labels }
  }
  const update = (): void => {
    const next = read()
    if (isDeepStrictEqual(next, last)) return
    last = next
    onChange()
  }
  const onNamespace = (): void => {
    labels = undefined
    onChange()
  }
  const fieldSelector = fieldEquals('metadata.name', machineName)
  const machines: Informer<Machine> = createInformer({ client, kind: Machine, fieldSelector, onChange: update, log })
  const namespaces: Informer<Namespace> = createInformer({ client, kind: Namespace, onChange: onNamespace, log })
  return { informers: [machines, namespaces], read }
}

function groupByAllowedPorts({ metadata }: Readonly<Namespace>): string | undefined {
  return metadata.annotations?.[ALLOWED_PORTS] ? ALLOWED_PORTS : undefined
}
