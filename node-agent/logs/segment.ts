/** A segment is one of a container's log files, in the format of Docker's json-file driver. */
import type { PodIdentity } from '../pods/identities.ts'

export interface LogSource {
  readonly identity: PodIdentity
  readonly container: string
}

export interface SegmentContent extends LogSource {
  /** The file's lines, in batches. */
  readonly batches: AsyncIterable<readonly string[]>
  close(): void
}

export interface Segment {
  /** The same for Docker's file and its archived copy. */
  readonly id: string
  /** The times of the first and the last line. */
  readonly firstMs: number
  readonly lastMs: number
  /** May skip the lines before `sinceMs`. */
  open(sinceMs: number): Promise<SegmentContent>
}

export interface Line {
  readonly time: string
  readonly message: string
}

/** Inclusive, in the format of `formatTime`. */
export interface Period {
  readonly since: string
  readonly until: string
}

/** Precedes a record's time. It cannot occur in the message, where quotes are escaped. */
export const TIME_FIELD = ',"time":"'
export const READ_BYTES = 32 * 1_024
export const MAX_TIME_MS = Date.UTC(9999, 0)
/** Docker timestamps stdout and stderr before it serializes them, so a file is only nearly sorted. */
export const DISORDER_MS = 1_000
export const RECORD_START = '{"log":"'

const TIME = /^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(?:\.\d{1,9})?Z$/
/** Only a damaged file has longer records. */
const MAX_RECORD_LENGTH = 2 ** 20
/** Docker splits lines at 16 KiB. They are rejoined up to this length. */
const MAX_MESSAGE_LENGTH = 64 * 1_024

/** RFC 3339 in UTC with nine fractional digits, so that times can be compared as text. */
export function formatTime(timeMs: number, nanoseconds = ''): string {
  const text = new Date(Math.min(Math.max(timeMs, 0), MAX_TIME_MS)).toISOString()
  return `${text.slice(0, -1)}${nanoseconds.padEnd(6, '0')}Z`
}

/** Yields no empty batch. Drops an unterminated last line, which Docker may still be writing. */
export async function* splitLines(chunks: AsyncIterable<string>): AsyncGenerator<string[]> {
  let rest = ''
  for await (const chunk of chunks) {
    const lines = `${rest}${chunk}`.split('\n')
    rest = (lines.pop() ?? '').slice(-MAX_RECORD_LENGTH)
    if (lines.length > 0) yield lines
  }
}

/** The time of a record, without the cost of parsing it. Undefined if the record is damaged. */
export function timeOf(record: string): string | undefined {
  const time = record.slice(record.lastIndexOf(TIME_FIELD) + TIME_FIELD.length, -2)
  if (!TIME.test(time)) return undefined
  return `${time.slice(0, 19)}.${time.slice(20, -1).padEnd(9, '0')}Z`
}

/** Decodes the records of one segment, in the order of the file. */
export class RecordDecoder {
  /** The unterminated line of stdout and of stderr. */
  readonly #partial = new Map<string, Line>()
  readonly #onDamage: () => void

  constructor(onDamage: () => void) {
    this.#onDamage = onDamage
  }

  /** Returns the lines within `period` that these records complete. */
  decode(records: readonly string[], { since, until }: Period): Line[] {
    const lines: Line[] = []
    for (const record of records) {
      const time = timeOf(record)
      if (time === undefined) this.#onDamage()
      if (time === undefined || time < since || time > until) continue
      const line = this.#append(record, time)
      if (line) lines.push(line)
    }
    return lines
  }

  unterminated(): Line[] {
    return [...this.#partial.values()]
  }

  #append(record: string, time: string): Line | undefined {
    // After a power cut, zeros or a truncated record can precede an intact one.
    const start = record.lastIndexOf(RECORD_START)
    const parsed = parseRecord(record.slice(start))
    if (start !== 0 || parsed === undefined) this.#onDamage()
    if (parsed === undefined) return undefined
    const message = (this.#partial.get(parsed.stream)?.message ?? '') + parsed.log
    this.#partial.delete(parsed.stream)
    if (message.endsWith('\n')) return { time, message: message.slice(0, message.endsWith('\r\n') ? -2 : -1) }
    if (message.length >= MAX_MESSAGE_LENGTH) return { time, message }
    this.#partial.set(parsed.stream, { time, message })
    return undefined
  }
}

export function parseRecord(text: string): { readonly log: string; readonly stream: string } | undefined {
  try {
    return JSON.parse(text)
  } catch {
    return undefined
  }
}
