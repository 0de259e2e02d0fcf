/** VolumeTransfer: one move, restore, revert or reset of a claim's data or a Unit's state, or one import into a claim. */
import { isDeepStrictEqual } from 'node:util'
import * as z from 'zod'
import { type BackupSource, UNIT_BACKUP_NAMESPACE } from '../backup/volume-backup.ts'
import { FLOTILLA } from '../group.ts'
import { SWITCHED_TOGETHER } from '../keys/volumes.ts'
import { type ApiObject, defineKind, type ObjectOf, type Violation } from '../kind/kind.ts'
import { type Condition, Conditions, Quantity, StringMap } from '../kind/metadata.ts'

const text = (description: string) => z.string().min(1).optional().describe(description)
const list = (description: string) => z.array(z.string()).optional().describe(description)
const AGENT_PHASES = ['Copying', 'Finishing', 'Switching'] as const
/** The fields that name the data. A transfer without one is a move. */
export const DATA_SOURCES = ['backupName', 'revertTransferName', 'copyName', 'import', 'empty'] as const

/** The `progress.version` that the agents of this release report. */
export const TRANSFER_VERSION = 4
/** The first `progress.version` that supports each operation. From 2 on, an agent compares its copies. */
export const REQUIRED_VERSIONS = { Restore: 0, Move: 2, Revert: 2, Import: 3, Reset: 4 } as const
/** The condition that reports whether the application has returned after a transfer has succeeded. */
export const AVAILABLE = 'Available'
export type AvailabilityReason =
  | 'Starting'
  | 'StartFailed'
  | 'ReplicasMissing'
  | 'Stabilizing'
  | 'Recovered'
  | 'NoWorkload'

const ImportSettings = z.strictObject({
  compression: z.enum(['Gzip']).optional().describe('Compression of the archive. If unset, it has none.'),
  sizeBytes: z.int().min(0).optional().describe('Estimated size of the upload, if it is known.'),
  entries: z.int().min(1).optional().describe('Number of members that the archive must have, if it is known.'),
  owner: z
    .string()
    .regex(/^\d{1,10}:\d{1,10}$/)
    .optional()
    .describe('UID:GID that replaces the owner of every file.'),
  allowLive: z.boolean().optional().describe('If true, a database that was not shut down cleanly is accepted.'),
  storage: Quantity.optional().describe('Size of a new claim. Defaults to twice the data, and at least 1Gi.'),
})

const Spec = z.strictObject({
  claimName: text('PersistentVolumeClaim that receives the data. A restore or import creates a missing one.'),
  unitName: text(`Unit whose state directories receive it, instead of a claim. Only in ${UNIT_BACKUP_NAMESPACE}.`),
  backupName: text('VolumeBackup in this namespace to restore. If unset, the current data is moved.'),
  machineName: text('Machine that receives the data. Defaults to one that can run the application.'),
  revertTransferName: text('Finished transfer whose replaced data is put back, instead of a backup.'),
  copyName: text('Kept DataCopy in this namespace that becomes current, instead of a backup.'),
  empty: z.boolean().optional().describe('If true, the claim or Unit gets empty directories, instead of a backup.'),
  import: ImportSettings.optional().describe('If set, a client uploads a tar archive, instead of a backup.'),
  allowPartial: z.boolean().optional().describe('If true, a restore of a damaged backup keeps what is readable.'),
  group: z
    .strictObject({
      name: z.string().min(1).max(253).describe('Shared by the transfers of the group, and not used again.'),
      claimNames: z.array(z.string().min(1)).min(1).max(256).describe('The claimName of each transfer in the group.'),
    })
    .optional()
    .describe(
      "Transfers that go to one machine, and succeed or fail together. None starts until all exist. If unset, the controller adds the application's other claims.",
    ),
  discardReplaced: z.boolean().optional().describe('If true, the data that the transfer has replaced is deleted.'),
})

