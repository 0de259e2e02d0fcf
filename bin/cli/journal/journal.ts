/** `flotilla journal`: prints stored lines by time, then optionally follows. */
import type { ApiObject } from '../../../crds/kind/kind.ts'
import { isOfType, PODS, UNITS } from '../../../lib/client/resources.ts'
import { listMembers } from '../../../lib/domain/operations/workloads/members.ts'
import { resolveKindWord } from '../client/kind-word.ts'
import type { Session } from '../client/session.ts'
import { plain } from '../terminal/output.ts'
import { findFormerJournals } from './former-journals.ts'
import { hasKeptLines, printHistory } from './history.ts'
import { followLogs } from './journal-follow.ts'
import { lineRenderer } from './journal-source.ts'
import {
  type ResolvedSubjects,
  resolveLogSubjects,
  type Subjects,
  sourcesOf,
  uniqueMembers,
} from './journal-subjects.ts'
import { type FilterFlags, hasFilter, parseLineFilter } from './line-filter.ts'
import type { Print, Source } from './log-types.ts'
import { containerCursorUs, toContainerCursor } from './pod-log.ts'

export interface JournalOptions extends FilterFlags {
  readonly follow?: boolean
  readonly lines?: string
  readonly afterCursor?: string
  readonly selector?: string
  readonly container?: string
  readonly namespace?: string
  readonly output: string
}

/** The default of journalctl -f. */
const FOLLOW_LINES = 10

export async function journal(session: Session, args: readonly string[], options: JournalOptions): Promise<number> {
  const { api, out, signal } = session
  checkOptions(args, options)
  const follow = options.follow === true
  const lines = linesOf(options)
  const filter = await parseLineFilter(options)
  const onNotice = (text: string): void => out.note(`-- ${text} --`)
  const words = await resolveKindWord(session, args, options)
  const subjects = await resolveLogSubjects(session, words, options)
  for (const [query, error] of subjects.notFound)
    if (!(await hasKeptLines({ api, signal, onNotice }, query))) throw error
  const listings = await Promise.all(subjects.selections.map((selection) => listMembers(session, selection)))
  const members = uniqueMembers(listings)
  const sources = [
    ...subjects.machines.map((machine): Source => ({ machine, cursor: undefined, notBeforeUs: 0 })),
    ...subjects.ingresses,
    ...members.flatMap((member) => sourcesOf(member, subjects)),
  ].map((source) => startAt({ ...source, notBeforeUs: filter.notBeforeUs }, options.afterCursor))
  const isHistory = includesHistory(subjects, options)
  const queries = isHistory ? subjects.queries : []
  const units = isHistory ? members.filter((member) => isOfType(member, UNITS)) : []
  const stored = [...sources, ...(await findFormerJournals({ api, signal, onNotice }, units, filter.notBeforeUs))]
  // A deleted pod may have had other containers.
  if (queries.length === 0) checkContainerName(members, options.container)
  if (!follow && stored.length + queries.length === 0) throw new Error(nothingRuns(words, subjects, options))

  const write = printer(session, options.output, isMixed(subjects, sources))
  let isEmpty = true
  const print: Print = async (batch) => {
    const shown = batch.filter(filter.matches)
    isEmpty &&= shown.length === 0
    await write(shown)
  }
  const reading = { api, sources: stored, lines, onNotice, signal, isStrict: stored.length === 1 }
  // Finding the last matches for a plain -f --grep would transfer a whole journal.
  const storedFilter = isPlainFollow(options) ? undefined : filter
  const { isWhole, isNew } = await printHistory({ ...reading, filter: storedFilter, queries, follow }, print)
  if (isEmpty) checkContainerName(members, options.container)
  if (follow && sources.length + listings.length > 0) {
    for await (const batch of followLogs(api, { subjects, listings, sources, signal, onNotice }))
      await print(batch.filter(isNew))
    return 0
  }
  if (isEmpty && isWhole && isHistory) onNotice('no matching lines')
  return isWhole ? 0 : 1
}

function checkOptions(args: readonly string[], options: JournalOptions): void {
  if (options.afterCursor !== undefined && (options.since ?? options.lines) !== undefined)
    throw new Error('--after-cursor cannot be combined with --since or --tail')
  if (options.follow && options.until !== undefined) throw new Error('--until cannot be combined with --follow')
  if (options.namespace && args.length === 0)
    throw new Error(`name the objects in the namespace, or all its pods: flotilla logs namespace/${options.namespace}`)
}

/** Whether to include deleted pods, and the machines that units have left. */
function includesHistory({ notFound }: ResolvedSubjects, options: JournalOptions): boolean {
  if (options.afterCursor !== undefined) return false
  return notFound.size > 0 || (hasFilter(options) && !isPlainFollow(options))
}

/** Whether no flag says where following starts. */
function isPlainFollow({ follow, lines, since, afterCursor }: JournalOptions): boolean {
  return follow === true && (lines ?? since ?? afterCursor) === undefined
}

/** A cursor of one kind of log positions the other kind by its time. */
function startAt(source: Source, cursor: string | undefined): Source {
  if (cursor === undefined) return source
  if (source.container) return { ...source, cursor: toContainerCursor(cursor) }
  const timeUs = containerCursorUs(cursor)
  return timeUs === undefined ? { ...source, cursor } : { ...source, notBeforeUs: timeUs + 1 }
}

function checkContainerName(members: readonly ApiObject[], wanted: string | undefined): void {
  const pods = members.filter((member) => isOfType(member, PODS))
  const names = pods.flatMap(({ spec }) => {
    const { initContainers = [], containers = [], ephemeralContainers = [] } = spec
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
  const hint = isUnits ? '' : '\nTo include deleted pods, add --since 7d.'
  return `${words.join(', ')} ${state}: flotilla why ${word}${namespace ? ` -n ${namespace}` : ''}${hint}`
}

function isMixed({ selections, machines, notFound }: ResolvedSubjects, sources: readonly Source[]): boolean {
  if (notFound.size > 0) return true
  return sources.length > 1 || selections.length + machines.length > 1 || selections.some(({ isSingle }) => !isSingle)
}

/** Writes once per batch. Awaiting the write propagates backpressure to the machines. */
function printer({ out }: Session, output: string, hasMultipleSources: boolean): Print {
  const isColored = out.paint !== plain
  const render = lineRenderer({ output, isTerminal: out.isTerminal, isColored, hasMultipleSources })
  return async (lines) => {
    await out.write(lines.map(render).join(''))
  }
}

function linesOf(options: JournalOptions): number | undefined {
  return isPlainFollow(options) ? FOLLOW_LINES : parseLineCount(options.lines ?? 'all')
}

/** Undefined means all lines. */
export function parseLineCount(lines: string): number | undefined {
  if (lines === 'all' || lines === '-1') return undefined
  if (!/^\d{1,6}$/.test(lines)) throw new Error(`--tail takes a whole number or "all", not "${lines}"`)
  return Number(lines)
}
