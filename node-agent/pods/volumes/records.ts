/**
 * Records on disk the identity of each volume, and whether it is in use, deleted or replaced. A server that is restored
 * from a backup does not know what followed it, and would otherwise start pods on replaced data or delete the current
 * data.
 */

import type { Logger } from 'pino'
import * as z from 'zod'
import { KEEP_UNTIL, NAMESPACE_UID, REPLACED_BY, RESTORED_FROM } from '../../../crds/keys/volumes.ts'
import type { PersistentVolume } from '../../../crds/kubernetes/index.ts'
import { LastKnownVolume } from '../../../crds/machine/data-copy.ts'
import {
  claimKeyOf,
  directoryMachine,
  heldBy,
  isToBeRemoved,
  mayContainData,
  restoredRevision,
  restoreTime,
  type Successor,
} from '../../../crds/machine/volume-directories.ts'
import { limiter } from '../../../lib/async/limiter.ts'
import type { Informer } from '../../../lib/client/informer.ts'
import { isDeletedInUse } from '../../../lib/domain/data-copies/deleted-claims.ts'
import { sameJson } from '../../../lib/encoding/same-json.ts'
import { endUndoPeriod } from '../../data-copies/undo-periods.ts'
import { json, TEXT } from '../../records/formats.ts'
import { openRecords, type RecordFile } from '../../records/store.ts'

const VolumeRecord = z.object({
  /** The volume's resourceVersion when the record was written. */
  revision: z.string().regex(/^\d+$/),
  /** The volume's `RESTORED_FROM` annotation at that time. */
  restoredFrom: z.string().optional(),
  successor: z
    .object({
      name: z.string(),
      machine: z.string().optional(),
      /** No transfer links the two volumes: the claim was deleted, and a later one has the same name. */
      followsDeletion: z.boolean().optional(),
    })
    .optional(),
  /** Of a provisioned volume's directory. */
  birthTime: z.string().optional(),
  /** Of a provisioned volume. */
  volume: LastKnownVolume.optional(),
  /** The `RESTORED_FROM` annotation with which a container has last started on the volume. */
  usedAfter: z.string().optional(),
})
export type VolumeRecord = z.output<typeof VolumeRecord>
type Amendment = Pick<VolumeRecord, 'birthTime' | 'usedAfter' | 'volume'>
type Volume = Readonly<PersistentVolume>

export interface VolumeRecords {
  read(name: string): Promise<VolumeRecord | undefined>
  /** Updates the volume's record, unless it is newer than a restored server's state. In that case, returns it. */
  sync(name: string): Promise<VolumeRecord | undefined>
  /** Stores the fields if they have changed. */
  amend(name: string, fields: Amendment): Promise<void>
  /** For an erased directory. The record of a transferred volume stays, because it leads to the current data. */
  forget(name: string): Promise<void>
}

type Volumes = Pick<Informer<PersistentVolume>, 'get' | 'inGroup'>

export function createVolumeRecords(volumes: Volumes, dataDir: string, log: Logger): VolumeRecords {
  const serialize = limiter(1)
  const read = (name: string): Promise<VolumeRecord | undefined> => readVolumeRecord(dataDir, name)

  async function sync(name: string): Promise<VolumeRecord | undefined> {
    const stored = await read(name)
    const volume = volumes.get(name)
    if (volume === undefined) {
      if (stored) await update(name, stored, { ...stored, successor: await findLaterVolume(name, stored) })
      return undefined
    }
    const observed: VolumeRecord = {
      ...stored,
      restoredFrom: volume.metadata.annotations?.[RESTORED_FROM],
      revision: stored?.revision ?? '0',
      volume: describeVolume(volume, stored?.volume),
      successor: stored?.successor?.followsDeletion && !isBound(volume) ? stored.successor : undefined,
    }
    const successor = findTransferredVolume(volume, volumes) ?? (await findLaterVolume(name, observed))
    const hasSameSuccessor = stored?.successor?.name === successor?.name
    if (stored && (!hasSameSuccessor || deniesUse(volume, stored)) && isNewerThanBackup(stored, volume)) return stored
    if (stored === undefined && successor === undefined && directoryMachine(volume) === undefined) return undefined
    const next = { ...observed, successor: hasSameSuccessor ? stored?.successor : successor }
    await update(name, stored, next, volume.metadata.resourceVersion)
    return undefined
  }

  /** The volume with which the claim of an unused directory has continued. */
  async function findLaterVolume(name: string, record: VolumeRecord): Promise<VolumeRecord['successor']> {
    const releaseTime = record.volume?.releaseTime
    if (record.successor || releaseTime === undefined) return record.successor
    const later = volumes
      .inGroup(claimKeyOf, (await readClaimKey(dataDir, name)) ?? '')
      .filter((other) => other.metadata.name !== name && other.status?.phase === 'Bound' && mayContainData(other))
      // A restore that follows the release brings back an earlier volume.
      .find((other) => !(Date.parse(restoreTime(other) ?? '') > Date.parse(releaseTime)))
    return later && { name: later.metadata.name, machine: directoryMachine(later), followsDeletion: true }
  }

  async function amend(name: string, fields: Amendment): Promise<void> {
    await sync(name)
    const stored = await read(name)
    await update(name, stored, { revision: volumes.get(name)?.metadata.resourceVersion ?? '0', ...stored, ...fields })
  }

  async function update(
    name: string,
    stored: VolumeRecord | undefined,
    next: VolumeRecord,
    revision = next.revision,
  ): Promise<void> {
    const isChanged = !sameJson(stored, next)
    const file = openVolumeFile(dataDir, name)
    if (!isChanged && !file.isUnstored()) return
    const record = isChanged ? { ...next, revision } : next
    try {
      if (record.volume?.state === 'Bound') await endUndoPeriod(dataDir, name)
      await file.write(record)
    } catch (err) {
      log.warn({ err, volume: name }, 'failed to record the state of a volume, will retry')
    }
  }

  async function forget(name: string): Promise<void> {
    const { successor } = (await read(name)) ?? {}
    await openClaimFile(dataDir, name).remove()
    if (successor === undefined || successor.followsDeletion) await openVolumeFile(dataDir, name).remove()
  }

  return {
    read,
    sync: (name) => serialize(() => sync(name)),
    amend: (name, fields) => serialize(() => amend(name, fields)),
    forget: (name) => serialize(() => forget(name)),
  }
}

