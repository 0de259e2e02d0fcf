/** Carries out the steps of VolumeTransfers. */

import { VolumeBackup } from '../../crds/backup/volume-backup.ts'
import { DATA_REPLACED_AT, HELD_BY } from '../../crds/keys/volumes.ts'
import { PersistentVolume, PersistentVolumeClaim, Pod, StorageClass } from '../../crds/kubernetes/index.ts'
import {
  isFinished,
  type TransferStatus,
  transferOperation,
  VolumeTransfer,
} from '../../crds/machine/volume-transfer.ts'
import { ignoreApiError, isApiError } from '../../lib/client/api-error.ts'
import type { ApiReader, ApiWriter, HistoryReader } from '../../lib/client/client.ts'
import type { ControllerDeps } from '../../lib/controller/controller.ts'
import { deleteDisruptedPod } from '../disruption/delete-pod.ts'
import { DEFAULT_CLASS, directoryFor } from '../persistent-volumes/plan.ts'
import { findKeptVolume } from './kept-volumes.ts'
import { boundVolume, type Observed, type Transfer, targetVolumeName } from './observed.ts'
import type { Step } from './steps.ts'
import { isAbandoned } from './stop-pods.ts'

export interface Context extends Pick<ControllerDeps, 'events'> {
  readonly client: ApiReader & HistoryReader & ApiWriter
  readonly observed: Observed
  readonly call: { readonly namespace: string; readonly signal: AbortSignal }
}

type ClaimTemplate = Partial<NonNullable<NonNullable<VolumeBackup['status']>['claim']>> & {
  /** The spec of a deleted claim, which takes precedence. Most of its fields cannot be set later. */
  readonly spec?: PersistentVolumeClaim['spec']
}

const GIB = 2 ** 30

export async function apply(step: Step, context: Context): Promise<unknown> {
  const { client, call } = context
  switch (step.do) {
    case 'patch': {
      const { name, resourceVersion } = step.object.metadata
      const body = { ...step.patch, metadata: { ...step.patch.metadata, resourceVersion } }
      return client.patch(step.kind, name, { ...call, type: 'merge', body })
    }
    case 'delete': {
      const { name, uid = '' } = step.object.metadata
      return client.delete(step.kind, name, { ...call, uid })
    }
    case 'report':
      return writeStatus(step.transfer, step.status, context)
    case 'stop':
      return Promise.all(step.pods.map((pod) => stopPod(pod, step.leader, context)))
    case 'add member':
      return client.create(VolumeTransfer, step.transfer, call).catch(failIfRefused(step.leader, context))
    case 'create claim':
      return createClaim(step.transfer, step.leader, context)
    case 'create volume':
      return createVolume(step.transfer, context)
    case 'recreate pods':
      return recreatePods(step.transfer, context)
    case 'wait':
      return undefined
  }
}

async function writeStatus(transfer: Transfer, change: TransferStatus, context: Context): Promise<void> {
  const { client, events, observed, call } = context
  const { name, resourceVersion } = transfer.metadata
  const status = { ...(change.phase && { phaseTime: observed.now.toISOString(), message: null }), ...change }
  const body = { metadata: { resourceVersion }, status }
  const written = await client.patch(VolumeTransfer, name, { ...call, type: 'merge', subresource: 'status', body })
  if (!change.phase || !isFinished(written)) return
  const reason = `${transferOperation(transfer)}${change.phase}`
  const type = change.phase === 'Failed' ? 'Warning' : 'Normal'
  const subject = observed.getClaim(transfer.spec.claimName) ?? observed.getUnit(transfer.spec.unitName) ?? transfer
  events.record(subject, { type, reason, message: change.message ?? '' })
}

/**
 * A move respects disruption budgets. The other transfers must not wait for a lost machine: a pod that still runs there
 * can write only to the replaced volume.
 */
async function stopPod(pod: Readonly<Pod>, leader: Transfer, context: Context): Promise<void> {
  const { client, observed, call } = context
  const { name, uid = '' } = pod.metadata
  if (transferOperation(leader) !== 'Move') {
    const force = isAbandoned(pod, leader, observed) ? { graceSeconds: 0 } : {}
    const message = `VolumeTransfer ${leader.metadata.name} replaces its volume`
    return deleteDisruptedPod(client, pod, { reason: 'DeletionByVolumeReplacement', message }, { ...call, ...force })
  }
  const eviction = { apiVersion: 'policy/v1', kind: 'Eviction', deleteOptions: { preconditions: { uid } } }
  const body = { ...eviction, metadata: { name, namespace: call.namespace } }
  await client.post(Pod, name, { ...call, subresource: 'eviction', body }).catch(async (error: unknown) => {
    if (!isApiError(error, 429)) throw error
    if (!leader.status?.message) await writeStatus(leader, { message: `pod ${name}: ${error.message}` }, context)
  })
}

