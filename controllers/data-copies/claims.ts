/** Keeps the records of a claim in step with its PersistentVolumes. Pure. */

import type { CopyStatus } from '../../crds/machine/data-copy.ts'
import { RELEASE_TIME } from '../../crds/machine/deleted-claims.ts'
import { isReachableFrom, pinnedMachine } from '../../crds/machine/volume-affinity.ts'
import {
  directoryMachine,
  directoryState,
  isErasedWithClaim,
  REPLACED_BY,
} from '../../crds/machine/volume-directories.ts'
import { KEEP_UNTIL } from '../../crds/machine/volume-transfer.ts'
import { type Copy, findCurrent } from '../../lib/data-copies/copies.ts'
import { firstResult } from '../../lib/util/first-result.ts'
import { isTerminal } from '../../lib/workloads/pod-state.ts'
import { targetVolumeName } from '../volume-transfer/observed.ts'
import { findLatest, findVolume, type Observed, type Volume } from './observed.ts'
import { pinVolume } from './pinning.ts'
import { promote, record, type Step } from './steps.ts'

export function planClaim(observed: Observed): Step | undefined {
  const { copies, volumes } = observed
  return (
    firstResult(copies, (copy) => forgetOutdated(copy, observed)) ??
    firstResult(volumes, (volume) => createRecord(volume, observed)) ??
    firstResult(copies, (copy) => promoteBound(copy, observed)) ??
    firstResult(copies, (copy) => recordReleased(copy, observed)) ??
    pinVolume(observed)
  )
}

function forgetOutdated(copy: Copy, observed: Observed): Step | undefined {
  const volume = findVolume(copy, observed)
  if (volume === undefined || copy.metadata.namespace !== observed.namespace) return { do: 'forget', copy }
  // A path that is not pinned, such as one on a shared file system, follows its pods.
  const machines = listMachines(volume, observed)
  return machines.length > 0 && !machines.includes(copy.spec.machineName) ? { do: 'forget', copy } : undefined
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

function recordReleased(copy: Copy, observed: Observed): Step | undefined {
  const volume = findVolume(copy, observed)
  if (volume === undefined || isClaimed(volume, observed)) return undefined
  if (isErasedWithClaim(volume)) return record(copy, { role: 'Discarded' })

  const { role, lastUsedTime, replacedBy } = copy.status ?? {}
  const reason = findReason(volume)
  const transfer = observed.transfers.find(({ metadata }) => metadata.uid === volume.spec.claimRef?.uid)
  const storedTime = reason === 'DeletedInUse' ? volume.metadata.annotations?.[RELEASE_TIME] : undefined
  const releaseTime = storedTime ?? (role === 'Current' ? observed.now.toISOString() : undefined)
  return record(copy, {
    role: 'Kept',
    reason,
    replacedBy: transfer?.metadata.name ?? replacedBy,
    lastUsedTime: lastUsedTime ?? transfer?.status?.phaseTime ?? releaseTime,
    keepUntil: volume.metadata.annotations?.[KEEP_UNTIL],
    isRetained: reason === 'OwnerDeleted' || directoryMachine(volume) === undefined || undefined,
  })
}

function findSuccessorName({ metadata }: Volume): string | undefined {
  return metadata.annotations?.[REPLACED_BY]
}

function findReason(volume: Volume): CopyStatus['reason'] {
  const expires = volume.metadata.annotations?.[KEEP_UNTIL] !== undefined
  if (findSuccessorName(volume)) return expires ? 'Moved' : 'Replaced'
  return expires ? 'DeletedInUse' : 'OwnerDeleted'
}
