/** Maintains the DataCopies of each claim and Unit, and deletes the data of those that expire or are discarded. */

import { type BackupSource, parseSourceKey, sourceKey, UNIT_BACKUP_NAMESPACE } from '../../crds/backup/volume-backup.ts'
import { MACHINE_LEASES } from '../../crds/group.ts'
import {
  type Lease,
  Namespace,
  PersistentVolume,
  PersistentVolumeClaim,
  Pod,
  type StatefulSet,
} from '../../crds/kubernetes/index.ts'
import { DataCopy } from '../../crds/machine/data-copy.ts'
import type { Machine } from '../../crds/machine/machine.ts'
import { claimKeyOf, claimNamespaceOf } from '../../crds/machine/volume-directories.ts'
import { affects, transferTarget, VolumeTransfer } from '../../crds/machine/volume-transfer.ts'
import { Unit } from '../../crds/unit/unit.ts'
import { ignoreApiError } from '../../lib/client/api-error.ts'
import type { ApiReader, ApiWriter } from '../../lib/client/client.ts'
import { createInformer, distinctChanges, type Informer } from '../../lib/client/informer.ts'
import { type ControllerDeps, createController, DONE, type Reconcile } from '../../lib/controller/controller.ts'
import { group, type Runnable } from '../../lib/controller/runnable.ts'
import { stateDirectories } from '../../lib/domain/backups/state-directories.ts'
import { type Copy, copiesOf, expiryTime, machineOfCopy, ownerKey } from '../../lib/domain/data-copies/copies.ts'
import { isMachineReadable, isMachineReady, isMachineWritable } from '../../lib/domain/machines/state.ts'
import { fieldEquals } from '../../lib/http/query.ts'
import { aborted } from '../../lib/time/clock.ts'
import { claimGroupOf } from '../persistent-volumes/matching.ts'
import { claimKeysOf } from '../scheduler/volume-claims.ts'
import type { Observed, Transfer, Volume } from './observed.ts'
import { pinVolume } from './pinning.ts'
import { plan } from './plan.ts'
import type { Step } from './steps.ts'

export interface DataCopiesOptions extends ControllerDeps {
  readonly client: ApiReader & ApiWriter
  readonly copies: Informer<DataCopy>
  readonly transfers: Informer<VolumeTransfer>
  readonly claims: Informer<PersistentVolumeClaim>
  readonly volumes: Informer<PersistentVolume>
  readonly pods: Informer<Pod>
  readonly units: Informer<Unit>
  readonly machines: Informer<Machine>
  readonly leases: Informer<Lease>
  readonly statefulSets: Informer<StatefulSet>
}

interface Sources extends DataCopiesOptions {
  readonly namespaces: Informer<Namespace>
}

/** A claim that is recreated often has many released volumes. */
const MAX_SINGLE_READS = 20

type Enqueue = (ownerKey: string) => void

/** Must be started by the leader, after the informers have synced. */
export function createDataCopies(options: DataCopiesOptions): Runnable {
  const { client, log } = options
  const namespaces = createInformer({ client, kind: Namespace, log })
  const sources: Sources = { ...options, namespaces }
  const controller = createController({ name: 'data-copies', reconcile: reconcileOwner(sources), workers: 4, log })
  const following: Runnable = {
    name: 'owners of copies',
    start: async (signal) => {
      const unsubscribes = followChanges(sources, controller.enqueue)
      await aborted(signal)
      for (const unsubscribe of unsubscribes) unsubscribe()
    },
  }
  return group('data-copies', [namespaces, controller, following])
}

function followChanges(sources: Sources, enqueue: Enqueue): (() => void)[] {
  const { copies, transfers, units, claims, volumes, pods, machines, namespaces } = sources
  const follow = <T>(informer: Informer<T>, listOwners: (object: Readonly<T>) => string[]): (() => void) => {
    for (const owner of informer.list().flatMap(listOwners)) enqueue(owner)
    return informer.subscribe((key, previous) => {
      const versions = [previous, informer.get(key)].filter((object) => object !== undefined)
      for (const owner of versions.flatMap(listOwners)) enqueue(owner)
    })
  }
  const machineChanges = distinctChanges(machines, (machine) => [
    isMachineReady(machine),
    isMachineReadable(machine),
    isMachineWritable(machine),
    machine.status?.agentVersion,
    machine.status?.agentFeatures,
  ])
  return [
    follow(copies, (copy) => [ownerKey(copy)]),
    follow(transfers, ownersOfTransfer),
    follow(units, (unit) =>
      unit.status?.state || stateDirectories(unit).length > 0 ? [`unit/${unit.metadata.name}`] : [],
    ),
    follow(claims, ({ metadata }) => [`pvc/${metadata.namespace}/${metadata.name}`]),
    follow(volumes, ownersOfVolume),
    follow(pods, (pod) => claimKeysOf(pod).map((key) => `pvc/${key}`)),
    follow(namespaces, ({ metadata }) => [
      ...volumes.inGroup(claimNamespaceOf, metadata.name).flatMap(ownersOfVolume),
      ...copies.inGroup(ownerNamespaceOf, metadata.name).map(ownerKey),
    ]),
    machineChanges.subscribe((name) => {
      for (const copy of copies.inGroup(machineOfCopy, name)) enqueue(ownerKey(copy))
    }),
  ]
}

function ownersOfTransfer(transfer: Transfer): string[] {
  const units = (transfer.status?.units ?? []).map((name) => `unit/${name}`)
  return [...new Set([sourceKey(transferTarget(transfer)), ...units])]
}

function ownersOfVolume(volume: Volume): string[] {
  return volume.spec.claimRef ? [`pvc/${claimKeyOf(volume)}`] : []
}

