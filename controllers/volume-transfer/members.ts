/**
 * Collects the transfers of claims that switch together, and drafts those that the client has not created. Pure.
 *
 * An added transfer has the UID of the requested one as its group name, so it can never start alone.
 */
import { createHash } from 'node:crypto'
import { backupNamePrefix } from '../../crds/backup/volume-backup.ts'
import { REQUESTED_BY } from '../../crds/keys/volumes.ts'
import { transferOperation, transferTarget, wasUnnecessary } from '../../crds/machine/volume-transfer.ts'
import { findApplication } from './application.ts'
import type { Refusal } from './choose-machine.ts'
import { listCompanions } from './companions.ts'
import { findRevertedVolume } from './kept-volumes.ts'
import { type Companion, findMemberUids, findTransfer, type Members, type Observed, type Transfer } from './observed.ts'

/** The transfer for which the controller has added this one. */
export function findRequest({ spec }: Transfer, observed: Observed): Transfer | undefined {
  return spec.group && findTransfer(spec.group.name, observed)
}

/** The group, if a client has listed its members. */
export function findExplicitGroup(transfer: Transfer, observed: Observed): Transfer['spec']['group'] {
  return findRequest(transfer, observed) ? undefined : transfer.spec.group
}

/** Why an added transfer is obsolete. The other claims still move to a requested one that was already in place. */
export function findRequestFailure(transfer: Transfer, observed: Observed): string | undefined {
  const request = findRequest(transfer, observed)
  if (request?.status?.phase === undefined || wasUnnecessary(request)) return undefined
  if (request.status.phase === 'Failed') return request.status.message
  return `volumetransfer/${request.metadata.name} no longer needs it`
}

/** The members that await admission, one per claim. Transfers without a group join those of the same application. */
export function collectMembers(transfer: Transfer, observed: Observed): Members {
  const group = findExplicitGroup(transfer, observed)
  const pending = listGroup(transfer, observed).filter(
    (other) => findMemberUids(other, observed) === undefined && !findRequestFailure(other, observed),
  )
  const members: [Transfer, ...Transfer[]] = [transfer]
  // The iteration also visits the members that it adds.
  for (const member of members) {
    for (const claimName of group?.claimNames ?? listRelatedClaims(member, observed)) {
      const follower = findByClaim(pending, claimName)
      if (follower && !findByClaim(members, claimName)) members.push(follower)
    }
  }
  return members
}

function listRelatedClaims(transfer: Transfer, observed: Observed): string[] {
  const { claimNames } = findApplication([transfer.spec.claimName ?? ''], observed)
  return [...claimNames, ...listCompanions(transfer, observed).map(({ spec }) => spec.claimName)]
}

function findByClaim(transfers: readonly Transfer[], claimName: string): Transfer | undefined {
  return transfers.find(({ spec }) => spec.claimName === claimName)
}

function listGroup(transfer: Transfer, observed: Observed): Transfer[] {
  const name = findExplicitGroup(transfer, observed)?.name
  return observed.transfers.filter((other) => findExplicitGroup(other, observed)?.name === name)
}

/** The claims of an explicit group whose transfers do not exist yet. */
export function findAbsentClaims(transfer: Transfer, observed: Observed): string[] {
  const present = listGroup(transfer, observed)
  return (findExplicitGroup(transfer, observed)?.claimNames ?? []).filter((name) => !findByClaim(present, name))
}

export function findGroupFailure(transfer: Transfer, observed: Observed): string | undefined {
  const group = findExplicitGroup(transfer, observed)
  if (group === undefined) return findRequestFailure(transfer, observed)
  const transfers = listGroup(transfer, observed)
  if (transfers.some(({ status }) => status?.members))
    return `the group ${group.name} has already been used; choose another name`
  const claimLists = new Set(transfers.map(({ spec }) => spec.group?.claimNames.toSorted().join()))
  if (claimLists.size > 1) return `the transfers of the group ${group.name} must list the same claimNames`
  return transfers.find(({ status }) => status?.phase === 'Failed')?.status?.message
}

/** The transfers that the application needs besides `members`. An explicit group is never extended. */
export function draftMissingMembers(members: Members, observed: Observed): Transfer[] | Refusal {
  const [leader] = members
  if (findExplicitGroup(leader, observed)) return findOmission(members, observed) ?? []
  const missing = new Map<string, Companion>()
  for (const companion of members.flatMap((member) => listCompanions(member, observed))) {
    const { spec, obstacle } = companion
    const existing = findByClaim(members, spec.claimName)
    if (existing && !bringsSameData(existing, companion, observed)) {
      const conflict = `volumetransfer/${existing.metadata.name} gives pvc/${spec.claimName} data from another time`
      return { refusal: `${conflict}; create only one transfer, or list both in spec.group` }
    }
    if (existing) continue
    if (obstacle) return { refusal: obstacle, lacksMembers: true }
    // A claim that gets other data need not be moved as well.
    if (!missing.has(spec.claimName) || transferOperation(companion) !== 'Move') missing.set(spec.claimName, companion)
  }
  const claimNames = [...members.map(({ spec }) => spec.claimName ?? ''), ...missing.keys()]
  return [...missing.values()].map((companion) => draftMember(leader, companion, claimNames))
}

function bringsSameData(existing: Transfer, companion: Companion, observed: Observed): boolean {
  const operation = transferOperation(companion)
  // Every operation takes the claim to the new machine. A restore whose backup is missing also names no data.
  if (operation === 'Move') return companion.obstacle === undefined
  if (operation !== transferOperation(existing) || companion.spec.backupName !== existing.spec.backupName) return false
  const findVolumeName = (revert: Transfer): string | undefined => findRevertedVolume(revert, observed)?.metadata.name
  return findVolumeName(existing) === findVolumeName({ ...existing, spec: companion.spec })
}

/** A group may choose the data of each claim, but must not leave one at its present data while others go back. */
function findOmission(members: Members, observed: Observed): Refusal | undefined {
  const replacing = members.filter((member) => transferOperation(member) !== 'Move')
  const omitted = replacing
    .filter(({ spec }) => !spec.empty)
    .flatMap((member) => listCompanions(member, observed))
    .find(({ spec }) => !findByClaim(replacing, spec.claimName))
  if (omitted === undefined) return undefined
  const advice = 'add its transfer to the group, or omit spec.group'
  return { refusal: omitted.obstacle ?? `pvc/${omitted.spec.claimName} would keep data from another time; ${advice}` }
}

/** The name derives from the leader, so that a repeated plan creates nothing twice. */
function draftMember(leader: Transfer, { spec }: Companion, claimNames: string[]): Transfer {
  const { uid = '', namespace = '', annotations } = leader.metadata
  const suffix = createHash('sha256').update(`${uid}/${spec.claimName}`).digest('hex').slice(0, 10)
  const prefix = backupNamePrefix({ ...transferTarget(leader), name: spec.claimName })
  const name = `${transferOperation({ spec }).toLowerCase()}-${prefix}${suffix}`
  const drain = annotations?.[REQUESTED_BY]
  return {
    apiVersion: leader.apiVersion,
    kind: leader.kind,
    metadata: { name, namespace, ...(drain && { annotations: { [REQUESTED_BY]: drain } }) },
    spec: { ...spec, group: { name: uid, claimNames } },
  }
}
