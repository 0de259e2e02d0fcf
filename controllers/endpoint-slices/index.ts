/**
 * The endpoint-slices controller owns the EndpointSlices and Endpoints of Services with a selector, and mirrors
 * user-written Endpoints for the others. The cost of a change depends on the affected Services, not on the fleet's
 * size. Concurrent instances are safe, because every write is conditional on the version that it was decided on.
 */

import { UNITS_NAMESPACE } from '../../crds/group.ts'
import { selectsComposePods } from '../../crds/kubernetes/compose-labels.ts'
import type { EndpointSlice, Endpoints, Pod, Service } from '../../crds/kubernetes/index.ts'
import { zoneOf } from '../../crds/kubernetes/node-labels.ts'
import type { Machine } from '../../crds/machine/machine.ts'
import { Subnet } from '../../crds/subnet/subnet.ts'
import type { Unit } from '../../crds/unit/unit.ts'
import type { ApiReader } from '../../lib/client/client.ts'
import { createInformer, distinctChanges, type Informer, keyOf } from '../../lib/client/informer.ts'
import { createBatching } from '../../lib/controller/batching.ts'
import { type ControllerDeps, createController, createTrigger } from '../../lib/controller/controller.ts'
import { group, type Runnable } from '../../lib/controller/runnable.ts'
import { isMachineReady } from '../../lib/domain/machines/state.ts'
import { gatewayOf, readSubnets } from '../../lib/domain/network/subnet-network.ts'
import { machineOfPod } from '../../lib/domain/workloads/pod-state.ts'
import { aborted, systemClock } from '../../lib/time/clock.ts'
import { createMutationCache } from '../mutation-cache.ts'
import { createSelectorIndex } from '../selector-index.ts'
import { type Backend, backendOfPod, backendOfUnit } from './backends.ts'
import { listComposeBackends } from './compose.ts'
import { isIsolatedForDisk, isOutOfRotation, withdrawIsolated } from './isolation.ts'
import { createServiceReconciler, selectorOf, serviceOf } from './reconcile.ts'
import { addTopology } from './topology.ts'
import type { WriterOptions } from './writer.ts'

export interface EndpointSliceOptions extends ControllerDeps {
  readonly client: ApiReader & WriterOptions['client']
  readonly services: Observed<Service>
  readonly slices: Observed<EndpointSlice>
  readonly legacyEndpoints: Observed<Endpoints>
  readonly machines: Observed<Machine>
  readonly pods: Observed<Pod> & Pick<Informer<Pod>, 'inGroup'>
  readonly units: Observed<Unit> & Pick<Informer<Unit>, 'inGroup'>
}

type Observed<T> = Pick<Informer<T>, 'get' | 'list' | 'subscribe'>

const WORKERS = 8
/** Prefix that distinguishes unit names from pod keys. */
const UNIT = 'unit '

const holderOf = ({ status }: Readonly<Unit>) => status?.machineName
/** The parts of a Machine that its endpoints depend on. */
const endpointFactsOf = (machine: Readonly<Machine>) => [
  isMachineReady(machine),
  isOutOfRotation(machine),
  isIsolatedForDisk(machine),
  zoneOf(machine),
]

