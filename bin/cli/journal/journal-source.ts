/**
 * Reads and formats the log of one unit, container or machine, or of an Ingress on one machine. After a disconnect, reading resumes at its cursor.
 */
import type { Unit } from '../../../crds/unit/unit.ts'
import { createBackoff } from '../../../lib/async/backoff.ts'
import { isApiError } from '../../../lib/client/api-error.ts'
import { INGRESSES, MACHINES, objectPath, UNITS } from '../../../lib/client/resources.ts'
import {
  type AccessLogRetention,
  parseRetention,
  RETENTION_PARAMETER,
} from '../../../lib/domain/agent-api/access-log.ts'
import { parseEntry } from '../../../lib/domain/agent-api/journal-entry.ts'
import { renderLine } from '../../../lib/domain/agent-api/log-text.ts'
import { describeFailure } from '../../../lib/domain/operations/client/failure.ts'
import { isTransientError } from '../../../lib/domain/operations/client/watch.ts'
import { holderOf } from '../../../lib/domain/operations/units/units.ts'
import { lineBatches } from '../../../lib/encoding/lines.ts'
import { sleep, systemClock } from '../../../lib/time/clock.ts'
import { printable } from '../../../lib/util/printable.ts'
import type { Api } from '../client/api.ts'
import type { Container, JournalLine, ReadOptions, Source } from './log-types.ts'
import { readContainerLog } from './pod-log.ts'

/** The agent reads entries of at most 1 MB; as JSON that is up to six times as much. */
const MAX_LINE_BYTES = 8 * 1024 * 1024
/** Without `follow`, give up after this many consecutive disconnects. */
const MAX_DISCONNECTS = 5
/** A single disconnect is not worth reporting. */
const NOTICE_AFTER_DISCONNECTS = 2
/** A followed log sends a keepalive every 10 s; a plain read may first search for a while. */
const SILENCE_MS = { followed: 45_000, read: 180_000 }

/** A unit's name, `pod/NAMESPACE/NAME`, `ingress/NAMESPACE/NAME` or `machine/NAME`. */
export function subjectName({ unit, container, ingress, machine }: Source): string {
  if (ingress) return `ingress/${ingress.namespace}/${ingress.name}`
  return unit ?? (container ? `pod/${container.namespace}/${container.pod}` : `machine/${machine}`)
}

export function sourceName(source: Source): string {
  const { unit, container, machine } = source
  if (container) return `${subjectName(source)} (${container.name}) on ${machine}`
  return unit === undefined && !source.ingress ? machine : `${subjectName(source)} on ${machine}`
}

/**
 * Yields batches of lines until the log ends or the signal aborts. A followed log ends only when its container has
 * exited. Rejects on a permanent error.
 */
export async function* readSource(
  api: Api,
  source: Source,
  options: ReadOptions,
): AsyncGenerator<readonly JournalLine[]> {
  const { follow, signal, onNotice } = options
  const backoff = createBackoff({ firstMs: 100, maxMs: 3_000 })
  const state = { disconnects: 0, hasOpened: false }
  const onOpen = (): void => {
    if (state.disconnects >= NOTICE_AFTER_DISCONNECTS) onNotice('connected again')
    Object.assign(state, { disconnects: 0, hasOpened: true })
  }
  while (!signal.aborted && !source.isDeleted) {
    try {
      const { container } = source
      for await (const lines of openLog(api, source, options, onOpen)) {
        if (signal.aborted) return
        if (lines.length === 0) continue
        backoff.reset()
        yield lines
      }
      if (!follow || hasExited(container, source)) return
    } catch (error) {
      if (signal.aborted) return
      recordDisconnect(source, error, options, state)
    }
    if (state.disconnects === NOTICE_AFTER_DISCONNECTS)
      onNotice(`the log of ${sourceName(source)} is unavailable; retrying`)
    // biome-ignore lint/plugin: backs off before it reconnects a stream
    await sleep(systemClock, backoff.nextMs(), signal)
  }
}

/** Whether the container had exited before it was read, and has not restarted since. */
function hasExited(read: Container | undefined, { container }: Source): boolean {
  return read?.isRunning === false && read.id === container?.id
}

function openLog(
  api: Api,
  source: Source,
  options: ReadOptions,
  onOpen: () => void,
): AsyncIterable<readonly JournalLine[]> {
  const { container } = source
  return container
    ? readContainerLog(api, source, container, options, onOpen)
    : readJournal(api, source, options, onOpen)
}

interface State {
  disconnects: number
  hasOpened: boolean
}

async function* readJournal(
  api: Api,
  source: Source,
  { follow, lines, signal, onNotice }: ReadOptions,
  onOpen: () => void,
): AsyncGenerator<readonly JournalLine[]> {
  const { unit, ingress, machine, cursor, notBeforeUs } = source
  const ofJournal = unit === undefined ? objectPath(MACHINES, machine) : objectPath(UNITS, unit)
  const path = ingress ? objectPath(INGRESSES, ingress.name, ingress.namespace) : ofJournal
  const readsPeriod = !follow && cursor === undefined && (lines === undefined || notBeforeUs > 0)
  const query = {
    ...(ingress && readsPeriod && { [RETENTION_PARAMETER]: 'true' }),
    ...((ingress || source.isFormer) && { machine }),
    output: 'json',
    ...(follow && { follow: 'true' }),
    ...(cursor !== undefined && { after: cursor }),
    ...(cursor === undefined && lines !== undefined && { lines: String(lines) }),
    ...(cursor === undefined && notBeforeUs > 0 && { sinceUs: String(notBeforeUs) }),
  }
  const silenceMs = follow ? SILENCE_MS.followed : SILENCE_MS.read
  const body = await api.stream(`${path}/log`, { query, signal, silenceMs })
  onOpen()
  const onTooLong = (): void => onNotice(`skipped a line of more than ${MAX_LINE_BYTES} bytes`)
  for await (const texts of lineBatches(body, MAX_LINE_BYTES, onTooLong)) {
    const retention = ingress && parseRetention(texts[0] ?? '')
    if (retention && retention.requestsSinceUs > notBeforeUs) onNotice(describeRetention(source, retention))
    yield decodeLines(source, retention ? texts.slice(1) : texts)
  }
}

