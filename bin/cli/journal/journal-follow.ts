/** Follows the logs of units and pods as they appear, restart, move and disappear. */
import { setMaxListeners } from 'node:events'
import type { ApiObject } from '../../../crds/kind/kind.ts'
import { isApiError } from '../../../lib/client/api-error.ts'
import { describeFailure } from '../../../lib/domain/operations/client/failure.ts'
import { sleep, systemClock } from '../../../lib/time/clock.ts'
import type { Api } from '../client/api.ts'
import { createLiveMerge } from './journal-merge.ts'
import { readSource, sourceName, subjectName } from './journal-source.ts'
import { type Listing, type Subjects, sourcesOf, watchMembers } from './journal-subjects.ts'
import type { JournalLine, Source } from './log-types.ts'

/** Each open log is a connection here and a process on its machine. */
export const MAX_OPEN = 96
/** The last lines can arrive after the unit or pod is deleted. */
const LINGER_MS = 700
/** The new machine may log before the move is observed, and its clock may be slightly behind. */
const MOVE_SLACK_US = 5_000_000

export interface FollowRequest {
  readonly subjects: Subjects
  /** One for each selection. */
  readonly listings: readonly Listing[]
  /** Already read up to their cursors. */
  readonly sources: readonly Source[]
  readonly signal: AbortSignal
  readonly onNotice: (text: string) => void
}

interface Reader {
  readonly source: Source
  readonly stop: AbortController
}

/** The maps of logs are indexed by `keyOf`. */
interface FollowState {
  readonly api: Api
  readonly request: FollowRequest
  readonly merge: ReturnType<typeof createLiveMerge>
  readonly readers: Map<string, Reader>
  /** Sources beyond `MAX_OPEN`. */
  readonly waiting: Map<string, Source>
  /** Containers that have exited and were read to the end. */
  readonly finished: Map<string, Source>
  /** The last cursor per unit and machine, in case a unit moves back. */
  readonly cursors: Map<string, string>
  readonly done: AbortController
  hasWarned: boolean
}

/** Ends on abort, or when all named units and pods are deleted. Rejects on a permanent error. */
export async function* followLogs(api: Api, request: FollowRequest): AsyncGenerator<readonly JournalLine[]> {
  const done = new AbortController()
  setMaxListeners(0, done.signal)
  const onStop = (): void => done.abort(request.signal.reason)
  request.signal.addEventListener('abort', onStop, { once: true })
  if (request.signal.aborted) onStop()
  const logs = { readers: new Map(), waiting: new Map(), finished: new Map(), cursors: new Map() }
  const following: FollowState = { api, request, merge: createLiveMerge(), ...logs, done, hasWarned: false }
  let lastError: unknown
  const fail = (error: unknown): void => {
    if (!done.signal.aborted) lastError = error
    done.abort()
  }
  for (const source of request.sources) open(following, source)
  const watches = watchAll(following).map((watch) => watch.catch(fail))
  try {
    yield* following.merge.take(done.signal)
    if (lastError !== undefined) throw lastError
  } finally {
    request.signal.removeEventListener('abort', onStop)
    done.abort()
    for (const { stop } of following.readers.values()) stop.abort()
    await Promise.all(watches)
  }
}

function keyOf(source: Source): string {
  return `${subjectName(source)} ${source.container?.name ?? (source.ingress ? source.machine : '')}`
}

function watchAll(following: FollowState): Promise<void>[] {
  const { api, request, done } = following
  const { selections, machines, ingresses } = request.subjects
  const remaining = new Set(selections)
  return selections.map(async (selection, at) => {
    const gone = (name: string): void => {
      const isOnlyUnit = selection.isSingle && selection.type.kind === 'Unit'
      request.onNotice(isOnlyUnit ? 'the unit was deleted' : `${name} is gone`)
      drop(following, name)
      if (selection.isSingle) remaining.delete(selection)
      if (remaining.size === 0 && machines.length + ingresses.length === 0) void endSoon(following)
    }
    const listener = { onUpdate: (member: ApiObject) => see(following, member), onDelete: gone }
    await watchMembers({ api, signal: done.signal }, selection, request.listings[at] as Listing, listener)
  })
}

