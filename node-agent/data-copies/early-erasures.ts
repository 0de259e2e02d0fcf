/** Tells the operator, for a day, which deleted data was erased early to free disk space. */

import { type Copy, ownerKey } from '../../lib/domain/data-copies/copies.ts'
import { EARLY_ERASURE, type MachineWarning } from '../../lib/domain/machines/warnings.ts'
import type { ConditionRegistry } from '../machine/conditions.ts'

export interface EarlyErasures {
  /** Records that a copy, or the data of the named owner, was erased before the end of its undo period. */
  noteEarlyErasure(copy: Copy | string): void
}

const REPORT_MS = 86_400_000
const MAX_NAMED = 5

export function createEarlyErasures(conditions: ConditionRegistry | undefined): EarlyErasures {
  let latest: { readonly owner: string; readonly timeMs: number }[] = []
  const describe = (): MachineWarning | undefined => {
    const owners = latest.filter(({ timeMs }) => Date.now() - timeMs < REPORT_MS).map(({ owner }) => owner)
    if (owners.length === 0) return undefined
    const names = [...new Set(owners)].join(', ')
    const message = `to free disk space, deleted data was erased before its seven days had passed, most recently that of ${names}`
    return { type: EARLY_ERASURE, reason: EARLY_ERASURE, message }
  }
  conditions?.own([EARLY_ERASURE]).set(() => [describe()])
  return {
    noteEarlyErasure: (copy) => {
      const owner = typeof copy === 'string' ? copy : ownerKey(copy)
      latest = [{ owner, timeMs: Date.now() }, ...latest].slice(0, MAX_NAMED)
    },
  }
}
