/** The copies whose data the fleet would lose with a machine. Pure. */

import { groupBy } from '../../util/group-by.ts'
import { abbreviateList } from '../../util/text.ts'
import {
  type Copy,
  findCurrent,
  formatDiscardCommand,
  formatRevertCommand,
  isDeletedUnused,
  isDiskAbsent,
  isKept,
  isLost,
  ownerKey,
} from './copies.ts'
import { type DeletionRequest, mayDelete } from './deletion.ts'
import { describeRedundancy, type RedundancySources } from './redundancy.ts'

/** Per warning, because warnings are HTTP headers. */
export const MAX_NAMED = 10
const MAX_EXPLAINED = 4

export interface SoleCopy {
  readonly copy: Copy
  readonly isCurrent: boolean
  /** Whether another machine keeps a copy of the same owner. */
  readonly hasOlderCopy: boolean
  /** Whether it is a kept copy that the user has not given up, by replacing it or by deleting its owner. */
  readonly needsDecision: boolean
}

/** The machine's current copies, and its kept ones that may have unique data. Sorted by owner. */
export function findSoleDataCopies(machine: string, copies: readonly Copy[]): SoleCopy[] {
  const byOwner = groupBy(copies, ownerKey)
  const stored = copies.filter((copy) => copy.spec.machineName === machine && isStored(copy))
  const found = stored.flatMap((copy): SoleCopy[] => {
    const siblings = byOwner.get(ownerKey(copy)) ?? []
    const current = findCurrent(siblings)
    const isCurrent = copy === current
    if (!isCurrent && !hasUniqueData(copy, siblings, 'IfSafe')) return []
    const hasOlderCopy = siblings.some(
      (other) => isKept(other) && isStored(other) && other.spec.machineName !== machine,
    )
    const hasOwner = current !== undefined && copy.status?.reason !== 'OwnerDeleted'
    const needsDecision = hasOwner && hasUniqueData(copy, siblings, 'Transfer')
    return [{ copy, isCurrent, hasOlderCopy, needsDecision }]
  })
  return found.sort((a, b) => ownerKey(a.copy).localeCompare(ownerKey(b.copy)))
}

/** A disk that is not mounted still has its data. */
function isStored(copy: Copy): boolean {
  return !isLost(copy) || isDiskAbsent(copy)
}

/** Losing a kept copy with its machine is as safe as deleting it, except that no reclaim policy prevents it. */
function hasUniqueData(copy: Copy, siblings: readonly Copy[], request: DeletionRequest): boolean {
  if (!isKept(copy) || copy.spec.discard === 'Force' || copy.status?.report?.isEmpty) return false
  if (isDeletedUnused(copy)) return false
  const unprotected: Copy = { ...copy, status: { ...copy.status, isRetained: false } }
  return !mayDelete(unprotected, siblings, request).isAllowed
}

function describeOnlyCopy(copies: readonly SoleCopy[]): string {
  return copies.some(({ hasOlderCopy }) => hasOlderCopy) ? 'the only current copy' : 'the only copy'
}

/** `copies` is undefined if the reader may not list them. */
export function describeMachineData(
  machine: string,
  copies: readonly Copy[] | undefined,
  sources: RedundancySources,
): string[] {
  if (copies === undefined)
    return [`${machine} may store the only copy of volumes and unit state, which you may not list`]
  return describeSoleCopies(machine, findSoleDataCopies(machine, copies), sources)
}

/** One sentence for the copies without a replica or backup, one for each of the others, and one for the kept copies. */
export function describeSoleCopies(machine: string, sole: readonly SoleCopy[], sources: RedundancySources): string[] {
  const current = sole
    .filter(({ isCurrent }) => isCurrent)
    .map((each) => ({ ...each, clauses: describeRedundancy(each.copy, sources) }))
  const unique = current.filter(({ clauses }) => clauses.length === 0)
  const redundant = current.filter(({ clauses }) => clauses.length > 0)
  const kept = sole.filter(({ isCurrent }) => !isCurrent)
  const sentences: string[] = []
  if (unique.length > 0)
    sentences.push(
      `${machine} stores ${describeOnlyCopy(unique)} of ${listOwners(unique)}; that data does not move to another machine`,
    )
  for (const each of redundant.slice(0, MAX_EXPLAINED))
    sentences.push([`${machine} stores ${listOwners([each])}`, ...each.clauses].join('; '))
  if (redundant.length > MAX_EXPLAINED)
    sentences.push(`${machine} also stores ${listOwners(redundant.slice(MAX_EXPLAINED))}`)
  if (kept.length > 0)
    sentences.push(
      `${machine} keeps earlier data of ${listOwners(kept)} that may exist nowhere else; see "flotilla volume list"`,
    )
  return sentences
}

/** The effect of a cordon on the workloads that run only with their data. Takes the copies of those workloads. */
export function describePinnedData(machine: string, copies: readonly Copy[]): string[] {
  const current = findSoleDataCopies(machine, copies).filter(({ isCurrent }) => isCurrent)
  const units = current.filter(({ copy }) => copy.spec.owner.kind === 'Unit')
  const claims = current.filter(({ copy }) => copy.spec.owner.kind !== 'Unit')
  const sentences: string[] = []
  if (units.length > 0)
    sentences.push(
      `${machine} stores ${listOwners(units)}; such units stay with their state, and do not start on another machine`,
    )
  if (claims.length > 0) sentences.push(`${machine} stores ${listOwners(claims)}; ${describePinnedPods(machine)}`)
  return sentences
}

export function describePinnedPods(machine: string): string {
  return `an evicted pod that needs this data stays down until you uncordon ${machine}`
}

function listOwners(copies: readonly SoleCopy[]): string {
  const names = copies.map(({ copy, isCurrent }) => {
    const { kind, namespace, name } = copy.spec.owner
    if (kind !== 'Unit') return `claim ${namespace}/${name}`
    return isCurrent ? `the state of unit/${name}` : `unit/${name}`
  })
  return abbreviateList([...new Set(names)], MAX_NAMED)
}

/** The commands that bring a kept copy back or delete it, if its machine is cordoned. */
export function describeChoices(copy: Copy): string {
  const mount = isDiskAbsent(copy) ? 'mount its disk, and ' : ''
  const revert = `to use it, ${mount}run "flotilla uncordon ${copy.spec.machineName}" and "${formatRevertCommand(copy)}"`
  return copy.status?.isRetained ? revert : `${revert}; to delete it, run "${formatDiscardCommand(copy)}"`
}
