/**
 * Replicas that have ended by themselves under Docker's restart policies. The agent marks the pod, and the pod's
 * controller copies the exit to the workload, where it outlasts the pod and its machine. Pure.
 */

import type { Annotated, ValueOf } from '../../../crds/keys/json/key.ts'
import { ExitsJson } from '../../../crds/keys/json/workloads.ts'
import { EXITED_CONDITION, EXITS, START_EXITED } from '../../../crds/keys/workloads.ts'
import { listAnnotation } from '../../../crds/kubernetes/docker-annotations.ts'
import type { Pod } from '../../../crds/kubernetes/index.ts'
import type { PodCondition } from '../../../crds/kubernetes/pod/status.ts'
import { REVISION_HASH } from '../../../crds/kubernetes/well-known-keys.ts'
import { HOST_CRASHED } from '../machines/host-crash.ts'

/** The reason of a container's exit that was not its own. */
export const INTERRUPTED = 'Interrupted'

export type ReplicaExit = ValueOf<typeof ExitsJson>[number]

export function findPodCondition({ status }: Readonly<Pod>, type: string): PodCondition | undefined {
  return status?.conditions?.find((condition) => condition.type === type && condition.status === 'True')
}

export function hasExitedByItself(pod: Readonly<Pod>): boolean {
  return findPodCondition(pod, EXITED_CONDITION) !== undefined
}

/** The exit of a terminal pod. A failed container takes precedence. */
export function toReplicaExit({ metadata, status }: Readonly<Pod>): ReplicaExit {
  const exits = (status?.containerStatuses ?? []).flatMap(({ state }) => state?.terminated ?? [])
  const exit = exits.find(({ exitCode }) => exitCode !== 0) ?? exits[0]
  return {
    podName: metadata.name,
    uid: metadata.uid ?? '',
    revision: metadata.labels?.[REVISION_HASH],
    exitCode: exit?.exitCode ?? (status?.phase === 'Succeeded' ? 0 : 1),
    startedAt: exit?.startedAt ?? undefined,
    finishedAt: exit?.finishedAt ?? undefined,
  }
}

/** The recorded exits and those that the workload's `pods` show, except for the replicas that are to start again. */
export function listExits(workload: Annotated, pods: readonly Readonly<Pod>[] = []): ReplicaExit[] {
  const observed = pods.filter((pod) => hasExitedByItself(pod) && !pod.metadata.deletionTimestamp).map(toReplicaExit)
  // The controller replaces a damaged record with what the pods show.
  const recorded = ExitsJson.read(workload) ?? []
  const byUid = new Map([...recorded, ...observed].map((exit) => [exit.uid, exit]))
  for (const uid of listAnnotation(workload, START_EXITED)) byUid.delete(uid)
  return [...byUid.values()]
}

/** The annotation that records `exits`; undefined if the workload's is current. */
export function recordExits(
  { metadata }: Annotated,
  exits: readonly ReplicaExit[],
): Record<string, string> | undefined {
  const text = JSON.stringify(exits)
  return text === (metadata?.annotations?.[EXITS] ?? '[]') ? undefined : { [EXITS]: text }
}

/** The merge patch that starts these replicas again. */
export function startExitedPatch(exits: readonly ReplicaExit[]): { metadata: { annotations: Record<string, string> } } {
  return { metadata: { annotations: { [START_EXITED]: exits.map(({ uid }) => uid).join(',') } } }
}

export function isFailure({ exitCode }: ReplicaExit): boolean {
  return exitCode !== 0
}

/** A replica that has exited with 0 has done its work, so it counts as available and delays no rollout. */
export function countCompleted(exits: readonly ReplicaExit[]): number {
  return exits.filter((exit) => !isFailure(exit)).length
}

/** Whether a container's exit with this reason was caused by its machine. */
export function isInterruption(reason: string | undefined): boolean {
  return reason === INTERRUPTED || reason === HOST_CRASHED
}
