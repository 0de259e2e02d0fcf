/** The JSON values of the server's backups and restores. */
import * as z from 'zod'
import { BACKUP_STATUS_ANNOTATION, RESTORES } from '../backups.ts'
import { withSchema } from './with-schema.ts'

/** Times are RFC 3339. */
export const BackupStatusJson = withSchema(BACKUP_STATUS_ANNOTATION, () =>
  z.object({
    /** The server's host name. */
    server: z.string(),
    directory: z.string(),
    /** The file on that server that decrypts the backups. */
    keyFile: z.string(),
    intervalSeconds: z.number(),
    /** The number of files to keep. */
    retention: z.number(),
    /** When the server published this. It does so after each attempt, and at least every five minutes. */
    reportedAt: z.string(),
    /** The newest verified backup. */
    lastSuccess: z.object({ time: z.string(), file: z.string(), bytes: z.number() }).optional(),
    /** Present only while the latest attempt has failed. The message names the cause and the next step. */
    lastFailure: z.object({ time: z.string(), message: z.string() }).optional(),
    /** The file system of `directory`. Backups leave `reservedBytes` of it free. */
    disk: z.object({ freeBytes: z.number(), totalBytes: z.number(), reservedBytes: z.number() }).optional(),
  }),
)

export const RestoresJson = withSchema(RESTORES, () =>
  z.array(
    z.object({
      time: z.string(),
      /** The writes between these two revisions were lost. */
      backupRevision: z.int(),
      /** Set when the server first runs. */
      resumedRevision: z.int().optional(),
      /** The `toNameHash` of each image from before the restore that the server has had since. */
      known: z.array(z.string()),
    }),
  ),
)
