/** Turns a service and a condition of `depends_on` into the runs and the goal that `judgeStartup` takes. Pure. */

import type { ApiObject } from '../../../../crds/kind/kind.ts'
import { controllerOf } from '../../../../crds/kind/owners.ts'
import { recordAt } from '../../../../crds/kind/record.ts'
import type { Pod } from '../../../../crds/kubernetes/index.ts'
import { SERVICE_NAME_LABEL } from '../../../../crds/kubernetes/well-known-keys.ts'
import type { Dependency } from '../../../../crds/rollout/compose-plan.ts'
import { isFailure, listExits, type ReplicaExit } from '../../workloads/exits.ts'
import { isCountedAsActive } from '../../workloads/replacement.ts'
import { toPodRun } from '../../workloads/runs.ts'
import type { Run, RunState, StartupGoal } from '../../workloads/startup.ts'
import { resultOf } from '../rollout/targets.ts'
import type { Observed } from './namespace-watch.ts'
import { countReplicas, findStartError, isStopped, listContainers } from './service-state.ts'
import { podAnnotations, podSpec } from './state.ts'

export type DependencyCondition = Dependency['condition']

export const CONDITION_VERBS: Readonly<Record<DependencyCondition, string>> = {
  service_started: 'start',
  service_healthy: 'become healthy',
  service_completed_successfully: 'complete',
}

const CONDITIONS: Readonly<Record<DependencyCondition, StartupGoal['condition']>> = {
  service_started: 'started',
  service_healthy: 'healthy',
  service_completed_successfully: 'completed',
}

/** A running Job counts as healthy, and so does a completed one. A server must not exit, not even with 0. */
export function toStartupGoal(workload: ApiObject, condition: DependencyCondition): StartupGoal {
  // A finished Job may lack its pods, as after a rollback, and gets no new ones.
  const needsNoPods = isStopped(workload) || resultOf(workload) !== undefined
  return {
    condition: CONDITIONS[condition],
    replicas: needsNoPods ? 0 : countReplicas(workload),
    mustKeepRunning: workload.kind !== 'Job' && isServer(workload),
    periodMs: 0,
  }
}

/** For a container that does not run, and thus has no restarts or times that matter. */
export function toIdleRun(name: string, state: RunState): Run {
  return { name, id: '', state, restarts: 0, hasCrashed: false }
}

/** The runs of the current template, and their goal. `workload` is the object as the apply has stored it. */
export function describeStartup(
  workload: ApiObject,
  condition: DependencyCondition,
  observed: Observed,
): { readonly runs: Run[]; readonly goal: StartupGoal } {
  const job = observed.jobs.find(({ metadata }) => metadata.uid === workload.metadata.uid)
  const goal = toStartupGoal(job ?? workload, condition)
  const only = (state: RunState) => ({ runs: [toIdleRun(workload.metadata.name, state)], goal })
  if (condition === 'service_started' && hasStartError(workload, observed)) return only('unstartable')
  const result = resultOf(job)
  if (result !== undefined) return only(result.isComplete ? 'completed' : 'failed')
  // Only the Job's result says whether it has completed.
  if (goal.condition === 'completed')
    return { runs: listLiveRuns(workload, observed, goal), goal: { ...goal, replicas: Number.POSITIVE_INFINITY } }
  if (isStopped(workload)) return { runs: [], goal }
  const ended = listCurrentExits(workload, observed).map((exit) =>
    toIdleRun(exit.podName, classifyExit(exit, workload)),
  )
  return { runs: [...listLiveRuns(workload, observed, goal), ...ended], goal }
}

/** A container has not started for its dependents until the service's name leads to it. */
function listLiveRuns(workload: ApiObject, observed: Observed, { condition }: StartupGoal): Run[] {
  return listCurrentPods(workload, observed).map((pod) => {
    const run = toPodRun(pod)
    const needsName = condition === 'started' || run.state === 'available'
    return needsName && !resolves(workload, pod, observed) ? { ...run, state: 'starting' } : run
  })
}

/** An exit with 0 that precedes the apply is accepted, because the apply has not started that container. */
function classifyExit(exit: ReplicaExit, workload: ApiObject): RunState {
  if (isFailure(exit)) return 'failed'
  return listExits(workload).some(({ uid }) => uid === exit.uid) ? 'completed' : 'exited'
}

/** Explains the failure `failed`, in a phrase that follows the service's name. */
export function describeFailedExit(workload: ApiObject, observed: Observed): string {
  if (hasStartError(workload, observed)) return 'cannot start'
  const failure = workload.kind === 'Job' ? undefined : listCurrentExits(workload, observed).find(isFailure)
  return failure === undefined ? 'has failed' : `exited with code ${failure.exitCode}`
}

function hasStartError(workload: ApiObject, { pods }: Observed): boolean {
  const current = pods.filter((pod) => hasCurrentTemplate(pod, workload) && !pod.metadata.deletionTimestamp)
  return listContainers(workload, current).some(({ pod }) => findStartError(pod) !== undefined)
}

/** A service with neither ports nor a health check may be a task, such as a seed. */
function isServer(workload: ApiObject): boolean {
  const { containers } = podSpec(workload)
  return containers.some(({ ports = [], readinessProbe }) => ports.length > 0 || readinessProbe !== undefined)
}

function listCurrentExits(workload: ApiObject, { pods }: Observed): ReplicaExit[] {
  const current = pods.filter((pod) => hasCurrentTemplate(pod, workload))
  // The recorded exits may be those of the previous template.
  const isRecordCurrent = recordAt(workload, 'status')?.observedGeneration === workload.metadata.generation
  return listExits(workload, current).filter(
    ({ uid }) => isRecordCurrent || current.some((pod) => pod.metadata.uid === uid),
  )
}

/** The active pods of the workload's current template. */
export function listCurrentPods(workload: ApiObject, { pods }: Observed): Pod[] {
  return pods.filter((pod) => hasCurrentTemplate(pod, workload) && isCountedAsActive(pod))
}

/** The template's annotations include its hash, and the time of a requested restart. */
export function hasCurrentTemplate({ metadata }: Pod, workload: ApiObject): boolean {
  const owner = controllerOf(metadata)
  if (workload.kind === 'Job') return owner?.uid === workload.metadata.uid
  const annotations = Object.entries(podAnnotations(workload))
  return owner !== undefined && annotations.every(([key, value]) => metadata.annotations?.[key] === value)
}

/** The service's name leads to the endpoints of the Service that has the workload's name. */
function resolves(workload: ApiObject, pod: Pod, { slices }: Observed): boolean {
  return slices
    .filter(({ metadata }) => metadata.labels?.[SERVICE_NAME_LABEL] === workload.metadata.name)
    .flatMap(({ endpoints }) => endpoints ?? [])
    .some(({ targetRef, conditions }) => targetRef?.uid === pod.metadata.uid && conditions?.ready !== false)
}
