/** Reads the journal through journalctl, whose output format is stable, unlike that of the journal files. */
// biome-ignore lint/style/noRestrictedImports: streams the journal
import { type ChildProcess, spawn } from 'node:child_process'
import { once } from 'node:events'
import { formatJournalEntry, type JournalEntry, parseEntry } from '../../../lib/domain/agent-api/journal-entry.ts'
import { DriverUnavailableError, type JournalOptions } from '../driver.ts'

/** Longer entries are dropped to bound memory use. */
const MAX_LINE_BYTES = 1024 * 1024
const FIELDS = 'MESSAGE,SYSLOG_IDENTIFIER,_PID,PRIORITY'

function journalArguments(match: readonly string[], { lines, follow, after, sinceUs }: JournalOptions): string[] {
  return [
    ...match,
    '--output=json',
    `--output-fields=${FIELDS}`,
    '--all',
    '--quiet',
    '--no-pager',
    ...(after === undefined ? [`--lines=${lines ?? 'all'}`] : [`--cursor=${after}`, '--no-tail']),
    // journalctl accepts a cursor or a start time, not both.
    ...(after === undefined && sinceUs !== undefined ? [`--since=@${(sinceUs / 1e6).toFixed(6)}`] : []),
    ...(follow ? ['--follow'] : []),
  ]
}

/**
 * Yields the entries selected by the journalctl options in `match`, with backpressure. Returns on abort, and throws
 * DriverUnavailableError with journalctl's message on failure.
 */
export async function* readJournal(match: readonly string[], options: JournalOptions): AsyncGenerator<JournalEntry> {
  for await (const line of splitLines(streamJournal(match, options))) {
    if (options.signal.aborted) return
    const entry = parseEntry(line)
    if (entry) yield entry
  }
}

/** Like `readJournal`, but yields journalctl's raw output. */
export function streamJournal(match: readonly string[], options: JournalOptions): AsyncIterable<Buffer> {
  const output = runJournalctl(journalArguments(match, options), options.signal)
  return options.after === undefined ? output : skipCursorEntry(options.after, output)
}

/**
 * Skips the first entry if it is the one at the cursor. `--after-cursor` is not used because before version 254 it
 * skips an unread entry when the entry at the cursor has been rotated away.
 */
export async function* skipCursorEntry(cursor: string, output: AsyncIterable<Buffer>): AsyncGenerator<Buffer> {
  let head: Buffer | undefined = Buffer.alloc(0)
  for await (const chunk of output) {
    if (head === undefined) {
      yield chunk
      continue
    }
    head = Buffer.concat([head, chunk])
    const end = head.indexOf(10)
    if (end < 0) continue
    const first = parseEntry(head.toString('utf8', 0, end))
    if (first?.cursor === cursor) head = head.subarray(end + 1)
    else if (first && sequenceId(first.cursor) === sequenceId(cursor)) yield gapNotice(cursor, first)
    if (head.length > 0) yield head
    head = undefined
  }
}

/** The journal's sequence number ID, which is constant on a machine until its journal files are lost. */
function sequenceId(cursor: string): string | undefined {
  return /(?:^|;)s=(\w+)/.exec(cursor)?.[1]
}

/** Tells the user that entries were rotated away before they were read. */
function gapNotice(cursor: string, { timestampUs }: JournalEntry): Buffer {
  const message = 'the journal has removed old entries before they were read: lines may be missing here'
  return Buffer.from(`${formatJournalEntry({ cursor, timestampUs, message, identifier: 'flotilla' })}\n`)
}

async function* runJournalctl(args: readonly string[], signal: AbortSignal): AsyncGenerator<Buffer> {
  if (signal.aborted) return
  const child = spawn('journalctl', args, { stdio: ['ignore', 'pipe', 'pipe'] })
  const stderrText = collect(child)
  const stop = () => child.kill('SIGKILL')
  signal.addEventListener('abort', stop)
  try {
    const ended = once(child, 'close')
    // Awaited below; this prevents an unhandled rejection if the spawn fails.
    ended.catch(() => {})
    for await (const chunk of child.stdout) {
      if (signal.aborted) return
      yield chunk as Buffer
    }
    await ended.catch((cause: unknown) => {
      throw new DriverUnavailableError('journalctl could not be run', { cause })
    })
    if (child.exitCode !== 0 && !signal.aborted) throw new DriverUnavailableError(`journalctl: ${stderrText()}`)
  } finally {
    signal.removeEventListener('abort', stop)
    stop()
  }
}

function collect(child: ChildProcess): () => string {
  let text = ''
  child.stderr?.setEncoding('utf8').on('data', (chunk: string) => {
    if (text.length < 2000) text += chunk
  })
  return () => text.trim() || `exited with status ${child.exitCode ?? child.signalCode}`
}

/** Iterating over the pipe provides backpressure. */
async function* splitLines(stream: AsyncIterable<Buffer>): AsyncGenerator<string> {
  let rest: Buffer[] = []
  let restBytes = 0
  for await (const chunk of stream) {
    let start = 0
    for (let end = chunk.indexOf(10); end >= 0; end = chunk.indexOf(10, start)) {
      const whole = Buffer.concat([...rest, chunk.subarray(start, end)])
      if (restBytes <= MAX_LINE_BYTES) yield whole.toString('utf8')
      rest = []
      restBytes = 0
      start = end + 1
    }
    restBytes += chunk.length - start
    if (restBytes <= MAX_LINE_BYTES) rest.push(chunk.subarray(start))
    else rest = []
  }
}
