/** Opens, continues and ends the problems of one scope, from what the diagnosis finds now. Pure. */
import type { ObjectRef } from '../../lib/diagnosis/report.ts'
import { DROPPED, describeGap } from './gap.ts'
import { type StoredDescription, type StoredEntry, toTime } from './pages.ts'
import { MAX_PAGE_ENTRIES } from './retention.ts'

export interface Finding {
  readonly object: ObjectRef
  readonly description: StoredDescription
  readonly isDown?: true | undefined
  /** Set if it says nothing about the object's present health, as for an overdue backup. */
  readonly isAdvisory?: boolean
  readonly since?: string | undefined
}

export interface DatedFinding extends Finding {
  /** Undefined if the finding can only continue a problem, as for a workload that is starting for the first time. */
  readonly startMs: number | undefined
}

/** The reason of an object that is down, but still within the grace period after which the diagnosis names a cause. */
export const UNAVAILABLE = 'Unavailable'
/** The reason of an outage that was reconstructed after a reboot. */
export const REBOOTED = 'MachineRebooted'
/** A problem that returns within this time is the same one. */
export const MERGE_MS = 120_000
/** Bounds the size of an entry. A problem that returns more often continues in a new one. */
export const MAX_PAUSES = 30

export function isSameProblem(one: string, other: string): boolean {
  const normalize = (reason: string): string => (reason === 'ErrImagePull' ? 'ImagePullBackOff' : reason)
  return normalize(one) === normalize(other)
}

/** A description is kept as first seen, because messages contain ages and counters, and each change costs a write. */
export function planProblems(
  before: readonly StoredEntry[],
  findings: readonly DatedFinding[],
  nowMs: number,
  findRecoveryMs?: (entry: StoredEntry) => number | undefined,
) {
  const isFinished = ({ end }: StoredEntry): boolean => Math.abs(nowMs - Date.parse(end ?? '')) > MERGE_MS
  const finished = before.filter(isFinished)
  const unmatched = new Set(before.filter((entry) => !isFinished(entry)))
  const open: StoredEntry[] = []
  let dropped: Finding | undefined
  for (const finding of findings) {
    const entry = findEntry(unmatched, finding)
    if (entry === undefined) {
      if (finding.startMs === undefined) continue
      if (open.length + unmatched.size < MAX_PAGE_ENTRIES) open.push(createEntry(finding, finding.startMs))
      else dropped = finding
      continue
    }
    unmatched.delete(entry)
    const splitMs = findSplitMs(entry, finding, nowMs)
    if (splitMs !== undefined) finished.push(endEntry(entry, splitMs))
    open.push(splitMs === undefined ? continueEntry(entry, finding, nowMs) : createEntry(finding, splitMs))
  }
  if (dropped) {
    const gap = [...unmatched].find(({ type }) => type === 'Gap') ?? createGap(dropped.object.namespace, nowMs)
    unmatched.delete(gap)
    open.push({ ...gap, end: undefined })
  }
  for (const entry of unmatched) open.push(endEntry(entry, findRecoveryMs?.(entry) ?? nowMs))
  return { open, finished }
}

function findEntry(
  entries: Iterable<StoredEntry>,
  { object, description, isAdvisory }: Finding,
): StoredEntry | undefined {
  const own = [...entries].filter((each) => each.object.name === object.name && each.object.kind === object.kind)
  const lasting = own.filter(({ end }) => end === undefined)
  const same = own.find(({ reason }) => isSameProblem(reason, description.reason))
  if (description.reason === UNAVAILABLE) return lasting.find(({ isDown }) => isDown) ?? same
  if (same || isAdvisory) return same
  return lasting.find(({ reason }) => reason === UNAVAILABLE)
}

/** An outage within a long problem gets an entry of its own, so that its duration is right. */
function findSplitMs(entry: StoredEntry, { isDown }: Finding, nowMs: number): number | undefined {
  const isReturning = findPauseStart(entry, isDown) !== undefined
  if (isReturning && (entry.pauses?.length ?? 0) >= MAX_PAUSES) return nowMs
  if (isDown) return !entry.isDown && nowMs - Date.parse(entry.start) > MERGE_MS ? nowMs : undefined
  const servingMs = Date.parse(entry.servingSince ?? '')
  return nowMs - servingMs > MERGE_MS ? servingMs : undefined
}

/** The start of the pause that a finding ends, if any. */
function findPauseStart({ end, servingSince }: StoredEntry, isDown: Finding['isDown']): string | undefined {
  return end ?? (isDown && servingSince)
}

function addPause(pauses: StoredEntry['pauses'], start: string | undefined, end: string): StoredEntry['pauses'] {
  return start !== undefined && start < end ? [...(pauses ?? []), { start, end }] : pauses
}

function createEntry({ object, description, isDown }: Finding, startMs: number): StoredEntry {
  const start = toTime(startMs)
  return { id: `${start} ${description.reason}`, type: 'Problem', object, start, ...description, isDown }
}

function createGap(namespace: string | undefined, nowMs: number): StoredEntry {
  const start = toTime(nowMs)
  const cause = `only ${MAX_PAGE_ENTRIES} problems are recorded at a time`
  return { id: `${start} ${DROPPED}`, ...describeGap(DROPPED, namespace), start, cause }
}

function continueEntry(entry: StoredEntry, { description, isDown, startMs }: DatedFinding, nowMs: number): StoredEntry {
  const isExplained = entry.reason === UNAVAILABLE && description.reason !== UNAVAILABLE
  const isWorse = isDown && !entry.isDown
  const pauseStart = findPauseStart(entry, isDown)
  // A finding can still carry the start of its first occurrence.
  const returnMs = startMs !== undefined && startMs > Date.parse(pauseStart ?? '') ? startMs : nowMs
  const isServing = entry.isDown && !isDown
  // The time before a problem became an outage is not downtime.
  const pauses = isWorse
    ? addPause(undefined, entry.start, toTime(startMs ?? nowMs))
    : addPause(entry.pauses, pauseStart, toTime(returnMs))
  return {
    ...entry,
    ...((isExplained || isWorse) && { ...description, forTenants: undefined }),
    ...(isExplained && { start: toTime(Math.min(Date.parse(entry.start), startMs ?? nowMs)) }),
    ...(pauseStart && { end: undefined, count: isServing ? entry.count : (entry.count ?? 1) + 1 }),
    pauses,
    isDown: entry.isDown ?? isDown,
    servingSince: isServing ? (entry.servingSince ?? toTime(returnMs)) : undefined,
  }
}

function endEntry(entry: StoredEntry, endMs: number): StoredEntry {
  // The clock may have been set back.
  const end = entry.end ?? toTime(Math.max(endMs, Date.parse(entry.pauses?.at(-1)?.end ?? entry.start)))
  return { ...entry, end, pauses: addPause(entry.pauses, entry.servingSince, end), servingSince: undefined }
}
