/** Prints the lines that logs already contain, merged by time. */

import { mapConcurrentlyInOrder } from '../../../lib/async/concurrently.ts'
import { hasCause } from '../../../lib/client/api-error.ts'
import { MACHINE_NOT_READY } from '../../../lib/domain/logs/api.ts'
import { mergeByTime } from '../../../lib/domain/logs/merge.ts'
import { describeFailure } from '../../../lib/domain/operations/client/failure.ts'
import type { Api } from '../client/api.ts'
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
  /** Applies `lines` to each log, and prints one log after the other. */
  readonly isTailPerLog?: boolean
  readonly filter?: LineFilter | undefined
  readonly signal: AbortSignal
  readonly onNotice: (text: string) => void
  /** With a single source, a read failure is an error instead of a notice. */
  readonly isStrict: boolean
}

/** The numbers of sources that could not be read, by cause. */
interface Failures {
  machineNotReady: number
  other: number
}

/**
 * Merges the sources with the results of `searches`. Returns false if a source could not be read. Machines that are not
 * ready cause only a notice, unless they have all the logs.
 */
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
  const failures: Failures = { machineNotReady: 0, other: 0 }
  const logs = [...searches, ...sources.map((source) => readOrWarn(reading, source, failures))]
  // A container's log can span two instances, and each returns the requested number of lines.
  const isOneJournal = searches.length === 0 && sources.length === 1 && !sources[0]?.container
  const isLimitedByMachine = isOneJournal && !dropsLines(reading)
  if (lines !== undefined && reading.isTailPerLog)
    await mapConcurrentlyInOrder(logs, TAILS_AT_ONCE, (log) => readTails([log], lines), print)
  else if (lines !== undefined && !isLimitedByMachine) await print(await readTails(logs, lines))
  else for await (const batch of mergeByTime(logs)) await print(batch)
  const areAllDown = logs.length > 0 && failures.machineNotReady === logs.length
  return failures.other === 0 && !areAllDown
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

async function* readOrWarn(reading: ReadContext, source: Source, failures: Failures): Log {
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
    const isDown = hasCause(error, MACHINE_NOT_READY)
    failures[isDown ? 'machineNotReady' : 'other']++
    const cause = isDown ? 'the machine is not ready' : describeFailure(error)
    onNotice(`the log of ${sourceName(source)} cannot be read: ${cause}`)
  }
}
