/** Marks the volume of a claim that is deleted while a pod uses it, or that has only scratch data. */

import { Namespace, PersistentVolume, PersistentVolumeClaim, Pod } from '../../crds/index.ts'
import { DELETED_IN_USE, SCRATCH } from '../../crds/keys/volumes.ts'
import type { ApiObject, Kind } from '../../crds/kind/kind.ts'
import { controllerOf } from '../../crds/kind/owners.ts'
import { StatefulSet } from '../../crds/kubernetes/index.ts'
import { isErasedWithClaim } from '../../crds/machine/volume-directories.ts'
import { isDeletedInUse, isScratchVolume, needsDeletionMark } from '../../lib/domain/data-copies/deleted-claims.ts'
import { volumeClaimName } from '../../lib/domain/workloads/pod-sources.ts'
import { isTerminal } from '../../lib/domain/workloads/pod-state.ts'
import type { ObjectLocation } from './entry.ts'
import { type Entry, objectOf } from './entry.ts'
import { ignoreStatus } from './errors.ts'
import type { Feed } from './feed.ts'

type Claim = Readonly<PersistentVolumeClaim>
type Volume = Readonly<PersistentVolume>

/** The part of the registry that is needed here. The registry imports this module. */
interface Registry {
  readonly feed: Feed
  readonly cacheSync: { ensure(): Promise<unknown> }
  find(location: ObjectLocation): Entry | undefined
  update(location: ObjectLocation, change: (current: ApiObject) => ApiObject, part: undefined): Promise<unknown>
}

/** Precedes the deletion of an object. Does nothing unless it is a claim. */
export async function markClaimedVolume(registry: Registry, kind: Kind, object: ApiObject): Promise<void> {
  if (kind.key !== PersistentVolumeClaim.key) return
  await registry.cacheSync.ensure()
  const { name, namespace = '' } = object.metadata
  await markVolume(registry, object as Claim, listUsedClaims(registry, namespace).has(name))
}

/** Precedes the deletion of a namespace's pods, which are gone before its claims are deleted. */
export async function markVolumesInUse(registry: Registry, namespace: string): Promise<void> {
  for (const name of listUsedClaims(registry, namespace)) {
    const entry = registry.find({ kind: PersistentVolumeClaim as Kind, namespace, name })
    if (entry) await markVolume(registry, objectOf(entry) as Claim, true)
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

/** The claim's own annotation overrides that of its namespace. */
function isScratch(registry: Registry, { metadata }: Claim): boolean {
  const own = metadata.annotations?.[SCRATCH]
  if (own !== undefined) return own === 'true'
  if (isEphemeral(metadata)) return true
  const namespace = registry.find({ kind: Namespace as Kind, namespace: undefined, name: metadata.namespace ?? '' })
  return namespace !== undefined && objectOf(namespace).metadata.annotations?.[SCRATCH] === 'true'
}

/** A pod also owns the claim of a replica that its StatefulSet has removed, but that name begins with the template's. */
export function isEphemeral(metadata: Claim['metadata']): boolean {
  const owner = controllerOf(metadata)
  return owner?.kind === Pod.kind && metadata.name.startsWith(`${owner.name}-`)
}

function chooseMark(registry: Registry, claim: Claim, volume: Volume, isInUse: boolean): string | undefined {
  if (volume.spec.claimRef?.uid !== claim.metadata.uid || !isErasedWithClaim(volume)) return undefined
  if (isScratchVolume(volume) || isDeletedInUse(volume)) return undefined
  if (isScratch(registry, claim)) return SCRATCH
  return isInUse && !isDeletedWithSet(registry, claim) && needsDeletionMark(claim, volume) ? DELETED_IN_USE : undefined
}

async function markVolume(registry: Registry, claim: Claim, isInUse: boolean): Promise<void> {
  const location = { kind: PersistentVolume as Kind, namespace: undefined, name: claim.spec.volumeName ?? '' }
  const entry = registry.find(location)
  const annotation = entry && chooseMark(registry, claim, objectOf(entry) as Volume, isInUse)
  if (!annotation) return
  const mark = (volume: ApiObject): ApiObject => {
    const annotations = { ...volume.metadata.annotations, [annotation]: claim.metadata.uid ?? '' }
    return { ...volume, metadata: { ...volume.metadata, annotations } }
  }
  await registry.update(location, mark, undefined).catch(ignoreStatus(404))
}
