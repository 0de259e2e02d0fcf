/** A deleted namespace loses its pods before its claims, so the binder cannot see which claims were in use. */
import { PersistentVolume, PersistentVolumeClaim, Pod } from '../../crds/index.ts'
import type { ApiObject, Kind } from '../../crds/kind/kind.ts'
import { volumeClaimName } from '../../crds/kubernetes/pod/sources.ts'
import { DELETED_IN_USE, needsDeletionMark } from '../../crds/machine/deleted-claims.ts'
import { isTerminal } from '../../lib/workloads/pod-state.ts'
import { objectOf } from './entry.ts'
import { ignoreStatus } from './errors.ts'
import type { Registry } from './registry.ts'

/** Marks the volumes that the namespace's pods use, so that they are kept for a day. */
export async function markVolumesInUse(registry: Registry, namespace: string): Promise<void> {
  const entries = [...registry.feed.cache(Pod).entries.from('', `${namespace}/`)]
  const pods = entries.map((entry) => objectOf(entry) as Pod).filter((pod) => pod.spec.nodeName && !isTerminal(pod))
  const claimNames = pods.flatMap(({ metadata, spec }) =>
    (spec.volumes ?? []).flatMap((volume) => volumeClaimName(metadata.name, volume) ?? []),
  )
  for (const name of new Set(claimNames)) {
    const entry = registry.find({ kind: PersistentVolumeClaim as Kind, namespace, name })
    if (entry) await markVolume(registry, objectOf(entry) as PersistentVolumeClaim)
  }
}

async function markVolume(registry: Registry, claim: Readonly<PersistentVolumeClaim>): Promise<void> {
  const location = { kind: PersistentVolume as Kind, namespace: undefined, name: claim.spec.volumeName ?? '' }
  const entry = registry.find(location)
  if (entry === undefined || !needsDeletionMark(claim, objectOf(entry) as PersistentVolume)) return
  const mark = (volume: ApiObject): ApiObject => {
    const annotations = { ...volume.metadata.annotations, [DELETED_IN_USE]: claim.metadata.uid ?? '' }
    return { ...volume, metadata: { ...volume.metadata, annotations } }
  }
  await registry.update(location, mark, undefined).catch(ignoreStatus(404))
}
