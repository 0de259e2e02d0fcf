/** Which existing volumes can serve a claim. The scheduler and the binder share this, so that they agree. Pure. */

import { BINDING_MODE, DIRECTORY_PROVISIONER } from '../../crds/keys/volumes.ts'
import { selects } from '../../crds/kind/label-selector.ts'
import { quantityNumber } from '../../crds/kind/quantity.ts'
import type { PersistentVolume, PersistentVolumeClaim } from '../../crds/kubernetes/index.ts'
import { claimKeyOf, PROVISIONER_ANNOTATION, usedBytes } from '../../crds/machine/volume-directories.ts'
import type { Informer } from '../../lib/client/informer.ts'

type Claim = Readonly<PersistentVolumeClaim>
type Volume = Readonly<PersistentVolume>

export const WAIT_FOR_FIRST_CONSUMER = 'WaitForFirstConsumer'

export function isDelayed({ metadata }: Claim): boolean {
  return metadata.annotations?.[BINDING_MODE] === WAIT_FOR_FIRST_CONSUMER
}

export function isUnclaimed({ metadata, spec }: Volume): boolean {
  return !metadata.deletionTimestamp && !spec.claimRef
}

/** Groups volumes by the key of their claim. The unclaimed ones form the group ''. */
export function claimGroupOf(volume: Volume): string {
  return claimKeyOf(volume) ?? ''
}

/** Groups claims by their volume. The unbound ones form the group ''. */
export function bindingOf({ spec }: Claim): string {
  return spec.volumeName ?? ''
}

/** The volumes that an unbound claim can get: those that name it, and the unclaimed ones. */
export function volumesAvailableTo(
  { metadata }: Claim,
  volumes: Pick<Informer<PersistentVolume>, 'inGroup'>,
): Volume[] {
  return [`${metadata.namespace}/${metadata.name}`, ''].flatMap((group) => volumes.inGroup(claimGroupOf, group))
}

export function sizeOf({ spec }: Volume): number {
  return quantityNumber(spec.capacity?.storage ?? 0)
}

export function requestOf({ spec }: Claim): number {
  return quantityNumber(spec.resources?.requests?.storage ?? 0)
}

export function exceedsRequest(claim: Claim): boolean {
  return (usedBytes(claim) ?? 0) > requestOf(claim)
}

/** Why the volume does not satisfy the claim's size and modes; undefined if it does. */
export function findVolumeMismatch(volume: Volume, claim: Claim): string | undefined {
  const { accessModes = [], volumeMode } = volume.spec
  if (volumeMode !== claim.spec.volumeMode) return `its volumeMode is ${volumeMode}`
  const lacking = claim.spec.accessModes?.find((mode) => !accessModes.includes(mode))
  if (lacking) return `it lacks the access mode ${lacking}`
  return sizeOf(volume) < requestOf(claim) ? 'it is too small' : undefined
}

/** The volume names the claim in its `claimRef` and can be bound to it, whatever its class and binding mode. */
export function isReservedFor(volume: Volume, claim: Claim): boolean {
  const { name, namespace, uid } = volume.spec.claimRef ?? {}
  const isNamed = !uid && name === claim.metadata.name && namespace === claim.metadata.namespace
  return isNamed && !volume.metadata.deletionTimestamp && findVolumeMismatch(volume, claim) === undefined
}

/** Charts write a source without a kind for "none". */
function hasDataSource({ dataSource, dataSourceRef }: Claim['spec']): boolean {
  return Boolean(dataSource?.kind || dataSourceRef?.kind)
}

/** The unclaimed volumes that match, smallest first. None for a claim with a data source: they do not hold its data. */
export function candidatesFor(claim: Claim, volumes: readonly Volume[]): Volume[] {
  const { storageClassName = '', selector } = claim.spec
  if (hasDataSource(claim.spec)) return []
  const matches = (volume: Volume) =>
    isUnclaimed(volume) &&
    (volume.spec.storageClassName ?? '') === storageClassName &&
    findVolumeMismatch(volume, claim) === undefined &&
    (selector === undefined || selects(selector, volume.metadata.labels ?? {}))
  return volumes
    .filter(matches)
    .toSorted((one, other) => sizeOf(one) - sizeOf(other) || (one.metadata.name < other.metadata.name ? -1 : 1))
}

/** The part of a claim that a new directory cannot serve, as the end of a sentence about the claim. */
export function whyNotProvisionable({ spec }: Claim): string | undefined {
  if (hasDataSource(spec)) return 'has a dataSource, and volumes cannot be cloned or restored'
  if (spec.volumeMode === 'Block') return 'has volumeMode Block, which is not supported'
  if (spec.selector) return 'has a selector that no available volume matches'
  if (spec.volumeAttributesClassName) return 'has a volumeAttributesClassName, which is not supported'
  return undefined
}

/** Whether Flotilla creates a directory for the claim if no existing volume matches. */
export function isProvisionable(claim: Claim): boolean {
  return (
    claim.metadata.annotations?.[PROVISIONER_ANNOTATION] === DIRECTORY_PROVISIONER &&
    whyNotProvisionable(claim) === undefined
  )
}

/**
 * Gives as many claims as possible a volume of their own (bipartite matching). `wanted` lists the volumes that each claim
 * can use, best first. An earlier claim never loses out to a later one. Returns the volume by claim.
 */
export function assignVolumes(wanted: ReadonlyMap<string, readonly string[]>): Map<string, string> {
  const owners = new Map<string, string>()
  const place = (claim: string, tried: Set<string>): boolean => {
    const volumes = wanted.get(claim) ?? []
    const canFree = (volume: string) => !tried.has(volume) && place(owners.get(volume) ?? '', tried.add(volume))
    const found = volumes.find((volume) => !owners.has(volume)) ?? volumes.find(canFree)
    if (found !== undefined) owners.set(found, claim)
    return found !== undefined
  }
  for (const claim of wanted.keys()) place(claim, new Set())
  return new Map([...owners].map(([volume, claim]) => [claim, volume]))
}
