/** The health of PersistentVolumeClaims and PersistentVolumes. */

import {
  exceedsRequest,
  isDelayed,
  isProvisionable,
  whyNotProvisionable,
} from '../../../controllers/persistent-volumes/matching.ts'
import { Machine, PersistentVolume, PersistentVolumeClaim, StorageClass, VolumeTransfer } from '../../../crds/index.ts'
import { KEEP_UNTIL, REPLACED_BY } from '../../../crds/keys/volumes.ts'
import {
  describeSuperseded,
  directoryMachine,
  directoryState,
  PROVISIONER_ANNOTATION,
  supersededBy,
  usedBytes,
} from '../../../crds/machine/volume-directories.ts'
import { isFinished } from '../../../crds/machine/volume-transfer.ts'
import { isUnknownData } from '../../../lib/domain/data-copies/copies.ts'
import type { Assessment } from '../../../lib/domain/diagnosis/report.ts'
import { formatBytes } from '../../../lib/util/quantities.ts'
import { byHealthPrecheck, MACHINE_PREFIX } from '../indexers.ts'
import type { PartialObject, View } from '../view.ts'
import { findDataFindings, listSuspectOwners } from './data.ts'
import {
  APPLY_GRACE_MS,
  afterGrace,
  checkDeletion,
  failed,
  HEALTHY,
  type HealthResult,
  isOfKind,
  PROGRESSING,
  toBriefAssessment,
  toObjectRef,
} from './result.ts'

const PROVISIONING_GRACE_MS = 120_000

export function checkVolume(volume: Readonly<PersistentVolume>, view: View): HealthResult {
  const { phase, message = 'its reclamation has failed' } = volume.status ?? {}
  const machine = directoryMachine(volume)
  // A restore has replaced it, typically because its machine or directory was lost.
  if (phase === 'Released' && volume.metadata.annotations?.[REPLACED_BY]) return HEALTHY
  // Its claim was deleted, and the volume only awaits its expiry.
  if (phase === 'Released' && volume.metadata.annotations?.[KEEP_UNTIL]) return HEALTHY
  if (phase === 'Failed') return failed(volume, 'VolumeFailed', message)
  const successor = supersededBy(volume)
  if (successor) return failed(volume, 'VolumeSuperseded', describeSuperseded(volume.metadata.name, successor))
  if (directoryState(volume) === 'Missing')
    return failed(volume, 'DirectoryMissing', `its directory is missing on ${machine}`, { machine, inputs: [] })
  if (machine !== undefined && view.canGet(Machine, undefined, machine) && !view.get(Machine, undefined, machine))
    return failed(volume, 'MachineNotFound', `its data is on ${machine}, which does not exist`, { machine, inputs: [] })
  return HEALTHY
}

/** A claim that waits for its first pod is healthy. */
export async function checkClaim(claim: Readonly<PersistentVolumeClaim>, view: View): Promise<HealthResult> {
  const { metadata, spec, status } = claim
  const deletion = checkDeletion(claim, view)
  if (deletion) return deletion
  if (status?.phase === 'Lost') return failed(claim, 'ClaimLost', `it has lost its volume ${spec.volumeName}`)
  if (status?.phase === 'Bound') return await checkBoundClaim(claim, view)
  if (awaitsTransfer(claim, view)) return PROGRESSING
  const newer = (await findDataFindings(claim, view)).find(({ copy }) => isUnknownData(copy))
  if (newer) return failed(claim, newer.reason, [newer.message, ...newer.remedies].join('; '))
  const obstacle = whyNotProvisionable(claim)
  if (!spec.volumeName && (isProvisionable(claim) || (isDelayed(claim) && obstacle === undefined))) return HEALTHY
  const message =
    findMissingClass(claim, view) ??
    (await view.findLatestWarning(claim, () => true)) ??
    `it ${obstacle ?? 'has no volume'}`
  const isExternal = metadata.annotations?.[PROVISIONER_ANNOTATION] !== undefined && obstacle === undefined
  const failure = failed(claim, 'ClaimUnbound', message, { since: metadata.creationTimestamp ?? undefined })
  return afterGrace(failure, isExternal ? PROVISIONING_GRACE_MS : APPLY_GRACE_MS, view)
}