function describeRetention(source: Source, { requestsSinceUs, errorsSinceUs }: AccessLogRetention): string {
  // `Jan 01 2027 03:12:45`, in local time.
  const format = (timeUs: number): string => new Date(timeUs / 1_000).toString().slice(4, 24)
  const errorLimit = errorsSinceUs > source.notBeforeUs ? `, back to ${format(errorsSinceUs)}` : ''
  const earlier = `of earlier requests, only those with a 5xx status are kept${errorLimit}`
  return `the log of ${sourceName(source)} is complete only since ${format(requestsSinceUs)}; ${earlier}`
}

function decodeLines(source: Source, texts: readonly string[]): JournalLine[] {
  const { unit, ingress, machine, notBeforeUs } = source
  const whose = {
    machine,
    ...(unit && { unit }),
    ...(ingress && { namespace: ingress.namespace, ingress: ingress.name }),
  }
  const shown: JournalLine[] = []
  for (const text of texts) {
    const entry = parseEntry(text)
    if (entry === undefined) continue
    source.cursor = entry.cursor
    if (entry.timestampUs >= notBeforeUs) shown.push({ ...entry, ...whose })
  }
  return shown
}

/** Rethrows permanent errors. Retries only logs that are followed or were readable before. */
function recordDisconnect(source: Source, error: unknown, { follow }: ReadOptions, state: State): void {
  // A moving unit is briefly on no machine, or on one that has not reported its address.
  const isMoving = follow && !source.ingress && isApiError(error, 400, 404)
  const isKnown = follow || state.hasOpened || source.cursor !== undefined
  if (!isKnown || !(isTransientError(error) || isMoving)) throw error
  state.disconnects++
  if (!follow && state.disconnects > MAX_DISCONNECTS) throw error
}

interface RenderOptions {
  readonly output: string
  readonly isTerminal: boolean
  readonly isColored: boolean
  /** Lines come from more than one unit or pod. */
  readonly hasMultipleSources: boolean
}

/** Cyan, yellow, magenta, green, blue and their bright variants. Red is reserved for errors. */
const COLOURS = [36, 33, 35, 32, 34, 96, 93, 95, 92, 94]

/** Throws on an unknown output format. */
export function lineRenderer({
  output,
  isTerminal,
  isColored,
  hasMultipleSources,
}: RenderOptions): (line: JournalLine) => string {
  const clean = (line: JournalLine): JournalLine =>
    isTerminal ? { ...line, identifier: printable(line.identifier), message: shown(line.message) } : line
  const colour = isColored ? colours() : (_line: JournalLine, text: string) => text
  switch (output) {
    case 'json':
      return (line) => `${JSON.stringify(line)}\n`
    case 'cat':
      return (line) => `${clean(line).message}\n`
    case 'short':
      return (line) => {
        const source = hasMultipleSources ? originOf(line) : line.machine
        return renderLine(clean(line), source, (host) => colour(line, host))
      }
    default:
      throw new Error(`unknown output format "${output}"; use short, json or cat`)
  }
}

function originOf({ machine, unit, namespace, pod, ingress }: JournalLine): string {
  if (ingress !== undefined) return `${machine} ingress/${namespace}/${ingress}`
  if (pod !== undefined) return `${machine} pod/${namespace}/${pod}`
  return unit === undefined ? machine : `${machine} ${unit}`
}

/** Assigns each source a color, cycling through the palette. */
export function colours(): (line: JournalLine, text: string) => string {
  const given = new Map<string, number>()
  return (line, text) => {
    const key = originOf(line)
    const code = given.get(key) ?? COLOURS[given.size % COLOURS.length] ?? 0
    if (given.size < MAX_REMEMBERED) given.set(key, code)
    return `\u001b[${code}m${text}\u001b[0m`
  }
}

const MAX_REMEMBERED = 10_000

/** Sanitizes a message but keeps its line breaks. */
function shown(message: string): string {
  return message.includes('\n') ? message.split('\n').map(printable).join('\n') : printable(message)
}

interface UnitLog {
  readonly lines: readonly JournalLine[]
  /** Why the lines are missing or incomplete. */
  readonly problem?: string
}

/** Rejects only on abort: status must be shown even if the machine is unreachable. */
export async function readLogTail(
  api: Api,
  unit: Readonly<Unit>,
  lines: number,
  signal: AbortSignal,
): Promise<UnitLog> {
  const machine = holderOf(unit)
  const found: JournalLine[] = []
  if (machine === undefined || lines === 0) return { lines: found }
  const source = { unit: unit.metadata.name, machine, cursor: undefined, notBeforeUs: 0 }
  try {
    for await (const batch of readSource(api, source, { follow: false, lines, signal, onNotice: () => {} }))
      found.push(...batch)
    return { lines: found }
  } catch (error) {
    signal.throwIfAborted()
    return { lines: found, problem: describeFailure(error) }
  }
}
