/** Translates a pod's PersistentVolumeClaims into placement constraints. */

import { NEWER_COPY, SAME_MACHINE_AS } from '../../crds/keys/volumes.ts'
import type { PersistentVolume, PersistentVolumeClaim, Pod } from '../../crds/kubernetes/index.ts'
import { heldBy } from '../../crds/machine/volume-directories.ts'
import type { Informer } from '../../lib/client/informer.ts'
import { affinityTerms } from '../../lib/domain/data-copies/volume-affinity.ts'
import { ephemeralClaimName, isOwnedByPod, volumeClaimName } from '../../lib/domain/workloads/pod-sources.ts'
import {
  candidatesFor,
  isDelayed,
  isProvisionable,
  isReservedFor,
  volumesAvailableTo,
  whyNotProvisionable,
} from '../persistent-volumes/matching.ts'
import { termOf } from './pod-placement.ts'
import type { ClaimConstraint } from './rules/pod-constraints.ts'

export interface Storage {
  readonly claims: Pick<Informer<PersistentVolumeClaim>, 'get'>
  /** Without an index, each unbound claim is matched against all volumes. */
  readonly volumes: Pick<Informer<PersistentVolume>, 'get' | 'list'> &
    Partial<Pick<Informer<PersistentVolume>, 'inGroup'>>
}

export function claimNames({ metadata, spec }: Readonly<Pod>): string[] {
  return (spec.volumes ?? []).flatMap((volume) => volumeClaimName(metadata.name, volume) ?? [])
}

/** A grouping function for `inGroup`. */
export function claimKeysOf(pod: Readonly<Pod>): string[] {
  return claimNames(pod).map((name) => `${pod.metadata.namespace}/${name}`)
}

/** The claims beside which this one is to be provisioned. A grouping function for `inGroup`. */
export function neighborKeysOf({ metadata }: Readonly<PersistentVolumeClaim>): string[] {
  const names = metadata.annotations?.[SAME_MACHINE_AS]?.split(',') ?? []
  return names.map((name) => `${metadata.namespace}/${name.trim()}`)
}

function isEphemeralClaim({ metadata, spec }: Readonly<Pod>, claimName: string): boolean {
  return (spec.volumes ?? []).some(
    ({ name, ephemeral }) => ephemeral && ephemeralClaimName(metadata.name, name) === claimName,
  )
}

export function buildClaimConstraints(pod: Readonly<Pod>, { claims, volumes }: Storage): ClaimConstraint[] {
  return claimNames(pod).map((claimName): ClaimConstraint => {
    const name = `${pod.metadata.namespace}/${claimName}`
    const claim = claims.get(name)
    if (claim === undefined) return { name, problem: 'does not exist' }
    if (claim.metadata.deletionTimestamp) return { name, problem: 'is being deleted' }
    if (isEphemeralClaim(pod, claimName) && !isOwnedByPod(claim, pod))
      return { name, problem: 'was not created for this pod' }
    const isExclusive = claim.spec.accessModes?.includes('ReadWriteOncePod') === true
    const own = buildVolumeConstraint(claim, volumes)
    const neighbor = own.volume || own.problem ? undefined : findNeighborVolume(claim, { claims, volumes })
    return { name, ...(isExclusive && { isExclusive }), ...own, ...(neighbor && { volume: affinityOf(neighbor) }) }
  })
}

/** The volume beside which an unbound claim must be provisioned, because a later pod will mount both. */
function findNeighborVolume(
  claim: Readonly<PersistentVolumeClaim>,
  { claims, volumes }: Storage,
): Readonly<PersistentVolume> | undefined {
  for (const key of neighborKeysOf(claim)) {
    const neighbor = claims.get(key)
    const volume = neighbor?.spec.volumeName ? volumes.get(neighbor.spec.volumeName) : undefined
    const isBound = volume !== undefined && volume.spec.claimRef?.uid === neighbor?.metadata.uid
    if (isBound && affinityTerms(volume)) return volume
  }
  return undefined
}

function buildVolumeConstraint(
  claim: Readonly<PersistentVolumeClaim>,
  volumes: Storage['volumes'],
): Omit<ClaimConstraint, 'name'> {
  const { volumeName } = claim.spec
  if (volumeName) {
    const volume = volumes.get(volumeName)
    if (volume === undefined) return { problem: `has lost its volume ${volumeName}` }
    if (volume.spec.claimRef?.uid !== claim.metadata.uid) return { problem: `is not bound to its volume ${volumeName}` }
    if (heldBy(volume)) return { problem: 'is being moved or restored' }
    if (volume.spec.volumeMode === 'Block') return { problem: 'has volumeMode Block, which is not supported' }
    return { volume: affinityOf(volume) }
  }
  const { inGroup } = volumes
  const all = inGroup ? volumesAvailableTo(claim, { inGroup }) : volumes.list()
  // The binder writes the volume first and the claim second.
  const taken = all.find(({ spec }) => spec.claimRef && spec.claimRef.uid === claim.metadata.uid)
  if (taken) return { volume: affinityOf(taken) }
  if (claim.metadata.annotations?.[NEWER_COPY]) return { problem: 'has newer data than the restored server knows' }
  const candidates = candidatesFor(claim, all).map((one) => ({ name: one.metadata.name, ...affinityOf(one) }))
  const isReserved = all.some((one) => isReservedFor(one, claim))
  if (isReserved || (candidates.length > 0 && !isDelayed(claim))) return { problem: 'is not bound yet' }
  if (isProvisionable(claim)) return candidates.length > 0 ? { candidates } : {}
  if (candidates.length > 0) return { candidates, needsCandidate: true }
  return { problem: whyNotProvisionable(claim) ?? 'has no volume' }
}

function affinityOf(volume: Readonly<PersistentVolume>): NonNullable<ClaimConstraint['volume']> {
  const anyOf = affinityTerms(volume)?.map(termOf)
  return anyOf ? { anyOf } : {}
}
