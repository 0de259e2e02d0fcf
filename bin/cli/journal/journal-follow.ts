/** Follows the logs of units selected by name, set or label, as the units appear, move and disappear. */

import type { Unit } from '../../../crds/unit/unit.ts'
import { isParent } from '../../../crds/unit/unit-set.ts'
import { isApiError } from '../../../lib/client/api-error.ts'
import { fieldEquals } from '../../../lib/http/query.ts'
import { sleep, systemClock } from '../../../lib/time/clock.ts'
import { type Api, describeFailure } from '../client/api.ts'
import { listObjects, readObject } from '../client/objects.ts'
import { UNITS } from '../client/resources.ts'
import { followChanges } from '../client/watch.ts'
import { asUnit, byName, holderOf, isInstanceOf, unitNameOf } from '../units/units.ts'
import { createLiveMerge } from './journal-merge.ts'
import { type JournalLine, readSource, type Source, sourceName } from './journal-source.ts'

/** Each open log is a connection here and a process on its machine. */
export const MAX_OPEN = 96
/** A unit's last lines can arrive after its object is deleted. */
const LINGER_MS = 700
/** The new machine may log before the move is observed, and its clock may be slightly behind. */
const MOVE_SLACK_US = 5_000_000

export interface FollowRequest {
  readonly subjects: Subjects
  /** The resource version at which each selection's watch starts. */
  readonly versions: readonly string[]
  /** Already read up to their cursors. */
  readonly sources: readonly Source[]
  readonly signal: AbortSignal
  readonly onNotice: (text: string) => void
}

interface Reader {
  readonly source: Source
  readonly stop: AbortController
}

interface Following {
  readonly api: Api
  readonly request: FollowRequest
  readonly merge: ReturnType<typeof createLiveMerge>
  /** By the unit's name; by `machine/NAME` for machines. */
  readonly readers: Map<string, Reader>
  /** Sources beyond `MAX_OPEN`. */
  readonly waiting: Map<string, Source>
  /** The last cursor per unit and machine, in case a unit moves back. */
  readonly cursors: Map<string, string>
  readonly done: AbortController
  hasWarned: boolean
}

