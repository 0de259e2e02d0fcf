/** The decisions about backups: where and when one is taken. Pure. */
import { createHash } from 'node:crypto'
import { type BackupPolicy, pauseLimitSeconds } from '../../crds/backup/backup-policy.ts'
import {
  type BackupStatus,
  backupNamePrefix,
  backupTimeMs,
  isFinished,
  sourceFor,
  type VolumeBackup,
} from '../../crds/backup/volume-backup.ts'
import { REPLICA_ORDINALS, REPLICA_SERIES } from '../../crds/keys/backups.ts'
import { BINDING_MODE, DATA_REPLACED_AT, REPLACED_VOLUME, USED_BYTES } from '../../crds/keys/volumes.ts'
import type { Metadata } from '../../crds/kind/kind.ts'
import type { PersistentVolume, PersistentVolumeClaim } from '../../crds/kubernetes/index.ts'
import type { Machine } from '../../crds/machine/machine.ts'
import { directoryMachine, directoryState, heldBy } from '../../crds/machine/volume-directories.ts'
import type { Unit } from '../../crds/unit/unit.ts'
import { isOfReplacedData } from '../../lib/domain/backups/copy-backups.ts'
import { backoffEndMs } from '../../lib/domain/backups/pause-backoff.ts'
import { nextRunMs } from '../../lib/domain/backups/schedule.ts'
import { stateDirectories } from '../../lib/domain/backups/state-directories.ts'
import { type Copy, generationOf, isLost } from '../../lib/domain/data-copies/copies.ts'
import { isReachableFrom } from '../../lib/domain/data-copies/volume-affinity.ts'

/** The machine and volume of a backup, or why it cannot be taken. */
export type Location = BackupStatus | string

export const BEING_TRANSFERRED = 'the volume is being moved or restored'

/** They describe the claim's current volume, and would mislead the binder about a restored one. */
const BINDING_PREFIXES = ['pv.kubernetes.io/', 'volume.kubernetes.io/', 'volume.beta.kubernetes.io/']
const BINDING_KEYS = [BINDING_MODE, DATA_REPLACED_AT, REPLACED_VOLUME, USED_BYTES, REPLICA_SERIES, REPLICA_ORDINALS]
/** Annotations are stored in a tag, which every listing of the repository downloads. */
const MAX_ANNOTATION_BYTES = 8 * 1024

/** `current` is the Unit's current copy. It has none if its state is disposable, or has only just been created. */
export function locateUnit(unit: Readonly<Unit>, current: Copy | undefined): Location {
  if (stateDirectories(unit).length === 0)
    return 'the unit has no StateDirectory=; for a replicated or Global unit, name one of its instances'
  if (heldBy(unit)) return BEING_TRANSFERRED
  const machineName = unit.status?.machineName
  // The record of disposable state does not follow a failover.
  if (current && !(unit.spec.disposableState && machineName)) return locateCopy(current)
  return machineName ? { machineName } : 'the unit is not on any machine, and no copy of its state is recorded'
}

function locateCopy(copy: Copy): Location {
  const { metadata, spec, status } = copy
  const { machineName } = spec
  const remedy = 'if it was lost, run "flotilla volume restore"'
  if (status?.state === 'MachineRemoved') return `the data was on ${machineName}, which has been removed; ${remedy}`
  if (isLost(copy)) return `${status?.report?.message ?? `the data does not exist on ${machineName}`}; ${remedy}`
  return { machineName, copy: { name: metadata.name, generation: generationOf(copy), lineage: status?.lineage?.id } }
}

/** For a volume whose copy has not been recorded yet. */
function locateVolume(volume: Readonly<PersistentVolume>, machines: readonly Readonly<Machine>[]): Location {
  const machineName = directoryMachine(volume)
  if (machineName) return { machineName }
  if (!volume.spec.local && !volume.spec.hostPath)
    return 'the volume is not stored on a machine; back it up on its server'
  const [only, other] = machines.filter((machine) => isReachableFrom(volume, machine))
  if (only === undefined || other) return 'the machine of the volume is unknown until a pod uses it'
  return { machineName: only.metadata.name }
}

