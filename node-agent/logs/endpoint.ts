/** Serves `LOG_SEARCH_PATH`. */
import { once } from 'node:events'
import type { ServerResponse } from 'node:http'
import { keyedLimiter, limiter } from '../../lib/async/limiter.ts'
import { KEEPALIVE_MS, MAX_RUNNING_SEARCHES } from '../../lib/domain/agent-api/log-search.ts'
import type { LogRecord } from '../../lib/domain/logs/api.ts'
import { withDeadline } from '../../lib/time/deadline.ts'
import { errorMessage } from '../../lib/util/errors.ts'
import type { EngineState } from '../pods/engine.ts'
import type { PodIdentities } from '../pods/identities.ts'
import type { ObservedPod } from '../pods/observed-pod.ts'
import { sendStatus } from '../server/reply.ts'
import type { LogArchive } from './archive.ts'
import { workloadKey } from './archive-files.ts'
import { dockerSegment, listDockerFiles } from './docker-files.ts'
import { parseQuery, type Query } from './query.ts'
import { ANY_WORKLOAD, type Discard } from './retention.ts'
import { type Match, searchSegments } from './search.ts'
import { formatTime, type Segment } from './segment.ts'

export type LogSearchHandler = (query: URLSearchParams, response: ServerResponse, signal: AbortSignal) => Promise<void>

interface Options {
  readonly machineName: string
  readonly archive: LogArchive
  readonly identities: Pick<PodIdentities, 'get' | 'count'>
  /** The latest listing of Docker's containers, Docker's state, and when the host booted after each crash. */
  readonly runtime: () => {
    readonly pods: readonly ObservedPod[]
    readonly docker?: EngineState | undefined
    readonly crashesMs?: readonly number[] | undefined
  }
}

class TooManySearchesError extends Error {}

/** The limits apply to each namespace, so that one tenant cannot lock out another. */
const MAX_WAITING = 16
/** Running and waiting, in all namespaces. Queuing further ones could deadlock searches that span several machines. */
const MAX_OPEN = 64
/** A client that stops reading must not hold its slot and its files forever. */
const MAX_STALL_MS = 600_000
/** Linux writes cached data to disk within about 35 s by default. */
const WRITEBACK_MS = 60_000
/** A log that begins this soon after a boot may have had a predecessor that was lost entirely. */
const RESTART_MS = 300_000
const UNREADABLE = 'some log files are damaged, or were deleted during the search'
const UNLISTED = 'the agent has not listed all current containers yet; retry later'

export function createLogSearch(options: Options): LogSearchHandler {
  const overflowError = () => new TooManySearchesError('too many log searches in this namespace; retry later')
  const limit = keyedLimiter(MAX_RUNNING_SEARCHES, { maxWaiting: MAX_WAITING, overflowError })
  const machineError = () => new TooManySearchesError('too many log searches on this machine; retry later')
  const admit = limiter(MAX_OPEN, { maxWaiting: 0, overflowError: machineError })
  return async (parameters, response, signal) => {
    const query = await parseQuery(parameters).catch(errorMessage)
    if (typeof query === 'string') return sendStatus(response, 400, query)
    response.setHeader('content-type', 'application/x-ndjson')
    const keepalive = setInterval(() => response.write('\n'), KEEPALIVE_MS)
    try {
      await admit(() => limit(query.namespace, () => sendResults(query, options, response, signal), signal))
      response.end()
    } catch (error) {
      if (!(error instanceof TooManySearchesError)) throw error
      sendStatus(response, 429, error.message)
    } finally {
      clearInterval(keepalive)
    }
  }
}

