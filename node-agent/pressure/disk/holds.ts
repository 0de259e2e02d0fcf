/** What the pod reconciler needs to know of the workloads that were stopped for filling a disk. */
import type { Pod } from '../../../crds/kubernetes/index.ts'

export interface DiskWriters {
  /** Why the pod must not run. */
  findHold(pod: Readonly<Pod>): string | undefined
  hasHolds(): boolean
  /** Calls `onChange` when a hold begins or ends, until the returned function is called. */
  subscribe(onChange: () => void): () => void
}
