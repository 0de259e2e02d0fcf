/**
 * Merges a changing set of logs into one stream, across restarts and moves between machines. After an interruption each
 * log resumes at its cursor, so no line is lost or duplicated.
 */
import { signal } from '@preact/signals'
import { createBackoff } from '../../../../lib/async/backoff.ts'
import { sleep, systemClock } from '../../../../lib/time/clock.ts'
import { lines as streamed } from '../data/api.ts'
import { watch } from '../data/watches.ts'
import { excessLineCount, type LogLine, MAX_LINES, mergeLines } from './lines.ts'
import { isFromSource, keyOf, type LogSource, linesOf, pathOf, restartMarker, type StartPosition } from './source.ts'

/** Lines that arrive within this window are sorted before they are shown. */
const BATCH_MS = 300
/** Initial tail of each log. */
const NEWEST_LINES = 500
/** Leaves room within the limit of 64 watches per page. */
const MAX_OPEN = 48
/** A workload's last lines can arrive after it has left its machine. */
const LINGER_MS = 700
/** A workload may log on its new machine before the move is observed, and that machine's clock may be behind. */
const MOVE_SLACK_MS = 5_000
const PERMANENT_ERRORS = new Set([401, 403, 405])
/** Interruptions before an error is shown; a single one recovers too quickly to report. */
const FAILURES_BEFORE_ERROR = 3

interface Reader {
  readonly source: LogSource
  readonly stop: AbortController
}

export class LogFollower {
  /** Incremented when lines arrive. */
  readonly version = signal(0)
  /** Error message for the user, or ''. */
  readonly errorMessage = signal('')
  /** True while paused, because more lines would evict those that the user is reading. */
  readonly isFull = signal(false)
  readonly #fromUs: number | undefined
  readonly #readers = new Map<string, Reader>()
  /** Removed sources that are read for `LINGER_MS` longer. */
  readonly #leaving = new Map<string, AbortController>()
  readonly #errors = new Map<string, string>()
  /** Kept after a source is removed, because a workload may return to a machine. */
  readonly #cursors = new Map<string, string>()
  #sources: readonly LogSource[] = []
  #hasBegun = false
  #isPaused: boolean
  #waiting: (readonly LogLine[])[] = []
  #timer: ReturnType<typeof setTimeout> | undefined
  #lines: readonly LogLine[] = []
  readonly #closed = new AbortController()

  /** Starts at `fromUs` (Unix time in microseconds), or at the tail if undefined. */
  constructor(fromUs: number | undefined) {
    this.#fromUs = fromUs
    this.#isPaused = fromUs !== undefined
  }

  get lines(): readonly LogLine[] {
    return this.#lines
  }