const StoppedPod = z.strictObject({
  name: z.string().describe('Name of the pod.'),
  uid: z.string().describe('UID of the pod.'),
  manifest: text('JSON from which a pod without a controller is recreated.'),
})

const Progress = z.strictObject({
  version: z.int().optional().describe('Version of the transfer protocol that the agent implements.'),
  bytes: z.number().optional().describe('Bytes that the current pass has copied.'),
  completed: z.enum(AGENT_PHASES).optional().describe('Last phase whose work the machine has completed.'),
  compared: z.boolean().optional().describe('Whether the copy was compared with its source and is identical.'),
  replacedState: z.enum(['Kept', 'Absent']).optional().describe("Whether a Unit's replaced state is on disk."),
  note: text('Addition to the result, such as the files that a partial restore has left out.'),
  error: text('Why the machine has given up.'),
})

const Status = z.strictObject({
  phase: z
    .enum(['Copying', 'Stopping', 'Finishing', 'Switching', 'Succeeded', 'Failed'])
    .optional()
    .describe('Current step. Until Switching, a failure or a deletion leaves the claim on its original volume.'),
  phaseTime: text('Time at which the phase began, or a move began to wait for other replicas.'),
  message: text('The result, or what the transfer is waiting for.'),
  machineName: text('Machine that receives the data.'),
  sourceMachine: text('Machine that the data is moved from.'),
  sourceVolume: text('PersistentVolume that is replaced.'),
  targetVolume: text('PersistentVolume that a revert binds again.'),
  members: list('UIDs of the transfers that switch together. The others follow the phase of the first.'),
  memberMachines: StringMap.optional().describe('Machine of each claim, if the members are replicas.'),
  backupTime: text('Time of the backup that is restored.'),
  setID: text('Set of the backup that is restored.'),
  units: list('Units that are stopped: the named one, and those that share its state or are tied to it.'),
  stateDirectories: list('State directories of the Units, relative to /var/lib.'),
  keptSuffix: text('Suffix of the state directories that a revert puts back.'),
  copiesKeptState: z.boolean().optional().describe("Whether a revert copies a Unit's kept state from sourceMachine."),
  hasReplacedData: z.boolean().optional().describe('Whether the data that the transfer has replaced is still kept.'),
  totalBytes: z.number().optional().describe('Estimated size of the data.'),
  pods: z.array(StoppedPod).optional().describe('Pods that are stopped for the switchover.'),
  baseline: z
    .strictObject({
      replicas: z.int().describe('Number of pods or Units that used the data.'),
      availableReplicas: z.int().describe('Number of those that were available.'),
    })
    .optional()
    .describe('State of the application when the transfer began.'),
  conditions: Conditions.optional().describe('Available is true once the application has returned on the new data.'),
  progress: Progress.optional().describe('Reported by the machine that receives the data.'),
})

export const VolumeTransfer = defineKind({
  ...FLOTILLA,
  kind: 'VolumeTransfer',
  plural: 'volumetransfers',
  scope: 'Namespaced',
  status: true,
  description: 'Moves a volume, restores a backup, imports files, or reverts one of these. Deleting it cancels it.',
  selectableFields: ['status.machineName'],
  fields: () => ({ spec: Spec, status: Status.optional() }),
  columns: [
    { name: 'Claim', type: 'string', jsonPath: '.spec.claimName', description: 'Claim that receives the data.' },
    { name: 'Backup', type: 'string', jsonPath: '.spec.backupName', description: 'Backup that is restored.' },
    { name: 'Machine', type: 'string', jsonPath: '.status.machineName', description: 'Machine that receives it.' },
    { name: 'Phase', type: 'string', jsonPath: '.status.phase', description: 'Current step.' },
    { name: 'Age', type: 'date', jsonPath: '.metadata.creationTimestamp', description: 'Time since creation.' },
    { name: 'Message', type: 'string', jsonPath: '.status.message', description: 'Result.', priority: 1 },
  ],
  check: checkTransfer,
})
export type VolumeTransfer = ObjectOf<typeof VolumeTransfer>
export type TransferStatus = z.infer<typeof Status>
export type ImportSettings = z.infer<typeof ImportSettings>
export type TransferProgress = z.infer<typeof Progress>

