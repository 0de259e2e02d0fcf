/**
 * Records in the repository whether snapshots are good. A verdict is a snapshot of its own, because `restic tag` needs
 * the exclusive lock, changes the snapshot's ID and fails on append-only storage. It confirms a whole set in one write.
 */
import type { Writable } from 'node:stream'
import * as z from 'zod'
import type { Repository } from './repository.ts'
import { type ResticOptions, restic } from './run.ts'
import { encodeTag, tagOptions } from './snapshots.ts'

/** Parsing the status of a VolumeBackup with it selects the fields that the repository stores. */
export const SnapshotConfirmation = z.object({
  snapshotID: z.string(),
  /** The instant of the data. restic's own time is that of the upload. */
  snapshotTime: z.string(),
  totalBytes: z.number().optional(),
  bytesWithoutLogs: z.number().optional(),
  fileSample: z.string().optional(),
  replacedTime: z.string().optional(),
  /** Only release 0.5.0 writes it. */
  databaseID: z.string().optional(),
  warnings: z.array(z.string()).optional(),
})
export type SnapshotConfirmation = z.output<typeof SnapshotConfirmation>

export const Verdict = z.object({
  /** All snapshots of one set. */
  confirmed: z.array(SnapshotConfirmation).optional(),
  /** Names of the set's claims or Unit, by which a set that has lost a snapshot is recognized. */
  members: z.array(z.string()).optional(),
  /** IDs of snapshots that must never be restored. */
  rejected: z.array(z.string()).optional(),
})
export type Verdict = z.output<typeof Verdict>

const VERDICT_FILE = 'verdict'

export async function saveVerdict(
  repository: Repository,
  verdict: Verdict,
  options: Pick<ResticOptions, 'signal' | 'cacheDir'>,
): Promise<void> {
  const tags = tagOptions({ verdict: encodeTag(verdict) })
  // Readers use the tag. The file is for users of "restic dump", and because restic refuses an empty input.
  const feed = async (input: Writable): Promise<void> => void input.write(`${JSON.stringify(verdict)}\n`)
  await restic(repository, ['backup', '--stdin', '--stdin-filename', VERDICT_FILE, ...tags], { ...options, feed })
}
