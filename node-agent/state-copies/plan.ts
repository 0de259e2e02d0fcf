/** Decides whether a Unit may start on this machine's directories, and what is stored and reported about them. Pure. */
import { staysWithState } from '../../crds/backup/state-directories.ts'
import type { CopyReport } from '../../crds/machine/data-copy.ts'
import type { Unit } from '../../crds/unit/unit.ts'
import { type Copy, generationOf } from '../../lib/data-copies/copies.ts'
import type { Entry } from './ledger.ts'
import type { LocatedCopy } from './locate.ts'

export interface StartFacts {
  readonly unit: Readonly<Unit>
  readonly machineName: string
  /** Where the server has recorded the current copy. Undefined if the server is unreachable. */
  readonly location: NonNullable<Unit['status']>['state']
  /** The unit's copies on this machine. */
  readonly copies: readonly LocatedCopy[]
  /** Whether the unit's state directories contain files, whichever copy they are. */
  readonly hasFiles: boolean
}

export const UNKNOWN_COPY = 'the machine does not have this copy, as after a reinstallation'

export function isInPlace({ suffix, missing }: LocatedCopy): boolean {
  return suffix === undefined && missing === undefined
}

/** The copy that the unit gets if it starts here. One whose directories were never created is the last choice. */
export function findActive(copies: readonly LocatedCopy[]): LocatedCopy | undefined {
  return copies.filter(isInPlace).sort((a, b) => b.paths.length - a.paths.length || byGeneration(a, b))[0]
}

function byGeneration(a: LocatedCopy, b: LocatedCopy): number {
  return (b.entry.generation ?? 0) - (a.entry.generation ?? 0)
}

/** Why the unit must wait, or undefined if it may start on the directories that are in place. */
export function findStartObstacle(facts: StartFacts): string | undefined {
  const { unit, machineName, location, copies, hasFiles } = facts
  const key = `unit/${unit.metadata.name}`
  const isElsewhere = location?.machineName !== undefined && location.machineName !== machineName
  if (isElsewhere && staysWithState(unit))
    return `its state is on ${location.machineName}; to bring it here, run: flotilla volume move ${key} --to ${machineName}`

  const expected = isElsewhere ? undefined : findExpected(facts)
  const remedies = `"flotilla volume list ${key}" shows its copies and backups, and "flotilla volume reset ${key}" starts it empty`
  if (expected?.missing?.isUnmounted) return `${expected.missing.message}; the unit starts when that disk is mounted`
  if (expected && isOutdated(expected, facts)) return `a newer copy has replaced its state on this machine; ${remedies}`
  // Files that have taken the place of the current copy become another copy, and the controller reports the change.
  if (findActive(copies) || hasFiles) return undefined
  if (expected) return `${expected.missing?.message ?? 'a transfer has set its state aside'}; ${remedies}`
  const isUnknownHere = !isElsewhere && location?.copyName !== undefined
  return isUnknownHere && staysWithState(unit) ? `its state is missing: ${UNKNOWN_COPY}; ${remedies}` : undefined
}

/** The copy that the server names as current, or else the last one that was current on this machine. */
function findExpected({ location, copies }: StartFacts): LocatedCopy | undefined {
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
    suffix,
    inUse,
    isEmpty: !inUse && !missing && !hasFiles,
    installedBy: entry.installedBy,
    generation: entry.generation,
    isLeftBehind: entry.isLeftBehind,
    isSuperseded: entry.isSuperseded,
  }
}