/** Ends on abort, or when all named units are deleted. Rejects on a permanent error. */
export async function* followLogs(api: Api, request: FollowRequest): AsyncGenerator<readonly JournalLine[]> {
  const done = new AbortController()
  const onStop = (): void => done.abort(request.signal.reason)
  request.signal.addEventListener('abort', onStop, { once: true })
  if (request.signal.aborted) onStop()
  const rest = { readers: new Map(), waiting: new Map(), cursors: new Map(), hasWarned: false }
  const following: Following = { api, request, merge: createLiveMerge(), ...rest, done }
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

function watchAll(following: Following): Promise<void>[] {
  const { api, request, done } = following
  const listener = {
    see: (unit: Readonly<Unit>) => see(following, unit),
    gone: (name: string, selection: UnitSelection) => gone(following, name, selection),
  }
  const singles = new Set(request.subjects.selections.flatMap(({ single }) => single ?? []))
  const isAllNamed = singles.size === request.subjects.selections.length && request.subjects.machines.length === 0
  const leave = (name: string, selection: UnitSelection): void => {
    listener.gone(name, selection)
    singles.delete(name)
    if (isAllNamed && singles.size === 0) void endSoon(following)
  }
  return request.subjects.selections.map((selection, at) =>
    watchSelection(api, selection, request.versions[at] ?? '', { see: listener.see, gone: leave }, done.signal),
  )
}

async function endSoon({ done }: Following): Promise<void> {
  await sleep(systemClock, LINGER_MS, done.signal)
  done.abort()
}

function see(following: Following, unit: Readonly<Unit>): void {
  const { name } = unit.metadata
  const machine = holderOf(unit)
  const before = following.readers.get(name)?.source ?? following.waiting.get(name)
  if (machine === undefined || before?.machine === machine) return
  if (before) following.request.onNotice(`${name} moved from ${before.machine} to ${machine}`)
  close(following, name)
  const cursor = following.cursors.get(`${name}@${machine}`)
  open(following, { unit: name, machine, cursor, notBeforeUs: Date.now() * 1_000 - MOVE_SLACK_US })
}

function gone(following: Following, name: string, { single }: UnitSelection): void {
  const reader = following.readers.get(name)
  following.request.onNotice(single === undefined ? `${name} is gone` : 'the unit was deleted')
  following.waiting.delete(name)
  if (reader === undefined) return
  void sleep(systemClock, LINGER_MS, following.done.signal).then(() => {
    if (following.readers.get(name) === reader) close(following, name)
  })
}

function close(following: Following, key: string): void {
  const { readers, waiting, cursors } = following
  waiting.delete(key)
  const reader = readers.get(key)
  if (reader === undefined) return
  const { source, stop } = reader
  if (source.cursor !== undefined) cursors.set(`${key}@${source.machine}`, source.cursor)
  stop.abort()
  readers.delete(key)
  const [next] = waiting
  if (next === undefined) return
  waiting.delete(next[0])
  open(following, next[1])
}

function open(following: Following, source: Source): void {
  const { readers, waiting, request } = following
  const key = source.unit ?? `machine/${source.machine}`
  if (readers.size >= MAX_OPEN) {
    waiting.set(key, source)
    if (!following.hasWarned)
      request.onNotice(`only ${MAX_OPEN} logs are followed at a time; the others are queued. Select fewer units`)
    following.hasWarned = true
    return
  }
  const reader: Reader = { source, stop: new AbortController() }
  readers.set(key, reader)
  void pump(following, reader)
}

/** An error is reported and stops only this log. */
async function pump({ api, merge, request: { onNotice } }: Following, { source, stop }: Reader): Promise<void> {
  try {
    for await (const lines of readSource(api, source, { follow: true, signal: stop.signal, onNotice })) {
      if (stop.signal.aborted) return
      await merge.put(lines)
    }
  } catch (error) {
    if (!stop.signal.aborted) onNotice(describeLogError(source, error))
  }
}

function describeLogError(source: Source, error: unknown): string {
  const why = isApiError(error, 404) ? 'it is gone' : describeFailure(error)
  return `stopped following the log of ${sourceName(source)}: ${why}`
}

/** Units that share one list and watch. */
interface UnitSelection {
  readonly query: { readonly fieldSelector?: string; readonly labelSelector?: string }
  readonly matches: (unit: Readonly<Unit>) => boolean
  /** Set if the selection is a single named unit. */
  readonly single?: string
}

export interface Subjects {
  readonly machines: readonly string[]
  readonly selections: readonly UnitSelection[]
}

const MACHINE = /^(?:machines?|ma)(?:\.flotilla\.dev)?\/(.+)$/i

/** Rejects if an argument is invalid or a named unit does not exist. */
export async function resolveLogSubjects(
  api: Api,
  words: readonly string[],
  labelSelector: string | undefined,
  signal: AbortSignal,
): Promise<Subjects> {
  if (words.length === 0 && labelSelector === undefined)
    throw new Error('specify a unit, machine/NAME or -l, for example: flotilla journal web -f')
  const machines = words.flatMap((word) => MACHINE.exec(word)?.[1] ?? [])
  const names = words.filter((word) => !MACHINE.test(word)).map(unitNameOf)
  const selections = await Promise.all(
    names.map(async (name) => selectionOf(asUnit(await readObject(api, UNITS, name, { signal })))),
  )
  const labelled = labelSelector === undefined ? [] : [{ query: { labelSelector }, matches: isNoSet }]
  return { machines, selections: [...selections, ...labelled] }
}

/** Instances are identified only by owner reference, which no selector matches, so sets list all units. */
function selectionOf(unit: Readonly<Unit>): UnitSelection {
  const { name } = unit.metadata
  if (isParent(unit)) return { query: {}, matches: (other) => isInstanceOf(other, unit) }
  return { query: { fieldSelector: fieldEquals('metadata.name', name) }, matches: () => true, single: name }
}

function isNoSet(unit: Readonly<Unit>): boolean {
  return !isParent(unit)
}

interface Found {
  /** Sorted by name, without duplicates. */
  readonly units: readonly Readonly<Unit>[]
  /** The resource version at which each selection's watch starts. */
  readonly versions: readonly string[]
}

export async function findUnits(api: Api, selections: readonly UnitSelection[], signal: AbortSignal): Promise<Found> {
  const found = new Map<string, Readonly<Unit>>()
  const versions: string[] = []
  for (const { query, matches } of selections) {
    const { items, resourceVersion } = await listObjects(api, UNITS, { ...query, signal })
    for (const unit of items.map(asUnit)) if (matches(unit)) found.set(unit.metadata.name, unit)
    versions.push(resourceVersion)
  }
  return { units: [...found.values()].toSorted(byName), versions }
}

interface UnitListener {
  readonly see: (unit: Readonly<Unit>) => void
  readonly gone: (name: string, selection: UnitSelection) => void
}

/** Reports changes to a selection until aborted. Rejects on a permanent error. */
async function watchSelection(
  api: Api,
  selection: UnitSelection,
  resourceVersion: string,
  { see, gone }: UnitListener,
  signal: AbortSignal,
): Promise<void> {
  const { query, matches } = selection
  const known = new Set<string>()
  const note = (unit: Readonly<Unit>): void => {
    known.add(unit.metadata.name)
    see(unit)
  }
  const relist = async (): Promise<string> => {
    const list = await listObjects(api, UNITS, { ...query, signal })
    const units = list.items.map(asUnit).filter(matches)
    const names = new Set(units.map(({ metadata }) => metadata.name))
    for (const name of known) if (!names.has(name)) gone(name, selection)
    for (const unit of units) note(unit)
    return list.resourceVersion
  }
  const options = { ...query, accept: 'application/json', resourceVersion, relist, onConnection: () => {}, signal }
  for await (const { type, object } of followChanges(api, UNITS, options)) {
    const unit = asUnit(object)
    if (!matches(unit)) continue
    if (type === 'DELETED') gone(unit.metadata.name, selection)
    else note(unit)
  }
}
