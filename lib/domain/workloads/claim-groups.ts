/** Finds the claims that hold one application's data, and so are backed up, restored and moved together. Pure. */
import type { Metadata } from '../../../crds/kind/kind.ts'
import { controllerOf } from '../../../crds/kind/owners.ts'
import { recordAt, recordsAt } from '../../../crds/kind/record.ts'
import {
  CronJob,
  DaemonSet,
  Deployment,
  Job,
  type Pod,
  ReplicaSet,
  ReplicationController,
  StatefulSet,
} from '../../../crds/kubernetes/index.ts'
import { podSources } from './pod-sources.ts'
import { isTerminal } from './pod-state.ts'

/** The kinds that have a pod template. */
export const WORKLOAD_KINDS = [
  StatefulSet,
  Deployment,
  ReplicaSet,
  ReplicationController,
  DaemonSet,
  Job,
  CronJob,
] as const

/** An object of one of `WORKLOAD_KINDS`. */
export interface Workload {
  readonly metadata: Readonly<Metadata>
  readonly spec?: unknown
  readonly status?: unknown
}

/** Objects of other namespaces are ignored. */
export interface ClaimScope {
  readonly namespace: string
  readonly pods: readonly Readonly<Pod>[]
  readonly workloads: readonly Workload[]
}

/** A pod that exists, or one that a workload would create. */
export interface ClaimUser {
  readonly metadata: Readonly<Metadata>
  /** Includes the volumes of a StatefulSet's claim templates. */
  readonly spec: Pod['spec']
  /** Undefined for a pod that exists. */
  readonly workload?: Workload
}

export interface ClaimGroup {
  /** Sorted. */
  readonly claimNames: readonly string[]
  readonly users: readonly ClaimUser[]
}

/** The pods that have not terminated, followed by templates, also those of workloads that are scaled to zero. */
export function findClaimUsers(claimName: string, { namespace, pods, workloads }: ClaimScope): ClaimUser[] {
  const existing = pods.filter((pod) => pod.metadata.namespace === namespace && !isTerminal(pod))
  const planned = workloads
    .filter((workload) => workload.metadata.namespace === namespace && createsPods(workload))
    .flatMap((workload) => expandTemplate(workload, claimName))
  return [...existing, ...planned].filter((user) => usedClaims(user).includes(claimName))
}

/**
 * The claim and all that share a pod with it, directly or through another member. `isMember` excludes other claims, such
 * as those that do not exist or are on network storage. An excluded claim does not connect its users.
 */
export function findClaimGroup(
  claimName: string,
  scope: ClaimScope,
  isMember: (claimName: string) => boolean = () => true,
): ClaimGroup {
  const members = new Set([claimName])
  const users = new Map<string, ClaimUser>()
  // The iteration also visits the members that it adds.
  for (const member of members) {
    for (const user of findClaimUsers(member, scope)) {
      users.set(`${user.workload?.metadata.uid}/${user.metadata.name}`, user)
      for (const name of usedClaims(user)) if (!members.has(name) && isMember(name)) members.add(name)
    }
  }
  return { claimNames: [...members].sort(), users: [...users.values()] }
}

/** Without ephemeral claims, which are deleted with their pod. */
function usedClaims({ spec }: ClaimUser): readonly string[] {
  return podSources(spec).claims
}

/**
 * Whether future pods come from this workload's template. A finished Job creates no pods, and the template of a
 * Deployment or CronJob supersedes those of its ReplicaSets or Jobs.
 */
export function createsPods({ metadata, status }: Workload): boolean {
  const ownerKind = controllerOf(metadata)?.kind
  const hasFinished = recordsAt(status, 'conditions').some(
    (condition) => (condition.type === 'Complete' || condition.type === 'Failed') && condition.status === 'True',
  )
  return !hasFinished && ownerKind !== 'Deployment' && ownerKind !== 'CronJob'
}

/** For a StatefulSet, returns the pod whose ordinal is in the claim's name, or else the first pod. */
function expandTemplate(workload: Workload, claimName: string): ClaimUser[] {
  const jobSpec = recordAt(recordAt(workload.spec, 'jobTemplate'), 'spec')
  const template = recordAt(jobSpec ?? workload.spec, 'template') as Partial<Pod> | undefined
  if (template?.spec === undefined) return []
  const { name, namespace = '' } = workload.metadata
  const metadata = { ...template.metadata, name, namespace }
  const { volumeClaimTemplates = [], ordinals } = workload.spec as StatefulSet['spec']
  if (volumeClaimTemplates.length === 0) return [{ metadata, spec: template.spec, workload }]

  const volumeNames = volumeClaimTemplates.map((claim) => claim.metadata?.name ?? '')
  const suffix = claimName.slice(claimName.lastIndexOf('-') + 1)
  const isOwnClaim = /^\d+$/.test(suffix) && volumeNames.some((volume) => claimName === `${volume}-${name}-${suffix}`)
  const podName = `${name}-${isOwnClaim ? suffix : (ordinals?.start ?? 0)}`
  const volumes = [
    ...(template.spec.volumes ?? []).filter((volume) => !volumeNames.includes(volume.name)),
    ...volumeNames.map((volume) => ({ name: volume, persistentVolumeClaim: { claimName: `${volume}-${podName}` } })),
  ]
  return [{ metadata: { ...metadata, name: podName }, spec: { ...template.spec, volumes }, workload }]
}
