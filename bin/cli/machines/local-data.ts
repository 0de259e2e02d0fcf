/** Reads the data that a drain moves or leaves. The warnings about it come from the server. */

import { UNITS, VOLUMES } from '../../../lib/client/resources.ts'
import { ownerKey } from '../../../lib/domain/data-copies/copies.ts'
import { findMovableData, type MovableData } from '../../../lib/domain/data-copies/movable.ts'
import { MAX_NAMED, type SoleCopy } from '../../../lib/domain/data-copies/on-machine.ts'
import { findStayingCopies, findStayingState, listStatePaths } from '../../../lib/domain/data-copies/staying.ts'
import { hasFeature } from '../../../lib/domain/operations/client/fleet-info.ts'
import { warnIfForbidden } from '../../../lib/domain/operations/client/forbidden.ts'
import { listObjects } from '../../../lib/domain/operations/client/objects.ts'
import { printable } from '../../../lib/util/printable.ts'
import type { Session } from '../client/session.ts'
import { listCopies } from '../volumes/copies.ts'
import { warnIfUnchecked } from '../volumes/unchecked.ts'

interface LocalVolume {
  readonly name: string
  /** `NAMESPACE/NAME` */
  readonly claim: string
  /** Set if another machine keeps a copy of the claim. */
  readonly hasOlderCopy?: true
}

interface KeptCopy {
  /** Name of the DataCopy. */
  readonly name: string
  readonly owner: string
  readonly reason: string | undefined
}

interface UnitState {
  readonly unit: string
  readonly directories: readonly string[]
}

/** Part of the output of `drain -o json`. Empty lists are omitted. */
interface LocalData {
  readonly volumes?: readonly LocalVolume[]
  readonly unitState?: readonly UnitState[]
  readonly keptCopies?: readonly KeptCopy[]
}

export async function readMovableData(
  { api, signal }: Session,
  machine: string,
  isRemoval: boolean,
): Promise<MovableData> {
  const { items: volumes } = await listObjects(api, VOLUMES, { signal })
  const { items: units } = await listObjects(api, UNITS, { signal })
  return findMovableData(machine, volumes, units, isRemoval)
}

/** Prints the data that stays, unless the server's warnings name all of it. */
export async function reportLocalData(session: Session, machine: string, moving?: MovableData): Promise<LocalData> {
  await warnIfUnchecked(session, `whether ${machine} stores the only copy of a volume or a loaded image`)
  const data = await readLocalData(session, machine, moving)
  const lines = describeLocalData(data)
  const namedByServer = (await hasFeature(session, 'DataWarnings')) ? MAX_NAMED : 0
  if (lines.length > namedByServer) {
    session.out.warn(`this data stays behind on ${machine}:`)
    for (const line of lines) session.out.note(printable(`  ${line}`))
  }
  return data
}

function describeLocalData({ volumes = [], unitState = [], keptCopies = [] }: LocalData): string[] {
  return [
    ...volumes.map(({ name, claim }) => `persistentvolume/${name} (claim ${claim})`),
    ...unitState.map(({ unit, directories }) => `unit/${unit} (${directories.join(', ')})`),
    ...keptCopies.map(({ name, owner, reason }) => `${owner} (copy ${name}, ${reason})`),
  ]
}

export async function readLocalData(session: Session, machine: string, moving?: MovableData): Promise<LocalData> {
  const omit = warnIfForbidden(session, `not all data on ${machine} is listed`)
  const allCopies = await listCopies(session, undefined).catch(omit)
  const allUnits = await listObjects(session.api, UNITS, { signal: session.signal }).catch(omit)
  const copies = findStayingCopies(machine, allCopies ?? [], moving)
  const units = findStayingState(machine, allUnits?.items ?? [], moving)
  const volumes = copies.filter(isInVolumeList).map(toLocalVolume)
  const unitState = units.map((unit) => ({ unit: unit.metadata.name, directories: listStatePaths(unit) }))
  const keptCopies = copies.filter((each) => !each.isCurrent && !isInVolumeList(each)).map(toKeptCopy)
  return {
    ...(volumes.length > 0 && { volumes }),
    ...(unitState.length > 0 && { unitState }),
    ...(keptCopies.length > 0 && { keptCopies }),
  }
}

/** The volume of a claim, or the retained volume of a deleted one. */
function isInVolumeList({ copy, isCurrent }: SoleCopy): boolean {
  return copy.spec.volumeName !== undefined && (isCurrent || copy.status?.reason === 'OwnerDeleted')
}

function toLocalVolume({ copy, hasOlderCopy }: SoleCopy): LocalVolume {
  const { volumeName = '', owner } = copy.spec
  return { name: volumeName, claim: `${owner.namespace}/${owner.name}`, ...(hasOlderCopy && { hasOlderCopy }) }
}

function toKeptCopy({ copy }: SoleCopy): KeptCopy {
  return { name: copy.metadata.name, owner: ownerKey(copy), reason: copy.status?.reason }
}