/** The claim names its future volume, so that it does not get an empty one. */
async function createClaim(transfer: Transfer, leader: Transfer, context: Context): Promise<void> {
  const { client, observed, call } = context
  const { claimName: name = '' } = transfer.spec
  const template = await chooseTemplate(transfer, context)
  const { storage = '1Gi', accessModes = ['ReadWriteOnce'], storageClassName, labels = {}, annotations } = template
  const draft = {
    metadata: { name, labels, annotations: { ...annotations, [DATA_REPLACED_AT]: observed.now.toISOString() } },
    spec: {
      accessModes,
      storageClassName,
      resources: { requests: { storage } },
      ...template.spec,
      volumeName: targetVolumeName(transfer),
    },
  }
  await client.create(PersistentVolumeClaim, draft, call).catch(failIfRefused(leader, context))
}

/** A retry does not help against a quota or an admission policy. */
function failIfRefused(leader: Transfer, context: Context): (error: unknown) => Promise<void> {
  return async (error) => {
    if (!isApiError(error, 400, 403, 422)) throw error
    await writeStatus(leader, { phase: 'Failed', message: error.message }, context)
  }
}

async function chooseTemplate(transfer: Transfer, context: Context): Promise<ClaimTemplate> {
  if (transfer.spec.import) return await buildImportTemplate(transfer, context)
  const kept = findKeptVolume(transfer.status?.targetVolume, context.observed)
  if (kept === undefined) return await readBackupTemplate(transfer, context)
  const { capacity, accessModes, storageClassName = '' } = kept.spec
  const ofVolume = { storage: String(capacity?.storage), storageClassName, ...(accessModes && { accessModes }) }
  const deleted = await readDeletedClaim(transfer, context)
  if (deleted === undefined) return ofVolume
  const { labels, annotations } = deleted.metadata
  return { ...ofVolume, labels, annotations, spec: deleted.spec }
}

/** The claim as of its deletion, without the fields that the system maintains. Undefined if its history is gone. */
async function readDeletedClaim(
  { spec }: Transfer,
  { client, call }: Context,
): Promise<PersistentVolumeClaim | undefined> {
  const { claimName = '' } = spec
  const history = await client.getHistory(PersistentVolumeClaim, claimName, call).catch(ignoreApiError(404))
  if (history?.state !== 'Deleted' || history.undoTo === undefined) return undefined
  const { revisions } = await client.getHistory(PersistentVolumeClaim, claimName, { ...call, revision: history.undoTo })
  return revisions[0]?.object as PersistentVolumeClaim | undefined
}

async function readBackupTemplate({ spec }: Transfer, { client, call }: Context): Promise<ClaimTemplate> {
  const backup = await client.get(VolumeBackup, spec.backupName ?? '', call).catch(ignoreApiError(404))
  const { annotations, ...template } = backup?.status?.claim ?? {}
  // Annotations tell Helm and other tools that the claim is theirs, which a copy is not.
  return annotations && backup?.spec.source.name === spec.claimName ? { ...template, annotations } : template
}

/** The binder gives no class to a claim that names its volume, and the class cannot be set later. */
async function buildImportTemplate({ spec, status }: Transfer, { client, call }: Context): Promise<ClaimTemplate> {
  const { items: classes } = await client.list(StorageClass, call)
  const defaultClass = classes.find(({ metadata }) => metadata.annotations?.[DEFAULT_CLASS] === 'true')
  const gibibytes = Math.max(1, Math.ceil((2 * (status?.progress?.bytes ?? 0)) / GIB))
  const storage = String(spec.import?.storage ?? `${gibibytes}Gi`)
  return { storage, ...(defaultClass && { storageClassName: defaultClass.metadata.name }) }
}

/** The volume is held until all claims of the group have been rebound. */
async function createVolume(transfer: Transfer, { client, observed, call }: Context): Promise<void> {
  const claim = observed.getClaim(transfer.spec.claimName)
  if (claim === undefined) return
  const { items } = await client.list(StorageClass, call)
  const reclaimPolicy =
    boundVolume(claim.metadata.name, observed)?.spec.persistentVolumeReclaimPolicy ??
    items.find(({ metadata }) => metadata.name === claim.spec.storageClassName)?.reclaimPolicy ??
    'Retain'
  const machine = transfer.status?.machineName ?? ''
  const draft = directoryFor(claim, { name: targetVolumeName(transfer), machine, reclaimPolicy, state: 'Created' })
  const annotations = { ...draft.metadata.annotations, [HELD_BY]: transfer.metadata.uid ?? '' }
  await client.create(PersistentVolume, { ...draft, metadata: { ...draft.metadata, annotations } }, call)
}

/** Recreates the pods that have no controller. One that is still terminating is left for a later pass. */
async function recreatePods(transfer: Transfer, context: Context): Promise<void> {
  const { client, events, call } = context
  const recorded = transfer.status?.pods ?? []
  const pods: typeof recorded = []
  for (const entry of recorded) {
    const { name, manifest } = entry
    if (manifest === undefined) continue
    const existing = await client.get(Pod, name, call).catch(ignoreApiError(404))
    if (existing?.metadata.deletionTimestamp) pods.push(entry)
    if (existing) continue
    await client.create(Pod, JSON.parse(manifest), call).catch((error: unknown) => {
      if (!isApiError(error, 400, 403, 422)) throw error
      events.record(transfer, { type: 'Warning', reason: 'FailedCreate', message: `${error.message}: ${manifest}` })
    })
  }
  if (pods.length < recorded.length) await writeStatus(transfer, { pods }, context)
}
