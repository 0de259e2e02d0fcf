/** Defines the application that a transfer of claims treats as a whole. Pure. */
import { affinityTerms } from '../../lib/domain/data-copies/volume-affinity.ts'
import { type ClaimGroup, type ClaimUser, findClaimGroup } from '../../lib/domain/workloads/claim-groups.ts'
import { boundVolume, type Observed } from './observed.ts'

/** The claims that must be on one machine with these, and their users. Network storage ties no pods together. */
export function findApplication(claimNames: readonly string[], observed: Observed): ClaimGroup {
  const scope = observed.getClaimScope()
  const isLocal = (name: string): boolean => {
    const volume = boundVolume(name, observed)
    return volume === undefined || affinityTerms(volume) !== undefined
  }
  const names: string[] = []
  const users: ClaimUser[] = []
  for (const name of claimNames) {
    if (names.includes(name)) continue
    const group = findClaimGroup(name, scope, isLocal)
    names.push(...group.claimNames)
    users.push(...group.users)
  }
  return { claimNames: names, users }
}
