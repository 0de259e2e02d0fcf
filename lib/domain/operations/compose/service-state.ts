/** The state of a service's containers, and the changes that stop, start and scale its workload of any kind. Pure. */

import { COMPOSE_STOPPED_REPLICAS } from '../../../../crds/keys/compose.ts'
import type { ApiObject } from '../../../../crds/kind/kind.ts'
import { controllerOf } from '../../../../crds/kind/owners.ts'
import type { Job, Pod } from '../../../../crds/kubernetes/index.ts'
import { printable } from '../../../util/printable.ts'
import { SERVICE_LABEL } from '../../compose/names.ts'
import { specOf } from '../../history/content.ts'
import { findDisruptionTarget } from '../../workloads/disruption-target.ts'
import {
  hasExitedByItself,
  isFailure,
  listExits,
  type ReplicaExit,
  startExitedPatch,
  toReplicaExit,
} from '../../workloads/exits.ts'
import { isActive, isOnLostMachine, isTerminal } from '../../workloads/pod-state.ts'
import { resultOf } from '../rollout/targets.ts'

export interface ServiceContainer {
  /** A task that a rollback or revert has restored without running it. */
  readonly isRestored?: true
  /** `unknown`: its machine is lost. */
  readonly state: 'starting' | 'running' | 'restarting' | 'stopping' | 'unknown' | 'exited' | 'stopped'
  /** The pod's name, or the workload's if there is none. */
  readonly name: string
  /** A stopped service has no pod, and that of an exited container may have been deleted. */
  readonly pod?: Pod | undefined
  /** Of an exited or restarting container. */
  readonly exitCode?: number | undefined
  /** When it started or exited. */
  readonly since?: string | undefined
}

export type WorkloadChange =
  /** A merge patch of the workload. */
  | { readonly do: 'patch'; readonly patch: object }
  /** Delete the Job, wait until its pods are gone, and create `object`. */
  | { readonly do: 'recreate'; readonly object: ApiObject }

/** The server adds these to a Job's template. */
const GENERATED_JOB_LABEL = /^(batch\.kubernetes\.io\/)?(controller-uid|job-name)$/

export function isJob(workload: ApiObject): workload is Job {
  return workload.kind === 'Job'
}

/** Selects the workload's pods from those of its namespace. */
export function listServicePods({ kind, metadata }: ApiObject, pods: readonly Pod[]): Pod[] {
  return pods.filter((pod) => {
    const owner = controllerOf(pod.metadata)
    if (kind !== 'Deployment') return owner !== undefined && owner.uid === metadata.uid
    return owner?.kind === 'ReplicaSet' && pod.metadata.labels?.[SERVICE_LABEL] === metadata.labels?.[SERVICE_LABEL]
  })
}

/** Never empty. Here and below, `pods` may be all pods of the namespace. */
export function listContainers(workload: ApiObject, pods: readonly Pod[]): ServiceContainer[] {
  const own = listServicePods(workload, pods)
  const live = own.filter((pod) => !isTerminal(pod)).map(describeLivePod)
  const isRestored = hasNoCompletions(workload) && !isStopped(workload)
  const exited = listServiceExits(workload, own).map(({ podName, uid, exitCode, finishedAt }): ServiceContainer => {
    const pod = own.find(({ metadata }) => metadata.uid === uid)
    return { state: 'exited', name: podName, pod, exitCode, since: finishedAt, ...(isRestored && { isRestored }) }
  })
  // A Job fails as soon as its pod is deleted, and its result stands in for that pod only once it is gone.
  if (workload.kind === 'Job' && live.length > 0) return [...live, ...exited.filter(({ pod }) => pod !== undefined)]
  if (live.length + exited.length > 0) return [...live, ...exited]
  return [{ state: isStopped(workload) ? 'stopped' : 'starting', name: workload.metadata.name }]
}

function describeLivePod(pod: Pod): ServiceContainer {
  const common = { name: pod.metadata.name, pod }
  if (isOnLostMachine(pod)) return { ...common, state: 'unknown' }
  if (!isActive(pod)) return { ...common, state: 'stopping' }
  const { state, lastState } = pod.status?.containerStatuses?.[0] ?? {}
  if (state?.running) return { ...common, state: 'running', since: state.running.startedAt ?? undefined }
  const exit = state?.terminated ?? lastState?.terminated
  if (exit === undefined) return { ...common, state: 'starting' }
  return { ...common, state: 'restarting', exitCode: exit.exitCode, since: exit.finishedAt ?? undefined }
}

/** Docker's error if it could not run the container's command. The agent reports that as an exit with code 128. */
export function findStartError(pod: Pod | undefined): string | undefined {
  const { state, lastState } = pod?.status?.containerStatuses?.[0] ?? {}
  const exit = state?.running ? undefined : (state?.terminated ?? lastState?.terminated)
  return exit?.reason === 'StartError' ? printable(exit.message ?? exit.reason) : undefined
}

/** The containers that have ended by themselves, and that nothing restarts. */
export function listServiceExits(workload: ApiObject, pods: readonly Pod[]): ReplicaExit[] {
  const own = listServicePods(workload, pods)
  if (!isJob(workload)) return listExits(workload, own)
  const ended = own.filter(
    (pod) => isTerminal(pod) && !pod.metadata.deletionTimestamp && !findDisruptionTarget(pod.status),
  )
  const result = resultOf(workload)
  const exits = ended.map(toReplicaExit)
  if (result === undefined || (result.isComplete ? exits.length > 0 : exits.some(isFailure))) return exits
  // Without its pods, a Job knows only whether it has succeeded.
  const { metadata, status } = workload
  const finishedAt = status?.conditions?.at(-1)?.lastTransitionTime ?? undefined
  return [{ podName: metadata.name, uid: '', exitCode: result.isComplete ? 0 : 1, finishedAt }]
}