async function sendResults(
  query: Query,
  options: Options,
  response: ServerResponse,
  signal: AbortSignal,
): Promise<void> {
  const { machineName: machine, archive } = options
  signal.throwIfAborted()
  response.flushHeaders()
  const write = (records: readonly LogRecord[]): boolean =>
    response.write(records.map((record) => `${JSON.stringify(record)}\n`).join(''))
  const warnings = new Set<string>()
  const warn = (message: string): void => {
    if (!warnings.has(message)) write([{ type: 'Incomplete', machine, message }])
    warnings.add(message)
  }
  const onDamage = (): void => warn(UNREADABLE)
  // In this order, a container that is removed meanwhile is in at least one list. Its archived copy is preferred.
  const live = await listLiveSegments(query, options, warn)
  const archived = (await archive.segments(query.maySelect).catch(onDamage)) ?? []
  const segments = new Map([...live, ...archived].map((segment) => [segment.id, segment]))
  for (const discard of archive.discards())
    if (query.concerns(discard) && isInPeriod(discard, query)) warn(describeDiscard(discard))
  const selected = [...live, ...archived.filter(query.concerns)]
  for (const bootMs of options.runtime().crashesMs ?? [])
    if (isAffectedByCrash(bootMs, selected, query)) warn(describeCrash(bootMs))
  for await (const batch of searchSegments([...segments.values()], { ...query, onDamage, signal })) {
    const hasRoom = write(batch.map((match) => toRecord(match, machine)))
    if (!hasRoom) await withDeadline(signal, MAX_STALL_MS, (stop) => once(response, 'drain', { signal: stop }))
  }
}

async function listLiveSegments(
  query: Query,
  { runtime, identities }: Options,
  warn: (message: string) => void,
): Promise<Segment[]> {
  const { pods, docker } = runtime()
  const isListed = pods.length > 0 || (docker?.isUsed && docker.error === undefined)
  if (!isListed && identities.count() > 0) warn(UNLISTED)
  const runs = pods
    .filter(({ namespace }) => namespace === query.namespace)
    .flatMap(({ uid, containers }) =>
      [...containers].flatMap(([container, starts]) =>
        starts.map((run) => ({ run, container, identity: identities.get(uid) })),
      ),
    )
  const segments: Segment[] = []
  for (const { run, container, identity } of runs) {
    if (identity === undefined) warn(UNLISTED)
    if (identity === undefined || !query.selects({ identity, container })) continue
    const files = (await listDockerFiles(run).catch(() => warn(UNREADABLE))) ?? []
    for (const file of files) {
      segments.push(dockerSegment(file, { identity, container }))
      const rotated = { ...workloadKey(identity), lastMs: file.firstMs }
      if (file.isAtRotationLimit && isInPeriod(rotated, query)) warn(describeDiscard(rotated))
    }
  }
  return segments
}

function isInPeriod({ lastMs }: Discard, { period }: Query): boolean {
  return lastMs >= Date.parse(period.since)
}

/** The time of the crash is unknown, but lies between the last stored line and the boot. */
function isAffectedByCrash(bootMs: number, segments: readonly Segment[], { period }: Query): boolean {
  if (!segments.some(({ firstMs }) => firstMs < bootMs + RESTART_MS)) return false
  const lastStoredMs = segments.reduce((last, { lastMs }) => (lastMs < bootMs ? Math.max(last, lastMs) : last), 0)
  return Date.parse(period.since) < bootMs && Date.parse(period.until) > lastStoredMs - WRITEBACK_MS
}

function describeCrash(bootMs: number): string {
  const boot = `${formatTime(bootMs).slice(0, 19)}Z`
  return `it crashed or lost power before its boot at ${boot}, which loses about the last 30 s of each log`
}

function describeDiscard({ workload, lastMs }: Discard): string {
  const subject = workload === ANY_WORKLOAD ? 'this namespace' : workload.replace('.', '/')
  return `lines of ${subject} up to ${formatTime(lastMs).slice(0, 19)}Z may be missing because of a size limit or a disk problem`
}

function toRecord({ time, message, source }: Match, machine: string): LogRecord {
  return {
    type: 'Line',
    time,
    machine,
    pod: source.identity.owners[0]?.name ?? '',
    container: source.container,
    message,
  }
}
