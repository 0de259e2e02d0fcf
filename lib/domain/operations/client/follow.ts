/** The one way in which a command waits for the fleet. It handles outages, deletion, deadlines, progress and Ctrl-C. */
import type { ApiObject } from '../../../../crds/kind/kind.ts'
import type { ObjectOfType, ResourceType } from '../../../client/resources.ts'
import { sleep, systemClock } from '../../../time/clock.ts'
import { printable } from '../../../util/printable.ts'
import { formatOperation, type OperationCommands } from '../../diagnosis/report.ts'
import { describeFailure } from './failure.ts'
import { readObjectIfExists } from './objects.ts'
import type { ApiSession } from './session.ts'
import { isTransientError } from './watch.ts'

export interface Wait {
  readonly elapsedMs: number
  /** Infinite while no timeout runs. */
  readonly remainingMs: number
  /** Grants the whole timeout again, for an operation that is making progress. */
  restartTimeout(): void
}

type Awaitable<T> = T | Promise<T>

export interface FollowOptions<State, Result> {
  /** What is awaited, for messages: "the backup", "deployment/default/shop". */
  readonly subject: string
  /** Resolves with undefined if the subject has been deleted. */
  readonly read: () => Promise<State | undefined>
  /** A state that the caller already has. It replaces the first read. */
  readonly initial?: State | undefined
  /** Returns the result, or undefined to keep waiting. It may throw, and may send requests that are safe to repeat. */
  readonly check: (state: State, wait: Wait) => Awaitable<Result | undefined>
  /** The progress of an unfinished state. It is printed on standard error when it changes. */
  readonly describe?: (state: State) => string | undefined
  /** Defaults to no limit. The state is checked at least once, and again at the deadline. */
  readonly timeoutMs?: number | undefined
  /** The timeout starts over after a state for which this is true, and after an outage that follows it. */
  readonly suspendsTimeout?: (state: State) => boolean
  /** By default, the wait fails with the last progress. */
  readonly onTimeout?: (state: State) => Awaitable<Result>
  /** By default, the wait fails. */
  readonly onDeleted?: () => Awaitable<Result>
  /** For an operation that continues without the command: printed on Ctrl-C, and if the server does not return. */
  readonly continuation?: OperationCommands | undefined
  /** For a costly read, such as one of the whole fleet or of a DNS provider. */
  readonly minIntervalMs?: number
}

type Follower = Pick<ApiSession, 'signal'> & { readonly out: Pick<ApiSession['out'], 'note'> }

/** The interval grows with the wait, so that a short operation ends promptly and a long one costs little. */
const INTERVAL = { shareOfElapsed: 0.03, minMs: 50, maxMs: 500, afterSlowReadMs: 3_000 }
/** A single failed request is not worth a message. */
const OUTAGE_NOTICE_MS = 1_000
/** Long enough for a single server to reboot, or to roll back a broken package. */
export const MAX_OUTAGE_MS = 600_000

/**
 * Reads and checks the state until there is a result. An outage of the server is waited out until the deadline or, while no
 * timeout runs, for ten minutes, and then rejects with its error. Ctrl-C rejects with the signal's reason.
 */
export async function follow<State, Result>(session: Follower, options: FollowOptions<State, Result>): Promise<Result> {
  try {
    return await poll(session, options)
  } catch (error) {
    const { subject, continuation } = options
    const isAbandoned = session.signal.aborted || isTransientError(error)
    if (continuation && isAbandoned) noteContinuation(session, subject, continuation)
    throw error
  }
}

async function poll<State, Result>(session: Follower, options: FollowOptions<State, Result>): Promise<Result> {
  const { subject, read, check, describe, minIntervalMs = 0 } = options
  const { signal } = session
  const startMs = performance.now()
  const outage = trackOutage(session)
  const timeout = startTimeout(options.timeoutMs)
  const showProgress = noteChanges(session)
  let { initial } = options
  for (;;) {
    const readStartMs = performance.now()
    let readMs: number
    let state: State | undefined
    try {
      state = initial ?? (await read())
      initial = undefined
      readMs = performance.now() - readStartMs
      if (state !== undefined) timeout.setSuspended(options.suspendsTimeout?.(state) === true)
      const elapsedMs = performance.now() - startMs
      const wait = { elapsedMs, remainingMs: timeout.remainingMs(), restartTimeout: timeout.restart }
      const result = state === undefined ? undefined : await check(state, wait)
      if (result !== undefined) return result
    } catch (error) {
      if (signal.aborted || !isTransientError(error) || timeout.remainingMs() === 0) throw error
      outage.record(error, timeout)
      await pause(signal, Math.max(INTERVAL.maxMs, minIntervalMs), timeout)
      continue
    }
    outage.end()
    if (state === undefined) return await (options.onDeleted ?? failWith(`${subject} was deleted`))()

    const progress = describe?.(state)
    showProgress(progress)
    if (timeout.remainingMs() === 0)
      return await (options.onTimeout ?? failWith(describeTimeout(subject, progress)))(state)
    await pause(signal, Math.max(chooseInterval(performance.now() - startMs, readMs), minIntervalMs), timeout)
  }
}