/** A rollback or revert restores a completed Job with no completions, so that it does not run again. */
export function hasNoCompletions(workload: ApiObject): boolean {
  return workload.kind === 'Job' && specOf(workload).completions === 0
}

export function isStopped(workload: ApiObject): boolean {
  return specOf(workload).suspend === true || countReplicas(workload) === 0
}

export function countReplicas(workload: ApiObject): number {
  const { replicas, parallelism } = specOf(workload)
  return Number(replicas ?? parallelism ?? 1)
}

/** Undefined if there is nothing to stop. A service that has exited with 0 thus keeps its logs. */
export function planStop(workload: ApiObject, pods: readonly Pod[]): WorkloadChange | undefined {
  const isComplete = listContainers(workload, pods).every(({ state, exitCode }) => state === 'exited' && exitCode === 0)
  if (isStopped(workload) || isComplete) return undefined
  if (workload.kind === 'Job') return { do: 'patch', patch: { spec: { suspend: true } } }
  return setReplicas(0, String(countReplicas(workload)))
}

/** The manifest of a workload as a stop would leave it. */
export function withStop(workload: ApiObject): ApiObject {
  if (workload.kind === 'Job') return { ...workload, spec: { ...specOf(workload), suspend: true } }
  const annotations = { ...workload.metadata.annotations, [COMPOSE_STOPPED_REPLICAS]: String(countReplicas(workload)) }
  return { ...workload, metadata: { ...workload.metadata, annotations }, spec: { ...specOf(workload), replicas: 0 } }
}

export function withoutStop(workload: ApiObject): ApiObject {
  if (!isStopped(workload)) return workload
  const { [COMPOSE_STOPPED_REPLICAS]: replicas, ...annotations } = workload.metadata.annotations ?? {}
  const { suspend: _suspend, ...rest } = specOf(workload)
  const spec = replicas === undefined ? rest : { ...rest, replicas: Number(replicas) }
  return { ...workload, metadata: { ...workload.metadata, annotations }, spec }
}

/** Whether the Job has containers that keep running while others are added or started again. */
export function isRunningJob(job: ApiObject, pods: readonly Pod[]): boolean {
  const own = listServicePods(job, pods)
  // An older agent does not mark exits, and the Job cannot take those back.
  const isMarked = ({ uid }: ReplicaExit): boolean =>
    own.some((pod) => pod.metadata.uid === uid && hasExitedByItself(pod))
  return !isStopped(job) && own.some(isActive) && listServiceExits(job, own).every(isMarked)
}

/** Starts the stopped and exited containers. Undefined if there are none. */
export function planStart(workload: ApiObject, pods: readonly Pod[]): WorkloadChange | undefined {
  const exits = listServiceExits(workload, pods)
  if (exits.length === 0 && !isStopped(workload)) return undefined
  if (isJob(workload) && !isRunningJob(workload, pods)) return recreateJob(workload, countReplicas(workload))
  if (!isStopped(workload)) return { do: 'patch', patch: startExitedPatch(exits) }
  const replicas = Number(workload.metadata.annotations?.[COMPOSE_STOPPED_REPLICAS] ?? 1)
  return replicas > 0 ? setReplicas(replicas, null) : undefined
}

/** Like Compose, also starts the exited containers. `scalesJobs` is false for a server that cannot resize a Job. */
export function planScale(
  workload: ApiObject,
  replicas: number,
  pods: readonly Pod[],
  scalesJobs: boolean,
): WorkloadChange | undefined {
  if (replicas === countReplicas(workload) && !isStopped(workload)) return planStart(workload, pods)
  const exits = listServiceExits(workload, pods)
  const annotations = exits.length > 0 ? startExitedPatch(exits).metadata.annotations : {}
  // A service that was scaled to zero has no container for a later start.
  if (!isJob(workload)) return setReplicas(replicas, replicas === 0 ? '0' : null, annotations)
  if (!scalesJobs || !isRunningJob(workload, pods)) return recreateJob(workload, replicas)
  return { do: 'patch', patch: { metadata: { annotations }, spec: { completions: replicas, parallelism: replicas } } }
}

function setReplicas(replicas: number, stoppedReplicas: string | null, annotations: object = {}): WorkloadChange {
  const metadata = { annotations: { ...annotations, [COMPOSE_STOPPED_REPLICAS]: stoppedReplicas } }
  return { do: 'patch', patch: { metadata, spec: { replicas } } }
}

/** Also restarts a Job, whose template is immutable. */
export function recreateJob(job: Job, replicas: number): WorkloadChange {
  const { name, namespace, labels, annotations } = job.metadata
  const { selector: _selector, suspend: _suspend, template, ...rest } = job.spec
  const podLabels = Object.entries(template.metadata?.labels ?? {}).filter(([key]) => !GENERATED_JOB_LABEL.test(key))
  const spec = {
    ...rest,
    completions: replicas,
    parallelism: replicas,
    template: { ...template, metadata: { ...template.metadata, labels: Object.fromEntries(podLabels) } },
  }
  const metadata = { name, namespace, labels, annotations } as ApiObject['metadata']
  return { do: 'recreate', object: { apiVersion: job.apiVersion, kind: job.kind, metadata, spec } }
}
