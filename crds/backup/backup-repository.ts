import * as z from 'zod'
import { FLOTILLA } from '../group.ts'
import { defineKind, type ObjectOf, type Violation } from '../kind/kind.ts'
import { parseSchedule } from '../kubernetes/cron-schedule.ts'
import { TrackedRetention } from './retention.ts'

export const REPOSITORY_NAME = 'default'
/** Holds the repository's password and the credentials of its storage. */
export const REPOSITORY_SECRET = { namespace: 'kube-system', name: 'flotilla-backup-repository' } as const

const Task = z.strictObject({
  lastAttemptTime: z.string().optional().describe('When the task last ran.'),
  lastSuccessTime: z.string().optional().describe('When the task last succeeded.'),
  error: z.string().optional().describe('Why the last attempt failed. Absent after a success.'),
})

const ServerBackupTask = Task.extend({
  warning: z.string().optional().describe('Why the backup key needs attention.'),
})

const LockingTask = Task.extend({
  lockedSinceTime: z.string().optional().describe('Since when every attempt has found the repository locked.'),
})

const RetentionTask = LockingTask.extend({
  sources: z.array(TrackedRetention).optional().describe('The retention that applies to each volume.'),
})

const Damage = z.strictObject({
  message: z.string().describe('What restic has reported.'),
  sinceTime: z.string().optional().describe('When the damage was first found.'),
  subset: z.string().optional().describe('The part of the data that was being read, such as 3/20.'),
})
export type Damage = z.output<typeof Damage>

const VerificationTask = LockingTask.extend({
  url: z.string().optional().describe('The location to which these results apply.'),
  lastSubset: z.string().optional().describe('The part of the data that was last read without errors, such as 2/20.'),
  damage: Damage.optional().describe(
    'Present until the same part passes a verification. Nothing is deleted meanwhile.',
  ),
})

const Spec = z.strictObject({
  url: z.string().max(2_048).describe('Location in the syntax of restic, starting with s3:, sftp: or rest:.'),
  suspend: z
    .boolean()
    .optional()
    .describe('If true, no scheduled backup starts and none is deleted. Manual backups and restores still work.'),
  readOnly: z
    .boolean()
    .optional()
    .describe('If true, nothing is written to the repository, and only restores work. Set when a server is restored.'),
  verifySchedule: z.string().default('0 3 * * 0').describe('When to verify the repository, in cron format and UTC.'),
  verifyDataPercent: z
    .int()
    .min(0)
    .max(100)
    .default(5)
    .describe(
      'Share of the data that each verification reads in turn, rounded up to 1/N. 0 checks only the structure.',
    ),
})

export const BackupRepository = defineKind({
  ...FLOTILLA,
  kind: 'BackupRepository',
  plural: 'backuprepositories',
  scope: 'Cluster',
  status: true,
  description: 'The restic repository that stores all backups. "flotilla backups enable" creates it.',
  fields: () => ({
    spec: Spec,
    status: z
      .strictObject({
        serverBackup: ServerBackupTask.optional().describe('The upload of a backup of the control plane.'),
        imageBackup: Task.optional().describe('The upload of the loaded images that workloads need.'),
        imageRestore: Task.optional().describe('The restore of the loaded images that no machine has.'),
        retention: RetentionTask.optional().describe('Listing the snapshots and deleting expired ones.'),
        prune: LockingTask.optional().describe('Freeing the space of deleted snapshots.'),
        verification: VerificationTask.optional().describe('The integrity check.'),
      })
      .optional(),
  }),
  columns: [
    { name: 'URL', type: 'string', jsonPath: '.spec.url', description: 'Location of the repository.' },
    { name: 'Suspend', type: 'boolean', jsonPath: '.spec.suspend', description: 'Whether schedules are suspended.' },
    {
      name: 'Verified',
      type: 'date',
      jsonPath: '.status.verification.lastSuccessTime',
      description: 'Time since the last successful verification.',
    },
    { name: 'Age', type: 'date', jsonPath: '.metadata.creationTimestamp', description: 'Time since creation.' },
  ],
  checkName: (name) => (name === REPOSITORY_NAME ? undefined : `must be "${REPOSITORY_NAME}"`),
  check: (object) => {
    const { url, verifySchedule } = object.spec as z.output<typeof Spec>
    const message = checkRepositoryUrl(url)
    // The value is withheld because it may contain a password.
    const invalid = message === undefined ? [] : [{ path: ['spec', 'url'], value: '', message }]
    return [...invalid, ...checkSchedule('verifySchedule', verifySchedule)]
  },
})
export type BackupRepository = ObjectOf<typeof BackupRepository>
export type RepositoryTask = keyof NonNullable<BackupRepository['status']>

/** As the `lastAttemptTime` of a task, it makes the task due at once. */
export const RETRY_NOW = '1970-01-01T00:00:00.000Z'

export function findDamage({ status }: Readonly<BackupRepository>): Damage | undefined {
  const { damage, url, error, lastAttemptTime } = status?.verification ?? {}
  if (damage || url !== undefined || !error?.includes('repository contains errors')) return damage
  // Release 0.3.0 stores only the error of a random sample, so all data has to be read again.
  return { message: error, sinceTime: lastAttemptTime, subset: '1/1' }
}

export function checkSchedule(field: string, text: string, timeZone?: string): Violation[] {
  const path = ['spec', ...field.split('.')]
  const schedule = parseSchedule(text, timeZone)
  if (typeof schedule === 'string') return [{ path, message: schedule }]
  return schedule.next(Date.now()) === undefined ? [{ path, message: 'never fires' }] : []
}

/** Returns the error, which never quotes the URL. */
export function checkRepositoryUrl(url: string): string | undefined {
  if (/^\w+:(?:\w+:)?(?:\/\/)?[^/@:]*:[^/@]*@/.test(url.replace(/^(\w+:)https?:/, '$1')))
    return 'must not contain a password; set RESTIC_REST_USERNAME and RESTIC_REST_PASSWORD, or use --credentials-file'
  const isValid = /^(?:s3:(?:https?:\/\/)?\w[^\s/@]*\/[^\s/]\S*|rest:https?:\/\/[^\s/@]+(?:\/[^\s@]*)?)$/.test(url)
  if (isValid || parseSftpUrl(url)) return undefined
  return 'must be s3:https://HOST/BUCKET, sftp:USER@HOST:/PATH or rest:https://HOST/PATH, which every machine can reach'
}

/** Accepts `sftp:USER@HOST:PATH` and `sftp://USER@HOST:PORT/PATH`. */
export function parseSftpUrl(url: string): { readonly destination: string; readonly port: string } | undefined {
  const [, destination, port = '22'] =
    /^sftp:\/\/(\w[\w.-]*@\w[\w.-]*)(?::(\d+))?\/\S+$/.exec(url) ?? /^sftp:(\w[\w.-]*@\w[\w.-]*):\S+$/.exec(url) ?? []
  return destination === undefined ? undefined : { destination, port }
}
