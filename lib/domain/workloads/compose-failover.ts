import { isServiceObject } from '../../../crds/kubernetes/compose-labels.ts'
import type { Pod } from '../../../crds/kubernetes/index.ts'
import { isOnLostMachine } from './pod-state.ts'
import { writableVolumes } from './writable-volumes.ts'

/** A Compose service need not wait for its pod on a lost machine, unless a replacement could write the same data. */
export function mayFailOver(pod: Readonly<Pod>): boolean {
  if (!isServiceObject(pod) || !isOnLostMachine(pod)) return false
  return !writableVolumes(pod).some(
    ({ persistentVolumeClaim, nfs, hostPath }) => persistentVolumeClaim ?? nfs ?? hostPath,
  )
}
