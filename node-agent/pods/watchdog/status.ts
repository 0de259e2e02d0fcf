/** Corrects a pod's last status with what is known without Docker. Pure. */
import type { Pod } from '../../../crds/kubernetes/index.ts'
import type { PodStatus } from '../../../crds/kubernetes/pod/status.ts'
import { CONTAINERS_LOST, isTerminal } from '../../../lib/domain/workloads/pod-state.ts'
import { UNKNOWN_EXIT, withoutNodeLost, withTransitionTime } from '../status.ts'

export type ContainerStatus = NonNullable<PodStatus['containerStatuses']>[number]
type Condition = NonNullable<PodStatus['conditions']>[number]

export interface Evidence {
  readonly hasProcesses: (id: string) => boolean
  /** The result of the container's readiness probe; undefined if it has none that works without Docker. */
  readonly isReady: (id: string) => boolean | undefined
  /** Why the machine cannot start containers. Undefined while that may still be a restart or a slow boot. */
  readonly cause: string | undefined
  readonly now: Date
}

const STATUS_LISTS = ['initContainerStatuses', 'containerStatuses', 'ephemeralContainerStatuses'] as const

export function containerStatusesOf(status: PodStatus | undefined): ContainerStatus[] {
  return STATUS_LISTS.flatMap((list) => status?.[list] ?? [])
}

export function containerIdOf({ containerID = '' }: ContainerStatus): string {
  return containerID.replace('docker://', '')
}

/** The phase stays, because only Docker knows the exit codes. */
export function correctStatus(pod: Readonly<Pod>, evidence: Evidence): PodStatus {
  const { hasProcesses, isReady, cause, now } = evidence
  const status = mapRunning(withoutNodeLost(pod.status), (container) => {
    const id = containerIdOf(container)
    if (hasProcesses(id)) return { ...container, ready: isReady(id) ?? container.ready }
    const stopped = { ...container, ready: false, started: false }
    if (cause === undefined) return stopped
    const waiting = { reason: CONTAINERS_LOST, message: cause }
    return { ...stopped, state: { waiting }, lastState: unknownExit(container) }
  })
  return withLostContainers(pod, withReadiness(pod, status, now), cause, now)
}

/** Marks a pod that needs a container to be started, which `cause` prevents. The controllers replace such a pod. */
export function withLostContainers(
  pod: Readonly<Pod>,
  status: PodStatus,
  cause: string | undefined,
  now: Date,
): PodStatus {
  if (cause === undefined || isTerminal({ ...pod, status })) return status
  const running = containerStatusesOf(status).flatMap(({ name, state }) => (state?.running ? name : []))
  const stopped = pod.spec.containers.map(({ name }) => name).filter((name) => !running.includes(name))
  // Under the other policies, a container may have finished its work while the rest continue.
  const isLost =
    pod.spec.restartPolicy === 'Always' ? stopped.length > 0 : stopped.length === pod.spec.containers.length
  if (!isLost) return status
  const message = `containers [${stopped.join(' ')}] are not running and cannot be started: ${cause}`
  return withCondition(status, { type: 'Ready', status: 'False', reason: CONTAINERS_LOST, message }, now)
}

/** The last status of a deleted pod whose processes are gone. A Job waits for a terminal phase. */
export function finalStatus(pod: Readonly<Pod>, now: Date): PodStatus {
  const status = mapRunning(pod.status ?? {}, (container) => {
    return { ...container, ready: false, started: false, state: unknownExit(container) }
  })
  return { ...withReadiness(pod, status, now), phase: 'Failed' }
}

function unknownExit({ containerID = '', state }: ContainerStatus): NonNullable<ContainerStatus['state']> {
  const message = 'The container stopped, and Docker has not reported its exit'
  const startedAt = state?.running?.startedAt ?? null
  return { terminated: { ...UNKNOWN_EXIT, message, containerID, startedAt, finishedAt: null } }
}

function mapRunning(status: PodStatus, change: (container: ContainerStatus) => ContainerStatus): PodStatus {
  const changed = { ...status }
  for (const list of STATUS_LISTS) {
    const containers = status[list]
    if (containers) changed[list] = containers.map((one) => (one.state?.running ? change(one) : one))
  }
  return changed
}

function withReadiness({ spec }: Readonly<Pod>, status: PodStatus, now: Date): PodStatus {
  const { containerStatuses = [], conditions = [] } = status
  if (containerStatuses.length === 0) return status
  const unready = containerStatuses.flatMap(({ name, ready }) => (ready ? [] : name))
  const message = `containers with unready status: [${unready.join(' ')}]`
  const containers: Omit<Condition, 'type'> =
    unready.length === 0 ? { status: 'True' } : { status: 'False', reason: 'ContainersNotReady', message }
  const isTrue = (type: string): boolean => conditions.some((one) => one.type === type && one.status === 'True')
  const isGated = unready.length === 0 && spec.readinessGates?.some(({ conditionType }) => !isTrue(conditionType))
  const ready: Omit<Condition, 'type'> = isGated
    ? { status: 'False', reason: 'ReadinessGatesNotReady', message: '' }
    : containers
  const withContainers = withCondition(status, { ...containers, type: 'ContainersReady' }, now)
  return withCondition(withContainers, { ...ready, type: 'Ready' }, now)
}

function withCondition(status: PodStatus, condition: Condition, now: Date): PodStatus {
  const { conditions = [], observedGeneration } = status
  const observed = observedGeneration === undefined ? {} : { observedGeneration }
  const next = withTransitionTime({ ...observed, ...condition }, conditions, now)
  const index = conditions.findIndex(({ type }) => type === condition.type)
  return { ...status, conditions: index < 0 ? [...conditions, next] : conditions.with(index, next) }
}
