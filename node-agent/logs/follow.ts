/** Follows a container's log in its files. Docker's own follower skips and repeats lines when it rotates them. */
import { type FSWatcher, watch } from 'node:fs'
import { dirname } from 'node:path'
import { sleep, systemClock } from '../../lib/time/clock.ts'
import { type RecordBatch, RotatingLog } from './rotating-log.ts'
import { DISORDER_MS, formatTime, parseRecord, RECORD_START, timeOf } from './segment.ts'

export interface FollowOptions {
  readonly timestamps: boolean
  readonly tail: number | undefined
  /** Seconds since the epoch, with a fraction of up to nine digits. */
  readonly since: string | undefined
}

export const GAP_MARKER = '-- lines may be missing here: the log was rotated faster than it was read --\n'
/** In case inotify is unavailable. */
const POLL_MS = 1_000
/** Collects the lines of a busy container into fewer reads. */
const BATCH_MS = 10

/**
 * Yields an empty chunk once the starting position is fixed, and then the text that Docker's API would return.
 * Ends when `waitForExit` has resolved and the log has been read to its end.
 */
export async function* followLog(
  path: string,
  { timestamps, tail, since }: FollowOptions,
  waitForExit: (signal: AbortSignal) => Promise<unknown>,
  signal: AbortSignal,
): AsyncGenerator<Buffer> {
  const sinceTime = since === undefined ? '' : formatSeconds(since)
  using changes = watchChanges(dirname(path), waitForExit, signal)
  await using log = new RotatingLog(path)
  await log.open(tail, sinceTime ? Date.parse(sinceTime) - DISORDER_MS : undefined)
  yield Buffer.alloc(0)
  for await (const batch of log.read(changes.wait)) {
    signal.throwIfAborted()
    yield Buffer.from(render(batch, sinceTime, timestamps))
  }
}

function formatSeconds(seconds: string): string {
  const [whole, fraction = ''] = seconds.split('.')
  const digits = fraction.padEnd(9, '0')
  return formatTime(Number(whole) * 1_000 + Number(digits.slice(0, 3)), digits.slice(3, 9))
}

/** Skips damaged records. */
function render({ records, followsGap }: RecordBatch, sinceTime: string, timestamps: boolean): string {
  let text = ''
  for (const record of records) {
    const time = timeOf(record)
    if (time === undefined || time < sinceTime) continue
    const parsed = parseRecord(record.slice(record.lastIndexOf(RECORD_START)))
    if (parsed?.log === undefined) continue
    const prefix = timestamps ? `${time} ` : ''
    if (followsGap && text === '') text = `${prefix}${GAP_MARKER}`
    text += `${prefix}${parsed.log}`
  }
  return text
}

function watchChanges(directory: string, waitForExit: (signal: AbortSignal) => Promise<unknown>, signal: AbortSignal) {
  const disposed = new AbortController()
  let changed = new AbortController()
  let hasExited = false
  let isLastRead = false
  const wake = (): void => changed.abort(null)
  const onExit = (): void => {
    hasExited = true
    wake()
  }
  const exit = waitForExit(disposed.signal)
  exit.then(onExit, onExit)
  const watcher = tryWatch(directory, wake)
  signal.addEventListener('abort', wake)
  return {
    /** Resolves true when the log may have grown, and false once it cannot. */
    async wait(): Promise<boolean> {
      if (isLastRead) return exit.then(() => false)
      await sleep(systemClock, POLL_MS, changed.signal)
      await sleep(systemClock, BATCH_MS, signal)
      signal.throwIfAborted()
      changed = new AbortController()
      isLastRead = hasExited
      return true
    },
    [Symbol.dispose](): void {
      signal.removeEventListener('abort', wake)
      watcher?.close()
      disposed.abort()
    },
  }
}

function tryWatch(directory: string, onChange: () => void): FSWatcher | undefined {
  try {
    return watch(directory, onChange).on('error', onChange)
  } catch {
    return undefined
  }
}
