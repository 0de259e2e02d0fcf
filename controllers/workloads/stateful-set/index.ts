/**
 * The StatefulSet controller: keeps one pod per ordinal, with its PersistentVolumeClaims. A pod is created only after the
 * previous pod of that name is gone, so two never run at once.
 */

import {
  type ControllerRevision,
  PersistentVolumeClaim,
  type Pod,
  StatefulSet,
} from '../../../crds/kubernetes/index.ts'
import { REVISION_HASH } from '../../../crds/kubernetes/well-known-keys.ts'
import type { Machine } from '../../../crds/machine/machine.ts'
import { keyOf } from '../../../lib/client/informer.ts'
import type { Runnable } from '../../../lib/controller/runnable.ts'
import { isPodCutOff } from '../../../lib/domain/workloads/reachability.ts'
import { type Context, createWorkloadController, type Owners, type WorkloadOptions } from '../shared/controller.ts'
import { type Source, type Write, watch } from '../shared/dependents.ts'
import { watchIsolation } from '../shared/isolation.ts'
import { ownPods } from '../shared/pods.ts'
import { ownRevisions, planHistory, revisionTemplate, withHistory } from '../shared/revisions.ts'
import { plan, revisionOf } from './plan.ts'
import { claimOwners, claimPrefixes, newClaims, newPod, ordinalOf, type Replica } from './pod.ts'

export interface StatefulSetOptions extends WorkloadOptions {
  readonly machines: Source<Machine>
  readonly sets: Owners<StatefulSet>
  readonly revisions: Source<ControllerRevision>
  readonly claims: Source<PersistentVolumeClaim>
  readonly pods: Source<Pod>
}

interface Owned {
  readonly pods: Pod
  readonly revisions: ControllerRevision
  readonly claims: PersistentVolumeClaim
}

export function createStatefulSets(options: StatefulSetOptions): Runnable {
  const { sets, claims, machines } = options
  const isCutOff = (pod: Readonly<Pod>): boolean => isPodCutOff(pod, machines.get)
  const isMember = (set: Readonly<StatefulSet>, pod: Readonly<Pod>): boolean => ordinalOf(set, pod) !== undefined
  // A claim's name ends with the ordinal.
  const usersOfClaim = (key: string): string[] =>
    sets.inGroup(claimKeyPrefixes, key.slice(0, key.lastIndexOf('-') + 1)).map(keyOf)
  return createWorkloadController<StatefulSet, Owned>(options, {
    name: 'stateful-set',
    kind: StatefulSet,
    owners: sets,
    owns: {
      pods: ownPods(options.pods, ({ spec }) => spec.selector, { adopts: isMember, retains: isMember }),
      revisions: ownRevisions(options.revisions),
      // Claims are found by name, and the retention policy alone decides their owner.
      claims: {
        kind: PersistentVolumeClaim,
        source: claims,
        candidates: () => undefined,
        adopts: () => false,
        retains: () => true,
      },
    },
    watches: [watch(claims, usersOfClaim), watchIsolation<StatefulSet>(machines, sets)],
    plan: (set, context) => {
      const { pods, revisions, nowMs } = context
      const history = planHistory(set, revisions.items, hashesInUse(set, pods.items))
      const update = `${set.metadata.name}-${history.hash}`
      const { create, remove, surplus, ...rest } = plan({ set, pods: pods.items, update, isCutOff, nowMs })
      const writes = [
        ...pods.items.flatMap((pod) => {
          const isSurplus = surplus.includes(pod)
          const claimWrites = syncClaims(set, pod, isSurplus, context)
          // The retention policy must be recorded on the claims before their pod is deleted.
          const isDue = claimWrites.length === 0 && (isSurplus || remove.includes(pod))
          return isDue ? [() => pods.delete(pod)] : claimWrites
        }),
        ...create.map((replica) => () => createPodWithClaims(set, replica, context)),
      ]
      return { writes: withHistory(set, history, context, writes), ...rest }
    },
  })
}

function claimKeyPrefixes(set: Readonly<StatefulSet>): string[] {
  return claimPrefixes(set).map((prefix) => `${set.metadata.namespace}/${prefix}`)
}

/** Returns the hashes of the revisions that pods have, or would be recreated with. */
function hashesInUse({ metadata, status }: Readonly<StatefulSet>, pods: readonly Readonly<Pod>[]): Set<string> {
  const revisions = [status?.currentRevision, ...pods.map(revisionOf)]
  return new Set(revisions.flatMap((revision) => revision?.slice(metadata.name.length + 1) ?? []))
}

async function createPodWithClaims(
  set: Readonly<StatefulSet>,
  replica: Replica,
  { pods, claims, revisions }: Context<StatefulSet, Owned>,
): Promise<void> {
  for (const { draft } of newClaims(set, replica.ordinal)) {
    const claim = claims.get(draft.metadata.name)
    if (claim === undefined) await claims.create(draft)
    else if (claim.metadata.deletionTimestamp)
      throw new Error(`PersistentVolumeClaim ${claim.metadata.name} is being deleted`)
  }
  const revision = revisions.items.find(
    ({ metadata }) => `${set.metadata.name}-${metadata.labels?.[REVISION_HASH]}` === replica.revision,
  )
  await pods.create(newPod(set, replica, revision ? revisionTemplate(revision) : set.spec.template))
}

/** Sets the owners of a pod's claims by the retention policy, and recreates the missing claims of an unscheduled pod. */
function syncClaims(
  set: Readonly<StatefulSet>,
  pod: Readonly<Pod>,
  isSurplus: boolean,
  { claims }: Context<StatefulSet, Owned>,
): Write[] {
  if (pod.metadata.deletionTimestamp) return []
  return newClaims(set, ordinalOf(set, pod) ?? 0).flatMap(({ draft }): Write[] => {
    const claim = claims.get(draft.metadata.name)
    if (claim === undefined) return pod.spec.nodeName || isSurplus ? [] : [() => claims.create(draft)]
    const owners = claimOwners(set, pod, claim, isSurplus)
    return owners ? [() => claims.setOwners(claim, owners)] : []
  })
}
