/** Which pods may start on a machine that has DiskPressure. Pure. */
import type { Pod } from '../../../crds/kubernetes/index.ts'
import { ownerChain } from './owner-chain.ts'

/**
 * A pod with a claim cannot start anywhere but on its data: it may be a database's replacement, or have come to delete
 * files. The agent stops it if it is the writer. It cannot do so for the short runs of a CronJob, which therefore wait.
 */
export function mayFollowClaims(pod: Readonly<Pod>): boolean {
  const hasClaim = pod.spec.volumes?.some(({ persistentVolumeClaim }) => persistentVolumeClaim) ?? false
  return hasClaim && ownerChain(pod).at(-1)?.kind !== 'CronJob'
}
