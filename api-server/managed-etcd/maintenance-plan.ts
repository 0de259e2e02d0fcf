/** Decides when the local etcd member needs maintenance, and whether the cluster can spare it. Pure. */

import type { MemberReport } from '../../lib/domain/server-api/control-plane.ts'
import { isVoter } from '../../lib/domain/server-api/membership.ts'

export interface DatabaseSize {
  readonly dbBytes: number
  readonly dbBytesInUse: number
}

const MIN_RECLAIMED_BYTES = 32 * 2 ** 20
/** Without a member to take over, requests wait for the copy. This much takes seconds at most, well within a lease. */
const MAX_BLOCKING_BYTES = 100 * 2 ** 20

/** etcd reuses free pages, so they are worth releasing only if they are most of the file, or if it nears the quota. */
export function isFragmented({ dbBytes, dbBytesInUse }: DatabaseSize, quotaBytes: number): boolean {
  const freeBytes = dbBytes - dbBytesInUse
  const isMostlyFree = freeBytes >= Math.max(MIN_RECLAIMED_BYTES, dbBytes / 2)
  const wastesQuota = dbBytes >= quotaBytes / 2 && freeBytes >= quotaBytes / 10
  return isMostlyFree || wastesQuota
}

/** Why no member may pause now. */
export function findClusterObstacle(members: readonly MemberReport[]): string | undefined {
  for (const { name, role, answers, alarms } of members) {
    if (!isVoter({ role })) return 'a member is joining'
    if (!answers) return `${name} is unreachable`
    if (alarms.length > 0) return `${name} has the alarm ${alarms.join(', ')}`
  }
  return undefined
}

/** Why this database must not be defragmented automatically. */
export function findDefragmentationObstacle(
  { dbBytesInUse }: DatabaseSize,
  memberCount: number,
  diskFreeBytes: number,
): string | undefined {
  if (diskFreeBytes < 2 * dbBytesInUse) return 'the disk has no room for a copy of the database'
  if (memberCount < 3 && dbBytesInUse > MAX_BLOCKING_BYTES)
    return 'with fewer than three members, it would block requests for too long; run "flotilla etcd defrag"'
  return undefined
}
