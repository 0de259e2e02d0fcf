/** Recognizes a replica that cannot be scheduled because a restore has put its volume beside another member. */
import { claimNames } from '../../../controllers/scheduler/volume-claims.ts'
import { sourceFor, sourceKey } from '../../../crds/backup/volume-backup.ts'
import { Pod, StatefulSet } from '../../../crds/index.ts'
import { findReplicaMembership, memberPodName } from '../../../crds/kubernetes/replicated-claims.ts'
import { findCurrent } from '../../../lib/domain/data-copies/copies.ts'
import { listOtherOrdinals, mayBeRepelled } from '../../../lib/domain/workloads/other-members.ts'
import type { View } from '../view.ts'
import { readCopies } from './data.ts'

export interface SharedMachine {
  readonly description: string
  readonly next: string
}

/** Reads only objects of the pod's namespace, so that it also works for a tenant. */
export async function findSharedMachine(pod: Readonly<Pod>, view: View): Promise<SharedMachine | undefined> {
  if (!mayBeRepelled(pod)) return undefined
  const { namespace } = pod.metadata
  const sets = view.list<StatefulSet>(StatefulSet, namespace)
  for (const name of claimNames(pod)) {
    const member = findReplicaMembership({ namespace, name }, sets)
    if (member === undefined) continue
    const source = sourceFor({ namespace, name })
    const machineName = findCurrent(await readCopies(source, view))?.spec.machineName
    if (machineName === undefined) continue
    const neighbor = listOtherOrdinals(member)
      .map((ordinal) => memberPodName({ set: member.set, ordinal }))
      .find((podName) => view.get<Pod>(Pod, namespace, podName)?.spec.nodeName === machineName)
    if (neighbor === undefined) continue
    return {
      description: `its volume is on ${machineName}, which already runs the member ${neighbor}`,
      next: `it moves automatically once a machine without a member is ready; if it does not, run: flotilla volume move ${sourceKey(source)}`,
    }
  }
  return undefined
}
