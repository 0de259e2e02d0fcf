import * as z from 'zod'
import { FLOTILLA } from '../group.ts'
import { defineKind, type ObjectOf, type Violation } from '../kind/kind.ts'
import { parseSchedule } from '../kubernetes/cron-schedule.ts'

export const REPOSITORY_NAME = 'default'
/** Holds the repository's password and the credentials of its storage. */
export const REPOSITORY_SECRET = { namespace: 'kube-system', name: 'flotilla-backup-repository' } as const

const task = (description: string) =>
  z
    .strictObject({
      lastAttemptTime: z.string().optional().describe('When the task last ran.'),
      lastSuccessTime: z.string().optional().describe('When the task last succeeded.'),
      error: z.string().optional().describe('Why the last attempt failed. Absent after a success.'),
    })
    .optional()
    .describe(description)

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
    .describe('Share of the data that a verification downloads, chosen at random. The structure is always checked.'),
})

export const BackupRepository = defineKind({
  ...FLOTILLA,
  kind: 'BackupRepository',
  plural: 'backuprepositories',
  scope: 'Cluster',
  status: true,
  description: 'The restic repository that stores all backups. "flotilla volume enable-backups" creates it.',
  fields: {
    spec: Spec,
    status: z
      .strictObject({
        serverBackup: task('The upload of a backup of the control plane.'),
        retention: task('Listing the snapshots and deleting expired ones.'),
        prune: task('Freeing the space of deleted snapshots.'),
        verification: task('The integrity check.'),
      })
      .optional(),
  },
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

export function checkSchedule(field: string, text: string, timeZone?: string): Violation[] {
  const schedule = parseSchedule(text, timeZone)
  if (typeof schedule === 'string') return [{ path: ['spec', field], message: schedule }]
  return schedule.next(Date.now()) === undefined ? [{ path: ['spec', field], message: 'never fires' }] : []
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