export function locateClaim(
  { metadata, spec }: Readonly<PersistentVolumeClaim>,
  volume: Readonly<PersistentVolume> | undefined,
  machines: readonly Readonly<Machine>[],
  current: Copy | undefined,
): Location {
  if (!volume || volume.spec.claimRef?.uid !== metadata.uid || directoryState(volume) === 'Pending')
    return 'the claim has no data yet'
  if (heldBy(volume)) return BEING_TRANSFERRED
  const isRecorded = current?.spec.volumeName === volume.metadata.name
  const location = isRecorded ? locateCopy(current) : locateVolume(volume, machines)
  if (typeof location === 'string') return location
  const { storageClassName, accessModes = [], resources } = spec
  const claim = {
    storage: String(resources?.requests?.storage),
    storageClassName,
    accessModes,
    labels: metadata.labels,
    annotations: selectAnnotations(metadata.annotations),
  }
  return { ...location, volumeName: volume.metadata.name, claim }
}

/** The annotations that a restored claim gets. If they are too large, the largest are left out. */
export function selectAnnotations(annotations: Metadata['annotations'] = {}): Record<string, string> | undefined {
  const size = (entry: readonly string[]): number => Buffer.byteLength(JSON.stringify(entry))
  const candidates = Object.entries(annotations)
    .filter(([key]) => !BINDING_KEYS.includes(key) && !BINDING_PREFIXES.some((prefix) => key.startsWith(prefix)))
    .sort((a, b) => size(a) - size(b))
  let bytes = 0
  const selected = candidates.filter((entry) => {
    bytes += size(entry)
    return bytes <= MAX_ANNOTATION_BYTES
  })
  return selected.length > 0 ? Object.fromEntries(selected) : undefined
}

/** The name depends only on the arguments, so a stale cache cannot cause a second backup for the same `occasion`. */
export function draftBackup(
  subject: Readonly<Metadata>,
  occasion: string,
): { metadata: { name: string; namespace: string }; spec: VolumeBackup['spec'] } {
  const source = sourceFor(subject)
  const suffix = createHash('sha256').update(`${subject.uid} ${occasion}`).digest('hex').slice(0, 8)
  return {
    metadata: { namespace: source.namespace, name: backupNamePrefix(source) + suffix },
    spec: { source: { kind: source.kind, name: source.name } },
  }
}

/** Also true without a policy. */
export function usesPause(policy: Readonly<BackupPolicy> | undefined): boolean {
  return !policy?.spec.dump && policy?.spec.freeze !== false
}

/** 0 if the `next` backup has a higher limit than the failed one, or no pause. Takes the backups newest first. */
export function pauseBackoffEndMs(
  policy: Readonly<BackupPolicy> | undefined,
  backups: readonly Readonly<VolumeBackup>[],
  next?: BackupStatus,
): number {
  return usesPause(policy) ? backoffEndMs(backups, pauseLimitSeconds(policy?.spec, next)) : 0
}

/** Retries follow after 1, 4, 16, 64 and 256 minutes, unless the schedule comes first. */
export const MAX_FAILED_KEPT = 5

/**
 * When the source got files that no backup has tried to save since. An empty start waits for the schedule: it has nothing
 * to save yet, and its backup could become the default of a restore.
 */
function findUnsavedReplacementMs(
  backups: readonly Readonly<VolumeBackup>[],
  current: Copy | undefined,
): number | undefined {
  const { lineage, origin } = current?.status ?? {}
  const bringsFiles = ['Revert', 'Import', 'Restore', 'Recovery'].includes(lineage?.operation ?? '')
  const isUnsaved = bringsFiles && backups.every((backup) => isOfReplacedData(backup, current))
  return origin && isUnsaved ? Date.parse(origin.time) : undefined
}

/** When the next scheduled backup is due, given the source's backups, newest first. The first one is due at once. */
export function dueAtMs(
  { spec }: Readonly<BackupPolicy>,
  backups: readonly Readonly<VolumeBackup>[],
  current?: Copy,
): number {
  const [last] = backups
  if (spec.suspend || !backups.every(isFinished)) return Number.POSITIVE_INFINITY
  if (last === undefined) return 0
  const replacementMs = findUnsavedReplacementMs(backups, current)
  if (replacementMs !== undefined) return replacementMs
  // If the machine's clock is behind, its time would make the same run due again. The start has the controller's time.
  const lastMs = Math.max(backupTimeMs(last), Date.parse(last.status?.startTime ?? '') || 0)
  const scheduledMs = nextRunMs(spec.schedule, lastMs, spec.timeZone)
  const failures = [...backups, undefined].findIndex((backup) => backup?.status?.phase !== 'Failed')
  if (failures === 0) return scheduledMs
  return Math.min(scheduledMs, lastMs + 60_000 * 4 ** (Math.min(failures, MAX_FAILED_KEPT) - 1))
}
