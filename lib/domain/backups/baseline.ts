/** Chooses what the agent compares a volume's files with, to recognize replaced data. Pure. */

import { replicaSeries } from '../../../crds/backup/replica-backups.ts'
import { type BackupStatus, backupTimeMs, type VolumeBackup } from '../../../crds/backup/volume-backup.ts'
import type { Copy } from '../data-copies/copies.ts'
import { isOfReplacedData } from './copy-backups.ts'
import { findSuddenlyEmpty, isDump, isReplaced } from './empty-backups.ts'

type Backup = Readonly<VolumeBackup>

export interface NextBackup {
  readonly isDump: boolean
  readonly replicaSeries?: string | undefined
  /** The copy that is backed up. */
  readonly current: Copy | undefined
  readonly nowMs: number
}

const COPYING_OPERATIONS = ['Move', 'Restore', 'Revert', 'Import', 'Recovery']
/** The origin of a copy has the controller's time, and its files have the machine's. */
export const CLOCK_SKEW_MS = 2_000

/** Takes the backups of the source, newest first, and returns the fields for the assignment of the next one. */
export function planBaseline(
  history: readonly Backup[],
  next: NextBackup,
): Pick<BackupStatus, 'baseline' | 'replacedTime'> {
  const comparable = history.filter((backup) => backup.status?.phase === 'Completed' && isDump(backup) === next.isDump)
  const [newest] = comparable
  if (newest === undefined) return {}
  const lastGood = findSuddenlyEmpty(comparable).get(newest) ?? newest
  const { snapshotTime, totalBytes, fileSample } = lastGood.status ?? {}
  if (snapshotTime === undefined) return {}
  const baseline = { snapshotTime, totalBytes, fileSample, copiedTime: findCopiedTime(lastGood, next) }
  // The finding must outlast its evidence, which a move or the growth of the new data removes.
  const isStillReplaced = newest !== lastGood && isReplaced(newest, lastGood) && !isOfReplacedData(newest, next.current)
  if (!isStillReplaced) return { baseline }
  return { baseline, replacedTime: newest.status?.replacedTime ?? newest.status?.snapshotTime }
}

/** Undefined unless an operation has given the source new files since the backup. */
function findCopiedTime(backup: Backup, { current, replicaSeries: series, nowMs }: NextBackup): string | undefined {
  const origin = current?.status?.origin
  if (origin === undefined) return undefined
  const originMs = Date.parse(origin.time) + CLOCK_SKEW_MS
  if (originMs < backupTimeMs(backup)) return undefined
  if (COPYING_OPERATIONS.includes(origin.operation)) return new Date(originMs).toISOString()
  // The application fills the volume itself: as the user has requested, or from the other replicas.
  const isNewReplica = series !== undefined && series === replicaSeries(backup)
  const isRefilled =
    (origin.operation === 'Reset' || isNewReplica) && backup.status?.copy?.name !== current?.metadata.name
  return isRefilled ? new Date(nowMs + CLOCK_SKEW_MS).toISOString() : undefined
}
