/** What the methods of a backup take and return. */
import type { BackupPolicy } from '../../crds/backup/backup-policy.ts'
import type { BackupStatus } from '../../crds/backup/volume-backup.ts'
import type { Repository } from '../../lib/domain/restic/repository.ts'
import type { SnapshotTags } from '../../lib/domain/restic/snapshots.ts'
import type { SnapshotConfirmation } from '../../lib/domain/restic/verdicts.ts'
import type { Host, Target } from './target.ts'

/** A claim or Unit. */
export interface Member extends Pick<BackupStatus, 'baseline' | 'replacedTime'> {
  readonly name: string
  readonly target: Target
  readonly policy: Partial<BackupPolicy['spec']>
  readonly policyName?: string | undefined
  readonly tags: Pick<SnapshotTags, 'source' | 'claim' | 'copy'>
  /** From the controller. */
  readonly warnings: readonly string[]
}

/** A set of backups, which completes or fails as a whole. */
export interface Job {
  readonly host: Pick<Host, 'name' | 'dataDir' | 'driver'>
  readonly repository: Repository
  readonly setID: string
  readonly members: readonly Member[]
  /** Receives the ID of each snapshot that restic saved, except first passes. Only those in the result are valid. */
  readonly onSnapshot: (member: Member, id: string) => void
  readonly onProgress: (message: string) => void
  readonly signal: AbortSignal
}

/** A snapshot that has passed the checks of its method, and awaits the verdict. */
export interface Saved extends SnapshotConfirmation, Pick<BackupStatus, 'method' | 'pauseSeconds'> {
  readonly member: Member
}

/** In whole seconds, so that a time that the CLI has printed selects the same backup. */
export function formatSnapshotTime(timeMs: number): string {
  return new Date(timeMs).toISOString().replace(/\.\d+Z$/, 'Z')
}
