/**
 * The history retention policy. Keeps everything younger than `historyMaxAgeMs` and the newest `historyMaxChanges`
 * transactions, but nothing older than an hour. Never keeps more than ten times `historyMaxChanges`, so that a burst of
 * writes cannot fill the disk.
 */
import type { Logger } from 'pino'
import type { Revision } from './store.ts'

export interface HistoryPolicy {
  readonly historyMaxChanges: number
  readonly historyMaxAgeMs: number
}

/** "At `timeMs` the newest revision was `revision`." */
export interface Sample {
  readonly revision: Revision
  readonly timeMs: number
}

const MAX_AGE_MS = 3_600_000
/** The limit on history of any age, as a multiple of `historyMaxChanges`. */
const MAX_CHANGES_FACTOR = 10

export function historyPolicy({ historyMaxChanges, historyMaxAgeMs }: Partial<HistoryPolicy>): HistoryPolicy {
  return {
    historyMaxChanges: historyMaxChanges ?? 100_000,
    historyMaxAgeMs: Math.min(historyMaxAgeMs ?? 300_000, MAX_AGE_MS),
  }
}

/** The newest revision known to have existed at `timeMs`. Samples are in revision order. */
export function revisionBefore(samples: readonly Sample[], timeMs: number): Revision {
  return samples.findLast((sample) => sample.timeMs <= timeMs)?.revision ?? 0n
}

function smaller(a: Revision, b: Revision): Revision {
  return a < b ? a : b
}

/** The revision to compact to, or 0. */
export function compactionTarget(
  { historyMaxChanges, historyMaxAgeMs }: HistoryPolicy,
  samples: readonly Sample[],
  { revision, nowMs }: { readonly revision: Revision; readonly nowMs: number },
): Revision {
  const old = revisionBefore(samples, nowMs - historyMaxAgeMs)
  const beyond = revision - BigInt(historyMaxChanges)
  const targets = [
    smaller(old, beyond),
    revisionBefore(samples, nowMs - MAX_AGE_MS),
    revision - BigInt(historyMaxChanges * MAX_CHANGES_FACTOR),
  ]
  return targets.reduce((a, b) => (a > b ? a : b), 0n)
}

/** Calls `compact` every `everyMs`, one call at a time, until the returned function is called. */
export function compactRegularly(
  compact: () => Promise<void>,
  everyMs: number,
  log: Pick<Logger, 'warn'> | undefined,
): () => void {
  let isRunning = false
  const run = async (): Promise<void> => {
    if (isRunning) return
    isRunning = true
    await compact().catch((err: unknown) => log?.warn({ err }, 'failed to compact the history'))
    isRunning = false
  }
  const timer = setInterval(() => void run(), everyMs).unref()
  return () => clearInterval(timer)
}
