/**
 * Carries out `spec.drain` of Machines: moves their volumes, starts their drain, and deletes them and their etcd
 * members. It owns `status.drain` and the VolumeTransfers that it creates, and keeps no state, so any leader can
 * continue a request.
 */

import type { DNSName } from '../../../crds/dns/dns-name.ts'
import { MACHINE_LEASES } from '../../../crds/group.ts'
import { LoadedImage } from '../../../crds/image/loaded-image.ts'
import { REMOVED_MACHINE } from '../../../crds/keys/machines.ts'
import { REQUESTED_BY } from '../../../crds/keys/volumes.ts'
import { Lease } from '../../../crds/kubernetes/index.ts'
import { DataCopy } from '../../../crds/machine/data-copy.ts'
import { Machine } from '../../../crds/machine/machine.ts'
import { directoryMachine } from '../../../crds/machine/volume-directories.ts'
import { isFinished, VolumeTransfer } from '../../../crds/machine/volume-transfer.ts'
import { ignoreApiError } from '../../../lib/client/api-error.ts'
import type { ApiClient } from '../../../lib/client/client.ts'
import { filterSubscription, type Informer } from '../../../lib/client/informer.ts'
import { createController, createTrigger, DONE, type Reconcile } from '../../../lib/controller/controller.ts'
import { group, type Runnable } from '../../../lib/controller/runnable.ts'
import { homeOfUnit } from '../../../lib/domain/data-copies/movable.ts'
import {
  activeRequest,
  hasActiveRequest,
  isMovingVolumes,
  requestKey,
} from '../../../lib/domain/machines/drain-request.ts'
import { readMembers } from '../../../lib/domain/server-api/member-requests.ts'
import { machineOfPod } from '../../../lib/domain/workloads/pod-state.ts'
import { findDnsWait } from '../../dns-names/departure.ts'
import type { VolumeTransfersOptions } from '../../volume-transfer/index.ts'
import { apply } from './apply.ts'
import { plan } from './plan.ts'
import type { Observed, ObservedEtcd, ObservedImages } from './steps.ts'

export interface DrainRequestsOptions extends VolumeTransfersOptions {
  readonly client: ApiClient
  readonly leases: Informer<Lease>
  readonly dnsNames: Pick<Informer<DNSName>, 'list'>
}

/** For transfers and replicas, while a request is active. */
const POLL_MS = 1_000
const MARKED = 'marked'

/** Must be started by the leader, after the informers have synced. */
export function createDrainRequests(options: DrainRequestsOptions): Runnable {
  const { machines, events, log } = options
  const warnings = { events, objectOf: machines.get }
  // A single worker, so that two machines cannot start a move or leave etcd at the same time.
  const controller = createController({ name: 'drain-request', reconcile: advance(options), warnings, log })
  const sweeper = createController({ name: 'drain-request-sweep', reconcile: sweep(options), log })
  const changes = [
    filterSubscription(machines, (machine) => byRequest(machine) === MARKED),
    filterSubscription(options.leases, (lease) => byRemoval(lease) === MARKED),
  ]
  const trigger = createTrigger('drain-request trigger', changes, () => {
    for (const { metadata } of machines.inGroup(byRequest, MARKED)) controller.enqueue(metadata.name)
    sweeper.enqueue('all')
  })
  return group('drain-requests', [controller, sweeper, trigger])
}

function byRequest({ spec, status }: Readonly<Machine>): string | undefined {
  return spec?.drain || status?.drain ? MARKED : undefined
}

function byRemoval({ metadata }: Readonly<Lease>): string | undefined {
  return metadata.annotations?.[REMOVED_MACHINE] ? MARKED : undefined
}

function advance(options: DrainRequestsOptions): Reconcile {
  const { client, events } = options
  return async ({ name }, { signal, log }) => {
    const observed = await observe(name, options, signal)
    if (observed === undefined) return DONE
    const { machine, now } = observed
    const action = plan(observed)
    if (action) {
      await apply(action, { client, events, machine, now, signal })
      log.info({ machine: name, ...action }, 'action applied')
    }
    return hasActiveRequest(machine) ? { requeueAfterMs: POLL_MS } : DONE
  }
}