/** The subresource from which the receiving machine reads the source volume, and its protocol. */
export const TRANSFER_STREAM = { subresource: 'data', protocol: 'rsync' } as const
/** The subresource to which a client uploads the archive of an import. */
export const IMPORT_SUBRESOURCE = 'import'

function checkTransfer(object: ApiObject, previous: ApiObject | undefined): Violation[] {
  const fixedPart = ({ spec }: ApiObject) => ({ ...(spec as object), discardReplaced: undefined })
  const spec = object.spec as z.infer<typeof Spec>
  const { claimName, unitName, backupName, revertTransferName, machineName, allowPartial, group } = spec
  const invalid = (message: string): Violation[] => [{ path: ['spec'], message }]
  if (previous && !isDeepStrictEqual(fixedPart(previous), fixedPart(object)))
    return invalid('only discardReplaced can be changed')
  if (!claimName === !unitName) return invalid('exactly one of claimName and unitName is required')
  if (unitName && object.metadata.namespace !== UNIT_BACKUP_NAMESPACE)
    return invalid(`unitName requires the namespace ${UNIT_BACKUP_NAMESPACE}`)
  if (revertTransferName && (backupName || machineName))
    return invalid('revertTransferName cannot be combined with backupName or machineName')
  if (spec.import && (unitName || backupName || revertTransferName))
    return invalid('import cannot be combined with unitName, backupName or revertTransferName')
  const sources = DATA_SOURCES.filter((field) => spec[field])
  if (sources.length > 1) return invalid(`${sources.join(' and ')} cannot be combined`)
  if (spec.copyName && machineName) return invalid('a kept copy stays on its machine; omit machineName')
  if (allowPartial && !backupName) return invalid('allowPartial requires a backupName')
  if (group && !group.claimNames.includes(claimName ?? '')) return invalid('group.claimNames must include claimName')
  return []
}

type OperationFields = Pick<VolumeTransfer['spec'], (typeof DATA_SOURCES)[number]>
export type TransferOperation = 'Move' | 'Restore' | 'Revert' | 'Import' | 'Reset'

export function transferOperation({ spec }: { readonly spec: OperationFields }): TransferOperation {
  if (spec.import) return 'Import'
  if (spec.backupName) return 'Restore'
  if (spec.empty) return 'Reset'
  return spec.revertTransferName || spec.copyName ? 'Revert' : 'Move'
}

/** Whether the transfer creates its claim if that does not exist. */
export function createsMissingClaim({ spec }: Readonly<VolumeTransfer>): boolean {
  return spec.backupName !== undefined || spec.import !== undefined || spec.copyName !== undefined
}

/** The claim or Unit that receives the data. */
export function transferTarget({ metadata, spec }: Readonly<VolumeTransfer>): BackupSource {
  const kind = spec.unitName ? 'Unit' : 'PersistentVolumeClaim'
  return { kind, namespace: metadata.namespace ?? '', name: spec.unitName ?? spec.claimName ?? '' }
}

/** Also true for a Unit that moves with the named one. */
export function affects(target: BackupSource, { metadata, spec, status }: Readonly<VolumeTransfer>): boolean {
  if (metadata.namespace !== target.namespace) return false
  if (target.kind !== 'Unit') return spec.claimName === target.name
  return spec.unitName === target.name || (status?.units ?? []).includes(target.name)
}

/** The controllers of release 0.3.0 show this only by keeping their finalizer. */
export function hasReplacedData({ metadata, status }: Readonly<VolumeTransfer>): boolean {
  if (status?.phase !== 'Succeeded') return false
  return status.hasReplacedData ?? Boolean(status.sourceVolume && metadata.finalizers?.length)
}

