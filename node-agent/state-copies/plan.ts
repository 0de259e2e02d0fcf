/** Decides whether a Unit may start on this machine's directories, and what is stored and reported about them. Pure. */

import type { CopyReport } from '../../crds/machine/data-copy.ts'
import type { Unit } from '../../crds/unit/unit.ts'
import { overlaps, stateDirectories } from '../../lib/domain/backups/state-directories.ts'
import { type Copy, generationOf } from '../../lib/domain/data-copies/copies.ts'
import { findMountPoint } from '../../lib/os/mount-points.ts'
import type { Directory, Entry } from './ledger.ts'
import type { LocatedCopy } from './locate.ts'

export interface StartFacts {
  readonly unit: Readonly<Unit>
  readonly machineName: string
  /** Whether the unit must not start on any other copy than its current one. */
  readonly isPinned: boolean
  /** Where the server has recorded the current copy. Undefined if the server is unreachable. */
  readonly location: NonNullable<Unit['status']>['state']
  /** The unit's copies on this machine. */
  readonly copies: readonly LocatedCopy[]
  /** The unit's state directories that contain data, whichever copy they are. */
  readonly filled: readonly string[]
}

export const UNKNOWN_COPY = 'the machine does not have this copy, as after a reinstallation'

export function isInPlace({ suffix, missing }: LocatedCopy): boolean {
  return suffix === undefined && missing === undefined
}

/** False for a directory that an earlier version of the unit file has named. */
export function isStillNamed({ name }: Directory, unit: Readonly<Unit>): boolean {
  return stateDirectories(unit).some((other) => overlaps(name, other))
}

function isUsable({ entry }: LocatedCopy, unit: Readonly<Unit>): boolean {
  return entry.directories.some((directory) => isStillNamed(directory, unit))
}

/** The copy that the unit gets if it starts here. One whose directories were never created is the last choice. */
export function findActive(unit: Readonly<Unit>, copies: readonly LocatedCopy[]): LocatedCopy | undefined {
  const candidates = copies.filter((copy) => isInPlace(copy) && isUsable(copy, unit))
  return candidates.sort((a, b) => b.paths.length - a.paths.length || byGeneration(a, b))[0]
}

function byGeneration(a: LocatedCopy, b: LocatedCopy): number {
  return (b.entry.generation ?? 0) - (a.entry.generation ?? 0)
}

/** Why the unit must wait, or undefined if it may start on the directories that are in place. */
export function findStartObstacle(facts: StartFacts): string | undefined {
  const { unit, machineName, isPinned, location, copies, filled } = facts
  const key = `unit/${unit.metadata.name}`
  if (isElsewhere(facts) && isPinned)
    return `its state is on ${location?.machineName}; to bring it here, run: flotilla volume move ${key} --to ${machineName}`

  const expected = findExpected(facts)
  if (expected) return isUsable(expected, unit) ? describeDisplacement(expected, facts) : undefined
  if (!isPinned) return undefined
  // The machine has run the unit before it had a ledger, or the user has put the files there.
  const hasUnrecordedFiles = copies.length === 0 && filled.length > 0
  if (location === undefined && !hasUnrecordedFiles) return 'only the API server knows where its state is'
  const isUnknownHere = location?.copyName !== undefined && !findActive(unit, copies) && filled.length === 0
  return isUnknownHere ? `its state is missing: ${UNKNOWN_COPY}; ${suggestRemedies(key)}` : undefined
}

function describeDisplacement(expected: LocatedCopy, facts: StartFacts): string | undefined {
  const { unit, copies, filled } = facts
  const { entry, missing } = expected
  const key = `unit/${unit.metadata.name}`
  const superseded = `a newer copy has replaced its state on this machine; if that copy is lost, run: flotilla volume revert ${key} --copy ${entry.name}`
  if (missing?.isUnmounted) return `${missing.message}; the unit starts when that disk is mounted`
  if (isOutdated(expected, facts)) return superseded
  // Files that have taken the place of the current copy become another copy, and the controller reports the change.
  const lacking = expected.displaced.filter((name) => stateDirectories(unit).includes(name) && !filled.includes(name))
  const replacements = findActive(unit, copies)?.entry.directories ?? []
  if (lacking.every((name) => replacements.some((directory) => overlaps(directory.name, name)))) return undefined
  return missing ? `${missing.message}; ${suggestRemedies(key)}` : superseded
}

function suggestRemedies(key: string): string {
  return `"flotilla volume list ${key}" shows its copies and backups, and "flotilla volume reset ${key}" starts it empty`
}

export function isElsewhere({ location, machineName }: StartFacts): boolean {
  return (location?.machineName ?? machineName) !== machineName
}

/** The copy that the server names as current, or else the last one that was current on this machine. */
export function findExpected(facts: StartFacts): LocatedCopy | undefined {
  const { location, copies } = facts
  if (isElsewhere(facts)) return undefined
  if (location?.copyName) return copies.find(({ entry }) => entry.name === location.copyName)
  const candidates = copies.filter(({ entry, suffix }) => !entry.isSuperseded && (entry.generation || !suffix))
  return candidates.sort(byGeneration)[0]
}

/** A server that was restored from a backup can name a generation that this machine knows to be superseded. */
function isOutdated(copy: LocatedCopy, { location }: StartFacts): boolean {
  const { isSuperseded = false, generation = 0 } = copy.entry
  return isInPlace(copy) && isSuperseded && generation >= (location?.generation ?? 0)
}

/** Adds the record's generation and role to the entry, unless the entry is ahead of a restored server. */
export function learnRole(entry: Entry, record: Copy): Entry {
  const generation = generationOf(record)
  if (generation === 0 || generation < (entry.generation ?? 0)) return entry
  const { role, reason } = record.status ?? {}
  const isSuperseded = role !== 'Current' && reason !== 'OwnerDeleted'
  if (!isSuperseded && entry.isSuperseded && generation === entry.generation) return entry
  return { ...entry, generation, isSuperseded, isLeftBehind: reason === 'LeftBehind' }
}

export function buildReport(copy: LocatedCopy, inUse: boolean, hasFiles: boolean): CopyReport {
  const { entry, paths, suffix, missing } = copy
  return {
    state: missing ? 'Missing' : 'Present',
    message: missing?.message,
    isDiskAbsent: missing?.isUnmounted || undefined,
    paths: [...paths],
    unconfirmedPaths: copy.unconfirmedPaths?.slice(),
    suffix,
    inUse,
    isEmpty: !inUse && !missing && !hasFiles,
    installedBy: entry.installedBy,
    generation: entry.generation,
    isLeftBehind: entry.isLeftBehind,
    isSuperseded: entry.isSuperseded,
  }
}

/** Judges a directory that cannot be read by its record. Only another name on another file system rules out sharing. */
export function mayShare({ name, mountPoint }: Directory, copy: LocatedCopy, mountPoints: readonly string[]): boolean {
  if (mountPoint === undefined || !mountPoints.includes(mountPoint)) return true
  if (copy.entry.directories.some((own) => overlaps(name, own.name))) return true
  return copy.paths.some((path) => findMountPoint(path, mountPoints) === mountPoint)
}
