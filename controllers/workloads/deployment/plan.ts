/**
 * What a Deployment does about its ReplicaSets: one for each template it ever had, the newest of which grows while the
 * others shrink, within what may be too many or too few. Pure; the rules and words are Kubernetes'.
 */
import type { Deployment, ReplicaSet } from '../../../crds/core/index.ts'
import { isSameStored } from '../../../lib/json.ts'
import { templateHash } from '../shared/template-hash.ts'
import { limitsOf, type Observed, replicasOf } from './sizes.ts'
import { statusOf } from './status.ts'

export const REVISION = 'deployment.kubernetes.io/revision'
const DESIRED = 'deployment.kubernetes.io/desired-replicas'
const MAX = 'deployment.kubernetes.io/max-replicas'
const HASH_LABEL = 'pod-template-hash'
/** Of the Deployment's own, and no news to its sets. */
const NOT_PASSED_ON = new Set(['kubectl.kubernetes.io/last-applied-configuration', REVISION, DESIRED, MAX])

export type Action =
  | { readonly do: 'create'; readonly name: string; readonly replicas: number; readonly annotations: Annotations }
  | {
      readonly do: 'change'
      readonly set: Readonly<ReplicaSet>
      readonly replicas: number
      readonly annotations: Annotations
    }
  | { readonly do: 'delete'; readonly set: Readonly<ReplicaSet> }
  | { readonly do: 'report'; readonly status: NonNullable<Deployment['status']>; readonly revision: string | undefined }

type Annotations = Readonly<Record<string, string>>

export interface Plan {
  readonly actions: readonly Action[]
  readonly againAfterMs?: number
}

export function plan(observed: Observed): Plan {
  const { deployment, sets } = observed
  if (deployment.metadata.deletionTimestamp) return { actions: [] }
  const newest = newestOf(deployment, sets)
  const others = sets.filter((set) => set !== newest)
  const revision = revisionFor(newest, others)
  const targets = targetsFor(observed, newest, others)
  const annotations = annotationsFor(deployment, revision)
  const isWanted = newest === undefined && !deployment.spec.paused
  const created: Action[] = isWanted
    ? [{ do: 'create', name: nameFor(deployment), replicas: targets.newest, annotations }]
    : []
  const changed = sets.flatMap((set): Action[] => {
    const replicas = set === newest ? targets.newest : (targets.others.get(set) ?? replicasOf(set))
    const wanted = set === newest ? annotations : sizeAnnotations(deployment)
    const isSame = replicas === replicasOf(set) && (replicas === 0 || carries(set, wanted))
    return isSame ? [] : [{ do: 'change', set, replicas, annotations: wanted }]
  })
  const surplus = deployment.spec.paused ? [] : forgotten(deployment, others)
  const { status, againAfterMs } = statusOf(observed, newest)
  const isTold = isSameStored(deployment.status ?? {}, status)
  const told = deployment.metadata.annotations?.[REVISION]
  const isRevisionTold = newest === undefined || told === revision
  const report: Action[] = isTold && isRevisionTold ? [] : [{ do: 'report', status, revision: newest && revision }]
  const deleted = surplus.map((set): Action => ({ do: 'delete', set }))
  return {
    actions: [...created, ...changed, ...deleted, ...report],
    ...(againAfterMs !== undefined && { againAfterMs }),
  }
}

/** Of several with the present template the first counts. */
export function newestOf({ spec }: Readonly<Deployment>, sets: readonly Readonly<ReplicaSet>[]) {
  return sets
    .filter((set) => isSameStored(withoutHash(set.spec.template), withoutHash(spec.template)))
    .toSorted((one, other) => createdAt(one) - createdAt(other))[0]
}

function createdAt({ metadata }: Readonly<ReplicaSet>): number {
  return Date.parse(metadata.creationTimestamp ?? '')
}

function withoutHash(template: ReplicaSet['spec']['template']): unknown {
  const { [HASH_LABEL]: _hash, ...labels } = template?.metadata?.labels ?? {}
  return plain({ ...template, metadata: { ...template?.metadata, labels } })
}

function plain(value: unknown): unknown {
  return JSON.parse(JSON.stringify(value ?? {}))
}

export function hashFor({ spec }: Readonly<Deployment>): string {
  return templateHash(withoutHash(spec.template))
}

function nameFor(deployment: Readonly<Deployment>): string {
  return `${deployment.metadata.name}-${hashFor(deployment)}`
}

/** A template that comes back becomes the newest revision again. */
function revisionFor(newest: Readonly<ReplicaSet> | undefined, others: readonly Readonly<ReplicaSet>[]): string {
  const last = Math.max(0, ...others.map(revisionOf))
  const own = newest ? revisionOf(newest) : 0
  return String(own > last ? own : last + 1)
}

export function revisionOf({ metadata }: Readonly<ReplicaSet>): number {
  return Number(metadata.annotations?.[REVISION] ?? 0)
}

function annotationsFor(deployment: Readonly<Deployment>, revision: string): Annotations {
  const passedOn = Object.entries(deployment.metadata.annotations ?? {}).filter(([name]) => !NOT_PASSED_ON.has(name))
  return { ...Object.fromEntries(passedOn), ...sizeAnnotations(deployment), [REVISION]: revision }
}

