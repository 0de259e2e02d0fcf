import * as z from 'zod'
import { TrialSettings } from '../../lib/domain/update/health-gates.ts'
import { json } from '../records/formats.ts'
import { openRecord } from '../records/store.ts'

const Release = z.object({
  version: z.string(),
  url: z.string().optional(),
  sha256: z.string().optional(),
  compatible: z.string().optional(),
  allowDowngrade: z.boolean().optional(),
})
export type Release = Readonly<z.infer<typeof Release>>

const UpdateAttempt = z.object({
  release: Release,
  fromVersion: z.string(),
  /** Absent if the next boot uses the same slot or the machine has no slots. */
  fromSlot: z.string().optional(),
  terms: TrialSettings,
})
export type UpdateAttempt = Readonly<z.infer<typeof UpdateAttempt>>

/** The keys are stored on disk and read by other releases, so they cannot be renamed. */
const Progress = z.discriminatedUnion('at', [
  z.object({ at: z.literal('steady') }),
  /** The spare slot is being written and is not usable. */
  z.object({ at: z.literal('staging'), release: Release }),
  z.object({ at: z.literal('staged'), release: Release }),
  /** Boot `bootID` is about to end. Once activated, any reboot starts the release. */
  z.object({ at: z.literal('leaving'), trip: UpdateAttempt, bootID: z.string(), isActivated: z.boolean() }),
  /** The release has booted `boots` times and is not yet confirmed. Times use the boot's monotonic clock. */
  z.object({
    at: z.literal('trial'),
    trip: UpdateAttempt,
    bootID: z.string(),
    boots: z.int(),
    arrivedMs: z.number(),
    wellSinceMs: z.number().optional(),
  }),
  /** The machine is rolling back from slot `leaves`. */
  z.object({
    at: z.literal('returning'),
    release: Release,
    leaves: z.string(),
    bootID: z.string(),
    why: z.string(),
    /** The release failed, as opposed to a requested rollback. */
    isFailure: z.boolean(),
    /** Number of boots in which the rollback was attempted. */
    tries: z.int(),
    failedBootLog: z.string().optional(),
  }),
])
export type Progress = Readonly<z.infer<typeof Progress>>
export type ProgressAt<At extends Progress['at']> = Extract<Progress, { at: At }>

const Rejection = z
  .object({
    version: z.string(),
    sha256: z.string().optional(),
    reason: z.string(),
    /** Set if the bundle was refused before it booted; see `sourceOf`. Only a failed boot rules out a release. */
    source: z.string().optional(),
  })
  // Version 0.1.0 recorded no source, but began the reason of a refusal with its code.
  .transform((one) => (one.source === undefined && /^[A-Z][A-Za-z]+: /.test(one.reason) ? { ...one, source: '' } : one))

const Journal = z.object({
  /** An unknown state was written by a newer release and is treated as finished. */
  progress: Progress.catch({ at: 'steady' }),
  /** The last boot that was marked as good in the boot loader. */
  keptBootID: z.string().optional(),
  /** The last confirmed image. Its digest is not recorded anywhere else. */
  running: Release.optional(),
  rejected: z.array(Rejection),
  /** Failed attempts to stage a release. */
  attempts: z.object({ release: Release, count: z.int(), reason: z.string(), message: z.string() }).optional(),
  /** The result of the last update. */
  outcome: z
    .object({
      phase: z.enum(['Confirmed', 'FellBack', 'RolledBack']),
      release: Release,
      message: z.string(),
      failedBootLog: z.string().optional(),
    })
    .optional(),
})
export type Journal = Readonly<z.infer<typeof Journal>>

export interface JournalFile {
  load(): Promise<Journal>
  /** Resolves once the journal is durable. */
  save(journal: Journal): Promise<void>
}

export const EMPTY_JOURNAL: Journal = { progress: { at: 'steady' }, rejected: [] }

/** Only disk corruption or a manual edit damages the journal. The running release is then assumed to be good. */
export function openJournal(dataDir: string): JournalFile {
  const file = openRecord(dataDir, 'updateJournal', json(Journal))
  return { load: async () => (await file.read()) ?? EMPTY_JOURNAL, save: file.write }
}
