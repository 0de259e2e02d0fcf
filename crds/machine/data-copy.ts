/** DataCopy: the record of one copy of a claim's data or a Unit's state, on one machine. */

import { isDeepStrictEqual } from 'node:util'
import * as z from 'zod'
import { UNIT_BACKUP_NAMESPACE } from '../backup/volume-backup.ts'
import { FLOTILLA } from '../group.ts'
import { type ApiObject, defineKind, type ObjectOf, type Violation } from '../kind/kind.ts'
import { isDirectoryName } from './volume-directories.ts'

const text = (description: string) => z.string().min(1).max(4096).optional().describe(description)
const flag = (description: string) => z.boolean().optional().describe(description)

const Spec = z.strictObject({
  owner: z
    .strictObject({
      kind: z.enum(['PersistentVolumeClaim', 'Unit']).describe('Kind of the object.'),
      namespace: z.string().min(1).max(63).describe(`Namespace of the claim, or ${UNIT_BACKUP_NAMESPACE} for a Unit.`),
      name: z.string().min(1).max(253).describe('Name of the object.'),
    })
    .describe('The claim or Unit. The copy also belongs to a later object of the same name. Immutable.'),
  machineName: z.string().min(1).max(253).describe('Machine that stores the copy. Immutable.'),
  volumeName: text("PersistentVolume of a claim's copy. Immutable."),
  inferred: flag("Whether the controller has recorded a Unit's copy for an older agent. Immutable."),
  discard: z
    .enum(['IfSafe', 'Force'])
    .optional()
    .describe('Deletes a kept copy. IfSafe is refused if the copy may have data that no other copy has.'),
  keepUntil: z.iso.datetime({ offset: true }).optional().describe('Keeps a copy that expires for longer.'),
  acceptedRollback: text('The status.report.rollback.detectionTime that the user has accepted.'),
})

/** What a machine has last seen of a PersistentVolume. */
export const LastKnownVolume = z.strictObject({
  state: z
    .enum(['Bound', 'Released', 'Deleted'])
    .describe('Whether the volume was in use, was retained, or was deleted with its claim or by expiry.'),
  releaseTime: text('When the machine saw that the volume was no longer in use.'),
  storage: text('Capacity of the volume.'),
  accessModes: z.array(z.string().max(64)).max(8).optional().describe('Access modes of the volume.'),
  storageClassName: text('StorageClass of the volume.'),
  namespaceUID: text('UID of the namespace in which the volume was last bound.'),
})
export type LastKnownVolume = z.infer<typeof LastKnownVolume>

const Report = z.strictObject({
  state: z.enum(['Present', 'Missing', 'Removed']).optional().describe('Whether the data is on the machine.'),
  message: text('Why the data is missing, or could not be removed.'),
  isDiskAbsent: flag('Whether the data is missing because its disk is not mounted, so that it may return.'),
  isLocal: flag('Whether a local or hostPath volume is on a file system that other machines do not share.'),
  paths: z.array(z.string().max(4096)).max(256).optional().describe('Directories of the copy on the machine.'),
  unconfirmedPaths: z
    .array(z.string().max(4096))
    .max(256)
    .optional()
    .describe('Paths that an upgrade found only by name. They may belong to the host, and are never deleted.'),
  suffix: text("Suffix with which a transfer has renamed a Unit's directories."),
  inUse: flag('Whether the Unit is installed on the machine and has these directories.'),
  isEmpty: flag("Whether a Unit's copy that is not in use contains no files."),
  installedBy: text("UID of the VolumeTransfer that last put a Unit's directories in place."),
  generation: z.int().min(0).optional().describe("Generation that the machine has stored for a Unit's copy."),
  isSuperseded: flag('Whether the machine has stored that another copy replaced that generation.'),
  isLeftBehind: flag('Whether the machine has stored that the Unit left that generation behind.'),
  volume: LastKnownVolume.optional().describe("Set if the server lacks a claim's volume, or has an outdated one."),
  keepUntil: text('Until when the machine keeps a copy that expires. It is earlier while the disk is filling up.'),
  checkID: text('The status.checkID that this report answers.'),
  lateWriteTime: text('Time of a write to a replaced copy that followed status.unreachableTime.'),
  sequence: z.int().min(0).optional().describe("Counter that is also stored on the copy's disk, to detect a rollback."),
  rollback: z
    .strictObject({
      detectionTime: z.string().max(64).describe('When the agent detected the rollback.'),
      dataTime: text('Approximate time to which the disk has returned.'),
    })
    .optional()
    .describe('Set if the disk has returned to an earlier state, as after the rollback of a snapshot.'),
})

const ORIGINS = ['Creation', 'Failover', 'Move', 'Restore', 'Revert', 'Import', 'Reset', 'Recovery'] as const

