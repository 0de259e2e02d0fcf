/** Keeps the records of a claim in step with its PersistentVolumes, and with the directories that have none. Pure. */

import { KEEP_UNTIL, NAMESPACE_UID, NEWER_COPY, RELEASE_TIME, REPLACED_BY } from '../../crds/keys/volumes.ts'
import { PersistentVolume } from '../../crds/kubernetes/index.ts'
import type { CopyStatus } from '../../crds/machine/data-copy.ts'
import {
  directoryMachine,
  directoryState,
  isDirectoryName,
  isErasedWithClaim,
  restoredRevision,
} from '../../crds/machine/volume-directories.ts'
import { type Copy, findCurrent, isAbandoned, isUnknownData } from '../../lib/domain/data-copies/copies.ts'
import { UNDO_PERIOD_MS } from '../../lib/domain/data-copies/deleted-claims.ts'
import { findLatest } from '../../lib/domain/data-copies/deliveries.ts'
import { isReachableFrom, pinnedMachine } from '../../lib/domain/data-copies/volume-affinity.ts'
import { isTerminal } from '../../lib/domain/workloads/pod-state.ts'
import { firstResult } from '../../lib/util/first-result.ts'
import { targetVolumeName } from '../volume-transfer/observed.ts'
import { findVolume, hasUndoPeriod, type Observed, type Volume } from './observed.ts'
import { pinVolume } from './pinning.ts'
import { promote, record, type Step } from './steps.ts'

export function planClaim(observed: Observed): Step | undefined {
  const { copies, volumes } = observed
  return (
    firstResult(copies, (copy) => forgetOutdated(copy, observed)) ??
    firstResult(volumes, (volume) => createRecord(volume, observed)) ??
    firstResult(copies, (copy) => promoteBound(copy, observed)) ??
    firstResult(copies, (copy) => recordNamespace(copy, observed)) ??
    firstResult(copies, (copy) => recordReleased(copy, observed)) ??
    firstResult(volumes, (volume) => markNewerCopy(volume, observed)) ??
    pinVolume(observed)
  )
}

function forgetOutdated(copy: Copy, observed: Observed): Step | undefined {
  const volume = findVolume(copy, observed)
  if (volume === undefined) return forgetErased(copy, observed) ?? relocate(copy, observed)
  if (copy.metadata.namespace !== observed.namespace) return { do: 'forget', copy }
  // A path that is not pinned, such as one on a shared file system, follows its pods.
  const machines = listMachines(volume, observed)
  return machines.length > 0 && !machines.includes(copy.spec.machineName) ? { do: 'forget', copy } : undefined
}

/** A provisioned directory outlives its volume. If a removed machine joins again, its agent recreates the record. */
function forgetErased(copy: Copy, observed: Observed): Step | undefined {
  const { volumeName = '' } = copy.spec
  const mayRemain = isDirectoryName(volumeName) && hasUndoPeriod(copy, observed)
  const isGone = copy.status?.report?.state === 'Removed' || observed.isForeignVolume?.(volumeName)
  return mayRemain && !isGone ? undefined : { do: 'forget', copy }
}

/** The new record comes first, with the same status, so that a recreated claim neither misses it nor waits for it. */
function relocate(copy: Copy, { namespace, copies }: Observed): Step | undefined {
  const { name } = copy.metadata
  if (copy.metadata.namespace === namespace) return undefined
  const moved = copies.find(({ metadata }) => metadata.name === name && metadata.namespace === namespace)
  if (moved === undefined) return { do: 'create', name, spec: copy.spec }
  const needsStatus = moved.status?.role === undefined && copy.status?.role !== undefined
  return (needsStatus ? record(moved, copy.status ?? {}) : undefined) ?? { do: 'forget', copy }
}

function createRecord(volume: Volume, observed: Observed): Step | undefined {
  const { name } = volume.metadata
  if (observed.copies.some(({ spec }) => spec.volumeName === name)) return undefined
  const isBeingErased = !isClaimed(volume, observed) && isErasedWithClaim(volume)
  if (!volume.spec.claimRef?.uid || directoryState(volume) === 'Pending' || isBeingErased) return undefined
  const [machineName] = listMachines(volume, observed)
  if (machineName === undefined) return undefined
  return { do: 'create', name, spec: { owner: observed.owner, machineName, volumeName: name } }
}

/** The machines that are known to have the volume's files. */
function listMachines(volume: Volume, observed: Observed): string[] {
  const machineName = directoryMachine(volume) ?? pinnedMachine(volume)
  if (machineName) return [machineName]
  if (!volume.spec.local && !volume.spec.hostPath) return []
  const eligible = observed.machines.filter((machine) => isReachableFrom(volume, machine))
  const names = eligible.map(({ metadata }) => metadata.name)
  if (volume.spec.nodeAffinity?.required && names.length === 1) return names
  const users = isClaimed(volume, observed) ? observed.pods.filter((pod) => !isTerminal(pod)) : []
  return names.filter((name) => users.some(({ spec }) => spec.nodeName === name))
}

/** During a switchover, this is true of both the old and the new volume. */
function isClaimed({ spec }: Volume, { claim }: Observed): boolean {
  return claim !== undefined && spec.claimRef?.uid === claim.metadata.uid
}