/** A restore, import or revert creates its claim before the volume. The transfer reports its own failure or delay. */
function awaitsTransfer({ metadata, spec }: Readonly<PersistentVolumeClaim>, view: View): boolean {
  if (!spec.volumeName) return false
  const transfers = view.unrestricted().list<VolumeTransfer>(VolumeTransfer, metadata.namespace)
  return transfers.some((transfer) => transfer.spec.claimName === metadata.name && !isFinished(transfer))
}

/** Only the DataCopy is visible to a tenant, and has the cause of a loss. */
async function checkBoundClaim(claim: Readonly<PersistentVolumeClaim>, view: View): Promise<HealthResult> {
  const volume = view.get<PersistentVolume>(PersistentVolume, undefined, claim.spec.volumeName ?? '')
  const result = volume && !volume.metadata.deletionTimestamp ? checkVolume(volume, view) : HEALTHY
  const loss = (await findDataFindings(claim, view)).find(({ kind }) => kind === 'Lost')
  if (loss === undefined || (result.cause && result.cause.reason !== loss.reason)) return result
  const related = (volume ? [loss.copy, claim] : [loss.copy]).map(toObjectRef)
  const details = { machine: loss.copy.spec.machineName, inputs: [], related }
  return failed(volume ?? claim, loss.reason, loss.message, details)
}

function findMissingClass({ spec }: Readonly<PersistentVolumeClaim>, view: View): string | undefined {
  const name = spec.storageClassName
  if (!name || spec.volumeName || !view.canGet(StorageClass, undefined, name)) return undefined
  if (view.get(StorageClass, undefined, name)) return undefined
  return `StorageClass ${name} does not exist, and no available volume matches`
}

export async function assessClaim(claim: Readonly<PersistentVolumeClaim>, view: View): Promise<Assessment> {
  const { metadata, spec, status } = claim
  const result = await checkClaim(claim, view)
  const unbound = result.health === 'healthy' ? 'is waiting for its first pod' : 'is not bound'
  const pending = awaitsTransfer(claim, view) ? 'is receiving its data' : unbound
  const state = status?.phase === 'Bound' ? `is bound to volume ${spec.volumeName}` : pending
  if (result.health === 'healthy' && exceedsRequest(claim)) {
    const verdict = describeExcess(claim)
    return { ...toBriefAssessment(claim, verdict, result), tone: 'warn' }
  }
  const next = [`kubectl describe pvc ${metadata.name} -n ${metadata.namespace}`]
  return toBriefAssessment(claim, state, result, next)
}

export function describeExcess(claim: Readonly<PersistentVolumeClaim>): string {
  return `uses ${formatBytes(usedBytes(claim) ?? 0)}, more than its request of ${claim.spec.resources?.requests?.storage}; delete files or raise the request`
}

export function assessVolume(volume: Readonly<PersistentVolume>, view: View): Assessment {
  const verdict = `is ${volume.status?.phase ?? 'Pending'}`
  return toBriefAssessment(volume, verdict, checkVolume(volume, view), [`kubectl describe pv ${volume.metadata.name}`])
}

/** The volumes that may be unhealthy. A bound one is reported under its claim. */
export async function findCandidateVolumes(view: View): Promise<PartialObject[]> {
  const found = await view.listCandidates<PersistentVolume>(PersistentVolume)
  for (const group of [...(await view.index(PersistentVolume, byHealthPrecheck)).groups.keys()])
    if (group.startsWith(MACHINE_PREFIX) && !view.get(Machine, undefined, group.slice(MACHINE_PREFIX.length)))
      found.push(...(await view.listGroup<PersistentVolume>(PersistentVolume, byHealthPrecheck, group)))
  const claims = (await listSuspectOwners(view)).filter((owner) => isOfKind(owner, PersistentVolumeClaim))
  return [...found.map((volume) => findBoundClaim(volume, view) ?? volume), ...claims]
}

function findBoundClaim({ spec: { claimRef } }: Readonly<PersistentVolume>, view: View): PartialObject | undefined {
  const claim = claimRef && view.get(PersistentVolumeClaim, claimRef.namespace, claimRef.name ?? '')
  return claim?.metadata.uid === claimRef?.uid ? claim : undefined
}
