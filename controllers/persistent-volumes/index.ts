/**
 * Binds PersistentVolumeClaims to volumes, and owns the status and the protection finalizers of both. A volume that it
 * provisions is a directory on the machine of the claim's first pod; the agent there creates and removes the directory.
 */

import type { Logger } from 'pino'
import { Namespace } from '../../crds/index.ts'
import { DELETED_IN_USE, DIRECTORY_PROVISIONER } from '../../crds/keys/volumes.ts'
import { PersistentVolume, PersistentVolumeClaim, type Pod, StorageClass } from '../../crds/kubernetes/index.ts'
import type { DataCopy } from '../../crds/machine/data-copy.ts'
import type { Machine } from '../../crds/machine/machine.ts'
import { claimKeyOf, directoryMachine, supersededBy } from '../../crds/machine/volume-directories.ts'
import { ignoreApiError, writeUnlessChanged } from '../../lib/client/api-error.ts'
import type { ApiReader, ApiWriter } from '../../lib/client/client.ts'
import { createInformer, distinctChanges, type Informer, keyOf } from '../../lib/client/informer.ts'
import { createController, createTrigger, DONE, type Reconcile } from '../../lib/controller/controller.ts'
import type { EventRecorder } from '../../lib/controller/events.ts'
import { group, type Runnable } from '../../lib/controller/runnable.ts'
import { RESTORES_NAMESPACE, readRestores } from '../../lib/domain/backups/server-restores.ts'
import { type Copy, ownerKey } from '../../lib/domain/data-copies/copies.ts'
import { createReportWait } from '../../lib/domain/data-copies/report-wait.ts'
import { aborted } from '../../lib/time/clock.ts'
import { claimKeysOf } from '../scheduler/volume-claims.ts'
import { createEphemeralClaims, hasEphemeralVolume } from './ephemeral.ts'
import { bindingOf, claimGroupOf, isDelayed, isUnclaimed, volumesAvailableTo } from './matching.ts'
import {
  type ClaimStep,
  type Consumer,
  claimReference,
  DEFAULT_CLASS,
  firstMachine,
  planClaim,
  planVolume,
  type RetainStep,
} from './plan.ts'
import { reconcileSuperseded } from './superseded.ts'

export interface PersistentVolumesOptions {
  readonly client: ApiReader & Pick<ApiWriter, 'create' | 'delete' | 'patch'>
  readonly claims: Informer<PersistentVolumeClaim>
  readonly volumes: Informer<PersistentVolume>
  readonly pods: Informer<Pod>
  readonly copies?: Informer<DataCopy>
  readonly machines: Pick<Informer<Machine>, 'get' | 'subscribe'>
  readonly events: Pick<EventRecorder, 'record'>
  readonly log: Logger
}

/** The name that k3s uses, so that manifests written for k3s work unchanged. */
const OWN_CLASS = {
  metadata: { name: 'local-path' },
  provisioner: DIRECTORY_PROVISIONER,
  reclaimPolicy: 'Delete',
  volumeBindingMode: 'WaitForFirstConsumer',
}

/** Events expire after an hour, so a claim that waits repeats its reason. */
const REPEAT_MS = 1_800_000
const OUTDATED_CACHE_RETRY_MS = 1_000