/** A plain file, because `apt purge` reads it too. */
function openClaimFile(dataDir: string, name: string): RecordFile<string> {
  return openRecords(dataDir, 'volumeClaim', TEXT).file(name)
}

/** The claim that a directory belongs to, as `NAMESPACE/NAME`. */
export async function readClaimKey(dataDir: string, name: string): Promise<string | undefined> {
  return (await openClaimFile(dataDir, name).read()) || undefined
}

export async function recordClaim(volume: Volume, dataDir: string): Promise<void> {
  const file = openClaimFile(dataDir, volume.metadata.name)
  const claimKey = claimKeyOf(volume) ?? ''
  if ((await file.read()) !== claimKey) await file.write(claimKey)
}

/** Whether a PersistentVolume has referred to this directory, even if the server no longer knows that volume. */
export async function hasVolumeRecord(dataDir: string, name: string): Promise<boolean> {
  return (await openVolumeFile(dataDir, name).inspect()) !== undefined
}

/** A new volume is bound before it has a phase. */
function isBound({ status, spec }: Volume): boolean {
  return status?.phase === 'Bound' || (status?.phase !== 'Released' && spec.claimRef?.uid !== undefined)
}

/** Whether the server has released a volume that was in use here, or may do so as it resumes an earlier operation. */
function deniesUse(volume: Volume, record: VolumeRecord): boolean {
  const expires = volume.metadata.annotations?.[KEEP_UNTIL] !== undefined
  const mayBeReleased = heldBy(volume) !== undefined || isDeletedInUse(volume) || expires
  return record.volume?.state === 'Bound' && (!isBound(volume) || mayBeReleased)
}

function describeVolume(volume: Volume, previous: LastKnownVolume | undefined): LastKnownVolume | undefined {
  if (directoryMachine(volume) === undefined) return undefined
  const { capacity, accessModes, storageClassName } = volume.spec
  const storage = capacity?.storage === undefined ? undefined : String(capacity.storage)
  const namespaceUID = volume.metadata.annotations?.[NAMESPACE_UID] ?? previous?.namespaceUID
  const shape = { storage, accessModes, storageClassName: storageClassName || undefined, namespaceUID }
  if (isBound(volume)) return { state: 'Bound', ...shape }
  const releaseTime = previous?.releaseTime ?? new Date().toISOString()
  return { state: isToBeRemoved(volume) ? 'Deleted' : 'Released', releaseTime, ...shape }
}

function findTransferredVolume({ metadata, status }: Volume, volumes: Volumes): Successor | undefined {
  const name = metadata.annotations?.[REPLACED_BY]
  if (name === undefined || status?.phase !== 'Released') return undefined
  const successor = volumes.get(name)
  return { name, machine: successor && directoryMachine(successor) }
}

/** Whether the record was written between the server's backup and its restore. */
function isNewerThanBackup(record: VolumeRecord, volume: Volume): boolean {
  const backupRevision = restoredRevision(volume)
  if (backupRevision === undefined || record.restoredFrom === volume.metadata.annotations?.[RESTORED_FROM]) return false
  return BigInt(record.revision) > backupRevision
}

function openVolumeFile(dataDir: string, name: string): RecordFile<VolumeRecord> {
  return openRecords(dataDir, 'volume', json(VolumeRecord, { endsWithNewline: true })).file(name)
}

export function readVolumeRecord(dataDir: string, name: string): Promise<VolumeRecord | undefined> {
  return openVolumeFile(dataDir, name).read()
}
