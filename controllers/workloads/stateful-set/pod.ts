/** A member of a StatefulSet: its name, its claims, and the template of its revision. Pure. */
import type { ControllerRevision, PersistentVolumeClaim, Pod, StatefulSet } from '../../../crds/core/index.ts'
import type { Draft } from '../../../lib/client.ts'
import { ownerReference } from '../../owner-references.ts'
import { type PodTemplate, podFrom } from '../shared/pods.ts'
import { HASH } from '../shared/revisions.ts'

type Set = Readonly<StatefulSet>

/** A pod to be made, and of which revision. */
export interface Birth {
  readonly ordinal: number
  readonly revision: string
}

/** Undefined for a pod that is not called like a member. */
export function ordinalOf({ metadata: { name } }: Set, { metadata }: Readonly<Pod>): number | undefined {
  const digits = metadata.name.startsWith(`${name}-`) ? metadata.name.slice(name.length + 1) : ''
  return /^(?:0|[1-9]\d*)$/.test(digits) ? Number(digits) : undefined
}

export function podFor(set: Set, { ordinal, revision }: Birth, template: PodTemplate): Draft<typeof Pod> {
  const { generateName: _, ...metadata } = podFrom(set, template).metadata ?? {}
  const name = `${set.metadata.name}-${ordinal}`
  const own = {
    'statefulset.kubernetes.io/pod-name': name,
    'apps.kubernetes.io/pod-index': String(ordinal),
    [HASH]: revision,
  }
  const spec = template.spec as Pod['spec']
  const claimed = claimsFor(set, ordinal)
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
      ...{ ...spec, hostname: name, subdomain: set.spec.serviceName },
      ...(volumes.length > 0 && { volumes: volumes as Pod['spec']['volumes'] }),
    },
  }
}

interface ClaimFor {
  /** In the pod. */
  readonly volumeName: string
  readonly draft: Draft<typeof PersistentVolumeClaim> & { readonly metadata: { readonly name: string } }
}

/** They outlive the pod, and its successor finds them by their names. */
export function claimsFor(set: Set, ordinal: number): ClaimFor[] {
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

/** What `persistentVolumeClaimRetentionPolicy` has a claim go with: the set, or the pod that is given up; undefined: nothing. */
function keeperOf(set: Set, pod: Readonly<Pod>, isGivenUp: boolean) {
  const { whenDeleted, whenScaled } = set.spec.persistentVolumeClaimRetentionPolicy ?? {}
  if (isGivenUp && whenScaled === 'Delete') return ownerReference({ ...pod, apiVersion: 'v1', kind: 'Pod' })
  return whenDeleted === 'Delete' ? ownerReference(set) : undefined
}

/** Undefined: it has them already. Owners that others gave it stay. */
export function ownersOfClaim(
  set: Set,
  pod: Readonly<Pod>,
  claim: Readonly<PersistentVolumeClaim>,
  isGivenUp: boolean,
) {
  const keeper = keeperOf(set, pod, isGivenUp)
  const before = claim.metadata.ownerReferences ?? []
  const ours = before.filter(
    ({ uid, kind, name }) => uid === set.metadata.uid || (kind === 'Pod' && name === pod.metadata.name),
  )
  if (ours.length === (keeper ? 1 : 0) && ours[0]?.uid === keeper?.uid) return undefined
  return [...before.filter((owner) => !ours.includes(owner)), ...(keeper ? [keeper] : [])]
}

export function templateOf({ data }: Readonly<ControllerRevision>): PodTemplate {
  const { $patch: _, ...template } = (data as { spec: { template: PodTemplate & { $patch?: string } } }).spec.template
  return template
}