/** Must be started by the leader. */
export function createPersistentVolumes(options: PersistentVolumesOptions): Runnable {
  const { client, claims, volumes, pods, copies, machines, events, log } = options
  const users: Users = (claim) => pods.inGroup(claimKeysOf, claim)
  const classes = createInformer({ client, kind: StorageClass, log, onChange: () => pending() })
  const ofClaims = createController({
    name: 'claims',
    reconcile: claimRounds(options, classes, users),
    warnings: { events, objectOf: claims.get },
    log,
    workers: 4,
  })
  const ofVolumes = createController({
    name: 'volumes',
    reconcile: volumeRounds(options),
    warnings: { events, objectOf: volumes.get },
    log,
    workers: 4,
  })
  const superseded = createController({ name: 'superseded volumes', reconcile: reconcileSuperseded(options), log })
  const enqueueBoundTo = (volume: string) => {
    for (const claim of claims.inGroup(bindingOf, volume)) ofClaims.enqueue(keyOf(claim))
  }
  const pending = () => enqueueBoundTo('')
  const available = new Set<string>()
  const onVolume = (name: string): void => {
    ofVolumes.enqueue(name)
    enqueueBoundTo(name)
    const volume = volumes.get(name)
    const claim = volume && claimKeyOf(volume)
    if (claim) ofClaims.enqueue(claim)
    if (volume && supersededBy(volume)) superseded.enqueue(name)
    const wasAvailable = available.delete(name)
    if (volume && isUnclaimed(volume)) available.add(name)
    if (wasAvailable || available.has(name)) pending()
  }
  const ephemeral = createEphemeralClaims(options)
  const onClaim = (key: string): void => {
    ofClaims.enqueue(key)
    for (const pod of users(key)) if (hasEphemeralVolume(pod)) ephemeral.enqueue(keyOf(pod))
    for (const { metadata } of volumes.inGroup(claimGroupOf, key)) ofVolumes.enqueue(metadata.name)
  }
  const onPod = (key: string, previous?: Readonly<Pod>): void => {
    const pod = pods.get(key)
    for (const version of [previous, pod]) if (version) claimKeysOf(version).forEach(ofClaims.enqueue)
    if (pod && hasEphemeralVolume(pod)) ephemeral.enqueue(key)
  }
  const onMachine = (name: string, previous?: Readonly<Machine>): void => {
    if (available.size > 0) pending()
    if (previous && machines.get(name)) return
    for (const { metadata } of volumes.inGroup(directoryMachine, name)) ofVolumes.enqueue(metadata.name)
  }
  const onCopy = (key: string, previous?: Copy): void => {
    const owner = (copies?.get(key) ?? previous)?.spec.owner
    const claim = owner && claims.get(`${owner.namespace}/${owner.name}`)
    if (claim && !claim.spec.volumeName) ofClaims.enqueue(keyOf(claim))
  }
  const following: Runnable = {
    name: 'claims, volumes, pods and machines',
    start: async (signal) => {
      const unsubscribes = [
        claims.subscribe(onClaim),
        volumes.subscribe(onVolume),
        pods.subscribe(onPod),
        copies?.subscribe(onCopy),
        distinctChanges(machines, ({ metadata }) => metadata.labels ?? {}).subscribe(onMachine),
      ]
      for (const pod of pods.list()) onPod(keyOf(pod))
      for (const volume of volumes.list()) onVolume(volume.metadata.name)
      for (const claim of claims.list()) ofClaims.enqueue(keyOf(claim))
      await aborted(signal)
      for (const unsubscribe of unsubscribes) unsubscribe?.()
    },
  }
  const controllers = [ofClaims, ofVolumes, superseded, ephemeral]
  return group('persistent-volumes', [classes, ...controllers, following, createOwnClass(options)])
}

function createOwnClass({ client, log }: PersistentVolumesOptions): Runnable {
  const controller = createController({ name: 'storage class', reconcile: keepOwnClass(client), log })
  const trigger = createTrigger('own storage class', [], () => controller.enqueue(OWN_CLASS.metadata.name))
  return group('storage class', [controller, trigger])
}

/** Returns the pods that reference a claim. */
type Users = (claim: string) => Readonly<Pod>[]

const keepOwnClass =
  (client: PersistentVolumesOptions['client']): Reconcile =>
  async (_, { signal }) => {
    const { items } = await client.list(StorageClass, { signal })
    if (items.some(({ metadata }) => metadata.name === OWN_CLASS.metadata.name)) return DONE
    const isDefault = !items.some(({ metadata }) => metadata.annotations?.[DEFAULT_CLASS] === 'true')
    const annotations = { [DEFAULT_CLASS]: String(isDefault) }
    const draft = { ...OWN_CLASS, metadata: { ...OWN_CLASS.metadata, annotations } }
    await client.create(StorageClass, draft, { signal }).catch(ignoreApiError(409))
    return DONE
  }

export function claimRounds(
  { client, claims, volumes, copies, machines, events }: PersistentVolumesOptions,
  classes: Pick<Informer<StorageClass>, 'list'>,
  users: Users,
): Reconcile {
  const consumers = (): Consumer[] =>
    claims
      .inGroup(bindingOf, '')
      .filter((claim) => isDelayed(claim) && !claim.metadata.deletionTimestamp)
      .filter(
        ({ metadata }) =>
          !volumes.inGroup(claimGroupOf, keyOf({ metadata })).some(({ spec }) => spec.claimRef?.uid === metadata.uid),
      )
      .toSorted((one, other) => (keyOf(one) < keyOf(other) ? -1 : 1))
      .flatMap((claim) => {
        const machine = machines.get(firstMachine(users(keyOf(claim))) ?? '')
        return machine ? { claim, machine } : []
      })
  const reportWaitMs = createReportWait()
  /** A restored server does not know the claims that were created since its backup, but a machine may have their data. */
  const readRestoreWaitMs = async (step: ClaimStep, signal: AbortSignal): Promise<number> => {
    if (step.do !== 'create') return 0
    const latest = readRestores(await client.get(Namespace, RESTORES_NAMESPACE, { signal })).at(-1)
    return latest ? reportWaitMs(latest.time) : 0
  }
  return async ({ name: key }, { signal }) => {
    const claim = claims.get(key)
    if (claim === undefined) return DONE
    const { volumeName } = claim.spec
    const relevant = volumeName ? [volumes.get(volumeName) ?? []].flat() : volumesAvailableTo(claim, volumes)
    const step = planClaim({
      claim,
      volumes: relevant,
      classes: classes.list(),
      pods: users(key),
      consumers,
      listCopies: () => copies?.inGroup(ownerKey, `pvc/${key}`) ?? [],
      now: new Date(),
    })
    if (step === undefined) return DONE
    const waitMs = await readRestoreWaitMs(step, signal)
    if (waitMs > 0) return { requeueAfterMs: waitMs }
    const event = 'event' in step ? step.event : undefined
    // These warnings advise a restore, so they must not result from a lagging informer.
    if (event && volumeName && (await isVolumeOutdated(client, volumeName, relevant[0], signal)))
      return { requeueAfterMs: OUTDATED_CACHE_RETRY_MS }
    const isApplied = await writeUnlessChanged(() => applyClaimStep(step, claim, client, signal))
    if (event && isApplied)
      events.record({ apiVersion: 'v1', kind: 'PersistentVolumeClaim', metadata: claim.metadata }, event)
    return step.do === 'wait' ? { requeueAfterMs: REPEAT_MS } : DONE
  }
}

