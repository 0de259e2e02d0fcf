/** Merges tails and followed logs by time. Each log keeps its own order, regardless of clock skew. */

import { sortBatchesByTime } from '../../../lib/domain/agent-api/journal-entry.ts'
import { sleep, systemClock } from '../../../lib/time/clock.ts'
import type { JournalLine } from './log-types.ts'

type Batch = readonly JournalLine[]

/** Keeps the newest `count` lines of several logs. */
export function newestLines(count: number) {
  let kept: JournalLine[] = []
  return {
    add(lines: Batch): void {
      kept = [...kept, ...lines].toSorted(byTime).slice(-count)
    },
    lines: (): Batch => (count === 0 ? [] : kept),
  }
}

export interface LiveMerge {
  /** Resolves when the batch is consumed, which provides backpressure. */
  put(batch: Batch): Promise<void>
  /** Yields received lines by time until aborted. */
  take(signal: AbortSignal): AsyncGenerator<Batch>
}

/** Lines that arrive within this window are sorted. */
const WINDOW_MS = 40
/** A backlog of this size is flushed without waiting for the window. */
const FLOOD_LINES = 100
/** Half a TLS record. A batch of long lines never reaches `FLOOD_LINES`, however far behind the reader is. */
const FLOOD_CHARACTERS = 8_192

/** Merges followed logs, buffering at most one batch of each. */
export function createLiveMerge(): LiveMerge {
  let waiting: { readonly batch: Batch; readonly onTaken: () => void }[] = []
  let wake = (): void => {}
  const waitForLines = (signal: AbortSignal): Promise<void> =>
    new Promise((resolve) => {
      if (waiting.length > 0 || signal.aborted) return resolve()
      const done = (): void => {
        signal.removeEventListener('abort', done)
        wake = () => {}
        resolve()
      }
      wake = done
      signal.addEventListener('abort', done)
    })
  return {
    put: (batch) =>
      new Promise((onTaken) => {
        waiting.push({ batch, onTaken })
        wake()
      }),
    async *take(signal) {
      while (!signal.aborted) {
        await waitForLines(signal)
        // biome-ignore lint/plugin: collects the entries of several streams, to order them
        if (!isFlood(waiting.flatMap(({ batch }) => batch))) await sleep(systemClock, WINDOW_MS, signal)
        const taken = waiting
        waiting = []
        if (taken.length > 0) yield sortBatchesByTime(taken.map(({ batch }) => batch))
        for (const { onTaken } of taken) onTaken()
      }
      if (waiting.length > 0) yield sortBatchesByTime(waiting.map(({ batch }) => batch))
    },
  }
}

function isFlood(lines: Batch): boolean {
  return lines.length >= FLOOD_LINES || lines.reduce((sum, { message }) => sum + message.length, 0) >= FLOOD_CHARACTERS
}

function byTime(one: JournalLine, other: JournalLine): number {
  return one.timestampUs - other.timestampUs
}
