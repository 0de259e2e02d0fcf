/**
 * Keeps the last available pod of a replicated workload running until another one is available. Applies only to pods
 * without a PodDisruptionBudget, which replaces this rule. Pure; reservations last for one reconcile.
 */

import { controllerOf } from '../../crds/kind/owners.ts'
import type { Pod } from '../../crds/kubernetes/index.ts'
import { isPodAvailable, isUnschedulable } from '../../lib/domain/workloads/pod-state.ts'
import { describeCutOff, type FindMachine, isPodCutOff } from '../../lib/domain/workloads/reachability.ts'
import { isCountedAsActive, remainingWarmUpMs } from '../../lib/domain/workloads/replacement.ts'

export interface Replicas {
  readonly desired: number
  readonly pods: readonly Readonly<Pod>[]
}

/** Returns undefined if the pod has a budget, or no owner with a replica count. */
export type FindReplicas = (pod: Readonly<Pod>) => Replicas | undefined

export interface LastReplicaGuard {
  /** Reserves the pods, which stop together, or reserves none and returns why they must keep running. */
  claim(pods: readonly Readonly<Pod>[]): string | undefined
}

/** Groups the replicas of a workload, across the ReplicaSets of a Deployment. */
export function workloadKey({ metadata }: Readonly<Pod>): string | undefined {
  const owner = controllerOf(metadata)
  if (owner === undefined) return undefined
  const suffix = `-${metadata.labels?.['pod-template-hash']}`
  return owner.name.endsWith(suffix) ? `${metadata.namespace}/${owner.name.slice(0, -suffix.length)}` : owner.uid
}

interface ReplicaLookups {
  readonly findReplicas: FindReplicas
  readonly findMachine: FindMachine
}

/** With `now`, a pod that has only just become ready cannot stand in for the last one yet. */
export function createLastReplicaGuard({ findReplicas, findMachine }: ReplicaLookups, now?: Date): LastReplicaGuard {
  const reserved = new Set<string | undefined>()
  const remainsAvailable = (pod: Readonly<Pod>): boolean => isPodAvailable(pod) && !reserved.has(pod.metadata.uid)
  const isWarm = (pod: Readonly<Pod>): boolean => now === undefined || remainingWarmUpMs(pod, now.getTime()) === 0
  const isCutOff = (pod: Readonly<Pod>): boolean => isPodCutOff(pod, findMachine)
  return {
    claim: (group) => {
      const uids = new Set(group.map(({ metadata }) => metadata.uid))
      for (const { desired, pods } of group.filter(isPodAvailable).flatMap((pod) => findReplicas(pod) ?? [])) {
        const others = pods.filter(({ metadata }) => !uids.has(metadata.uid))
        const stopsAllReplicas = pods.length - others.length >= desired
        const substitutes = others.filter((pod) => !isCutOff(pod) || group.every(isCutOff))
        const remaining = substitutes.filter(remainsAvailable)
        if (stopsAllReplicas || remaining.some(isWarm)) continue
        if (remaining[0]) return `${remaining[0].metadata.name} has only just become ready`
        const awaited = describeAwaited(others.filter(isCountedAsActive), findMachine)
        if (awaited !== undefined) return `it is the last available replica, and ${awaited}`
      }
      for (const uid of uids) reserved.add(uid)
      return undefined
    },
  }
}

/** Returns undefined if waiting is futile because no machine can run a replacement, as in a fleet of one machine. */
function describeAwaited(others: readonly Readonly<Pod>[], findMachine: FindMachine): string | undefined {
  const unready = others.find((pod) => pod.spec.nodeName && !isPodAvailable(pod))
  if (unready !== undefined) return `${unready.metadata.name} is not ready on ${unready.spec.nodeName}`
  const cutOff = others.find((pod) => isPodCutOff(pod, findMachine))
  if (cutOff !== undefined) return describeCutOff(cutOff.metadata.name, cutOff.spec.nodeName, findMachine)
  return others.some(isUnschedulable) ? undefined : 'no replacement has started yet'
}
