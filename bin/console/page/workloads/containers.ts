/** State and log sources of a pod's containers. */
import type { Pod } from '../../../../crds/kubernetes/index.ts'
import { isOnLostMachine, isTerminal } from '../../../../lib/domain/workloads/pod-state.ts'
import { type State, urgencyOf } from '../format/states.ts'
import type { LogSource } from '../log/source.ts'

export type ContainerStatus = NonNullable<NonNullable<Pod['status']>['containerStatuses']>[number]

/** In start order. */
export function containersOf({ status }: Readonly<Pod>): readonly ContainerStatus[] {
  const { initContainerStatuses = [], containerStatuses = [], ephemeralContainerStatuses = [] } = status ?? {}
  return [...initContainerStatuses, ...containerStatuses, ...ephemeralContainerStatuses]
}

/** Transient waiting reasons. */
const STARTING_REASONS: ReadonlySet<string> = new Set(['ContainerCreating', 'PodInitializing'])

export function containerState({ state = {}, ready }: ContainerStatus): State {
  const { running, waiting, terminated } = state
  if (running) return ready ? { label: 'running', tone: 'well' } : { label: 'running, not ready', tone: 'warning' }
  if (terminated)
    return terminated.exitCode === 0
      ? { label: 'done', tone: 'quiet' }
      : { label: `${terminated.reason || 'failed'}: exit code ${terminated.exitCode}`, tone: 'broken' }
  const label = waiting?.reason || 'waiting'
  return { label, tone: waiting?.reason && !STARTING_REASONS.has(label) ? 'broken' : 'working' }
}

/** Overrides the container states, which are only what the machine reported last. */
export function lostState(pod: Readonly<Pod>): State | undefined {
  return isOnLostMachine(pod) && !isTerminal(pod) ? { label: 'NodeLost', tone: 'unknown' } : undefined
}

/** The state of the least healthy container. */
export function stateOfPod(pod: Readonly<Pod>): State {
  const lost = lostState(pod)
  if (lost) return lost
  if (pod.metadata.deletionTimestamp) return { label: 'terminating', tone: 'working' }
  if (pod.status?.phase === 'Succeeded') return { label: 'done', tone: 'quiet' }
  const [worst] = containersOf(pod)
    .map(containerState)
    .filter(({ label }) => label !== 'done')
    .toSorted((one, other) => urgencyOf(one) - urgencyOf(other))
  if (worst) return worst
  if (pod.status?.phase === 'Failed') return { label: pod.status.reason || 'failed', tone: 'broken' }
  return { label: pod.spec.nodeName ? 'starting' : 'pending', tone: 'working' }
}

/** Describes the termination that caused the last restart. */
export function describeLastExit({ lastState }: ContainerStatus): string | undefined {
  const { exitCode, reason } = lastState?.terminated ?? {}
  return exitCode === undefined ? undefined : `last exit code ${exitCode}${reason ? ` (${reason})` : ''}`
}

/** Start time of the current or most recent run. */
function startedAtMs({ state, lastState }: ContainerStatus): number {
  const run = state?.running ?? state?.terminated ?? lastState?.terminated
  return Date.parse(run?.startedAt ?? '') || Date.now()
}

function podPath({ metadata }: Readonly<Pod>): string {
  const [namespace, name] = [metadata.namespace ?? 'default', metadata.name].map(encodeURIComponent)
  return `/api/v1/namespaces/${namespace}/pods/${name}`
}

/** `isOne` omits the pod name, for a log that shows only this pod. */
export function logsOf(pod: Readonly<Pod>, isOne: boolean): readonly LogSource[] {
  const machine = pod.spec.nodeName
  if (!machine) return []
  return containersOf(pod).map((container) => ({
    path: `${podPath(pod)}/log`,
    machine,
    name: isOne ? '' : pod.metadata.name,
    container: container.name,
    run: {
      count: container.restartCount,
      startedMs: startedAtMs(container),
    },
  }))
}
