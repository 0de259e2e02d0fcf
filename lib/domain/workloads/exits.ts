/**
 * Replicas that have ended by themselves under Docker's restart policies. The agent marks the pod, and the pod's
 * controller copies the exit to the workload, where it outlasts the pod and its machine. Pure.
 */
import * as z from 'zod'
import { type Annotated, listAnnotation } from '../../../crds/kubernetes/docker-annotations.ts'
import type { Pod } from '../../../crds/kubernetes/index.ts'
import type { PodCondition } from '../../../crds/kubernetes/pod/status.ts'
import { REVISION_HASH, START_EXITED } from '../../../crds/kubernetes/well-known-keys.ts'
import { HOST_CRASHED } from '../machines/host-crash.ts'

/** Pod condition: its containers have exited by themselves, and their restart policy leaves them stopped. */
export const EXITED_CONDITION = 'flotilla.dev/Exited'
/** Pod condition: its transition time is when a shutdown or a failure of the host or Docker last stopped a container. */
export const INTERRUPTED_CONDITION = 'flotilla.dev/Interrupted'
/** The reason of a container's exit that was not its own. */
export const INTERRUPTED = 'Interrupted'

/** On a Deployment, ReplicaSet or StatefulSet, written by its controller: a JSON list of `ReplicaExit`. */
export const EXITS = 'flotilla.dev/exits'

const ReplicaExit = z.object({
  podName: z.string(),
  uid: z.string(),
  /** Only for a StatefulSet's pod. */
  revision: z.string().optional(),
  exitCode: z.int(),
  startedAt: z.string().optional(),
  finishedAt: z.string().optional(),
})
export type ReplicaExit = z.output<typeof ReplicaExit>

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
  const byUid = new Map([...readRecordedExits(workload), ...observed].map((exit) => [exit.uid, exit]))
  for (const uid of listAnnotation(workload, START_EXITED)) byUid.delete(uid)
  return [...byUid.values()]
}

function readRecordedExits({ metadata }: Annotated): ReplicaExit[] {
  const text = metadata?.annotations?.[EXITS]
  try {
    return text === undefined ? [] : z.array(ReplicaExit).parse(JSON.parse(text))
  } catch {
    // The controller replaces a damaged record with what the pods show.
    return []
  }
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
