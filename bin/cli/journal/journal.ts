/** `flotilla journal`: prints stored lines by time, then optionally follows. */
import type { ApiObject } from '../../../crds/kind/kind.ts'
import type { Pod } from '../../../crds/kubernetes/index.ts'
import { mapConcurrentlyInOrder } from '../../../lib/async/concurrently.ts'
import { type Api, describeFailure } from '../client/api.ts'
import { resolveKindWord } from '../client/reference.ts'
import type { Session } from '../client/session.ts'
import { plain } from '../terminal/output.ts'
import { listMembers } from '../workloads/members.ts'
import { followLogs, MAX_OPEN } from './journal-follow.ts'
import { mergeByTime, newestLines } from './journal-merge.ts'
import { lineRenderer, readSource, sourceName } from './journal-source.ts'
import { resolveLogSubjects, type Subjects, sourcesOf, uniqueMembers } from './journal-subjects.ts'
import type { JournalLine, Source } from './log-types.ts'
import { containerCursorUs, toContainerCursor } from './pod-log.ts'
import { parseSinceMs } from './since.ts'

export interface JournalOptions {
  readonly follow?: boolean
  readonly lines?: string
  readonly since?: string
  readonly afterCursor?: string
  readonly selector?: string
  readonly container?: string
  readonly namespace?: string
  readonly output: string
}

/** The default of journalctl -f. */
const FOLLOW_LINES = 10
const TAILS_AT_ONCE = 16

export async function journal(session: Session, args: readonly string[], options: JournalOptions): Promise<number> {
  const { api, out, signal } = session
  if (options.afterCursor !== undefined && (options.since ?? options.lines) !== undefined)
    throw new Error('--after-cursor cannot be combined with --since or --tail')
  if (options.namespace && args.length === 0)
    throw new Error(`name the objects in the namespace, or all its pods: flotilla logs namespace/${options.namespace}`)
  const lines = linesOf(options)
  const notBeforeUs = options.since === undefined ? 0 : parseSinceMs(options.since, Date.now()) * 1_000
  const words = await resolveKindWord(session, args, options)
  const subjects = await resolveLogSubjects(session, words, options)
  const listings = await Promise.all(subjects.selections.map((selection) => listMembers(session, selection)))
  const members = uniqueMembers(listings)
  checkContainerName(members, options.container)
  const sources = [
    ...subjects.machines.map((machine): Source => ({ machine, cursor: undefined, notBeforeUs: 0 })),
    ...subjects.ingresses,
    ...members.flatMap((member) => sourcesOf(member, subjects)),
  ].map((source) => startAt({ ...source, notBeforeUs }, options.afterCursor))
  const follow = options.follow === true
  if (!follow && sources.length === 0) throw new Error(nothingRuns(words, subjects, options))
  const print = printer(session, options.output, isMixed(subjects, sources))
  const onNotice = (text: string): void => out.note(`-- ${text} --`)
  const request: ReadContext = { api, sources, lines, onNotice, signal, isStrict: sources.length === 1 }
  const isWhole = await printStoredLines(request, print)
  if (!follow) return isWhole ? 0 : 1
  for await (const batch of followLogs(api, { subjects, listings, sources, signal, onNotice })) await print(batch)
  return 0
}

/** A cursor of one kind of log positions the other kind by its time. */
function startAt(source: Source, cursor: string | undefined): Source {
  if (cursor === undefined) return source
  if (source.container) return { ...source, cursor: toContainerCursor(cursor) }
  const timeUs = containerCursorUs(cursor)
  return timeUs === undefined ? { ...source, cursor } : { ...source, notBeforeUs: timeUs + 1 }
}

function checkContainerName(members: readonly ApiObject[], wanted: string | undefined): void {
  const names = members.flatMap((member) => {
    const { initContainers = [], containers = [], ephemeralContainers = [] } = (member as Pod).spec
    return [...initContainers, ...containers, ...ephemeralContainers].map(({ name }) => name)
  })
  if (wanted !== undefined && names.length > 0 && !names.includes(wanted))
    throw new Error(`no selected pod has a container "${wanted}"; available: ${[...new Set(names)].join(', ')}`)
}

