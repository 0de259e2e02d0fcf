import { isDeepStrictEqual } from 'node:util'
import * as z from 'zod'
import { FLOTILLA } from '../group.ts'
import { defineKind, type ObjectOf, type Violation } from '../kind/kind.ts'
import { BackupMethod, UNIT_BACKUP_NAMESPACE } from './volume-backup.ts'

export const DEFAULT_COMMAND_TIMEOUT_SECONDS = 3_600
export const MAX_OUTPUT_CHARS = 4_096

const Settings = z.strictObject({
  command: z
    .array(z.string())
    .optional()
    .describe("Runs on the restored copy, in the application's image and without a network. [] runs nothing."),
  container: z.string().optional().describe('Container for the command. Defaults to the first that mounts the claim.'),
  timeoutSeconds: z
    .int()
    .min(1)
    .max(86_400)
    .optional()
    .describe(`Longest time that the command may take. Defaults to ${DEFAULT_COMMAND_TIMEOUT_SECONDS}.`),
  machineName: z.string().min(1).optional().describe("Machine that holds the copy. Defaults to the volume's."),
})
export type RestoreTestSettings = z.output<typeof Settings>

/** The field `restoreTest` of a BackupPolicy. */
export const RestoreTestPolicy = z
  .strictObject({
    schedule: z.string().optional().describe('When to test, in cron format. If unset, tests run only on request.'),
    ...Settings.shape,
  })
  .optional()
  .describe('Restores the newest backup to scratch space, to prove that it can be restored.')

const Spec = z
  .strictObject({
    source: z
      .strictObject({
        kind: z.enum(['PersistentVolumeClaim', 'Unit']).describe('Kind of the object.'),
        name: z.string().min(1).max(253).describe('Name of the object.'),
      })
      .describe(`A claim in the same namespace, or a Unit if the namespace is ${UNIT_BACKUP_NAMESPACE}.`),
    ...Settings.shape,
  })
  .describe("Immutable. Unset fields are taken from the restoreTest of the source's BackupPolicy.")

const TestedBackup = z.strictObject({
  sourceName: z.string().describe('Name of the claim or Unit.'),
  snapshotID: z.string().describe('ID of the restic snapshot.'),
  method: BackupMethod.optional().describe('How the backup was taken.'),
  totalBytes: z.number().optional().describe('Size of the files.'),
})
export type TestedBackup = z.output<typeof TestedBackup>

const Status = z.strictObject({
  phase: z.enum(['Pending', 'Running', 'Completed', 'Failed']).optional().describe('State of the test.'),
  message: z.string().optional().describe('The current step, or the cause of the failure.'),
  machineName: z.string().optional().describe('Machine that runs the test.'),
  backups: z.array(TestedBackup).optional().describe('The newest backup, and those that were taken with it.'),
  replicaNames: z.array(z.string()).optional().describe('Claims of all replicas that share these backups.'),
  snapshotTime: z.string().optional().describe('Time of the data.'),
  command: z.array(z.string()).optional().describe('The command, from the spec or the policy.'),
  timeoutSeconds: z.int().optional().describe('Longest time that the command may take.'),
  pod: z.record(z.string(), z.unknown()).optional().describe("The isolated variant of the application's pod."),
  attempts: z.int().optional().describe('How often the agent has started the test.'),
  startTime: z.string().optional().describe('When the test was assigned to its machine.'),
  completionTime: z.string().optional().describe('When the test completed or failed.'),
  exitCode: z.int().optional().describe('Exit code of the command.'),
  output: z.string().max(MAX_OUTPUT_CHARS).optional().describe("The end of the command's output."),
})
export type RestoreTestStatus = z.output<typeof Status>

export const RestoreTest = defineKind({
  ...FLOTILLA,
  kind: 'RestoreTest',
  plural: 'restoretests',
  scope: 'Namespaced',
  status: true,
  description: 'Restores the newest backup of a claim or Unit to scratch space. Deleting the object cancels the test.',
  selectableFields: ['status.machineName'],
  fields: () => ({ spec: Spec, status: Status.optional() }),
  columns: [
    { name: 'Source', type: 'string', jsonPath: '.spec.source.name', description: 'Name of the claim or Unit.' },
    { name: 'Status', type: 'string', jsonPath: '.status.phase', description: 'State of the test.' },
    { name: 'Backup', type: 'string', jsonPath: '.status.snapshotTime', description: 'Time of the data.' },
    { name: 'Age', type: 'date', jsonPath: '.metadata.creationTimestamp', description: 'Time since creation.' },
    { name: 'Message', type: 'string', jsonPath: '.status.message', description: 'Step or failure.', priority: 1 },
  ],
  check: (object, previous): Violation[] => {
    const spec = object.spec as z.output<typeof Spec>
    if (previous && !isDeepStrictEqual(previous.spec, spec)) return [{ path: ['spec'], message: 'field is immutable' }]
    if (spec.source.kind !== 'Unit') return []
    if (spec.container) return [{ path: ['spec', 'container'], message: 'a Unit has no containers' }]
    if (object.metadata.namespace === UNIT_BACKUP_NAMESPACE) return []
    const message = `the restore test of a Unit must be in the namespace ${UNIT_BACKUP_NAMESPACE}`
    return [{ path: ['spec', 'source'], message }]
  },
})
export type RestoreTest = ObjectOf<typeof RestoreTest>

const RESULT_FIELDS = ['phase', 'message', 'attempts', 'completionTime', 'exitCode', 'output']

/** A machine must not change its assignment, which determines the Secrets that it can read. */
export function changesOnlyTestResult(current: object | undefined, next: object | undefined): boolean {
  const assignment = (status: object = {}): object =>
    Object.fromEntries(Object.entries(status).filter(([field]) => !RESULT_FIELDS.includes(field)))
  return isDeepStrictEqual(assignment(current), assignment(next))
}