function ownerNamespaceOf({ spec }: Copy): string {
  return spec.owner.namespace
}

/** The caches only show that a write may be due. They lag behind each other, so the write is planned from the server. */
function reconcileOwner(sources: Sources): Reconcile {
  return async ({ name }, { signal }) => {
    const owner = parseSourceKey(name)
    if (owner === undefined) return DONE
    const cached = observeCaches(owner, sources)
    const step = plan(cached) && plan(await observeServer(cached, sources, signal))
    if (step) await apply(step, cached.namespace, sources, signal)
    const delaysMs = cached.copies.map((copy) => Date.parse(expiryTime(copy) ?? '') - cached.now.getTime())
    const upcomingMs = delaysMs.filter((delayMs) => delayMs > 0)
    return upcomingMs.length > 0 ? { requeueAfterMs: Math.min(...upcomingMs) } : DONE
  }
}

function observeCaches(owner: BackupSource, sources: Sources): Observed {
  const { copies, transfers, machines, namespaces, units, claims, volumes, pods } = sources
  const namespace = namespaces.get(owner.namespace)
  const common = {
    owner,
    namespace: namespace && !namespace.metadata.deletionTimestamp ? owner.namespace : UNIT_BACKUP_NAMESPACE,
    copies: copiesOf(copies.inGroup(ownerKey, sourceKey(owner)), owner),
    transfers: transfers.inGroup(ownersOfTransfer, sourceKey(owner)),
    machines: machines.list(),
    findLease: (name: string) => sources.leases.get(`${MACHINE_LEASES}/${name}`),
    now: new Date(),
  }
  if (owner.kind === 'Unit') return { ...common, unit: units.get(owner.name), volumes: [], pods: [] }
  const key = `${owner.namespace}/${owner.name}`
  return {
    ...common,
    listSets: () => sources.statefulSets.list(),
    namespaceUID: namespace?.metadata.uid,
    claim: claims.get(key),
    volumes: volumes.inGroup(claimGroupOf, key),
    isForeignVolume: (name) => {
      const volume = volumes.get(name)
      return volume !== undefined && claimKeyOf(volume) !== key
    },
    pods: pods.inGroup(claimKeysOf, key),
  }
}

/** A transfer changes before its effects do, so the transfers are read last. */
async function observeServer(cached: Observed, { client }: Sources, signal: AbortSignal): Promise<Observed> {
  const { owner } = cached
  const call = { namespace: owner.namespace, signal }
  const named = await client.list(DataCopy, { fieldSelector: fieldEquals('spec.owner.name', owner.name), signal })
  const objects =
    owner.kind === 'Unit'
      ? { unit: await client.get(Unit, owner.name, { signal }).catch(ignoreApiError(404)) }
      : await readClaim(cached, client, signal)
  const current = { ...cached, ...objects, copies: copiesOf(named.items, owner) }
  // Pods are only listed before a pin, which would strand a pod on another machine that the cache does not have yet.
  const pods = pinVolume(current) ? await listClaimPods(owner, client, signal) : cached.pods
  const transfers = (await client.list(VolumeTransfer, call)).items.filter((transfer) => affects(owner, transfer))
  return { ...current, pods, transfers }
}

async function listClaimPods(
  { namespace, name }: BackupSource,
  client: ApiReader,
  signal: AbortSignal,
): Promise<Pod[]> {
  const { items } = await client.list(Pod, { namespace, signal })
  return items.filter((pod) => claimKeysOf(pod).includes(`${namespace}/${name}`))
}

async function readClaim(
  { owner, volumes: cachedVolumes }: Observed,
  client: ApiReader,
  signal: AbortSignal,
): Promise<Pick<Observed, 'claim' | 'volumes'>> {
  const { namespace, name } = owner
  const readVolume = (volumeName: string): Promise<Volume | undefined> =>
    client.get(PersistentVolume, volumeName, { signal }).catch(ignoreApiError(404))
  const names = cachedVolumes.map(({ metadata }) => metadata.name)
  const found: (Volume | undefined)[] =
    names.length > MAX_SINGLE_READS
      ? [...(await client.list(PersistentVolume, { signal })).items]
      : await Promise.all(names.map(readVolume))
  // A switchover rebinds the claim before it releases the old volume, so the claim is read after the volumes.
  const claim = await client.get(PersistentVolumeClaim, name, { namespace, signal }).catch(ignoreApiError(404))
  const boundName = claim?.spec.volumeName
  if (boundName && !found.some((volume) => volume?.metadata.name === boundName)) found.push(await readVolume(boundName))
  const existing = found.filter((volume) => volume !== undefined)
  return { claim, volumes: existing.filter((volume) => claimKeyOf(volume) === `${namespace}/${name}`) }
}

async function apply(step: Step, namespace: string, { client, log }: Sources, signal: AbortSignal): Promise<void> {
  if (step.do === 'create') {
    await client.create(DataCopy, { metadata: { name: step.name }, spec: step.spec }, { namespace, signal })
    return
  }
  const { metadata } = step.do === 'forget' ? step.copy : step.object
  const call = { namespace: metadata.namespace ?? '', signal }
  if (step.do === 'forget') {
    await client.delete(DataCopy, metadata.name, { ...call, uid: metadata.uid ?? '' }).catch(ignoreApiError(404))
    return
  }
  const body = { ...step.patch, metadata: { ...step.patch.metadata, resourceVersion: metadata.resourceVersion } }
  const part = 'status' in step.patch ? { subresource: 'status' } : {}
  await client.patch(step.kind, metadata.name, { ...call, ...part, type: 'merge', body })
  if (step.logMessage) log.info(step.logMessage)
}
