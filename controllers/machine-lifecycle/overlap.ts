/** Decides whether a pod of a lost machine may run beside its replacement. */
import type { Deployment, PersistentVolumeClaim, Pod } from '../../crds/kubernetes/index.ts'
import type { Informer } from '../../lib/client/informer.ts'
import { findUnmountedData } from '../../lib/domain/workloads/container-files.ts'
import { isReplica } from '../../lib/domain/workloads/replacement.ts'
import { listDataHostPaths, writableVolumes } from '../../lib/domain/workloads/writable-volumes.ts'
import { workloadKey } from '../drain/last-replica.ts'
import { limitsOf } from '../workloads/deployment/sizes.ts'

export interface OverlapSources {
  readonly claims: Pick<Informer<PersistentVolumeClaim>, 'get'>
  readonly deployments: Pick<Informer<Deployment>, 'get'>
}

export function mayRunTwice(pod: Readonly<Pod>, { claims, deployments }: OverlapSources): boolean {
  if (!isReplica(pod) || writesData(pod) || usesExclusiveClaim(pod, claims)) return false
  const deployment = deployments.get(workloadKey(pod) ?? '')
  // Neither Recreate nor Compose's stop-first order has a surge.
  return deployment === undefined || limitsOf(deployment).surge > 0
}

export function writesData(pod: Readonly<Pod>): boolean {
  const writesVolume = writableVolumes(pod).some(({ persistentVolumeClaim, nfs }) => persistentVolumeClaim ?? nfs)
  return writesVolume || listDataHostPaths(pod).length > 0 || findUnmountedData(pod) !== undefined
}

/** Whether one of the pod's claims has the access mode ReadWriteOncePod. */
export function usesExclusiveClaim({ metadata, spec }: Readonly<Pod>, claims: OverlapSources['claims']): boolean {
  const names = (spec.volumes ?? []).flatMap(({ persistentVolumeClaim }) => persistentVolumeClaim?.claimName ?? [])
  return names.some((name) =>
    claims.get(`${metadata.namespace}/${name}`)?.spec.accessModes?.includes('ReadWriteOncePod'),
  )
}
