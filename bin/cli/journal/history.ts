/** Prints stored lines that include those of deleted pods, which only the server's log search finds. */
import { Readable } from 'node:stream'
import { forEachConcurrently } from '../../../lib/async/concurrently.ts'
import { isApiError } from '../../../lib/client/api-error.ts'
import { MAX_RUNNING_SEARCHES } from '../../../lib/domain/agent-api/log-search.ts'
import {
  LOGS_PATH,
  type LogQuery,
  type LogRecord,
  type LogWarning,
  MACHINE_NOT_READY,
  MAX_TAIL,
} from '../../../lib/domain/logs/api.ts'
import { describeFailure } from '../../../lib/domain/operations/client/failure.ts'
import { hasFeature } from '../../../lib/domain/operations/client/fleet-info.ts'
import { lineBatches } from '../../../lib/encoding/lines.ts'
import { errorMessage } from '../../../lib/util/errors.ts'
import { printable } from '../../../lib/util/printable.ts'
import type { JournalLine, Log, Print, Source } from './log-types.ts'
import { toJournalLine } from './pod-log.ts'
import { printStoredLines, type ReadContext } from './stored-lines.ts'

const MAX_RECORD_BYTES = 8 * 1024 * 1024
const SILENCE_MS = 180_000

export interface HistoryRequest extends ReadContext {
  /** They must select all containers among the sources. If there are none, only the sources are read. */
  readonly queries: readonly LogQuery[]
  /** Whether the sources will be followed afterwards. */
  readonly follow: boolean
}

export interface PrintedHistory {
  /** False if a search was interrupted, or the logs of current pods or units fail the rule of `printStoredLines`. */
  readonly isWhole: boolean
  /** False for a followed line that was already printed. */
  readonly isNew: (line: JournalLine) => boolean
}

interface SearchState {
  readonly request: HistoryRequest
  /** Indexed by their text, because each search repeats them. */
  readonly warnings: Map<string, LogWarning>
  /** Arguments may overlap, so only the first query that finds a container returns its lines. */
  readonly owners: Map<string, LogQuery>
  /** The namespaces that could not be searched. */
  readonly refused: Set<string>
  isInterrupted: boolean
}

export async function printHistory(request: HistoryRequest, print: Print): Promise<PrintedHistory> {
  const { sources, follow } = request
  if (request.queries.length === 0) return { isWhole: await printStoredLines(request, print), isNew: () => true }
  const journals = sources.filter(({ container }) => !container)
  const containers = sources.filter(({ container }) => container)
  const unread = containers.map((source): Source => ({ ...source }))
  // Following starts where each log ended before the search, so that no line falls between the two.
  if (follow)
    await printStoredLines({ ...request, sources: containers, lines: 0, isStrict: false, onNotice: () => {} }, print)

  const state: SearchState = {
    request,
    warnings: new Map(),
    owners: new Map(),
    refused: new Set(),
    isInterrupted: false,
  }
  const searches = await openSearches(state)
  const direct = unread.filter((source) => needsDirectRead(state, source))
  const printedCursors = new Map<string, string>()
  const isNew = (line: JournalLine): boolean => line.cursor > (printedCursors.get(containerKey(line)) ?? '')
  const printAndRecord: Print = (batch) => {
    for (const line of batch) if (follow && line.pod && isNew(line)) printedCursors.set(containerKey(line), line.cursor)
    return print(batch)
  }
  const isRead = await printStoredLines({ ...request, sources: [...journals, ...direct] }, printAndRecord, searches)

  return { isWhole: isRead && !lacksCurrentPods(state) && !state.isInterrupted, isNew }
}

function lacksCurrentPods({ warnings, request: { sources } }: SearchState): boolean {
  const unanswered = [...warnings.values()].filter(({ type }) => type === 'Unanswered')
  const hasWarning = ({ machine }: Source, reason: LogWarning['reason']): boolean =>
    unanswered.some((warning) => warning.machine === machine && warning.reason === reason)
  const areAllDown = sources.length > 0 && sources.every((source) => hasWarning(source, MACHINE_NOT_READY))
  return areAllDown || sources.some((source) => source.container && hasWarning(source, undefined))
}

/** Tells a deleted object from a misspelled name. False if the server cannot search. */
export async function hasKeptLines(
  client: Pick<ReadContext, 'api' | 'signal' | 'onNotice'>,
  query: LogQuery,
): Promise<boolean> {
  const notices: string[] = []
  const onNotice = (text: string): void => void notices.push(text)
  const request = { ...client, onNotice, queries: [query], sources: [], lines: 1, isStrict: false, follow: false }
  let isFound = false
  await printHistory(request, async (lines) => {
    isFound = lines.length > 0
  })
  // If there are lines, the search for them repeats the notices.
  if (!isFound) for (const text of notices) client.onNotice(text)
  return isFound
}

function containerKey({ namespace, pod, container }: JournalLine): string {
  return `${namespace}/${pod}/${container}`
}

