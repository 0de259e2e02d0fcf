import * as z from 'zod'
import { FLOTILLA } from '../group.ts'
import { IMPORTED_SNAPSHOT } from '../keys/backups.ts'
import { type ApiObject, defineKind, type Metadata, type ObjectOf, type Violation } from '../kind/kind.ts'
import { StringMap } from '../kind/metadata.ts'
import { isBackupOf, templateKey } from './replica-backups.ts'
import { type BackupSource, backupNamePrefix, sourceKey } from './source-key.ts'

/** Units have no namespace, so their backups are listed in one that tenants cannot access. */
export const UNIT_BACKUP_NAMESPACE = 'kube-system'

export const ClaimTemplate = z.strictObject({
  storage: z.string().describe('Requested size.'),
  storageClassName: z.string().optional().describe('Name of the StorageClass.'),
  accessModes: z.array(z.string()).describe('Requested access modes.'),
  labels: StringMap.optional().describe('Labels of the claim.'),
  annotations: StringMap.optional().describe('Annotations of the claim, except those that describe its volume.'),
})

export const CopyReference = z.strictObject({
  name: z.string().describe('Name of the DataCopy.'),
  generation: z.int().min(0).describe('Its status.generation at that time.'),
  lineage: z.string().optional().describe('Its status.lineage.id at that time.'),
})

export const BackupMethod = z.enum(['Freeze', 'Live', 'Dump'])

const Baseline = z.strictObject({
  snapshotTime: z.string().describe('Its status.snapshotTime.'),
  totalBytes: z.number().optional().describe('Its status.totalBytes.'),
  fileSample: z.string().optional().describe('Its status.fileSample.'),
  copiedTime: z.string().optional().describe('Files from before this time were created by a later move or restore.'),
})
export type Baseline = z.output<typeof Baseline>

const Spec = z.strictObject({
  source: z
    .strictObject({
      kind: z.enum(['PersistentVolumeClaim', 'Unit']).describe('Kind of the object.'),
      name: z.string().min(1).max(253).describe('Name of the object.'),
      namespace: z
        .string()
        .min(1)
        .max(63)
        .optional()
        .describe(
          `The claim's namespace, if it was deleted. The controller lists such backups in ${UNIT_BACKUP_NAMESPACE}.`,
        ),
    })
    .describe(`A claim in the same namespace, or a Unit if the namespace is ${UNIT_BACKUP_NAMESPACE}. Immutable.`),
})

const Status = z.strictObject({
  phase: z.enum(['Pending', 'Running', 'Completed', 'Failed']).optional().describe('State of the backup.'),
  message: z.string().optional().describe('The current step, or the cause of the failure.'),
  machineName: z.string().optional().describe('Machine that takes the backup.'),
  volumeName: z.string().optional().describe('PersistentVolume of the claim.'),
  copy: CopyReference.optional().describe('The copy that was current when the backup was assigned.'),
  policyName: z.string().optional().describe('BackupPolicy whose settings apply.'),
  claim: ClaimTemplate.optional().describe('The fields from which a restore recreates a deleted claim.'),
  method: BackupMethod.optional().describe('How the data was made consistent.'),
  startTime: z.string().optional().describe('When the backup was assigned to its machine.'),
  completionTime: z.string().optional().describe('When the backup completed or failed.'),
  snapshotID: z.string().optional().describe('ID of the restic snapshot.'),
  snapshotTime: z.string().optional().describe('The backup contains everything that was written before this time.'),
  series: z.string().optional().describe('Identifies the data. A recreated volume starts a new series.'),
  setID: z.string().optional().describe('Shared by the backups that were taken together, at one instant.'),
  setMembers: z.array(z.string()).optional().describe('Names of the claims in the set, or the name of the Unit.'),
  warnings: z.array(z.string()).optional().describe('What the backup has left out, or why its pause was longer.'),
  keptBecause: z.array(z.string()).optional().describe('Why retention keeps the backup. Empty if it has expired.'),
  group: z
    .strictObject({
      id: z.string().describe('Becomes the setID.'),
      backupNames: z.array(z.string()).describe('VolumeBackups in this namespace, including this one.'),
    })
    .optional()
    .describe('The backups that the machine is to take in one pause.'),
  maxPauseSeconds: z.int().optional().describe('Default pause limit, if the replica may be the primary.'),
  exceededPauseSeconds: z
    .number()
    .optional()
    .describe('The maxPauseSeconds that was too low for a failed backup. It delays the next one.'),
  rejectedSnapshotIDs: z.array(z.string()).optional().describe('Inconsistent snapshots, which will be deleted.'),
  totalBytes: z.number().optional().describe('Size of the files.'),
  bytesWithoutLogs: z.number().optional().describe('Size without the files that grow by appending, if it has any.'),
  baseline: Baseline.optional().describe('The last good backup, with which the machine compares the files.'),
  fileSample: z.string().optional().describe('Hashes that identify the files at the top of the volume.'),
  replacedTime: z.string().optional().describe('Time of the first backup that found all files replaced.'),
  databaseID: z.string().optional().describe('System identifier of PostgreSQL. Only release 0.5.0 records it.'),
  pauseSeconds: z.number().optional().describe('How long the application was frozen.'),
})
export type BackupStatus = z.output<typeof Status>

