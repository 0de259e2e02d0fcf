/**
 * Limits the archives that this machine loads at once. An upload feeds several machines in lockstep, so two uploads can
 * each hold the slot that the other waits for. A load whose sender is stalled or slow costs little, so it gives up its
 * slot and continues without one.
 */
import { Readable } from 'node:stream'
import { keyedLimiter, type QueueBound } from '../../lib/async/limiter.ts'

export interface IncomingLoad {
  readonly archive: Readable
  /** Partial archives are usually small, and must not wait for whole ones. */
  readonly isPartial: boolean
  readonly namespace: string | undefined
  readonly signal: AbortSignal
}

/** Calls `load` with the archive once a slot is free, and settles with its result. */
export type LoadSlots = <T>(incoming: IncomingLoad, load: (archive: Readable) => Promise<T>) => Promise<T>

const CONCURRENT_LOADS = 2
/** A sender is stalled if a load waits for it this long within `PROGRESS_BYTES`. */
const STALL_MS = 10_000
const PROGRESS_BYTES = 10 * 2 ** 20
/** Per namespace, including the loads that wait or have given up their slot. */
const MAX_OPEN_LOADS = 32
const NO_QUEUE: QueueBound = {
  maxWaiting: 0,
  overflowError: () => new Error('too many loads of images are in progress; try again later'),
}

export function createLoadSlots(stallMs = STALL_MS): LoadSlots {
  const limitOpen = keyedLimiter(MAX_OPEN_LOADS, NO_QUEUE)
  const limitActive = keyedLimiter(CONCURRENT_LOADS)
  /** Resolves with the function that releases the slot. */
  const acquire = ({ isPartial, signal }: IncomingLoad): Promise<() => void> =>
    new Promise((resolve, reject) => {
      const hold = (): Promise<void> => new Promise((release) => resolve(release))
      limitActive(isPartial ? 'partial' : 'whole', hold, signal).catch(reject)
    })
  return (incoming, load) =>
    limitOpen(incoming.namespace ?? '', async () => {
      const release = await acquire(incoming)
      const chunks = watchForStall(incoming.archive, stallMs, release)
      // The sender may disconnect before `load` reads the archive, which then finds the error.
      const archive = Readable.from(chunks, { objectMode: false }).on('error', () => {})
      return load(archive).finally(release)
    })
}

/** The time that the consumer takes does not count. */
async function* watchForStall(input: Readable, stallMs: number, onStall: () => void): AsyncGenerator<Buffer> {
  let progress = { bytes: 0, waitedMs: 0 }
  let waitStartMs = performance.now()
  let timer = setTimeout(onStall, stallMs)
  try {
    for await (const chunk of input) {
      clearTimeout(timer)
      progress.waitedMs += performance.now() - waitStartMs
      progress.bytes += chunk.length
      if (progress.waitedMs >= stallMs) onStall()
      if (progress.bytes >= PROGRESS_BYTES) progress = { bytes: 0, waitedMs: 0 }
      yield chunk
      waitStartMs = performance.now()
      timer = setTimeout(onStall, Math.max(0, stallMs - progress.waitedMs))
    }
  } finally {
    clearTimeout(timer)
  }
}