export interface ClaimVolume {
  readonly claimName: string
  readonly volumeName: string
}

/** Parses the `SWITCHED_TOGETHER` annotation of a volume. */
export function listSwitchedTogether({ metadata }: ApiObject): ClaimVolume[] {
  const entries = metadata.annotations?.[SWITCHED_TOGETHER]?.split(',') ?? []
  return entries.filter(Boolean).map((entry) => {
    const [claimName = '', volumeName = ''] = entry.split('=')
    return { claimName, volumeName }
  })
}

export function isFinished({ status }: Readonly<VolumeTransfer>): boolean {
  return status?.phase === 'Succeeded' || status?.phase === 'Failed'
}

/** The transfer, followed by those of `all` that switch with it or that the controller has added for it. */
export function listMembers<T extends Readonly<VolumeTransfer>>(transfer: T, all: readonly T[]): T[] {
  const { uid = '' } = transfer.metadata
  const isMember = ({ metadata, spec }: T): boolean =>
    spec.group?.name === uid || (transfer.status?.members ?? []).includes(metadata.uid ?? '')
  return [transfer, ...all.filter((other) => other.metadata.uid !== uid && isMember(other))]
}

export type Availability = Condition & { readonly reason: AvailabilityReason }

/** Undefined until the transfer has succeeded. */
export function findAvailability({ status }: Readonly<VolumeTransfer>): Availability | undefined {
  return status?.conditions?.find((condition): condition is Availability => condition.type === AVAILABLE)
}

/** A move to the machine on which its claim or Unit already was. It succeeds without being assigned to one. */
export function wasUnnecessary({ status }: Readonly<VolumeTransfer>): boolean {
  return status?.phase === 'Succeeded' && status.machineName === undefined
}

/** Whether the receiving machine has work to do in the current phase. */
export function isAwaitingMachine({ spec, status }: Readonly<VolumeTransfer>): boolean {
  const { phase, progress: { completed, error } = {} } = status ?? {}
  if (error || completed === phase) return false
  if (phase === 'Copying') return completed === undefined
  return phase === 'Finishing' || (phase === 'Switching' && spec.unitName !== undefined)
}

/** The machine that keeps the state that a Unit's transfer replaces. */
export function replacedStateMachine({ status }: Readonly<VolumeTransfer>): string | undefined {
  return status?.sourceMachine ?? status?.machineName
}

/** Whether the data is copied from `status.sourceMachine`. */
export function readsFromSource(transfer: Readonly<VolumeTransfer>): boolean {
  return transferOperation(transfer) === 'Move' || transfer.status?.copiesKeptState === true
}

/** Whether an unfinished transfer has put a Unit's state in place on the receiving machine. */
export function hasInstalledState({ status }: Readonly<VolumeTransfer>): boolean {
  const lastPhase = status?.units ? 'Switching' : 'Finishing'
  return status?.phase === lastPhase && status.progress?.completed === lastPhase
}

export const REPLACED_STATE_PREFIX = '.replaced-'

/** Appended to the name of a state directory that the transfer sets aside. */
export function replacedStateSuffix({
  metadata,
}: {
  readonly metadata: { readonly uid?: string | undefined }
}): string {
  return REPLACED_STATE_PREFIX + metadata.uid?.slice(0, 8)
}

/** The name of the PersistentVolume that the transfer creates, and of its directory. */
export function newVolumeName({ metadata }: { readonly metadata: { readonly uid?: string | undefined } }): string {
  return `pvc-${metadata.uid}`
}

/** The progress is all that a machine may change in a transfer. */
export function changesOnlyProgress(...versions: readonly { readonly status?: object | undefined }[]): boolean {
  const [current, next] = versions.map(({ status }) => ({ ...status, progress: undefined }))
  return isDeepStrictEqual(current, next)
}
