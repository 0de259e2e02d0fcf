/**
 * Records since when each deleted directory has been kept. The time is this machine's own, because the dates of a server
 * that was restored from a backup can precede the directory's last use.
 */
import { statfs } from 'node:fs/promises'
import { join } from 'node:path'
import { UNDO_PERIOD_MS } from '../../lib/domain/data-copies/deleted-claims.ts'
import { withDeadline } from '../../lib/time/deadline.ts'
import { ignoreErrno } from '../../lib/util/errors.ts'
import { findLowDisk } from '../pods/pressure/low-disk.ts'
import { parseThresholds } from '../pods/pressure/thresholds.ts'
import { isUnstored, readRecordFile, removeRecordFile, writeRecordFile } from './record-files.ts'

const STATFS_TIMEOUT_MS = 5_000

/** `name` identifies the data on this machine, and must be a valid file name. */
function recordPath(dataDir: string, name: string): string {
  return join(dataDir, 'agent', 'undo-periods', name)
}

/** Begins the period unless it has begun, postpones it if it would end before `minEndMs`, and resolves with its end. */
export async function ensureUndoPeriod(dataDir: string, name: string, minEndMs = 0): Promise<number> {
  const path = recordPath(dataDir, name)
  const recordedMs = Date.parse((await readRecordFile(path)) ?? '')
  const startMs = Math.max(recordedMs || Date.now(), minEndMs - UNDO_PERIOD_MS)
  if (startMs !== recordedMs || isUnstored(path))
    await writeRecordFile(path, new Date(startMs).toISOString()).catch(ignoreErrno('ENOSPC', 'EDQUOT'))
  return startMs + UNDO_PERIOD_MS
}

/** For data that is needed again, or has been erased. */
export function endUndoPeriod(dataDir: string, name: string): Promise<void> {
  return removeRecordFile(recordPath(dataDir, name))
}

/** Whether deleted data must be erased early. This begins just before the warning `DiskSpaceLow`, and so before evictions. */
export async function isDiskFilling(path: string, evictionHard?: string): Promise<boolean> {
  const stats = await withDeadline(undefined, STATFS_TIMEOUT_MS, () => statfs(path)).catch(() => undefined)
  if (stats === undefined) return false
  return findLowDisk([{ path, role: 'nodefs', stats }], parseThresholds(evictionHard), true) !== undefined
}
