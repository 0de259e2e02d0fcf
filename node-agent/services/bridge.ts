/** Configures the pod bridge so that local pods reach each other, and themselves, through Services. */
import { readdir } from 'node:fs/promises'
import { run, runOrThrow } from '../../lib/os/command.ts'
import { ensureBridgeFilter } from '../network/bridge-filter.ts'
import { type Elements, SELF } from '../network/listing.ts'
import { BRIDGE } from '../network/names.ts'

/** A restarted pod may keep its address but get a new bridge port. */
const RESYNC_MS = 10_000
/** Listing the ports runs a program, so it is rarer while the machine has the same links. */
const UNCHANGED_RESYNC_MS = 60_000

export interface Bridge {
  /** Enables hairpin mode and bridge filtering if a local pod is an endpoint. Rejects if the kernel cannot. */
  ensureHairpin(before: Elements, after: Elements): Promise<void>
}

export function createBridge(nowMs: () => number): Bridge {
  let checkedAtMs = Number.NEGATIVE_INFINITY
  let listed: { readonly links: string; readonly atMs: number } | undefined
  return {
    ensureHairpin: async (before, after) => {
      const own = after.get(SELF)
      if (own === undefined) return
      const isNew = [...own.keys()].some((key) => !before.get(SELF)?.has(key))
      if (!isNew && nowMs() - checkedAtMs < RESYNC_MS) return
      checkedAtMs = nowMs()
      const links = (await readdir('/proc/sys/net/ipv4/conf')).join()
      if (isNew || links !== listed?.links || checkedAtMs - listed.atMs >= UNCHANGED_RESYNC_MS) {
        listed = undefined
        await enableHairpin()
        listed = { links, atMs: checkedAtMs }
      }
      await ensureBridgeFilter()
    },
  }
}

interface Port {
  readonly ifname?: string
  readonly master?: string
  readonly hairpin?: boolean
}

async function enableHairpin(): Promise<void> {
  const ports = JSON.parse((await runOrThrow('bridge', ['-details', '-json', 'link', 'show'])) || '[]') as Port[]
  const lines = ports
    .filter(({ master, hairpin }) => master === BRIDGE && hairpin === false)
    .map(({ ifname }) => `link set dev ${ifname} hairpin on\n`)
  // Errors are ignored: a port may have been removed meanwhile.
  if (lines.length > 0) await run('bridge', ['-force', '-batch', '-'], { input: lines.join('') })
}