/** Reads Machines and transfers from the server, because a cache may lack this controller's last write. */
async function observe(
  name: string,
  options: DrainRequestsOptions,
  signal: AbortSignal,
): Promise<Observed | undefined> {
  const { client, machines, claims, volumes, units } = options
  const readMachine = (key: string): Promise<Machine | undefined> =>
    client.get(Machine, key, { signal }).catch(ignoreApiError(404))
  const machine = await readMachine(name)
  if (machine === undefined) return undefined
  const moving = machines
    .inGroup(byRequest, MARKED)
    .filter((other) => other.metadata.name !== name && isMovingVolumes(other))
  const others = await Promise.all(moving.map(({ metadata }) => readMachine(metadata.name)))
  const { items: transfers } = await client.list(VolumeTransfer, { signal })
  return {
    machine,
    others: others.filter((other) => other !== undefined),
    transfers,
    copies: activeRequest(machine)?.moveVolumes ? (await client.list(DataCopy, { signal })).items : [],
    residentUnits: units.inGroup(homeOfUnit, name),
    pods: options.pods.inGroup(machineOfPod, name),
    etcd: activeRequest(machine)?.etcdMember ? await observeEtcd(client, signal) : undefined,
    images: await observeImages(machine, options, signal),
    dnsWait: findDnsWait(machine, { names: options.dnsNames.list(), machines: machines.list(), now: new Date() }),
    getClaim: (namespace, claim) => claims.get(`${namespace}/${claim}`),
    getVolume: (volume) => volumes.get(volume),
    listVolumesOn: (host) => volumes.inGroup(directoryMachine, host),
    listSets: () => options.statefulSets.list(),
    listMachines: () => machines.list(),
    now: new Date(),
  }
}

async function observeImages(
  machine: Readonly<Machine>,
  { client, machines }: DrainRequestsOptions,
  signal: AbortSignal,
): Promise<ObservedImages | undefined> {
  if (!activeRequest(machine)?.remove || machine.status?.loadedImages === undefined) return undefined
  const { items: images } = await client.list(LoadedImage, { signal })
  return { images, machines: machines.list() }
}

async function observeEtcd(client: ApiClient, signal: AbortSignal): Promise<ObservedEtcd | undefined> {
  const members = await readMembers(client, signal)
  if (members === undefined) return undefined
  const { items: machines } = await client.list(Machine, { signal })
  return { members, machines }
}

/** Deletes what outlives a request: the Lease of a removed machine, and the transfers of a canceled request. */
function sweep(options: DrainRequestsOptions): Reconcile {
  const { client, machines, leases } = options
  return async (_, { signal }) => {
    for (const { metadata } of leases.inGroup(byRemoval, MARKED)) {
      const { name, uid = '', annotations } = metadata
      if (machines.get(name)?.metadata.uid === annotations?.[REMOVED_MACHINE]) continue
      await client.delete(Lease, name, { namespace: MACHINE_LEASES, uid, signal }).catch(ignoreApiError(404, 409))
    }
    await cancelOrphanedTransfers(options, signal)
    return DONE
  }
}

async function cancelOrphanedTransfers({ client, machines }: DrainRequestsOptions, signal: AbortSignal): Promise<void> {
  const { items: transfers } = await client.list(VolumeTransfer, { signal })
  for (const transfer of transfers) {
    const { name, namespace = '', resourceVersion = '', annotations, deletionTimestamp } = transfer.metadata
    const key = annotations?.[REQUESTED_BY]
    // A transfer that is switching completes anyway, and "volume revert" needs its object.
    if (!key || deletionTimestamp || isFinished(transfer) || transfer.status?.phase === 'Switching') continue
    const isOwner = (machine: Readonly<Machine>): boolean => requestKey(machine) === key
    if (machines.inGroup(byRequest, MARKED).some(isOwner)) continue
    const { items: current } = await client.list(Machine, { signal })
    if (!current.some(isOwner)) await client.delete(VolumeTransfer, name, { namespace, resourceVersion, signal })
  }
}
