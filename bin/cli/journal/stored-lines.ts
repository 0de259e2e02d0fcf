/** Prints the lines that logs already contain, merged by time. */
import { mapConcurrentlyInOrder } from '../../../lib/async/concurrently.ts'
import { mergeByTime } from '../../../lib/logs/merge.ts'
import { type Api, describeFailure } from '../client/api.ts'
import { MAX_OPEN } from './journal-follow.ts'
import { newestLines } from './journal-merge.ts'
import { readSource, sourceName } from './journal-source.ts'
import type { LineFilter } from './line-filter.ts'
import type { JournalLine, Log, Print, Source } from './log-types.ts'

const TAILS_AT_ONCE = 16

export interface ReadContext {
  readonly api: Api
  readonly sources: readonly Source[]
  /** Limits the output to the newest lines that pass the filter. */
  readonly lines: number | undefined
  readonly filter?: LineFilter | undefined
  readonly signal: AbortSignal
  readonly onNotice: (text: string) => void
  /** With a single source, a read failure is an error instead of a notice. */
  readonly isStrict: boolean
}

/** Merges the sources with the results of `searches`. Returns false if any source could not be read. */
export async function printStoredLines(
  reading: ReadContext,
  print: Print,
  searches: readonly Log[] = [],
): Promise<boolean> {
  const { sources, lines } = reading
  if (lines === undefined && sources.length > MAX_OPEN)
    throw new Error(
      `${sources.length} logs selected; pass --tail or select fewer (at most ${MAX_OPEN} can be read in full)`,
    )
  const failures = { count: 0 }
  const logs = [...searches, ...sources.map((source) => readOrWarn(reading, source, failures))]
  // A container's log can span two instances, and each returns the requested number of lines.
  const isOneJournal = searches.length === 0 && sources.length === 1 && !sources[0]?.container
  const isLimitedByMachine = isOneJournal && !dropsLines(reading)
  if (lines !== undefined && !isLimitedByMachine) await print(await readTails(logs, lines))
  else for await (const batch of mergeByTime(logs)) await print(batch)
  return failures.count === 0
}

/** Whether lines are dropped after they were read, so that the machine cannot select the newest ones. */
function dropsLines({ filter }: ReadContext): boolean {
  return (filter?.query.until ?? filter?.query.grep) !== undefined
}

/** Keeps only the newest lines in memory, however many logs there are. */
async function readTails(logs: readonly Log[], lines: number): Promise<readonly JournalLine[]> {
  const newest = newestLines(lines)
  const tail = async (log: Log): Promise<readonly JournalLine[]> => {
    const found: JournalLine[] = []
    for await (const batch of log) {
      found.push(...batch)
      if (found.length > 2 * lines) found.splice(0, found.length - lines)
    }
    return found
  }
  await mapConcurrentlyInOrder(logs, TAILS_AT_ONCE, tail, async (found) => newest.add(found))
  return newest.lines()
}

async function* readOrWarn(reading: ReadContext, source: Source, failures: { count: number }): Log {
  const { api, lines, filter, signal, onNotice, isStrict } = reading
  const tailLines = dropsLines(reading) ? undefined : lines
  // At least one line is needed to obtain a cursor for following.
  const requestedLines = lines === 0 ? 1 : tailLines
  try {
    for await (const batch of readSource(api, source, { follow: false, lines: requestedLines, signal, onNotice })) {
      if (filter && batch.every(({ timestampUs }) => timestampUs >= filter.untilUs)) return
      if (lines !== 0) yield filter ? batch.filter(filter.matches) : batch
    }
  } catch (error) {
    if (isStrict || signal.aborted) throw error
    failures.count++
    onNotice(`the log of ${sourceName(source)} cannot be read: ${describeFailure(error)}`)
  }
}