function sizeAnnotations(deployment: Readonly<Deployment>): Annotations {
  const { wanted, surge } = limitsOf(deployment)
  return { [DESIRED]: String(wanted), [MAX]: String(wanted + surge) }
}

function carries({ metadata }: Readonly<ReplicaSet>, annotations: Annotations): boolean {
  return Object.entries(annotations).every(([name, value]) => metadata.annotations?.[name] === value)
}

interface Targets {
  readonly newest: number
  readonly others: ReadonlyMap<Readonly<ReplicaSet>, number>
}

function targetsFor(
  observed: Observed,
  newest: Readonly<ReplicaSet> | undefined,
  others: readonly Readonly<ReplicaSet>[],
): Targets {
  const { deployment, podsLeft } = observed
  const { wanted, surge } = limitsOf(deployment)
  const old = others.filter((set) => replicasOf(set) > 0)
  const present = newest ? replicasOf(newest) : 0
  const active = [...old, ...(newest ? [newest] : [])]
  if (wasScaled(deployment, active)) return scaled(active.length > 1 ? wanted + surge : wanted, newest, old)
  if (deployment.spec.paused) return { newest: present, others: new Map() }
  if (deployment.spec.strategy?.type === 'Recreate') {
    const isClear = others.every((set) => replicasOf(set) === 0 && podsLeft(set) === 0)
    return { newest: isClear ? wanted : present, others: new Map(old.map((set) => [set, 0])) }
  }
  const total = active.reduce((sum, set) => sum + replicasOf(set), 0)
  const room = Math.max(0, wanted + surge - total)
  return { newest: present > wanted ? wanted : Math.min(wanted, present + room), others: shrunk(observed, newest, old) }
}

/** Somebody wants another number while sets of several templates are there: all grow or shrink alike. */
function wasScaled({ spec }: Readonly<Deployment>, active: readonly Readonly<ReplicaSet>[]): boolean {
  return active.some(({ metadata }) => {
    const before = metadata.annotations?.[DESIRED]
    return before !== undefined && Number(before) !== (spec.replicas ?? 1)
  })
}

function scaled(
  allowed: number,
  newest: Readonly<ReplicaSet> | undefined,
  old: readonly Readonly<ReplicaSet>[],
): Targets {
  if (old.length === 0) return { newest: allowed, others: new Map() }
  const active = [...(newest ? [newest] : []), ...old]
  const total = active.reduce((sum, set) => sum + replicasOf(set), 0)
  const sizes = new Map(active.map((set) => [set, Math.floor((replicasOf(set) * allowed) / Math.max(1, total))]))
  // What remains of the division goes to the newest.
  const [first] = active
  const given = [...sizes.values()].reduce((sum, size) => sum + size, 0)
  if (first) sizes.set(first, (sizes.get(first) ?? 0) + allowed - given)
  return {
    newest: newest ? (sizes.get(newest) ?? 0) : 0,
    others: new Map([...sizes].filter(([set]) => set !== newest)),
  }
}

/** Old pods that cannot be used go first; of the others as many as the new ones make up for. */
function shrunk(
  { deployment }: Observed,
  newest: Readonly<ReplicaSet> | undefined,
  old: readonly Readonly<ReplicaSet>[],
): ReadonlyMap<Readonly<ReplicaSet>, number> {
  const { wanted, unavailable } = limitsOf(deployment)
  const available = (set: Readonly<ReplicaSet>) => Math.min(set.status?.availableReplicas ?? 0, replicasOf(set))
  const all = [...old, ...(newest ? [newest] : [])]
  const total = all.reduce((sum, set) => sum + replicasOf(set), 0)
  const least = wanted - unavailable
  const newNotAvailable = newest ? replicasOf(newest) - available(newest) : 0
  let budget = total - least - newNotAvailable
  const targets = new Map(old.map((set) => [set, replicasOf(set)]))
  const oldestFirst = old.toSorted((one, other) => createdAt(one) - createdAt(other))
  for (const set of oldestFirst) {
    const useless = Math.min(replicasOf(set) - available(set), Math.max(0, budget))
    targets.set(set, replicasOf(set) - useless)
    budget -= useless
  }
  let spare = Math.min(budget, all.reduce((sum, set) => sum + available(set), 0) - least)
  for (const set of oldestFirst) {
    const gone = Math.min(targets.get(set) ?? 0, Math.max(0, spare))
    targets.set(set, (targets.get(set) ?? 0) - gone)
    spare -= gone
  }
  return targets
}

/** Empty sets beyond what is kept to go back to. */
function forgotten({ spec }: Readonly<Deployment>, others: readonly Readonly<ReplicaSet>[]): Readonly<ReplicaSet>[] {
  const empty = others.filter(
    (set) => replicasOf(set) === 0 && (set.status?.replicas ?? 0) === 0 && !set.metadata.deletionTimestamp,
  )
  const surplus = Math.max(0, empty.length - (spec.revisionHistoryLimit ?? 10))
  return empty.toSorted((one, other) => revisionOf(one) - revisionOf(other)).slice(0, surplus)
}
