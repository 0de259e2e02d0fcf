/**
 * Records since when each deleted directory has been kept. The time is this machine's own, because the dates of a server
 * that was restored from a backup can precede the directory's last use.
 */
import { statfs } from 'node:fs/promises'
import { UNDO_PERIOD_MS } from '../../lib/domain/data-copies/deleted-claims.ts'
import { withDeadline } from '../../lib/time/deadline.ts'
import { findLowDisk } from '../pods/pressure/low-disk.ts'
import { parseThresholds } from '../pods/pressure/thresholds.ts'
import type { Format } from '../records/formats.ts'
import { ignoreFullDisk, openRecords, type RecordFile } from '../records/store.ts'

const STATFS_TIMEOUT_MS = 5_000

const START_TIME: Format<number> = {
  parse: (text) => {
    const startMs = Date.parse(text)
    if (Number.isNaN(startMs)) throw new Error('not a time')
    return startMs
  },
  stringify: (startMs) => new Date(startMs).toISOString(),
}

/** `name` identifies the data on this machine, and must be a valid file name. */
function openStartTime(dataDir: string, name: string): RecordFile<number> {
  return openRecords(dataDir, 'undoPeriod', START_TIME).file(name)
}

/** Begins the period unless it has begun, postpones it if it would end before `minEndMs`, and resolves with its end. */
export async function ensureUndoPeriod(dataDir: string, name: string, minEndMs = 0): Promise<number> {
  const file = openStartTime(dataDir, name)
  const recordedMs = await file.read()
  const startMs = Math.max(recordedMs || Date.now(), minEndMs - UNDO_PERIOD_MS)
  if (startMs !== recordedMs || file.isUnstored()) await file.write(startMs).catch(ignoreFullDisk)
  return startMs + UNDO_PERIOD_MS
}

/** For data that is needed again, or has been erased. */
export function endUndoPeriod(dataDir: string, name: string): Promise<void> {
  return openStartTime(dataDir, name).remove()
}

/** Whether deleted data must be erased early. This begins just before the warning `DiskSpaceLow`, and so before evictions. */
export async function isDiskFilling(path: string, evictionHard?: string): Promise<boolean> {
  const stats = await withDeadline(undefined, STATFS_TIMEOUT_MS, () => statfs(path)).catch(() => undefined)
  if (stats === undefined) return false
  return findLowDisk([{ path, role: 'nodefs', stats }], parseThresholds(evictionHard), true) !== undefined
}