  follow(sources: readonly LogSource[]): void {
    this.#sources = sources
    if (this.isFull.value) return
    const wanted = new Map(sources.slice(0, MAX_OPEN).map((source) => [keyOf(source), source]))
    for (const [key, { stop }] of this.#readers) {
      if (wanted.has(key)) continue
      this.#readers.delete(key)
      this.#leaving.set(key, stop)
      setTimeout(() => {
        stop.abort()
        if (this.#leaving.get(key) === stop) this.#leaving.delete(key)
      }, LINGER_MS)
      this.#setError(key, '')
    }
    for (const [key, source] of wanted) {
      const reader = this.#readers.get(key)
      if (reader && reader.source.run?.count === source.run?.count) continue
      reader?.stop.abort()
      this.#open(key, source)
    }
    const missed = sources.length - wanted.size
    this.#setError('', missed > 0 ? `${missed} more logs are not followed: the limit is ${MAX_OPEN}.` : '')
    this.#hasBegun ||= sources.length > 0
  }

  /** While held, the oldest lines are not evicted. */
  hold(isHeld: boolean): void {
    this.#isPaused = isHeld
  }

  /** Resumes after a pause, evicting the oldest lines. */
  resume(): void {
    if (!this.isFull.value) return
    this.#lines = this.#lines.slice(excessLineCount(this.#lines))
    this.isFull.value = false
    this.version.value += 1
    this.follow(this.#sources)
  }

  /** Prepends older lines. Returns false if there are none. */
  async readOlder(): Promise<boolean> {
    const older = await olderLines(this.#sources.slice(0, MAX_OPEN), this.#lines, this.#closed.signal)
    this.#lines = mergeLines(this.#lines, older)
    this.version.value += 1
    return older.some(({ length }) => length > 0)
  }

  close(): void {
    this.#closed.abort()
    clearTimeout(this.#timer)
    for (const { stop } of this.#readers.values()) stop.abort()
    this.#readers.clear()
  }

  #open(key: string, source: LogSource): void {
    const reader = { source, stop: new AbortController() }
    this.#leaving.get(key)?.abort()
    this.#leaving.delete(key)
    this.#readers.set(key, reader)
    const beginning = restartMarker(source)
    if (beginning && !this.#lines.some((line) => line.kind === 'start' && isSameStart(line, beginning)))
      this.#put([beginning])
    const later = { sinceUs: (Date.now() - MOVE_SLACK_MS) * 1_000 }
    const begin = this.#fromUs === undefined ? { newest: NEWEST_LINES } : { sinceUs: this.#fromUs }
    void this.#read(key, reader, this.#hasBegun && this.#fromUs === undefined ? later : begin)
  }

  async #read(key: string, { source, stop: { signal: stop } }: Reader, begin: StartPosition): Promise<void> {
    const backoff = createBackoff({ firstMs: 1_000, maxMs: 10_000, jitter: 0.3 })
    let breaks = 0
    const take = (texts: readonly string[]): void => {
      const lines = linesOf(source, texts, this.#cursors.get(key))
      const last = lines.at(-1)
      if (last === undefined) return
      this.#cursors.set(key, last.cursor)
      this.#put(lines)
      backoff.reset()
      breaks = 0
      this.#setError(key, '')
    }
    // Stops once the source is removed; a reconnect would read from the workload's new machine.
    while (!stop.aborted && this.#readers.get(key)?.stop.signal === stop) {
      const after = this.#cursors.get(key)
      const { code, message } = await stream(
        pathOf(source, after === undefined ? begin : { after }, true),
        { onBegin: () => this.#setError(key, ''), onLines: (texts) => !stop.aborted && take(texts) },
        stop,
      )
      breaks += 1
      // A container's log ends normally when it exits, and a moving unit is briefly on no machine.
      if (code !== 200 && (PERMANENT_ERRORS.has(code) || breaks >= FAILURES_BEFORE_ERROR))
        this.#setError(
          key,
          `The log of ${source.name || source.container || source.machine} cannot be read: ${message}`,
        )
      if (PERMANENT_ERRORS.has(code)) return
      await sleep(systemClock, backoff.nextMs(), stop)
    }
  }

  #setError(key: string, problem: string): void {
    if (problem === '') this.#errors.delete(key)
    else this.#errors.set(key, problem)
    const [first = ''] = this.#errors.values()
    this.errorMessage.value = first
  }

  #put(lines: readonly LogLine[]): void {
    this.#waiting.push(lines)
    this.#timer ??= setTimeout(() => this.#add(), BATCH_MS)
  }

  #add(): void {
    this.#timer = undefined
    const lines = mergeLines(this.#lines, this.#waiting)
    this.#waiting = []
    this.#lines = this.#isPaused ? lines : lines.slice(excessLineCount(lines))
    if (this.#isPaused && (lines.length > 2 * MAX_LINES || excessLineCount(lines) > MAX_LINES)) this.pause()
    this.version.value += 1
  }

  /** Resume with `resume`. */
  pause(): void {
    this.isFull.value = true
    for (const { stop } of this.#readers.values()) stop.abort()
    this.#readers.clear()
  }
}

function isSameStart(one: LogLine, other: LogLine): boolean {
  return one.timestampUs === other.timestampUs && one.name === other.name
}

/** Resolves when the stream ends or the signal is aborted. */
function stream(
  path: string,
  events: { onBegin(): void; onLines(texts: readonly string[]): void },
  signal: AbortSignal,
): Promise<{ readonly code: number; readonly message: string }> {
  return new Promise((resolve) => {
    const end = (code: number, message: string): void => {
      signal.removeEventListener('abort', leave)
      resolve({ code, message })
    }
    const stop = watch(path, '*/*', { ...events, onEnd: end })
    const leave = (): void => {
      stop()
      end(0, '')
    }
    signal.addEventListener('abort', leave, { once: true })
  })
}

const HOUR_US = 3_600_000_000
const SPANS_US = [HOUR_US / 6, 6 * HOUR_US, 24 * 30 * HOUR_US]
/** Per log. */
const MAX_OLDER = 1_000
const TIMEOUT_MS = 60_000

/** Loads older log lines, searching increasingly long time spans until some are found. */
async function olderLines(
  sources: readonly LogSource[],
  known: readonly LogLine[],
  signal: AbortSignal,
): Promise<readonly (readonly LogLine[])[]> {
  const untilUs = known[0]?.timestampUs ?? Date.now() * 1_000
  for (const spanUs of SPANS_US) {
    const found: (readonly LogLine[])[] = []
    for (const source of sources) found.push(await before(source, known, untilUs - spanUs, signal))
    if (found.some(({ length }) => length > 0)) return found
  }
  return []
}

async function before(
  source: LogSource,
  known: readonly LogLine[],
  sinceUs: number,
  signal: AbortSignal,
): Promise<readonly LogLine[]> {
  const first = known.find((line) => isFromSource(source, line))
  const untilUs = first?.timestampUs ?? known[0]?.timestampUs ?? Number.POSITIVE_INFINITY
  const stop = new AbortController()
  const leave = (): void => stop.abort()
  const timer = setTimeout(leave, TIMEOUT_MS)
  signal.addEventListener('abort', leave, { once: true })
  let older: readonly LogLine[] = []
  try {
    for await (const texts of streamed(pathOf(source, { sinceUs }, false), { accept: '*/*', signal: stop.signal })) {
      const read = linesOf(source, texts)
      const end = read.findIndex(({ cursor, timestampUs }) => cursor === first?.cursor || timestampUs > untilUs)
      older = [...older, ...(end < 0 ? read : read.slice(0, end))].slice(-MAX_OLDER)
      if (end >= 0) break
    }
    return older
  } finally {
    clearTimeout(timer)
    signal.removeEventListener('abort', leave)
    stop.abort()
  }
}
