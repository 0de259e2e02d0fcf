/**
 * Records since when each deleted directory has been kept. The time is this machine's own, because the dates of a server
 * that was restored from a backup can precede the directory's last use.
 */
import { mkdir, statfs } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { UNDO_PERIOD_MS } from '../../crds/machine/deleted-claims.ts'
import { removeDurable, writeDurable } from '../../lib/os/durable-file.ts'
import { readTextIfExists } from '../../lib/os/files.ts'
import { withDeadline } from '../../lib/time/deadline.ts'
import { ignoreErrno } from '../../lib/util/errors.ts'
import { findLowDisk } from '../pods/pressure/low-disk.ts'
import { parseThresholds } from '../pods/pressure/thresholds.ts'

const STATFS_TIMEOUT_MS = 5_000

/** `name` identifies the data on this machine, and must be a valid file name. */
function recordPath(dataDir: string, name: string): string {
  return join(dataDir, 'agent', 'undo-periods', name)
}

/** The starts that a full disk has kept from being stored, by the path of their record. */
const unstored = new Map<string, Date>()

/** Begins the period unless it has begun, postpones it if it would end before `minEndMs`, and resolves with its end. */
export async function ensureUndoPeriod(dataDir: string, name: string, minEndMs = 0): Promise<number> {
  const path = recordPath(dataDir, name)
  const storedMs = Date.parse((await readTextIfExists(path)) ?? '')
  if (storedMs + UNDO_PERIOD_MS >= minEndMs) return storedMs + UNDO_PERIOD_MS
  const beganMs = storedMs || (unstored.get(path)?.getTime() ?? Date.now())
  const start = new Date(Math.max(beganMs, minEndMs - UNDO_PERIOD_MS))
  unstored.set(path, start)
  const store = async (): Promise<void> => {
    await mkdir(dirname(path), { recursive: true })
    await writeDurable(path, start.toISOString(), 0o600)
    unstored.delete(path)
  }
  await store().catch(ignoreErrno('ENOSPC', 'EDQUOT'))
  return start.getTime() + UNDO_PERIOD_MS
}

/** For data that is needed again, or has been erased. */
export function endUndoPeriod(dataDir: string, name: string): Promise<void> {
  const path = recordPath(dataDir, name)
  unstored.delete(path)
  return removeDurable(path)
}

/** Whether deleted data must give way. This begins just before the warning `DiskSpaceLow`, and so before evictions. */
export async function isDiskFilling(path: string, evictionHard?: string): Promise<boolean> {
  const stats = await withDeadline(undefined, STATFS_TIMEOUT_MS, () => statfs(path)).catch(() => undefined)
  if (stats === undefined) return false
  return findLowDisk([{ path, role: 'nodefs', stats }], parseThresholds(evictionHard), true) !== undefined
}