async function endSoon({ done }: FollowState): Promise<void> {
  await sleep(systemClock, LINGER_MS, done.signal)
  done.abort()
}

function see(following: FollowState, member: ApiObject): void {
  for (const source of sourcesOf(member, following.request.subjects))
    if (source.container) seeContainer(following, source)
    else seeUnit(following, source)
}

function seeUnit(following: FollowState, source: Source): void {
  const key = keyOf(source)
  const { unit, machine } = source
  const before = following.readers.get(key)?.source ?? following.waiting.get(key)
  if (before?.machine === machine) return
  if (before) following.request.onNotice(`${unit} moved from ${before.machine} to ${machine}`)
  close(following, key)
  const cursor = following.cursors.get(`${key}@${machine}`)
  open(following, { ...source, cursor, notBeforeUs: Date.now() * 1_000 - MOVE_SLACK_US })
}

/** An open reader continues with the new instance by itself, once the log of the old one ends. */
function seeContainer(following: FollowState, source: Source): void {
  const { readers, waiting, finished } = following
  const key = keyOf(source)
  const active = readers.get(key)?.source ?? waiting.get(key)
  const before = finished.get(key)
  if (active) Object.assign(active, { container: source.container })
  else if (before?.container?.id !== source.container?.id) {
    finished.delete(key)
    open(following, { ...source, cursor: before?.cursor })
  }
}

/** A pod's successor may have the same name, so its readers are detached at once and only stopped later. */
function drop(following: FollowState, name: string): void {
  const { readers, waiting, finished, done } = following
  for (const logs of [waiting, finished])
    for (const [key, source] of logs) if (subjectName(source) === name) logs.delete(key)
  for (const [key, reader] of [...readers]) {
    if (subjectName(reader.source) !== name) continue
    const isUnit = reader.source.unit !== undefined
    if (!isUnit) {
      reader.source.isDeleted = true
      release(following, key)
    }
    void sleep(systemClock, LINGER_MS, done.signal).then(() => {
      if (readers.get(key) === reader) close(following, key)
      else reader.stop.abort()
    })
  }
}

function close(following: FollowState, key: string): void {
  const { readers, waiting, cursors } = following
  waiting.delete(key)
  const reader = readers.get(key)
  if (reader === undefined) return
  const { source, stop } = reader
  if (source.unit !== undefined && source.cursor !== undefined) cursors.set(`${key}@${source.machine}`, source.cursor)
  stop.abort()
  release(following, key)
}

/** Passes a reader's place to the first waiting source. */
function release(following: FollowState, key: string): void {
  following.readers.delete(key)
  const [next] = following.waiting
  if (next === undefined) return
  following.waiting.delete(next[0])
  open(following, next[1])
}

function open(following: FollowState, source: Source): void {
  const { readers, waiting, request, done } = following
  const key = keyOf(source)
  if (done.signal.aborted) return
  if (readers.size >= MAX_OPEN) {
    waiting.set(key, source)
    if (!following.hasWarned)
      request.onNotice(`only ${MAX_OPEN} logs are followed at a time; the others are queued. Select fewer`)
    following.hasWarned = true
    return
  }
  const reader: Reader = { source, stop: new AbortController() }
  readers.set(key, reader)
  void pump(following, reader)
}

/** An error is reported and stops only this log. */
async function pump(following: FollowState, { source, stop }: Reader): Promise<void> {
  const { api, merge, request, finished } = following
  const { onNotice } = request
  try {
    for await (const lines of readSource(api, source, { follow: true, signal: stop.signal, onNotice })) {
      if (stop.signal.aborted) return
      await merge.put(lines)
    }
    if (stop.signal.aborted || source.isDeleted) return
    finished.set(keyOf(source), source)
    release(following, keyOf(source))
  } catch (error) {
    if (!stop.signal.aborted) onNotice(describeLogError(source, error))
  }
}

function describeLogError(source: Source, error: unknown): string {
  const why = isApiError(error, 404) ? 'it is gone' : describeFailure(error)
  return `stopped following the log of ${sourceName(source)}: ${why}`
}
