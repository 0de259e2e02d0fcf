/** Decides which ReplicaSets a Deployment creates, updates and deletes. Pure. */

import { EXITS } from '../../../crds/keys/workloads.ts'
import type { Deployment, ReplicaSet } from '../../../crds/kubernetes/index.ts'
import { LAST_APPLIED } from '../../../crds/kubernetes/well-known-keys.ts'
import { listExits, recordExits } from '../../../lib/domain/workloads/exits.ts'
import { ownerReference } from '../../../lib/domain/workloads/owner-references.ts'
import { computeHash, isSameTemplate, normalizeTemplate, POD_TEMPLATE_HASH } from '../shared/template-hash.ts'
import { byAge } from '../shared/values.ts'
import { DESIRED_REPLICAS, targetSizes } from './rollout.ts'
import { limitsOf, type Observed, replicasOf } from './sizes.ts'
import { computeStatus } from './status.ts'

export const REVISION = 'deployment.kubernetes.io/revision'
const MAX_REPLICAS = 'deployment.kubernetes.io/max-replicas'
/** Annotations of a Deployment that are not copied to its ReplicaSet. */
const NOT_COPIED = new Set([LAST_APPLIED, REVISION, DESIRED_REPLICAS, MAX_REPLICAS, EXITS])

type Annotations = Readonly<Record<string, string>>

export type Action =
  | { readonly do: 'create'; readonly draft: ReturnType<typeof newReplicaSet> }
  | {
      readonly do: 'update'
      readonly set: Readonly<ReplicaSet>
      readonly spec: { readonly replicas: number; readonly minReadySeconds?: number }
      readonly annotations: Annotations
    }
  | { readonly do: 'delete'; readonly set: Readonly<ReplicaSet> }

export interface Plan {
  readonly actions: readonly Action[]
  readonly status?: Deployment['status']
  /** The Deployment's own annotations that are outdated: its revision, and the exits of its new ReplicaSet. */
  readonly annotations?: Annotations
  readonly requeueAfterMs?: number
}

export function plan(observed: Observed): Plan {
  const { deployment, sets } = observed
  if (deployment.metadata.deletionTimestamp) return { actions: [] }
  const { paused, minReadySeconds = 0 } = deployment.spec
  const newSet = findNewReplicaSet(deployment, sets)
  const oldSets = sets.filter((set) => set !== newSet).toSorted((a, b) => Number(revisionOf(a) - revisionOf(b)))
  const revision = nextRevision(newSet, oldSets)
  const annotations = newAnnotations(deployment, revision)
  const targets = targetSizes(observed, newSet, oldSets)
  const status = computeStatus(observed, newSet)
  // No old ReplicaSet is scaled down until the new one exists.
  if (newSet === undefined && !paused)
    return { actions: [{ do: 'create', draft: newReplicaSet(deployment, targets.newSet, annotations) }], ...status }
  const actions: Action[] = []
  if (newSet !== undefined) {
    const isCurrent =
      replicasOf(newSet) === targets.newSet &&
      (newSet.spec.minReadySeconds ?? 0) === minReadySeconds &&
      hasAnnotations(newSet, annotations)
    const spec = { replicas: targets.newSet, minReadySeconds }
    if (!isCurrent) actions.push({ do: 'update', set: newSet, spec, annotations })
  }
  for (const set of oldSets) {
    const replicas = targets.oldSets.get(set) ?? replicasOf(set)
    const sizes = sizeAnnotations(deployment)
    if (replicas !== replicasOf(set) || (replicas > 0 && !hasAnnotations(set, sizes)))
      actions.push({ do: 'update', set, spec: { replicas }, annotations: sizes })
  }
  if (!paused) for (const set of expiredSets(deployment, oldSets)) actions.push({ do: 'delete', set })
  return { actions, ...status, ...(newSet && findOutdatedAnnotations(deployment, newSet, revision)) }
}

function findOutdatedAnnotations(
  deployment: Readonly<Deployment>,
  newSet: Readonly<ReplicaSet>,
  revision: string,
): Pick<Plan, 'annotations'> {
  const isRevisionOutdated = deployment.metadata.annotations?.[REVISION] !== revision
  const outdated = {
    ...(isRevisionOutdated && { [REVISION]: revision }),
    ...recordExits(deployment, listExits(newSet)),
  }
  return Object.keys(outdated).length > 0 ? { annotations: outdated } : {}
}

/** Returns the oldest ReplicaSet that has the Deployment's current template. */
export function findNewReplicaSet({ spec }: Readonly<Deployment>, sets: readonly Readonly<ReplicaSet>[]) {
  return sets.filter((set) => isSameTemplate(set.spec.template, spec.template)).toSorted(byAge)[0]
}

/** The hash in the name, labels and selector keeps the pods of different templates apart. */
function newReplicaSet(deployment: Readonly<Deployment>, replicas: number, annotations: Annotations) {
  const { template, selector, minReadySeconds } = deployment.spec
  const hash = computeHash(normalizeTemplate(template), deployment.status?.collisionCount)
  const labels = { ...template.metadata?.labels, [POD_TEMPLATE_HASH]: hash }
  const name = `${deployment.metadata.name}-${hash}`
  return {
    metadata: { name, labels, annotations, ownerReferences: [ownerReference(deployment)] },
    spec: {
      replicas,
      ...(minReadySeconds !== undefined && { minReadySeconds }),
      selector: { ...selector, matchLabels: { ...selector.matchLabels, [POD_TEMPLATE_HASH]: hash } },
      template: { ...template, metadata: { ...template.metadata, labels } },
    },
  }
}

/** After a rollback, the restored ReplicaSet gets the next revision. `oldSets` are sorted by revision. */
function nextRevision(newSet: Readonly<ReplicaSet> | undefined, oldSets: readonly Readonly<ReplicaSet>[]): string {
  const [own, last] = [revisionOf(newSet), revisionOf(oldSets.at(-1))]
  return String(own > last ? own : last + 1n)
}

/** Revisions are 64-bit integers. A missing or malformed annotation is revision 0. */
function revisionOf(set: Readonly<ReplicaSet> | undefined): bigint {
  const text = set?.metadata.annotations?.[REVISION] ?? ''
  return /^\d{1,20}$/.test(text) ? BigInt(text) : 0n
}

function newAnnotations(deployment: Readonly<Deployment>, revision: string): Annotations {
  const copied = Object.entries(deployment.metadata.annotations ?? {}).filter(([name]) => !NOT_COPIED.has(name))
  return { ...Object.fromEntries(copied), ...sizeAnnotations(deployment), [REVISION]: revision }
}

function sizeAnnotations(deployment: Readonly<Deployment>): Annotations {
  const { desired, surge } = limitsOf(deployment)
  return { [DESIRED_REPLICAS]: String(desired), [MAX_REPLICAS]: String(desired + surge) }
}

function hasAnnotations({ metadata }: Readonly<ReplicaSet>, annotations: Annotations): boolean {
  return Object.entries(annotations).every(([name, value]) => metadata.annotations?.[name] === value)
}

/** Returns the empty ReplicaSets beyond `revisionHistoryLimit`. `oldSets` are sorted by revision. */
function expiredSets({ spec }: Readonly<Deployment>, oldSets: readonly Readonly<ReplicaSet>[]): Readonly<ReplicaSet>[] {
  const empty = oldSets.filter(
    (set) => replicasOf(set) === 0 && (set.status?.replicas ?? 0) === 0 && !set.metadata.deletionTimestamp,
  )
  return empty.slice(0, Math.max(0, empty.length - (spec.revisionHistoryLimit ?? 10)))
}