function nothingRuns(words: readonly string[], { selections }: Subjects, { namespace }: JournalOptions): string {
  const [word] = words
  if (word === undefined) return 'no unit matches the selector; for pods, name a workload, such as deployment/shop'
  const isUnits = selections.every(({ type }) => type.kind === 'Unit')
  const state = isUnits ? 'is not on any machine' : 'has no container that has started'
  return `${words.join(', ')} ${state}: flotilla why ${word}${namespace ? ` -n ${namespace}` : ''}`
}

function isMixed({ selections, machines }: Subjects, sources: readonly Source[]): boolean {
  return sources.length > 1 || selections.length + machines.length > 1 || selections.some(({ isSingle }) => !isSingle)
}

export type Print = (lines: readonly JournalLine[]) => Promise<void>

/** Writes once per batch. Awaiting the write propagates backpressure to the machines. */
function printer({ out }: Session, output: string, hasMultipleSources: boolean): Print {
  const isColored = out.paint !== plain
  const render = lineRenderer({ output, isTerminal: out.isTerminal, isColored, hasMultipleSources })
  return async (lines) => {
    await out.write(lines.map(render).join(''))
  }
}

function linesOf({ lines, follow, since, afterCursor }: JournalOptions): number | undefined {
  if (lines === undefined) return follow && since === undefined && afterCursor === undefined ? FOLLOW_LINES : undefined
  return parseLineCount(lines)
}

/** Undefined means all lines. */
export function parseLineCount(lines: string): number | undefined {
  if (lines === 'all' || lines === '-1') return undefined
  if (!/^\d{1,6}$/.test(lines)) throw new Error(`--tail takes a whole number or "all", not "${lines}"`)
  return Number(lines)
}

interface ReadContext {
  readonly api: Api
  readonly sources: readonly Source[]
  readonly lines: number | undefined
  readonly signal: AbortSignal
  readonly onNotice: (text: string) => void
  /** With a single source, a read failure is an error instead of a notice. */
  readonly isStrict: boolean
}

/** Returns false if any log could not be read. */
export async function printStoredLines(reading: ReadContext, print: Print): Promise<boolean> {
  const { sources, lines } = reading
  // A container's log can span two instances, and each returns the requested number of lines.
  if (lines !== undefined && (sources.length > 1 || sources[0]?.container))
    return await readTails(reading, lines, print)
  if (sources.length > MAX_OPEN)
    throw new Error(
      `${sources.length} logs selected; pass --tail or select fewer (at most ${MAX_OPEN} can be read in full)`,
    )
  const failures = { count: 0 }
  const logs = sources.map((source) => readOrWarn(reading, source, failures))
  for await (const batch of mergeByTime(logs)) await print(batch)
  return failures.count === 0
}

/** Keeps only the newest lines in memory, however many logs there are. */
async function readTails(reading: ReadContext, lines: number, print: Print): Promise<boolean> {
  const failures = { count: 0 }
  const newest = newestLines(lines)
  const tail = async (source: Source): Promise<readonly JournalLine[]> => {
    const found: JournalLine[] = []
    for await (const batch of readOrWarn(reading, source, failures)) found.push(...batch)
    return found
  }
  await mapConcurrentlyInOrder(reading.sources, TAILS_AT_ONCE, tail, async (found) => newest.add(found))
  await print(newest.lines())
  return failures.count === 0
}

async function* readOrWarn(
  { api, lines, signal, onNotice, isStrict }: ReadContext,
  source: Source,
  failures: { count: number },
): AsyncGenerator<readonly JournalLine[]> {
  // At least one line is needed to obtain a cursor for following.
  const requestedLines = lines === undefined ? undefined : Math.max(1, lines)
  try {
    for await (const batch of readSource(api, source, { follow: false, lines: requestedLines, signal, onNotice }))
      if (lines !== 0) yield batch
  } catch (error) {
    if (isStrict || signal.aborted) throw error
    failures.count++
    onNotice(`the log of ${sourceName(source)} cannot be read: ${describeFailure(error)}`)
  }
}
