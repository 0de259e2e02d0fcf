/** Builds a StatefulSet's pods and PersistentVolumeClaims, and applies the claim retention policy. Pure. */

import type { PersistentVolumeClaim, Pod, StatefulSet } from '../../../crds/kubernetes/index.ts'
import { declaresReplicas } from '../../../crds/kubernetes/replicated-claims.ts'
import { REVISION_HASH } from '../../../crds/kubernetes/well-known-keys.ts'
import type { Draft } from '../../../lib/client/client.ts'
import { ownerReference } from '../../../lib/domain/workloads/owner-references.ts'
import { sameJson } from '../../../lib/encoding/same-json.ts'
import { type PodTemplate, podFromTemplate } from '../shared/pods.ts'

type Set = Readonly<StatefulSet>

/** A pod to create. */
export interface Replica {
  readonly ordinal: number
  readonly revision: string
}

/** Returns undefined unless the pod is named `<set>-<ordinal>`. */
export function ordinalOf({ metadata: { name } }: Set, { metadata }: Readonly<Pod>): number | undefined {
  const digits = metadata.name.startsWith(`${name}-`) ? metadata.name.slice(name.length + 1) : ''
  return /^(?:0|[1-9]\d*)$/.test(digits) ? Number(digits) : undefined
}

export function newPod(set: Set, { ordinal, revision }: Replica, template: PodTemplate): Draft<typeof Pod> {
  const { generateName: _, ...metadata } = podFromTemplate(set, template).metadata ?? {}
  const name = `${set.metadata.name}-${ordinal}`
  const own = {
    'statefulset.kubernetes.io/pod-name': name,
    'apps.kubernetes.io/pod-index': String(ordinal),
    [REVISION_HASH]: revision,
  }
  const spec = template.spec as Pod['spec']
  const claimed = newClaims(set, ordinal)
  const volumes = [
    ...(spec.volumes ?? []).filter((volume) => !claimed.some(({ volumeName }) => volumeName === volume.name)),
    ...claimed.map(({ volumeName, draft }) => ({
      name: volumeName,
      persistentVolumeClaim: { claimName: draft.metadata.name },
    })),
  ]
  return {
    metadata: { ...metadata, name, labels: { ...metadata.labels, ...own } },
    spec: {
      ...spec,
      ...(declaresReplicas(set) && { affinity: withMembersApart(set, spec.affinity) }),
      hostname: name,
      subdomain: set.spec.serviceName,
      ...(volumes.length > 0 && { volumes: volumes as Pod['spec']['volumes'] }),
    },
  }
}

/** Only a preference, so that the set still starts in a fleet with fewer machines than members. */
function withMembersApart({ spec }: Set, affinity: Pod['spec']['affinity']): Pod['spec']['affinity'] {
  const podAffinityTerm = { topologyKey: 'kubernetes.io/hostname', labelSelector: spec.selector }
  const own = affinity?.podAntiAffinity
  const ownPreferred = own?.preferredDuringSchedulingIgnoredDuringExecution ?? []
  const ownTerms = [
    ...(own?.requiredDuringSchedulingIgnoredDuringExecution ?? []),
    ...ownPreferred.map((each) => each.podAffinityTerm),
  ]
  if (ownTerms.some((term) => sameJson(term, podAffinityTerm))) return affinity
  const preferred = [...ownPreferred, { weight: 100, podAffinityTerm }]
  return { ...affinity, podAntiAffinity: { ...own, preferredDuringSchedulingIgnoredDuringExecution: preferred } }
}

interface NewClaim {
  /** The name of the volume in the pod. */
  readonly volumeName: string
  readonly draft: Draft<typeof PersistentVolumeClaim> & { readonly metadata: { readonly name: string } }
}

/** Claims outlive their pod, and its replacement finds them by name. */
export function newClaims(set: Set, ordinal: number): NewClaim[] {
  const { volumeClaimTemplates = [], selector } = set.spec
  return volumeClaimTemplates.map(({ metadata: { name: volumeName = '', labels, annotations } = {}, spec }) => ({
    volumeName,
    draft: {
      metadata: {
        name: `${volumeName}-${set.metadata.name}-${ordinal}`,
        labels: { ...labels, ...selector.matchLabels },
        ...(annotations && { annotations }),
      },
      spec: spec as PersistentVolumeClaim['spec'],
    },
  }))
}

/** The name of each claim is one of these prefixes followed by an ordinal. */
export function claimPrefixes({ metadata, spec }: Set): string[] {
  return (spec.volumeClaimTemplates ?? []).map((template) => `${template.metadata?.name}-${metadata.name}-`)
}

/** Returns the owner whose deletion deletes a claim under `persistentVolumeClaimRetentionPolicy`, if any. */
function retentionOwner(set: Set, pod: Readonly<Pod>, isSurplus: boolean) {
  const { whenDeleted, whenScaled } = set.spec.persistentVolumeClaimRetentionPolicy ?? {}
  if (isSurplus && whenScaled === 'Delete') return ownerReference({ ...pod, apiVersion: 'v1', kind: 'Pod' })
  return whenDeleted === 'Delete' ? ownerReference(set) : undefined
}

/** Returns a claim's new owner references, or undefined if they need no change. Other owners are kept. */
export function claimOwners(set: Set, pod: Readonly<Pod>, claim: Readonly<PersistentVolumeClaim>, isSurplus: boolean) {
  const before = claim.metadata.ownerReferences ?? []
  const ours = before.filter(
    ({ uid, kind, name }) => uid === set.metadata.uid || (kind === 'Pod' && name === pod.metadata.name),
  )
  const others = before.filter((owner) => !ours.includes(owner))
  // An object has at most one controller.
  const desired = others.some(({ controller }) => controller) ? undefined : retentionOwner(set, pod, isSurplus)
  if (ours.length === (desired ? 1 : 0) && ours[0]?.uid === desired?.uid) return undefined
  return [...others, ...(desired ? [desired] : [])]
}
