/**
 * A line of `journalctl --output=json` (systemd's Journal JSON Format). This is also the wire format for logs: the
 * agent forwards journalctl's output, and the client parses it.
 */

export interface LogLine {
  /** Opaque position to resume after. */
  readonly cursor: string
  readonly timestampUs: number
  readonly message: string
  readonly identifier: string
  readonly pid?: number
}

export interface JournalEntry extends LogLine {
  /** syslog's 0 (emergency) to 7 (debug). */
  readonly priority: number
}

/** Returns undefined for an empty line (a keepalive) or a truncated one. */
export function parseEntry(line: string): JournalEntry | undefined {
  if (line === '') return undefined
  let fields: Record<string, unknown>
  try {
    fields = JSON.parse(line) as Record<string, unknown>
  } catch {
    // journalctl was killed mid-line, or printed a notice.
    return undefined
  }
  const pid = Number(fields._PID)
  const entry = {
    cursor: String(fields.__CURSOR ?? ''),
    timestampUs: Number(fields.__REALTIME_TIMESTAMP ?? 0),
    message: text(fields.MESSAGE),
    identifier: text(fields.SYSLOG_IDENTIFIER),
    priority: Number(fields.PRIORITY ?? 6),
  }
  return pid > 0 ? { ...entry, pid } : entry
}

/** Formats a line from another log source as a journal entry. */
export function formatJournalEntry({ cursor, timestampUs, message, identifier, pid }: LogLine): string {
  return JSON.stringify({
    __CURSOR: cursor,
    __REALTIME_TIMESTAMP: String(timestampUs),
    MESSAGE: message,
    SYSLOG_IDENTIFIER: identifier,
    ...(pid === undefined ? {} : { _PID: String(pid) }),
  })
}

/** A field that is not UTF-8 is an array of bytes; a repeated field is an array of values. */
function text(field: unknown): string {
  if (typeof field === 'string') return field
  if (!Array.isArray(field)) return ''
  return field.every((byte) => typeof byte === 'number')
    ? new TextDecoder().decode(Uint8Array.from(field))
    : field.map(text).join('\n')
}

/** Several logs as one, by time; each keeps its own order. */
export function sortBatchesByTime<T extends Pick<LogLine, 'timestampUs'>>(
  batches: readonly (readonly T[])[],
): readonly T[] {
  if (batches.length === 1) return batches[0] as readonly T[]
  const keyed = batches.flatMap((batch) => {
    let untilUs = 0
    return batch.map((line) => {
      // Preserve a log's order even if its machine's clock was set back.
      untilUs = Math.max(untilUs, line.timestampUs)
      return { line, untilUs }
    })
  })
  return keyed.toSorted((one, other) => one.untilUs - other.untilUs).map(({ line }) => line)
}
