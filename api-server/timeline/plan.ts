/** Opens, continues and ends the problems of one scope, from what the diagnosis finds now. Pure. */
import { Machine } from '../../crds/index.ts'
import { CONTROL_PLANE, type ObjectRef } from '../../lib/domain/diagnosis/report.ts'
import { DROPPED, describeGap } from './gap.ts'
import { type StoredDescription, type StoredEntry, toTime } from './pages.ts'
import { byStart, MAX_PAGE_ENTRIES } from './retention.ts'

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
export const MERGE_WINDOW_MS = 120_000
/** Bounds the size of an entry. A problem that returns more often continues in a new one. */
export const MAX_PAUSES = 30
/** Bounds the entries that one problem has at a time. Further machines share an entry. */
export const MAX_MACHINE_ENTRIES = 3
/** The reasons with which the diagnosis reports a crash. */
export const CRASH_REASONS = ['CrashLoopBackOff', 'Error', 'Failed', 'CrashLoop']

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
  const isFinished = ({ end }: StoredEntry): boolean => Math.abs(nowMs - Date.parse(end ?? '')) > MERGE_WINDOW_MS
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
  const similar = own.filter(({ reason }) => isSameProblem(reason, description.reason))
  const same = chooseByMachine(similar, description)
  if (description.reason === UNAVAILABLE) return lasting.find(({ isDown }) => isDown) ?? same
  if (same || isAdvisory) return same
  return lasting.find(({ reason }) => reason === UNAVAILABLE)
}

/** Chooses among the entries of one problem. Undefined if the finding needs an entry for its own machine. */
function chooseByMachine(entries: readonly StoredEntry[], description: StoredDescription): StoredEntry | undefined {
  const lasting = entries.find(({ end }) => end === undefined)
  const isMachineFault = [Machine.kind, CONTROL_PLANE].includes(description.quotes?.kind ?? '')
  // The diagnosis names only one of several failing replicas, so another name does not mean another incident.
  if (lasting && !(isMachineFault && isElsewhere(lasting, description))) return lasting
  const matching = entries.find((entry) => entry.hasSpread || locate(entry) === locate(description))
  if (matching) return matching
  // The replicas of a crash loop take turns, and the crashes themselves are recorded with their machines.
  const isShared = CRASH_REASONS.includes(description.reason) || entries.length >= MAX_MACHINE_ENTRIES
  return isShared ? (lasting ?? entries.toSorted(byStart).at(-1)) : undefined
}

function locate({ machine, relatedMachines }: StoredDescription): string | undefined {
  return machine ?? relatedMachines
}

function isElsewhere(entry: StoredEntry, description: StoredDescription): boolean {
  return locate(description) !== undefined && locate(description) !== locate(entry)
}

/** An outage within a long problem gets an entry of its own, so that its duration is right. */
function findSplitMs(entry: StoredEntry, { isDown }: Finding, nowMs: number): number | undefined {
  const isReturning = findPauseStart(entry, isDown) !== undefined
  if (isReturning && (entry.pauses?.length ?? 0) >= MAX_PAUSES) return nowMs
  if (isDown) return !entry.isDown && nowMs - Date.parse(entry.start) > MERGE_WINDOW_MS ? nowMs : undefined
  const servingMs = Date.parse(entry.servingSince ?? '')
  return nowMs - servingMs > MERGE_WINDOW_MS ? servingMs : undefined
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
  const id = [start, description.reason, locate(description)].filter(Boolean).join(' ')
  return { id, type: 'Problem', object, start, ...description, isDown }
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
    ...(locate(entry) !== undefined && isElsewhere(entry, description) && { hasSpread: true }),
    ...((isExplained || isWorse) && { ...description, forTenants: undefined, hasSpread: undefined }),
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