export const VolumeBackup = defineKind({
  ...FLOTILLA,
  kind: 'VolumeBackup',
  plural: 'volumebackups',
  scope: 'Namespaced',
  status: true,
  description: 'One backup of a claim or of the state of a Unit. Creating the object starts the backup.',
  selectableFields: ['status.machineName'],
  fields: () => ({ spec: Spec, status: Status.optional() }),
  columns: [
    { name: 'Source', type: 'string', jsonPath: '.spec.source.name', description: 'Name of the claim or Unit.' },
    { name: 'Status', type: 'string', jsonPath: '.status.phase', description: 'State of the backup.' },
    { name: 'Time', type: 'string', jsonPath: '.status.snapshotTime', description: 'Time of the data.' },
    { name: 'Snapshot', type: 'string', jsonPath: '.status.snapshotID', description: 'ID of the restic snapshot.' },
    { name: 'Message', type: 'string', jsonPath: '.status.message', description: 'Step or failure.', priority: 1 },
  ],
  check: checkSource,
})
export type VolumeBackup = ObjectOf<typeof VolumeBackup>

function checkSource({ metadata, spec }: ApiObject, previous: ApiObject | undefined): Violation[] {
  const { source } = spec as z.output<typeof Spec>
  const invalid = (message: string): Violation[] => [{ path: ['spec', 'source'], message }]
  const before = (previous?.spec as z.output<typeof Spec> | undefined)?.source ?? source
  if (before.kind !== source.kind || before.name !== source.name || before.namespace !== source.namespace)
    return invalid('field is immutable')
  const isInSystemNamespace = metadata.namespace === UNIT_BACKUP_NAMESPACE
  if (source.kind === 'Unit' && !isInSystemNamespace)
    return invalid(`the backup of a Unit must be in the namespace ${UNIT_BACKUP_NAMESPACE}`)
  const canBeMirror = isInSystemNamespace && source.kind !== 'Unit' && metadata.annotations?.[IMPORTED_SNAPSHOT]
  if (source.namespace !== undefined && !canBeMirror)
    return invalid("namespace is set only by the controller; create the VolumeBackup in the claim's namespace")
  return []
}

export function sourceOf({ metadata, spec }: Readonly<VolumeBackup>): BackupSource {
  return { ...spec.source, namespace: spec.source.namespace ?? metadata.namespace ?? '' }
}

/** Takes the metadata of a claim or Unit. */
export function sourceFor({
  namespace,
  name,
}: Pick<Metadata, 'name'> & { namespace?: string | undefined }): BackupSource {
  return { kind: namespace ? 'PersistentVolumeClaim' : 'Unit', namespace: namespace ?? UNIT_BACKUP_NAMESPACE, name }
}

export { type BackupSource, backupNamePrefix, sourceKey }

export function parseSourceKey(key: string): BackupSource | undefined {
  const [, namespace, name] = /^(?:unit|pvc\/([^/]+))\/([^/]+)$/.exec(key) ?? []
  return name === undefined ? undefined : sourceFor({ namespace, name })
}

export function backupSourceKey(backup: Readonly<VolumeBackup>): string {
  return sourceKey(sourceOf(backup))
}

export function backupTemplateKey(backup: Readonly<VolumeBackup>): string {
  return templateKey(sourceOf(backup))
}

export function isFinished({ status }: Readonly<VolumeBackup>): boolean {
  return status?.phase === 'Completed' || status?.phase === 'Failed'
}

/** In Unix milliseconds. */
export function backupTimeMs({ metadata, status }: Readonly<VolumeBackup>): number {
  return Date.parse(status?.snapshotTime ?? status?.completionTime ?? metadata.creationTimestamp ?? '')
}

/** Newest first, including those of the source's replicas. */
export function backupsOf(backups: readonly Readonly<VolumeBackup>[], source: BackupSource): Readonly<VolumeBackup>[] {
  const own = backups.filter((backup) => isBackupOf(backup, source))
  return own.sort((a, b) => backupTimeMs(b) - backupTimeMs(a))
}

/** Newest first. */
export function completedBackups(backups: readonly Readonly<VolumeBackup>[], source: BackupSource) {
  return backupsOf(backups, source).filter(({ status }) => status?.phase === 'Completed')
}
