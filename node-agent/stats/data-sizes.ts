/** The latest size of each claim's volume and each Unit's state on this machine. */
import type { Logger } from 'pino'
import type { Runnable } from '../../lib/controller/runnable.ts'
import type { Copy } from '../../lib/domain/data-copies/copies.ts'
import { sleep, systemClock } from '../../lib/time/clock.ts'
import { withDeadline } from '../../lib/time/deadline.ts'
import { directoryBytes } from '../pods/pressure/usage.ts'

/** The runnable measures the state of Units. */
export interface DataSizes extends Runnable {
  /** Takes the size of a provisioned volume from the controller that measures it anyway. */
  setVolume(volumeName: string, bytes: number): void
  /** The measured copies that workloads use. */
  list(): { readonly copy: Copy; readonly bytes: number }[]
}

const CHECK_MS = 30_000
const MIN_INTERVAL_MS = 300_000
const TIMEOUT_MS = 600_000
/** The share of the time that measuring one Unit may take. */
const MEASURE_SHARE = 0.001

export function createDataSizes(listCopies: () => readonly Copy[], log: Logger): DataSizes {
  const sizes = new Map<string, { readonly bytes: number | undefined; readonly dueMs?: number }>()
  const measureState = async (copy: Copy, signal: AbortSignal): Promise<void> => {
    const startMs = performance.now()
    if (startMs < (sizes.get(keyOf(copy))?.dueMs ?? 0)) return
    const bytes = await measurePaths(copy.status?.report?.paths ?? [], signal).catch((err: unknown) => {
      log.debug({ err, unit: copy.spec.owner.name }, "failed to measure a unit's state")
      return undefined
    })
    const intervalMs = Math.max(MIN_INTERVAL_MS, (performance.now() - startMs) / MEASURE_SHARE)
    sizes.set(keyOf(copy), { bytes, dueMs: startMs + intervalMs })
  }
  const start = async (signal: AbortSignal): Promise<void> => {
    while (await sleep(systemClock, CHECK_MS, signal)) {
      const copies = listCopies()
      const keys = new Set(copies.map(keyOf))
      for (const key of sizes.keys()) if (!keys.has(key)) sizes.delete(key)
      for (const copy of copies) if (copy.spec.owner.kind === 'Unit' && isInUse(copy)) await measureState(copy, signal)
    }
  }
  return {
    name: 'data sizes',
    start,
    setVolume: (volumeName, bytes) => void sizes.set(volumeName, { bytes }),
    list: () =>
      listCopies().flatMap((copy) => {
        const bytes = sizes.get(keyOf(copy))?.bytes
        return bytes !== undefined && isInUse(copy) ? { copy, bytes } : []
      }),
  }
}

function keyOf({ metadata, spec }: Copy): string {
  return spec.volumeName ?? `unit/${metadata.uid}`
}

/** The copies of a deleted namespace are listed in another one. */
function isInUse({ metadata, spec, status }: Copy): boolean {
  return status?.role === 'Current' && status.report?.state === 'Present' && metadata.namespace === spec.owner.namespace
}

async function measurePaths(paths: readonly string[], signal: AbortSignal): Promise<number> {
  const outermost = paths.filter((path) => !paths.some((other) => path.startsWith(`${other}/`)))
  let bytes = 0
  for (const path of outermost)
    bytes += await withDeadline(signal, TIMEOUT_MS, (stop) => directoryBytes(path, stop, TIMEOUT_MS))
  return bytes
}