/** On the monotonic clock. As in kubectl, a timeout of 0 means no limit. */
export function deadlineAfter(timeoutMs: number): number {
  return timeoutMs === 0 ? Number.POSITIVE_INFINITY : performance.now() + timeoutMs
}

interface Timeout {
  /** False if the wait has no timeout, or if it is suspended. */
  isRunning(): boolean
  remainingMs(): number
  restart(): void
  /** A suspended timeout does not expire, and starts over when it is resumed. */
  setSuspended(isSuspended: boolean): void
}

function startTimeout(timeoutMs: number | undefined): Timeout {
  let startMs: number | undefined = performance.now()
  return {
    isRunning: () => timeoutMs !== undefined && startMs !== undefined,
    remainingMs: () => {
      if (timeoutMs === undefined || startMs === undefined) return Number.POSITIVE_INFINITY
      return Math.max(0, Math.ceil(startMs + timeoutMs - performance.now()))
    },
    restart: () => {
      startMs = performance.now()
    },
    setSuspended: (isSuspended) => {
      startMs = isSuspended ? undefined : (startMs ?? performance.now())
    },
  }
}

/** Returns a function that prints a line, unless it is empty or repeats the last one that was printed. */
export function printChanges<Printed>(
  print: (line: string) => Printed,
): (line: string | undefined) => Printed | undefined {
  let printed: string | undefined
  return (line) => {
    if (!line || line === printed) return undefined
    printed = line
    return print(line)
  }
}

/** Like `printChanges`, on standard error. */
export function noteChanges({ out }: Pick<Follower, 'out'>): (line: string | undefined) => void {
  return printChanges((line) => out.note(printable(line)))
}

/** The pause is at least as long as the read, up to a limit, which spares a busy server. */
function chooseInterval(elapsedMs: number, readMs: number): number {
  const usualMs = Math.min(Math.max(elapsedMs * INTERVAL.shareOfElapsed, INTERVAL.minMs), INTERVAL.maxMs)
  return Math.max(usualMs, Math.min(readMs, INTERVAL.afterSlowReadMs))
}

async function pause(signal: AbortSignal, intervalMs: number, timeout: Timeout): Promise<void> {
  await sleep(systemClock, Math.min(intervalMs, timeout.remainingMs()), signal)
  signal.throwIfAborted()
}

interface Outage {
  /** Rethrows the error once the outage has lasted too long, unless a timeout will end the wait. */
  record(error: unknown, timeout: Timeout): void
  end(): void
}

function trackOutage({ out }: Follower): Outage {
  let sinceMs: number | undefined
  let isAnnounced = false
  return {
    record: (error, timeout) => {
      sinceMs ??= performance.now()
      const durationMs = performance.now() - sinceMs
      if (durationMs >= MAX_OUTAGE_MS && !timeout.isRunning()) throw error
      if (isAnnounced || durationMs < OUTAGE_NOTICE_MS) return
      isAnnounced = true
      out.note(`${describeFailure(error)} (retrying)`)
    },
    end: () => {
      sinceMs = undefined
      isAnnounced = false
    },
  }
}

function describeTimeout(subject: string, progress: string | undefined): string {
  return `timed out waiting for ${subject}${progress ? `: ${progress}` : ''}`
}

function failWith(message: string): () => never {
  return () => {
    throw new Error(printable(message))
  }
}

/** Tells the user that only the command has stopped, and how to follow or cancel the operation. */
function noteContinuation({ out, signal }: Follower, subject: string, commands: OperationCommands): void {
  const cause = signal.aborted ? 'interrupted' : 'stopped waiting'
  out.note([`${cause}: ${subject} continues`, ...formatOperation(commands)].join('\n  '))
}

/** The `continuation` of an operation that is a namespaced object, whose deletion cancels it. */
export function continuationOf({ kind, metadata }: ApiObject): OperationCommands {
  const reference = `${kind.toLowerCase()}/${metadata.name} -n ${metadata.namespace}`
  return { follow: `flotilla get ${reference} --watch`, cancel: `flotilla delete ${reference}` }
}

/** The `read` for one object. An object that was recreated with the same name counts as deleted. */
export function readerOf<R extends ResourceType>(
  { api, signal }: Pick<ApiSession, 'api' | 'signal'>,
  type: R,
  { metadata: { name, namespace, uid } }: Pick<ApiObject, 'metadata'>,
): () => Promise<ObjectOfType<R> | undefined> {
  return async () => {
    const latest = await readObjectIfExists(api, type, name, { namespace, signal })
    return uid === undefined || latest?.metadata.uid === uid ? latest : undefined
  }
}
