/** Serves the journal of a unit or of the whole machine, and the access log of an Ingress, over HTTP. */
import { once } from 'node:events'
import type { ServerResponse } from 'node:http'
import { RETENTION_PARAMETER } from '../../lib/domain/agent-api/access-log.ts'
import { formatJournalEntry } from '../../lib/domain/agent-api/journal-entry.ts'
import { renderLine } from '../../lib/domain/agent-api/log-text.ts'
import { isTrue } from '../../lib/http/query.ts'
import type { Traffic } from '../ingress/traffic.ts'
import type { JournalOptions, UnitDriver } from '../units/driver.ts'
import { sendStatus } from './reply.ts'

interface LogRequest extends Omit<JournalOptions, 'signal'> {
  readonly follow: boolean
  readonly format: 'json' | 'short'
}

const MAX_LINES = 1_000_000
/** The interval of empty keepalive lines in a followed log. */
const KEEP_ALIVE_MS = 10_000
const NEWLINE = 10

/** Returns the request, or an error message. */
export function parseLog(query: URLSearchParams): LogRequest | string {
  const lines = query.get('lines')
  if (lines !== null && !(/^\d{1,7}$/.test(lines) && Number(lines) <= MAX_LINES))
    return `lines must be a whole number up to ${MAX_LINES}`
  const sinceUs = query.get('sinceUs')
  if (sinceUs !== null && !/^\d{1,16}$/.test(sinceUs)) return 'sinceUs must be microseconds since the epoch'
  const output = query.get('output') ?? 'short'
  if (output !== 'json' && output !== 'short') return 'output must be json or short'
  const after = query.get('after')
  return {
    follow: isTrue(query.get('follow')),
    format: output,
    ...(lines === null ? {} : { lines: Number(lines) }),
    ...(sinceUs === null ? {} : { sinceUs: Number(sinceUs) }),
    ...(after === null ? {} : { after }),
  }
}

/** Streams with backpressure until the log ends or the client disconnects (`signal`). */
export async function sendLog(
  driver: Pick<UnitDriver, 'log' | 'journal'>,
  unitName: string | undefined,
  { format, ...which }: LogRequest,
  response: ServerResponse,
  signal: AbortSignal,
): Promise<void> {
  const options = { ...which, signal }
  const pieces = format === 'json' ? driver.log(unitName, options) : asText(driver, unitName ?? '', options)
  response.writeHead(200, { 'content-type': format === 'json' ? 'application/json-seq' : 'text/plain' })
  response.flushHeaders()
  const alive = keepAlive(response, which.follow)
  try {
    for await (const piece of pieces) {
      if (signal.aborted) return
      alive.saw(piece)
      // Node.js batches the writes of one tick. Do not cork the response: in Node.js 24, `end` then loses them.
      if (!response.write(piece)) await once(response, 'drain', { signal })
    }
    response.end()
  } finally {
    alive.end()
  }
}

/** Handles `/ingresses/UID/log`. Undefined for other paths. */
export function ingressLogHandler(traffic: Pick<Traffic, 'read' | 'retention'>, { pathname, searchParams }: URL) {
  const [, uid] = /^\/ingresses\/([\w-]{1,64})\/log$/.exec(pathname) ?? []
  if (uid === undefined) return undefined
  const journal = (_: unknown, options: JournalOptions) => traffic.read(uid, options)
  const readRetention = async () => JSON.stringify({ retention: await traffic.retention(uid) })
  async function* log(_: unknown, options: JournalOptions): AsyncGenerator<Uint8Array> {
    if (isTrue(searchParams.get(RETENTION_PARAMETER))) yield Buffer.from(`${await readRetention()}\n`)
    for await (const line of journal(uid, options)) yield Buffer.from(`${formatJournalEntry(line)}\n`)
  }
  const request = parseLog(searchParams)
  return async (response: ServerResponse, signal: AbortSignal): Promise<void> =>
    typeof request === 'string'
      ? sendStatus(response, 400, request)
      : sendLog({ journal, log }, uid, request, response, signal)
}

async function* asText(
  driver: Pick<UnitDriver, 'journal'>,
  unitName: string,
  options: JournalOptions,
): AsyncGenerator<Uint8Array> {
  for await (const line of driver.journal(unitName, options)) yield Buffer.from(renderLine(line))
}

/** Keepalives let each end detect that the other is gone; an idle stream would otherwise stay open forever. */
function keepAlive(response: ServerResponse, follow: boolean) {
  let isBetweenLines = true
  let isQuiet = true
  const beat = (): void => {
    if (isQuiet && isBetweenLines && !response.writableNeedDrain) response.write('\n')
    isQuiet = true
  }
  const timer = follow ? setInterval(beat, KEEP_ALIVE_MS) : undefined
  return {
    saw(piece: Uint8Array): void {
      isQuiet = false
      isBetweenLines = piece.at(-1) === NEWLINE
    },
    end: () => clearInterval(timer),
  }
}