/** Must be started by the leader, after the informers have synced. */
export function createEndpointSlices(options: EndpointSliceOptions): Runnable {
  const { client, slices, legacyEndpoints, services, machines, pods, units, log, clock = systemClock } = options
  const subnets = createInformer({ client, kind: Subnet, log })
  const members = createSelectorIndex()
  const backendAt = (service: Readonly<Service>, key: string): Backend | undefined => {
    const unit = key.startsWith(UNIT) ? units.get(key.slice(UNIT.length)) : undefined
    const pod = unit ? undefined : pods.get(key)
    if (unit) return backendOfUnit(service, unit, addresses.get(unit.status?.machineName ?? ''))
    return pod && backendOfPod(service, pod)
  }
  const listBackends = (service: Readonly<Service>): readonly Backend[] => {
    const keys = members.targetsOf(keyOf(service))
    if (selectsComposePods(service.spec.selector)) {
      const selected = keys.flatMap((key) => pods.get(key) ?? [])
      return listComposeBackends(service, selected, machines.get)
    }
    const backends = keys.flatMap((key) => backendAt(service, key) ?? [])
    return withdrawIsolated(service, backends, machines.get)
  }
  const findZone = (machineName: string): string => {
    const machine = machines.get(machineName)
    return machine ? zoneOf(machine) : ''
  }
  const sliceCache = {
    slices: createMutationCache(slices, serviceOf, clock),
    legacyEndpoints: createMutationCache(legacyEndpoints, () => undefined, clock),
  }
  const reconcile = createServiceReconciler({
    ...sliceCache,
    client,
    batching: createBatching(options.load, clock, (key) => controller.enqueue(key)),
    getService: services.get,
    backendsOf: (service) => addTopology(service, listBackends(service), findZone),
  })
  const warnings = { events: options.events, objectOf: services.get }
  const controller = createController({ name: 'endpoint-slices', reconcile, log, clock, workers: WORKERS, warnings })
  const onUnit = (name: string): void => onTarget(UNIT + name, units.get(name))
  const onPod = (key: string): void => {
    const pod = pods.get(key)
    // A pod without an address is no endpoint.
    onTarget(key, pod?.status?.podIP ? pod : undefined)
  }
  const onTarget = (key: string, target: Readonly<Pod | Unit> | undefined): void => {
    const { namespace = UNITS_NAMESPACE, labels = {} } = target?.metadata ?? {}
    for (const service of members.setTarget(key, target && { namespace, labels })) controller.enqueue(service)
  }
  const onService = (key: string): void => {
    const service = services.get(key)
    const matchLabels = service && selectorOf(service)
    members.setSelector(key, matchLabels && { matchLabels })
    controller.enqueue(key)
  }
  const onMachine = (machine: string): void => {
    for (const { metadata } of units.inGroup(holderOf, machine)) onUnit(metadata.name)
    for (const pod of pods.inGroup(machineOfPod, machine)) onPod(keyOf(pod))
  }
  const addresses = createMachineAddresses(subnets, onMachine)
  const machineChanges = { ...distinctChanges(machines, endpointFactsOf), list: () => [] }
  const following = followAll([
    { source: services, onChange: onService },
    { source: pods, onChange: onPod },
    { source: units, onChange: onUnit },
    { source: machineChanges, onChange: onMachine },
    { source: slices, onChange: onSliceOf(slices, sliceCache.slices, controller.enqueue) },
    {
      source: legacyEndpoints,
      onChange: (key) => {
        sliceCache.legacyEndpoints.changed(key)
        controller.enqueue(key)
      },
    },
  ])
  return group('endpoint-slices', [subnets, addresses, following, controller])
}

/** Enqueues the Service of a slice that was changed or deleted. */
function onSliceOf(
  slices: Observed<EndpointSlice>,
  sliceCache: { changed(key: string): void },
  enqueue: (service: string) => void,
): (key: string) => void {
  const known = new Map<string, string>()
  return (key) => {
    sliceCache.changed(key)
    const slice = slices.get(key)
    const [before, now] = [known.get(key), slice && serviceOf(slice)]
    if (now === undefined) known.delete(key)
    else known.set(key, now)
    for (const service of new Set([before, now])) if (service !== undefined) enqueue(service)
  }
}

interface WatchedSource {
  readonly source: Pick<Informer<unknown>, 'list' | 'subscribe'>
  readonly onChange: (key: string) => void
}

/** Reports all existing objects, in the order of the sources, and then every change. */
function followAll(followed: readonly WatchedSource[]): Runnable {
  return {
    name: 'endpoint-slices trigger',
    start: async (signal) => {
      const unsubscribes = followed.map(({ source, onChange }) => source.subscribe(onChange))
      for (const { source, onChange } of followed)
        for (const object of source.list()) onChange(keyOf(object as Parameters<typeof keyOf>[0]))
      await aborted(signal)
      for (const unsubscribe of unsubscribes) unsubscribe()
    },
  }
}

/** Tracks each machine's address in the pod network: the first address of its subnet. */
interface MachineAddresses extends Runnable {
  get(machine: string): string | undefined
}

/** `onChange` is called when a machine's address changes. */
function createMachineAddresses(
  subnets: Pick<Informer<Subnet>, 'list' | 'subscribe'>,
  onChange: (machine: string) => void,
): MachineAddresses {
  let addresses: ReadonlyMap<string, string> = new Map()
  const refresh = (): void => {
    const before = addresses
    const { leases } = readSubnets(subnets.list())
    // The oldest lease wins if a machine holds several.
    addresses = new Map(
      leases
        .toReversed()
        .flatMap(({ subnet, range }) => (subnet.spec.machineName ? [[subnet.spec.machineName, gatewayOf(range)]] : [])),
    )
    for (const machine of new Set([...before.keys(), ...addresses.keys()]))
      if (before.get(machine) !== addresses.get(machine)) onChange(machine)
  }
  const trigger = createTrigger('machine addresses', [subnets], refresh)
  return {
    name: trigger.name,
    // The trigger first fires after the controller has started, which would remove the endpoints of all units.
    start: (signal) => {
      refresh()
      return trigger.start(signal)
    },
    get: (machine) => addresses.get(machine),
  }
}
