/** Finds the declared replicas that a drain leaves in place, because a move would join two of them. Pure. */
import { parseSourceKey } from '../../../crds/backup/volume-backup.ts'
import { findReplicaMembership, memberClaimName } from '../../../crds/kubernetes/replicated-claims.ts'
import type { DrainRequest } from '../../../crds/machine/drain-fields.ts'
import { directoryMachine } from '../../../crds/machine/volume-directories.ts'
import { isMachineWritable } from '../../../lib/domain/machines/state.ts'
import { listOtherOrdinals } from '../../../lib/domain/workloads/other-members.ts'
import { listRemaining } from './applications.ts'
import type { Observed } from './steps.ts'

/** Empty for a removal, which must fail instead of giving up data that it was to move. */
export function listStayingReplicas(request: DrainRequest, observed: Observed): string[] {
  return request.remove ? [] : listRemaining(request, observed).filter((volume) => lacksFreeMachine(volume, observed))
}

function lacksFreeMachine(key: string, { machine, listSets, listMachines, getClaim, getVolume }: Observed): boolean {
  const claim = parseSourceKey(key)
  if (claim?.kind !== 'PersistentVolumeClaim') return false
  const member = findReplicaMembership(claim, listSets())
  if (member === undefined) return false
  const occupied = listOtherOrdinals(member).map((ordinal) => {
    const sibling = getClaim(claim.namespace, memberClaimName({ ...member, ordinal }))
    const volume = getVolume(sibling?.spec.volumeName ?? '')
    return volume && directoryMachine(volume)
  })
  const targets = listMachines()
    .filter(({ metadata }) => metadata.name !== machine.metadata.name)
    .filter((other) => isMachineWritable(other) && !other.spec?.unschedulable)
  return targets.length > 0 && targets.every(({ metadata }) => occupied.includes(metadata.name))
}