async function isVolumeOutdated(
  client: ApiReader,
  name: string,
  cached: Readonly<PersistentVolume> | undefined,
  signal: AbortSignal,
): Promise<boolean> {
  const stored = await client.get(PersistentVolume, name, { signal }).catch(ignoreApiError(404))
  return stored?.metadata.resourceVersion !== cached?.metadata.resourceVersion
}

async function applyClaimStep(
  step: ClaimStep,
  claim: Readonly<PersistentVolumeClaim>,
  client: PersistentVolumesOptions['client'],
  signal: AbortSignal,
): Promise<void> {
  const { name, namespace = '', resourceVersion } = claim.metadata
  const call = { namespace, type: 'merge', signal } as const
  if (step.do === 'retain') return retain(step, client, signal)
  if (step.do === 'mark') {
    const { metadata } = step.volume
    const body = { metadata: { uid: metadata.uid, annotations: { [DELETED_IN_USE]: claim.metadata.uid } } }
    await client.patch(PersistentVolume, metadata.name, { type: 'merge', body, signal })
    return
  }
  if (step.do === 'change') {
    const { metadata, ...rest } = step.body
    await client.patch(PersistentVolumeClaim, name, {
      ...call,
      body: { ...rest, metadata: { ...metadata, resourceVersion } },
    })
  } else if (step.do === 'report') {
    const body = { metadata: { resourceVersion }, status: step.status }
    await client.patch(PersistentVolumeClaim, name, { ...call, subresource: 'status', body })
  } else if (step.do === 'create') await client.create(PersistentVolume, step.draft, { signal })
  else if (step.do === 'take' || step.do === 'expand') {
    const { metadata } = step.volume
    const body = {
      metadata: { resourceVersion: metadata.resourceVersion },
      spec: step.do === 'take' ? { claimRef: claimReference(claim) } : { capacity: claim.spec.resources?.requests },
    }
    await client.patch(PersistentVolume, metadata.name, { type: 'merge', body, signal })
  }
}

async function retain(
  { volume, annotations }: RetainStep,
  client: PersistentVolumesOptions['client'],
  signal: AbortSignal,
): Promise<void> {
  const { name, resourceVersion } = volume.metadata
  const body = { metadata: { resourceVersion, annotations }, spec: { persistentVolumeReclaimPolicy: 'Retain' } }
  await client.patch(PersistentVolume, name, { type: 'merge', body, signal })
}

function volumeRounds({ client, claims, volumes, machines }: PersistentVolumesOptions): Reconcile {
  return async ({ name }, { signal }) => {
    const volume = volumes.get(name)
    if (volume === undefined) return DONE
    const { name: claimName = '', namespace = '', uid } = volume.spec.claimRef ?? {}
    const cached = claims.get(`${namespace}/${claimName}`)
    // The claim informer may lag, and releasing a volume deletes it, so the server confirms that the claim is gone.
    const isReleasing = uid && cached?.metadata.uid !== uid && volume.status?.phase !== 'Released'
    const claim = isReleasing
      ? await client.get(PersistentVolumeClaim, claimName, { namespace, signal }).catch(ignoreApiError(404))
      : cached
    const hasMachine = (machine: string): boolean => machines.get(machine) !== undefined
    const step = planVolume({ volume, claim, hasMachine, now: new Date() })
    const { uid: ownUid = '', resourceVersion } = volume.metadata
    await writeUnlessChanged(async () => {
      if (step?.do === 'delete') await client.delete(PersistentVolume, name, { uid: ownUid, signal })
      else if (step?.do === 'finalize') {
        const body = { metadata: { resourceVersion, finalizers: step.finalizers } }
        await client.patch(PersistentVolume, name, { type: 'merge', body, signal })
      } else if (step?.do === 'retain') {
        await retain(step, client, signal)
      } else if (step?.do === 'report') {
        const { phase, reason = null, message = null } = step
        const body = { metadata: { resourceVersion }, status: { phase, reason, message } }
        await client.patch(PersistentVolume, name, { type: 'merge', subresource: 'status', body, signal })
      }
    })
    return DONE
  }
}
