/** The pods and units that use an application's volumes, and whether they are available. Pure. */
import type { Pod } from '../../../crds/kubernetes/index.ts'
import { findDrainGroups } from '../../../crds/machine/drain.ts'
import type { Unit } from '../../../crds/unit/unit.ts'
import { controllerKind } from './owner-references.ts'
import { podSources } from './pod-sources.ts'
import { isActive, isPodAvailable } from './pod-state.ts'
import { toPodRun, toUnitRun } from './runs.ts'
import type { Run } from './startup.ts'
import { failure, isRunningUnready, isUnitAvailable, unschedulableReason } from './unit-state.ts'

const STARTING = new Set(['ContainerCreating', 'PodInitializing'])

export interface Replica {
  /** As `flotilla why` accepts it. */
  readonly name: string
  readonly machineName: string | undefined
  readonly isAvailable: boolean
  /** It is unavailable, and waiting is unlikely to help. */
  readonly hasFailed: boolean
  /** It is unavailable after an attempt to start it has failed. A later attempt may succeed. */
  readonly hasFailedToStart: boolean
  /** Completes a sentence that starts with the name. Meaningless while the replica is available. */
  readonly problem: string
  readonly run: Run
}

/** Those of a namespace's pods that use one of the claims and are meant to keep running. */
export function listClaimReplicas(claimNames: readonly string[], pods: readonly Readonly<Pod>[]): Replica[] {
  return pods
    .filter((pod) => isActive(pod) && controllerKind(pod) !== 'Job')
    .filter(({ spec }) => podSources(spec).claims.some((name) => claimNames.includes(name)))
    .map(toPodReplica)
}

export function toPodReplica(pod: Readonly<Pod>): Replica {
  return {
    name: `pod/${pod.metadata.namespace}/${pod.metadata.name}`,
    machineName: pod.spec.nodeName,
    isAvailable: isPodAvailable(pod),
    hasFailed: false,
    hasFailedToStart: !isPodAvailable(pod) && listWaitingReasons(pod).some((reason) => !STARTING.has(reason)),
    problem: describePodProblem(pod),
    run: toPodRun(pod),
  }
}

/** The unit, and those of `units` that move with it. */
export function listUnitReplicas(unit: Readonly<Unit> | undefined, units: readonly Readonly<Unit>[]): Replica[] {
  if (unit === undefined || unit.spec.desiredState === 'inactive') return []
  const group = findDrainGroups(unit.spec.machineName ?? '', units).find((each) => each.units.includes(unit))
  return (group?.units ?? [unit]).map(toUnitReplica)
}

export function toUnitReplica(unit: Readonly<Unit>): Replica {
  const isAvailable = isUnitAvailable(unit)
  const hasFailed = !isAvailable && (failure(unit) ?? unschedulableReason(unit)) !== undefined
  return {
    name: `unit/${unit.metadata.name}`,
    machineName: unit.spec.machineName,
    isAvailable,
    hasFailed,
    hasFailedToStart: hasFailed,
    problem: describeUnitProblem(unit),
    run: toUnitRun(unit),
  }
}

export function countAvailable(replicas: readonly Replica[]): number {
  return replicas.filter(({ isAvailable }) => isAvailable).length
}

export function describeUnavailable({ name, problem }: Replica): string {
  return `${name} ${problem}; run: flotilla why ${name}`
}

function describeUnitProblem(unit: Readonly<Unit>): string {
  const { machineName } = unit.spec
  if (!machineName) return `is on no machine: ${unschedulableReason(unit) ?? 'it is not scheduled yet'}`
  const message = failure(unit)
  if (message !== undefined) return `has failed on ${machineName}: ${message}`
  return isRunningUnready(unit) ? `is not ready on ${machineName}` : `has not started on ${machineName}`
}

function describePodProblem(pod: Readonly<Pod>): string {
  const { nodeName } = pod.spec
  if (!nodeName) return 'is not scheduled'
  const [reason] = listWaitingReasons(pod)
  return `is not ready on ${nodeName}${reason ? `: ${reason}` : ''}`
}

function listWaitingReasons({ status }: Readonly<Pod>): string[] {
  const containers = [...(status?.initContainerStatuses ?? []), ...(status?.containerStatuses ?? [])]
  return containers.flatMap(({ state }) => state?.waiting?.reason || [])
}
