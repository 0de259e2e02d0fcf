/** What the bridge of the machine's containers must do so that they reach each other, and themselves, by a Service. */
import { must, run } from '../../lib/command.ts'
import { ensureBridgeFilter } from '../network/bridge-filter.ts'
import { type Elements, SELF } from '../network/listing.ts'
import { BRIDGE } from '../network/names.ts'

/** A container that was started anew may have another port of the bridge and the same address. */
const LOOK_EVERY_MS = 10_000

export interface Bridge {
  /** For those of its containers that are endpoints. Rejects with what the kernel cannot do. */
  keepOpen(before: Elements, after: Elements): Promise<void>
}

export function createBridge(nowMs: () => number): Bridge {
  let lookedAtMs = Number.NEGATIVE_INFINITY
  return {
    keepOpen: async (before, after) => {
      const own = after.get(SELF)
      if (own === undefined) return
      const isNew = [...own.keys()].some((key) => !before.get(SELF)?.has(key))
      if (!isNew && nowMs() - lookedAtMs < LOOK_EVERY_MS) return
      lookedAtMs = nowMs()
      await returnToSender()
      await ensureBridgeFilter()
    },
  }
}

interface Port {
  readonly ifname?: string
  readonly master?: string
  readonly hairpin?: boolean
}

/** Lets each container's packets return to it. */
async function returnToSender(): Promise<void> {
  const ports = JSON.parse((await must('bridge', ['-details', '-json', 'link', 'show'])) || '[]') as Port[]
  const lines = ports
    .filter(({ master, hairpin }) => master === BRIDGE && hairpin === false)
    .map(({ ifname }) => `link set dev ${ifname} hairpin on\n`)
  // One that has gone meanwhile is nobody's loss.
  if (lines.length > 0) await run('bridge', ['-force', '-batch', '-'], { input: lines.join('') })
}