const Status = z.strictObject({
  role: z
    .enum(['Current', 'Kept', 'Discarded'])
    .optional()
    .describe('The workload starts only on its Current copy. A Discarded copy is being deleted.'),
  state: z
    .enum(['Present', 'Missing', 'Unreachable', 'MachineRemoved'])
    .optional()
    .describe('Whether the data is available. Unreachable means that its machine is not ready.'),
  reason: z
    .enum(['Moved', 'Replaced', 'LeftBehind', 'DeletedInUse', 'OwnerDeleted'])
    .optional()
    .describe('Why a kept copy is not current.'),
  message: text('Why the copy is kept, and until when.'),
  generation: z.int().min(0).optional().describe('Increases whenever another copy of the owner becomes current.'),
  origin: z
    .strictObject({
      operation: z.enum(ORIGINS).describe('Operation that made the copy current.'),
      time: z.string().describe('When the copy became current.'),
      transferName: text('Name of the VolumeTransfer.'),
      transferUID: text('UID of the VolumeTransfer.'),
    })
    .optional()
    .describe('How the copy last became current.'),
  lineage: z
    .strictObject({
      id: z.string().describe('Identifies the lineage.'),
      operation: z.enum(ORIGINS).describe('Operation that began the lineage.'),
      followsLoss: flag('Whether the previous data was unavailable or reset, or the history is unknown.'),
      backupTime: text('Time of the backup, if that operation was a restore.'),
    })
    .optional()
    .describe('An unbroken history of writes. A move continues a lineage, and every other origin begins one.'),
  replacedBy: text('VolumeTransfer that has replaced the copy.'),
  lastUsedTime: text('When the copy stopped being current.'),
  unreachableTime: text('When its machine stopped reporting, by its own clock. Stays set if the copy is replaced.'),
  hasSurvivor: flag('Whether another replica kept running after unreachableTime.'),
  rebuildReason: z
    .enum(['Waiting', 'NoSuitableMachine', 'Manual'])
    .optional()
    .describe('Machine-readable form of rebuildMessage.'),
  rebuildMessage: text('What the rebuild of a replica whose machine was removed is waiting for.'),
  keepUntil: text('When the copy expires, unless report.keepUntil differs. If unset, the copy does not expire.'),
  newerThanBackup: text('Time of a restored backup that lacks the last writes to this copy.'),
  precedesLoss: flag('Whether later data was lost, or the history is unknown, so that this copy may be the best one.'),
  isRetained: flag('Whether only an administrator can delete the data, because of the type or policy of its volume.'),
  hasFailedDisk: flag('Whether its machine is ready, but reports that a disk has failed.'),
  checkID: text('Requests a new report. The current copy is checked before another copy is deleted.'),
  report: Report.optional().describe('Reported by the machine.'),
})

export const DataCopy = defineKind({
  ...FLOTILLA,
  kind: 'DataCopy',
  plural: 'datacopies',
  scope: 'Namespaced',
  status: true,
  description: "One copy of a claim's data or a Unit's state. Flotilla creates and deletes these records.",
  selectableFields: ['spec.machineName', 'spec.owner.name'],
  fields: () => ({ spec: Spec, status: Status.optional() }),
  columns: [
    { name: 'Owner', type: 'string', jsonPath: '.spec.owner.name', description: 'Name of the claim or Unit.' },
    { name: 'Machine', type: 'string', jsonPath: '.spec.machineName', description: 'Machine that stores the copy.' },
    { name: 'Role', type: 'string', jsonPath: '.status.role', description: 'Whether the workload uses the copy.' },
    { name: 'State', type: 'string', jsonPath: '.status.state', description: 'Whether the data is available.' },
    { name: 'Reason', type: 'string', jsonPath: '.status.reason', description: 'Why the copy is not current.' },
    { name: 'Age', type: 'date', jsonPath: '.metadata.creationTimestamp', description: 'Time since creation.' },
    { name: 'Message', type: 'string', jsonPath: '.status.message', description: 'Why it is kept.', priority: 1 },
  ],
  check: checkCopy,
})
export type DataCopy = ObjectOf<typeof DataCopy>
export type CopyStatus = z.infer<typeof Status>
export type CopyReport = z.infer<typeof Report>

function checkCopy(object: ApiObject, previous: ApiObject | undefined): Violation[] {
  const identity = ({ spec }: ApiObject): unknown[] => {
    const { owner, machineName, volumeName, inferred } = spec as z.infer<typeof Spec>
    return [owner.kind, owner.namespace, owner.name, machineName, volumeName, inferred]
  }
  const invalid = (message: string): Violation[] => [{ path: ['spec'], message }]
  if (previous && !isDeepStrictEqual(identity(previous), identity(object)))
    return invalid('owner, machineName, volumeName and inferred are immutable')
  const { owner, volumeName } = object.spec as z.infer<typeof Spec>
  if ((owner.kind === 'Unit') === (volumeName !== undefined)) return invalid("only a claim's copy has a volumeName")
  if (owner.kind === 'Unit' && owner.namespace !== UNIT_BACKUP_NAMESPACE)
    return invalid(`the owner.namespace of a Unit is ${UNIT_BACKUP_NAMESPACE}`)
  // The copies of a deleted namespace are listed in the system namespace.
  const isListedCorrectly = [owner.namespace, UNIT_BACKUP_NAMESPACE].includes(object.metadata.namespace ?? '')
  return isListedCorrectly ? [] : invalid("the record must be in its owner's namespace")
}

interface NamedRecord {
  readonly metadata?: { readonly name?: string | undefined } | undefined
  readonly spec?: { readonly volumeName?: unknown } | undefined
}

/** A machine may record a Unit's state, and a directory that Flotilla has provisioned for a claim. */
export function isMachineRecord({ metadata, spec }: NamedRecord): boolean {
  if (spec?.volumeName === undefined) return true
  return spec.volumeName === metadata?.name && isDirectoryName(metadata?.name ?? '')
}

/** The report is all that a machine may change in a record. */
export function changesOnlyReport(...versions: readonly { readonly status?: object | undefined }[]): boolean {
  const [current, next] = versions.map(({ status }) => ({ ...status, report: undefined }))
  return isDeepStrictEqual(current, next)
}

/** Whether a status only gets an unanswered `checkID`. A UUID cannot pass for the controller's check before a deletion. */
export function isCheckRequest(current: object = {}, next: object = {}): boolean {
  const { checkID, report } = next as CopyStatus
  const isUnanswered = z.uuid().safeParse(checkID).success && checkID !== report?.checkID
  return isUnanswered && isDeepStrictEqual({ ...current, checkID }, { ...next })
}
