/** Reads and validates one agent's response to a log search. */
import type { IncomingMessage } from 'node:http'
import * as z from 'zod'
import type { Machine } from '../../../crds/machine/machine.ts'
import { KEEPALIVE_MS } from '../../../lib/domain/agent-api/log-search.ts'
import { lacksDocker } from '../../../lib/domain/images/holders.ts'
import { type ContainerLine, type LogWarning, MACHINE_NOT_READY } from '../../../lib/domain/logs/api.ts'
import { parseTimestampUs, TIMESTAMP } from '../../../lib/domain/logs/timestamp.ts'
import { isMachineReady } from '../../../lib/domain/machines/state.ts'
import { tryParseObject } from '../../../lib/encoding/json.ts'
import { lineBatches } from '../../../lib/encoding/lines.ts'
import { withDeadline } from '../../../lib/time/deadline.ts'
import { scaledTimeout } from '../../../lib/time/timeouts.ts'
import { errorMessage } from '../../../lib/util/errors.ts'
import type { Outgoing } from '../subresources/agent-dialer.ts'

/** A machine that is not ready may still answer, but must not delay every search for long. */
const RESPONSE_MS = { ready: 4_000, notReady: 1_000 }
const SILENCE_MS = 10 * KEEPALIVE_MS
/** A machine that sends only keepalives holds back the lines of all others. */
const NEXT_LINE_MS = 120_000
const MAX_RECORD_BYTES = 2 * 1024 * 1024
const MAX_WARNINGS = 20
const MAX_WARNING_LENGTH = 500

const Name = z.string().regex(/^[\w.-]{1,253}$/)
const AgentRecord = z.discriminatedUnion('type', [
  z.object({
    type: z.literal('Line'),
    time: z.iso.datetime().regex(TIMESTAMP),
    pod: Name,
    container: Name,
    message: z.string(),
  }),
  z.object({ type: z.enum(['Unanswered', 'Incomplete']), message: z.string() }),
])

export interface FoundLine {
  readonly timestampUs: number
  readonly record: ContainerLine
}

export interface MachineSearch {
  /** Creates the request to a machine's agent. */
  readonly open: (machine: string) => Outgoing
  readonly onWarning: (warning: LogWarning) => void
  readonly signal: AbortSignal
}

type Warn = (warning: Omit<LogWarning, 'machine'>) => void

/** Never rejects: a failure becomes a warning. */
export async function* searchMachine(
  machine: Readonly<Machine>,
  { open, onWarning, signal }: MachineSearch,
): AsyncGenerator<readonly FoundLine[]> {
  const { name } = machine.metadata
  const warn: Warn = (warning) => onWarning({ ...warning, machine: name })
  const isReady = isMachineReady(machine)
  let outgoing: Outgoing | undefined
  try {
    outgoing = open(name)
    const incoming = await awaitResponse(outgoing, isReady ? RESPONSE_MS.ready : RESPONSE_MS.notReady, signal)
    if (incoming.statusCode === 200) yield* readLines(name, readChunks(incoming, signal), limitWarnings(warn))
    else if (incoming.statusCode === 429) throw new Error('it is busy with other searches; try again')
    else if (incoming.statusCode !== 404) throw new Error(`its agent responded with status ${incoming.statusCode}`)
    else if (!lacksDocker(machine)) {
      const message = 'its agent is too old to keep the logs of deleted pods; run "flotilla upgrade"'
      warn({ type: 'Unanswered', reason: 'AgentTooOld', message })
    }
  } catch (error) {
    if (isReady) warn({ type: 'Unanswered', message: describeError(error) })
    else warn({ type: 'Unanswered', reason: MACHINE_NOT_READY, message: 'the machine is not ready' })
  } finally {
    outgoing?.destroy()
  }
}

/** The message of a system error contains the machine's address, which a tenant may not read. */
function describeError(error: unknown): string {
  const { code } = error as { readonly code?: unknown }
  return typeof code === 'string' ? `the connection to its agent failed (${code})` : errorMessage(error)
}

function awaitResponse(outgoing: Outgoing, timeoutMs: number, signal: AbortSignal): Promise<IncomingMessage> {
  const response = new Promise<IncomingMessage>((resolve, reject) => {
    outgoing.on('error', reject).once('response', resolve).end()
  })
  // Nothing else awaits it if the signal has already aborted.
  response.catch(() => {})
  return withDeadline(signal, scaledTimeout(timeoutMs), () => response)
}

/** Unlike a socket's timeout, this one does not run while the merge waits for the client or for another machine. */
async function* readChunks(incoming: IncomingMessage, signal: AbortSignal): AsyncGenerator<Uint8Array> {
  const chunks: AsyncIterator<Uint8Array> = incoming[Symbol.asyncIterator]()
  while (true) {
    const { done, value } = await withDeadline(signal, scaledTimeout(SILENCE_MS), () => chunks.next())
    if (done) return
    yield value
  }
}

async function* readLines(machine: string, body: AsyncIterable<Uint8Array>, warn: Warn): AsyncGenerator<FoundLine[]> {
  const onTooLong = (): void => warn({ type: 'Incomplete', message: 'a line was too long' })
  let waitingSinceMs = performance.now()
  for await (const texts of lineBatches(body, MAX_RECORD_BYTES, onTooLong)) {
    const lines = texts.flatMap((text) => decodeRecord(machine, text, warn) ?? [])
    if (lines.length > 0) {
      yield lines
      waitingSinceMs = performance.now()
    } else if (performance.now() - waitingSinceMs > NEXT_LINE_MS)
      throw new Error('the search took too long; choose a shorter period or a simpler pattern')
  }
}

function decodeRecord(machine: string, text: string, warn: Warn): FoundLine | undefined {
  if (text === '') return undefined
  const { data } = AgentRecord.safeParse(tryParseObject(text))
  if (data?.type === 'Line') return { timestampUs: parseTimestampUs(data.time), record: { ...data, machine } }
  warn(data ?? { type: 'Incomplete', message: 'its agent sent an invalid record' })
  return undefined
}

function limitWarnings(warn: Warn): Warn {
  const seen = new Set<string>()
  return ({ type, message: text }) => {
    const message = text.slice(0, MAX_WARNING_LENGTH)
    if (seen.has(message) || seen.size >= MAX_WARNINGS) return
    seen.add(message)
    warn({ type, message })
  }
}
