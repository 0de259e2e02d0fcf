/** Corrects the decisions of `restore --all` for the members of StatefulSets. Pure. */
import { sourceFor, sourceKey } from '../../../crds/backup/volume-backup.ts'
import type { PersistentVolumeClaim } from '../../../crds/kubernetes/index.ts'
import {
  declaresReplicas,
  findMembership,
  formatDeclareCommand,
  listSiblingClaims,
} from '../../../crds/kubernetes/replicated-claims.ts'
import { copiesOf, findCopyProblems } from '../../../lib/domain/data-copies/copies.ts'
import type { Decision, Inventory } from './recovery-types.ts'

const keyOf = ({ metadata }: PersistentVolumeClaim): string => sourceKey(sourceFor(metadata))

/** A replica needs no backup while another member has the data. */
export function spareReplicas(decisions: ReadonlyMap<string, Decision>, inventory: Inventory): Map<string, Decision> {
  const { claims, copies, statefulSets = [] } = inventory
  const hasData = (claim: PersistentVolumeClaim): boolean =>
    claim.status?.phase === 'Bound' && decisions.get(keyOf(claim))?.do === 'skip'
  const result = new Map(decisions)
  for (const claim of claims) {
    const key = keyOf(claim)
    const decision = decisions.get(key)
    const member = findMembership(claim.metadata, statefulSets)
    const intact = member && listSiblingClaims(member, claims).find(hasData)
    if (!member || !intact || decision?.do === 'skip') continue
    const other = `pvc/${intact.metadata.name}`
    if (declaresReplicas(member.set)) {
      const hasProblem = findCopyProblems(copiesOf(copies, sourceFor(claim.metadata))).length > 0
      const advice = hasProblem ? `; to see how to rebuild this member: flotilla why ${key}` : ''
      result.set(key, { do: 'skip', reason: `its replica ${other} has the data${advice}` })
    } else if (decision?.do === 'ask') {
      const advice = `if it is a replica of ${other}, declare that instead: ${formatDeclareCommand(member.set)}`
      result.set(key, { do: 'ask', reason: `${decision.reason}; ${advice}` })
    }
  }
  return result
}