function needsDirectRead({ refused, warnings }: SearchState, source: Source): boolean {
  if (refused.has(source.container?.namespace ?? '')) return true
  return [...warnings.values()].some(({ machine, reason }) => machine === source.machine && reason === 'AgentTooOld')
}

async function openSearches(state: SearchState): Promise<Log[]> {
  const { request } = state
  const searches = new Map<LogQuery, Log>()
  if (await hasFeature(request, 'LogSearch')) {
    // An agent would queue further searches behind those that wait for the merge, so only the last ones stay open.
    const streamed = request.queries.slice(-MAX_RUNNING_SEARCHES)
    const open = async (query: LogQuery): Promise<void> => {
      const log = await openSearch(state, query)
      if (log) searches.set(query, streamed.includes(query) ? log : await readIntoMemory(log))
    }
    await forEachConcurrently(request.queries.slice(0, -MAX_RUNNING_SEARCHES), MAX_RUNNING_SEARCHES, open)
    await Promise.all(streamed.map(open))
  } else {
    for (const query of request.queries) recordRefusal(state, query, 'the server is too old; run "flotilla upgrade"')
  }
  return [...searches].map(([query, log]) => (state.refused.has(query.namespace) ? omitCurrentPods(request, log) : log))
}

/** After a refusal, the current pods of the namespace are read directly. */
async function* omitCurrentPods({ sources }: HistoryRequest, log: Log): Log {
  const current = new Set(sources.map(({ container }) => `${container?.namespace}/${container?.pod}`))
  for await (const batch of log) yield batch.filter(({ namespace, pod }) => !current.has(`${namespace}/${pod}`))
}

async function readIntoMemory(log: Log): Promise<Log> {
  const batches: (readonly JournalLine[])[] = []
  for await (const batch of log) batches.push(batch)
  return Readable.from(batches)
}

function recordRefusal({ refused, request }: SearchState, { namespace }: LogQuery, cause: string): void {
  if (refused.size === 0) request.onNotice(`the logs of deleted pods are omitted: ${cause}`)
  refused.add(namespace)
}

/** Waits for the first line, because the warnings before it name the machines whose pods must be read directly. */
async function openSearch(state: SearchState, query: LogQuery): Promise<Log | undefined> {
  const batches = search(state, query)
  try {
    return continueSearch(state, await batches.next(), batches)
  } catch (error) {
    const isNamespaceGone = isApiError(error, 404) && state.request.sources.length === 0
    if (!isNamespaceGone && !state.request.signal.aborted) recordRefusal(state, query, errorMessage(error))
    // A user may be allowed to read only the logs of certain pods.
    state.isInterrupted ||= !isApiError(error, 403, 404) || state.request.sources.length === 0
    return undefined
  }
}

async function* continueSearch(
  state: SearchState,
  first: IteratorResult<readonly JournalLine[]>,
  rest: AsyncGenerator<readonly JournalLine[]>,
): Log {
  try {
    if (first.done) return
    yield first.value
    yield* rest
  } catch (error) {
    state.isInterrupted = true
    if (!state.request.signal.aborted) state.request.onNotice(`the search was interrupted: ${describeFailure(error)}`)
  } finally {
    await rest.return(undefined)
  }
}

/** Yields no empty batch. */
async function* search(state: SearchState, selection: LogQuery): AsyncGenerator<readonly JournalLine[]> {
  const { api, filter, lines, signal, onNotice } = state.request
  if (lines === 0) return
  const tail = lines !== undefined && lines <= MAX_TAIL ? String(lines) : undefined
  const query = { ...selection, ...filter?.query, tail }
  const body = await api.stream(LOGS_PATH, { query, signal, silenceMs: SILENCE_MS })
  const onTooLong = (): void => onNotice(`skipped a line of more than ${MAX_RECORD_BYTES} bytes`)
  for await (const texts of lineBatches(body, MAX_RECORD_BYTES, onTooLong)) {
    const found = decodeRecords(state, selection, texts).filter((line) => claimContainer(state, selection, line))
    if (found.length > 0) yield found
  }
}

function decodeRecords(state: SearchState, { namespace }: LogQuery, texts: readonly string[]): JournalLine[] {
  const lines: JournalLine[] = []
  for (const text of texts) {
    if (text === '') continue
    const record = JSON.parse(text) as LogRecord
    if (record.type === 'Line') lines.push(toJournalLine(namespace, record))
    else reportWarning(state, record)
  }
  return lines
}

function claimContainer({ owners }: SearchState, query: LogQuery, line: JournalLine): boolean {
  const key = containerKey(line)
  if (!owners.has(key)) owners.set(key, query)
  return owners.get(key) === query
}

function reportWarning({ warnings, request }: SearchState, warning: LogWarning): void {
  const { type, reason, machine, message } = warning
  const isSilent = type === 'Unanswered' && reason !== 'AgentTooOld'
  const effect = isSilent
    ? `${machine} did not answer, so its lines are missing`
    : `lines from ${machine} may be missing`
  const text = printable(`${effect}: ${message}`)
  if (!warnings.has(text)) request.onNotice(text)
  warnings.set(text, warning)
}