function promoteBound(copy: Copy, observed: Observed): Step | undefined {
  const volume = findVolume(copy, observed)
  const isBound = volume && isClaimed(volume, observed) && observed.claim?.spec.volumeName === copy.spec.volumeName
  if (!isBound || findCurrent(observed.copies) === copy) return undefined
  const deliveries = observed.transfers
    .filter(({ status }) => status?.phase === 'Switching' || status?.phase === 'Succeeded')
    .filter((transfer) => targetVolumeName(transfer) === copy.spec.volumeName)
    .filter(({ metadata }) => metadata.uid !== copy.status?.origin?.transferUID)
  const wasRebound = observed.volumes.some(
    (other) => other !== volume && (isClaimed(other, observed) || findSuccessorName(other) === copy.spec.volumeName),
  )
  return promote(copy, findLatest(deliveries) ?? (wasRebound ? 'Recovery' : 'Creation'), observed)
}

/** The volume and its machine outlast the namespace, whereas the copy's record does not. */
function recordNamespace(copy: Copy, observed: Observed): Step | undefined {
  const { namespaceUID } = observed
  const volume = findVolume(copy, observed)
  if (volume === undefined || namespaceUID === undefined || !isClaimed(volume, observed)) return undefined
  if (volume.metadata.annotations?.[NAMESPACE_UID] === namespaceUID) return undefined
  const metadata = { annotations: { [NAMESPACE_UID]: namespaceUID } }
  return { do: 'patch', kind: PersistentVolume, object: volume, patch: { metadata } }
}

function recordReleased(copy: Copy, observed: Observed): Step | undefined {
  const volume = findVolume(copy, observed)
  if (volume && isClaimed(volume, observed)) return undefined
  const isDeleted = volume === undefined || isErasedWithClaim(volume)
  if (isDeleted && !hasUndoPeriod(copy, observed)) return record(copy, { role: 'Discarded' })
  if (isDeleted && copy.status?.role === 'Discarded') return undefined

  const kept = isDeleted ? describeDeleted(copy, volume, observed) : describeRetained(copy, volume, observed)
  if (kept === undefined) return undefined
  const status: CopyStatus = { ...kept, role: 'Kept' }
  const isUnknown = copy.status?.report?.volume?.state === 'Bound'
  if (isUnknown) return record(copy, { ...status, reason: 'LeftBehind', keepUntil: undefined, lastUsedTime: undefined })
  // The reason is recorded first, because it decides whether the copy is a problem.
  const isProblem = copy.status?.reason === status.reason && isAbandoned(copy, observed.copies)
  return record(copy, isProblem ? { ...status, keepUntil: undefined } : status)
}

function describeRetained(copy: Copy, volume: Volume, observed: Observed): CopyStatus {
  const { role, lastUsedTime, replacedBy } = copy.status ?? {}
  const reason = findReason(volume)
  const transfer = observed.transfers.find(({ metadata }) => metadata.uid === volume.spec.claimRef?.uid)
  const storedTime = reason === 'DeletedInUse' ? volume.metadata.annotations?.[RELEASE_TIME] : undefined
  const releaseTime = storedTime ?? (role === 'Current' ? observed.now.toISOString() : undefined)
  return {
    reason,
    replacedBy: transfer?.metadata.name ?? replacedBy,
    lastUsedTime: lastUsedTime ?? transfer?.status?.phaseTime ?? releaseTime,
    keepUntil: volume.metadata.annotations?.[KEEP_UNTIL],
    isRetained: reason === 'OwnerDeleted' || directoryMachine(volume) === undefined || undefined,
  }
}

/** For a copy whose volume is gone, or is about to be. Undefined until the machine has reported a new record. */
function describeDeleted(copy: Copy, volume: Volume | undefined, { now }: Observed): CopyStatus | undefined {
  const { role, reason, keepUntil, report } = copy.status ?? {}
  const known = report?.volume
  if (volume === undefined && known === undefined) {
    if (role === undefined) return undefined
    return role === 'Kept' ? { reason, keepUntil } : { reason: 'OwnerDeleted', lastUsedTime: now.toISOString() }
  }
  const lastUsedTime = copy.status?.lastUsedTime ?? known?.releaseTime ?? now.toISOString()
  const common = { lastUsedTime, isRetained: undefined }
  const expiry = new Date(Date.parse(lastUsedTime) + UNDO_PERIOD_MS).toISOString()
  // A copy that was already expiring, or has been discarded, is still subject to the rules for its reason.
  if (reason === 'DeletedInUse') return { ...common, reason, keepUntil: keepUntil ?? expiry }
  if (reason && (keepUntil || copy.spec.discard)) return { ...common, reason, keepUntil }
  if (volume === undefined && known?.state !== 'Deleted')
    return { ...common, reason: reason === 'Replaced' ? reason : 'OwnerDeleted', keepUntil: undefined }
  return { ...common, reason: 'OwnerDeleted', keepUntil: expiry }
}

/** The agent of a restored volume starts no pod on it while another directory may have newer data. */
function markNewerCopy(volume: Volume, observed: Observed): Step | undefined {
  const isRestored = isClaimed(volume, observed) && restoredRevision(volume) !== undefined
  const newer = isRestored ? observed.copies.find(isUnknownData) : undefined
  const name = newer?.metadata.name
  if (name === volume.metadata.annotations?.[NEWER_COPY]) return undefined
  const metadata = { annotations: { [NEWER_COPY]: name ?? null } }
  return { do: 'patch', kind: PersistentVolume, object: volume, patch: { metadata } }
}

function findSuccessorName({ metadata }: Volume): string | undefined {
  return metadata.annotations?.[REPLACED_BY]
}

function findReason(volume: Volume): CopyStatus['reason'] {
  const expires = volume.metadata.annotations?.[KEEP_UNTIL] !== undefined
  if (findSuccessorName(volume)) return expires ? 'Moved' : 'Replaced'
  return expires ? 'DeletedInUse' : 'OwnerDeleted'
}
