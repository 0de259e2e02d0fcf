/** Marks the volume of a claim that is deleted while a pod uses it, so that the binder keeps it for a day. */

import { PersistentVolume, PersistentVolumeClaim, Pod } from '../../crds/index.ts'
import type { ApiObject, Kind } from '../../crds/kind/kind.ts'
import { StatefulSet } from '../../crds/kubernetes/index.ts'
import { volumeClaimName } from '../../crds/kubernetes/pod/sources.ts'
import { DELETED_IN_USE, needsDeletionMark } from '../../crds/machine/deleted-claims.ts'
import { isTerminal } from '../../lib/workloads/pod-state.ts'
import type { ObjectLocation } from './entry.ts'
import { type Entry, objectOf } from './entry.ts'
import { ignoreStatus } from './errors.ts'
import type { Feed } from './feed.ts'

type Claim = Readonly<PersistentVolumeClaim>

/** The part of the registry that is needed here. The registry imports this module. */
interface Registry {
  readonly feed: Feed
  readonly cacheSync: { ensure(): Promise<unknown> }
  find(location: ObjectLocation): Entry | undefined
  update(location: ObjectLocation, change: (current: ApiObject) => ApiObject, part: undefined): Promise<unknown>
}

/** Precedes the deletion of an object. Does nothing unless it is a claim. */
export async function markVolumeIfInUse(registry: Registry, kind: Kind, object: ApiObject): Promise<void> {
  if (kind.key !== PersistentVolumeClaim.key) return
  await registry.cacheSync.ensure()
  const { name, namespace = '' } = object.metadata
  if (listUsedClaims(registry, namespace).has(name)) await markVolume(registry, object as Claim)
}

/** Precedes the deletion of a namespace's pods, which are gone before its claims are deleted. */
export async function markVolumesInUse(registry: Registry, namespace: string): Promise<void> {
  for (const name of listUsedClaims(registry, namespace)) {
    const entry = registry.find({ kind: PersistentVolumeClaim as Kind, namespace, name })
    if (entry) await markVolume(registry, objectOf(entry) as Claim)
  }
}

function listUsedClaims(registry: Registry, namespace: string): Set<string> {
  const entries = [...registry.feed.cache(Pod).entries.from('', `${namespace}/`)]
  const pods = entries.map((entry) => objectOf(entry) as Pod).filter((pod) => pod.spec.nodeName && !isTerminal(pod))
  const claimNames = pods.flatMap(({ metadata, spec }) =>
    (spec.volumes ?? []).flatMap((volume) => volumeClaimName(metadata.name, volume) ?? []),
  )
  return new Set(claimNames)
}

/** Whether the claim is deleted with its StatefulSet, as that set's retention policy requests. */
function isDeletedWithSet(registry: Registry, { metadata }: Claim): boolean {
  const owner = metadata.ownerReferences?.find(({ kind }) => kind === StatefulSet.kind)
  if (owner === undefined) return false
  const entry = registry.find({ kind: StatefulSet as Kind, namespace: metadata.namespace, name: owner.name })
  const set = entry && objectOf(entry).metadata
  return set?.uid !== owner.uid || set.deletionTimestamp !== undefined
}

async function markVolume(registry: Registry, claim: Claim): Promise<void> {
  if (isDeletedWithSet(registry, claim)) return
  const location = { kind: PersistentVolume as Kind, namespace: undefined, name: claim.spec.volumeName ?? '' }
  const entry = registry.find(location)
  if (entry === undefined || !needsDeletionMark(claim, objectOf(entry) as PersistentVolume)) return
  const mark = (volume: ApiObject): ApiObject => {
    const annotations = { ...volume.metadata.annotations, [DELETED_IN_USE]: claim.metadata.uid ?? '' }
    return { ...volume, metadata: { ...volume.metadata, annotations } }
  }
  await registry.update(location, mark, undefined).catch(ignoreStatus(404))
}
