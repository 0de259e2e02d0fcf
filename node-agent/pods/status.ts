/** Computes a pod's status from its observed containers. Pure. */
import { RESIZE_CONDITIONS, RESIZED } from '../../crds/kubernetes/pod/resize.ts'
import type { PodStatus } from '../../crds/kubernetes/pod/status.ts'
import { HOST_CRASHED } from '../../lib/domain/machines/host-crash.ts'
import { findUnmountedData, UNMOUNTED_IMAGE_VOLUME } from '../../lib/domain/workloads/container-files.ts'
import { withDisruptionTarget } from '../../lib/domain/workloads/disruption-target.ts'
import { INTERRUPTED } from '../../lib/domain/workloads/exits.ts'
import { restartsLikeDocker } from '../../lib/domain/workloads/restart-policy.ts'
import { formatTime } from '../../lib/time/format.ts'
import { withExitConditions } from './docker-restarts.ts'
import type { EngineContainer } from './engine.ts'
import { attemptOf, hasExited, hasStarted, hasSucceeded, isExitUnknown, isRunning } from './observed-pod.ts'
import {
  backoffAfter,
  earlyTermination,
  hasFinished,
  isEphemeral,
  isRestarted,
  isSidecar,
  isTerminating,
  type PodContainer,
  type PodView,
  startAt,
} from './plan.ts'
import { isRestartDue, wasStoppedForResize } from './resize/plan.ts'
import { resizeConditions, sizeStatus } from './resize/status.ts'
import { waitingState } from './start-failure.ts'

type ContainerStatus = NonNullable<PodStatus['containerStatuses']>[number]
type ContainerState = NonNullable<ContainerStatus['state']>
type Phase = NonNullable<PodStatus['phase']>
/** The exit code of a container that could not be started. */
const START_ERROR = 128
/** Matches the kubelet's status for a container that has disappeared. */
export const UNKNOWN_EXIT = {
  exitCode: 137,
  reason: 'ContainerStatusUnknown',
  message: 'The container was removed from Docker before its exit was observed',
}
/** Docker's exit code for a container whose processes are gone when Docker starts. */
const LOST_EXIT_CODE = 255
const CRASH_EXIT = { reason: HOST_CRASHED, message: 'The host crashed or lost power while the container was running' }

/** Docker's first delays are too short to be a crash loop. */
const MIN_REPORTED_BACKOFF_MS = 1_000

type Condition = NonNullable<PodStatus['conditions']>[number]

/** The kubelet's status of a pod that failed because of a shutdown. */
const SHUT_DOWN = { reason: 'Terminated', message: 'Pod was terminated in response to imminent node shutdown.' }

export interface Host {
  readonly address: string
}

/** The messages of containers that have newly entered a backoff. */
export function newBackoffMessages(before: PodStatus | undefined, now: PodStatus): string[] {
  const backoffOf = ({ state }: ContainerStatus) =>
    state?.waiting?.reason?.endsWith('BackOff') ? state.waiting : undefined
  const all = ({ initContainerStatuses = [], containerStatuses = [] }: PodStatus) => [
    ...initContainerStatuses,
    ...containerStatuses,
  ]
  const paused = new Set((before ? all(before) : []).filter(backoffOf).map(({ name }) => name))
  return all(now).flatMap((one) => (paused.has(one.name) ? [] : (backoffOf(one)?.message ?? [])))
}

/** The values that a status was computed from. Undefined if it also depends on the time, so that it is never reused. */
export type StatusInputs = readonly unknown[] | undefined

export function statusInputs(view: PodView, address: string): StatusInputs {
  const { pod, observed, startFailures, backoffsMs, evictionMessage, health } = view
  const containers = [...observed.containers.values()].flat()
  const hasFailed = startFailures.size > 0 || containers.some((one) => hasExited(one) && !hasSucceeded(one))
  if (hasFailed || backoffsMs.size > 0 || pod.spec.activeDeadlineSeconds !== undefined) return undefined
  const states = containers.flatMap((one) => [one, health(one).isStarted, health(one).isReady])
  const messages = [evictionMessage, view.hold?.message, view.unmountedData]
  return [pod, address, ...messages, ...(view.resizeFailures?.values() ?? []), ...observed.sandboxes, ...states]
}

/** Compares by identity: the pod and its containers are replaced when they change. */
export function areSameInputs(before: StatusInputs, now: StatusInputs): boolean {
  return now !== undefined && before?.length === now.length && now.every((input, at) => input === before[at])
}

/** The complete status. Fields and conditions set by other writers are preserved. */
export function computePodStatus(view: PodView, { address }: Host): PodStatus {
  const { pod, observed, nowMs } = view
  const { phase: before } = pod.status ?? {}
  const reported = withoutNodeLost(pod.status)
  const isGone = [...observed.containers.values()].flat().every(({ isRemoved }) => isRemoved)
  const isSettled = observed.containers.size === 0 || !reported.containerStatuses?.some(({ state }) => state?.running)
  // The final status stays when nothing is left to observe.
  if ((before === 'Succeeded' || before === 'Failed') && isGone && isSettled) return reported
  const init = (pod.spec.initContainers ?? []).map((container) => containerStatus(view, container, true))
  const main = pod.spec.containers.map((container) => containerStatus(view, container, false))
  // Kubernetes never reports ephemeral containers as ready.
  const ephemeral = (pod.spec.ephemeralContainers ?? []).map((container) => ({
    ...containerStatus(view, container, false),
    ready: false,
  }))
  const phase = phaseOf(view, main)
  const [sandbox] = observed.sandboxes
  const podIP = pod.spec.hostNetwork ? address : (sandbox?.address ?? pod.status?.podIP)
  const now = new Date(nowMs)
  const status: PodStatus = {
    ...reported,
    phase,
    conditions: conditionsOf(view, phase, main, now),
    hostIP: address,
    hostIPs: [{ ip: address }],
    startTime: pod.status?.startTime ?? formatTime(now),
    ...(podIP && { podIP, podIPs: [{ ip: podIP }] }),
    containerStatuses: main,
    ...(init.length > 0 && { initContainerStatuses: init }),
    ...(ephemeral.length > 0 && { ephemeralContainerStatuses: ephemeral }),
    ...(pod.metadata.generation !== undefined && { observedGeneration: pod.metadata.generation }),
  }
  const result = withDisruption({ ...status, ...earlyTermination(view) }, view, now)
  if (!restartsLikeDocker(pod)) return result
  return { ...result, conditions: withExitConditions({ ...pod, status: result }, observed, now) }
}

/** A pod that exceeds its own limit or deadline is not disrupted. */
function withDisruption(status: PodStatus, view: PodView, now: Date): PodStatus {
  const reason = 'TerminationByKubelet'
  if (view.isPressureVictim) return withDisruptionTarget(status, { reason, message: view.evictionMessage ?? '' }, now)
  const isCrashVictim = status.containerStatuses?.some(({ state }) => state?.terminated?.reason === HOST_CRASHED)
  if (isCrashVictim && status.phase === 'Failed')
    return withDisruptionTarget(status, { reason, message: CRASH_EXIT.message }, now)
  if (status.phase !== 'Failed') return status
  if (view.isShutdownVictim)
    return withDisruptionTarget({ ...SHUT_DOWN, ...status }, { reason, message: SHUT_DOWN.message }, now)
  const isInterrupted = status.containerStatuses?.some(({ state }) => state?.terminated?.reason === INTERRUPTED)
  if (!isInterrupted || view.pod.metadata.deletionTimestamp) return status
  return withDisruptionTarget(status, { reason, message: 'Docker or the host has stopped the pod' }, now)
}

/** The control plane sets this reason while the machine is unreachable; any report from the machine disproves it. */
export function withoutNodeLost(status: PodStatus = {}): PodStatus {
  const { reason, message: _message, ...rest } = status
  return reason === 'NodeLost' ? rest : status
}

/** Terminal phases are final. A deleted pod's phase follows from its containers' exit codes. */
function phaseOf(view: PodView, main: readonly ContainerStatus[]): Phase {
  const { pod, observed } = view
  const before = pod.status?.phase
  if (before === 'Succeeded' || before === 'Failed') return before
  const isDown = [...observed.containers.values()].flat().every((container) => !isRunning(container))
  if (earlyTermination(view)) return isDown ? 'Failed' : 'Running'
  const newest = pod.spec.containers.map(({ name }) => observed.containers.get(name)?.[0])
  // Sidecars stop after the app containers, and the pod is not finished until they have.
  const isTakenDown = pod.metadata.deletionTimestamp !== undefined && newest.some((one) => one !== undefined)
  const isComplete = newest.every((run) => hasSucceeded(run) && run?.interruptedAt === undefined)
  if (isDown && (hasFinished(view) || isTakenDown)) return isComplete ? 'Succeeded' : 'Failed'
  const hasBegun = pod.spec.containers.every(({ name }) =>
    observed.containers.get(name)?.some(({ startedAt }) => startedAt),
  )
  return hasBegun && main.length > 0 ? 'Running' : 'Pending'
}

function containerStatus(view: PodView, container: PodContainer, isInit: boolean): ContainerStatus {
  const { name } = container
  const [newest, previous] = view.observed.containers.get(name) ?? []
  const isShown = newest !== undefined && newest.startedAt !== undefined
  const state = stateOf(view, container, newest)
  const isUp = newest !== undefined && isRunning(newest)
  const health = isUp ? view.health(newest) : undefined
  // A container that is waiting to restart reports its latest exit as `lastState`.
  const last = state.waiting && newest && hasExited(newest) ? newest : previous
  // A regular init container is ready only once it has completed.
  const isReady = isInit && !isSidecar(container) ? hasSucceeded(newest) : (health?.isReady ?? false)
  return {
    name,
    state,
    lastState: last && hasExited(last) ? { terminated: terminated(view, last) } : {},
    ready: isReady,
    started: health?.isStarted ?? false,
    restartCount: newest === undefined ? 0 : Math.max(0, attemptOf(newest) - (hasStarted(newest) ? 0 : 1)),
    image: newest?.image ?? container.image ?? '',
    imageID: isShown ? newest.imageId : '',
    ...(isShown && { containerID: `docker://${newest.id}` }),
    ...(!isEphemeral(view.pod, container) && sizeStatus(view, container, newest)),
  }
}

function stateOf(view: PodView, container: PodContainer, newest: EngineContainer | undefined): ContainerState {
  const sandboxFailure = view.startFailures.get('')
  // Only a refusal has a reason of its own; other sandbox errors are reported as Events.
  const refusal = sandboxFailure?.reason === 'CreateContainerError' ? undefined : sandboxFailure
  const startFailure = refusal ?? view.startFailures.get(container.name)
  if (newest !== undefined && isRunning(newest)) return { running: { startedAt: seconds(newest.startedAt) } }
  const isDone = newest !== undefined && hasExited(newest) && isTerminating(view)
  if (view.hold !== undefined && !isTerminating(view) && !hasCompleted(view, container, newest))
    return { waiting: { reason: view.hold.reason, message: view.hold.message } }
  if (startFailure && !isDone) return { waiting: waitingState(startFailure, view.nowMs) }
  if (newest === undefined || !hasExited(newest)) return { waiting: { reason: waitingReason(view, container) } }
  const backoffMs = isRestartDue(view.pod, newest) ? 0 : backoffAfter(view, container.name, newest)
  const willStart = !isTerminating(view) && willRestart(view, container, newest)
  if (!willStart || backoffMs < MIN_REPORTED_BACKOFF_MS || view.pod.metadata.deletionTimestamp)
    return { terminated: terminated(view, newest) }
  if (startAt(view, container.name, newest) <= view.nowMs) return { terminated: terminated(view, newest) }
  const message = `back-off ${duration(backoffMs)} restarting failed container=${container.name} pod=${view.pod.metadata.name}_${view.pod.metadata.namespace}(${view.pod.metadata.uid})`
  return { waiting: { reason: 'CrashLoopBackOff', message } }
}

/** An init container that has succeeded, or a debug container that has exited. */
function hasCompleted({ pod }: PodView, container: PodContainer, newest: EngineContainer | undefined): boolean {
  if (isEphemeral(pod, container)) return newest !== undefined && hasExited(newest)
  const isInit = pod.spec.initContainers?.includes(container) === true && !isSidecar(container)
  return isInit && hasSucceeded(newest)
}

function willRestart({ pod }: PodView, container: PodContainer, ended: EngineContainer): boolean {
  const isInit = pod.spec.initContainers?.some(({ name }) => name === container.name)
  const policy =
    container.restartPolicy ?? (isInit && pod.spec.restartPolicy !== 'Never' ? 'OnFailure' : pod.spec.restartPolicy)
  return isRestarted(pod, container, policy, ended)
}

function waitingReason(view: PodView, container: PodContainer): string {
  const isInit = view.pod.spec.initContainers?.includes(container)
  return isInit || !isInitialized(view) ? 'PodInitializing' : 'ContainerCreating'
}

function isInitialized(view: PodView): boolean {
  return incompleteInitContainers(view).length === 0
}

/** None once an app container has started, because the pod then stays initialized. */
function incompleteInitContainers({ pod: { spec }, observed }: PodView): string[] {
  const runsOf = ({ name }: PodContainer) => observed.containers.get(name) ?? []
  const isDone = (one: PodContainer) => (isSidecar(one) ? isRunning : hasSucceeded)(runsOf(one)[0])
  if (spec.containers.flatMap(runsOf).some(hasStarted)) return []
  return (spec.initContainers ?? []).filter((one) => !isDone(one)).map(({ name }) => name)
}

function terminated(view: PodView, ended: EngineContainer): NonNullable<ContainerState['terminated']> {
  const { exitCode, error, id } = ended
  const message = error || view.terminationMessages?.get(id)
  return {
    exitCode: error ? START_ERROR : exitCode,
    reason: exitReason(view, ended),
    ...(message && { message }),
    ...(isExitUnknown(ended) && UNKNOWN_EXIT),
    ...(isExitUnknown(ended) && ended.fault && { message: `The container is broken: ${ended.fault}` }),
    ...(wasStoppedByCrash(view, ended) && CRASH_EXIT),
    startedAt: seconds(ended.startedAt) ?? null,
    finishedAt: seconds(ended.finishedAt) ?? null,
    containerID: `docker://${id}`,
  }
}

/** The run began in an earlier boot, and Docker noticed its end only in this one. */
function wasStoppedByCrash({ pod, bootTimeMs = 0 }: PodView, ended: EngineContainer): boolean {
  if (ended.exitCode !== LOST_EXIT_CODE) return false
  if (Date.parse(ended.startedAt ?? '') < bootTimeMs && bootTimeMs < Date.parse(ended.finishedAt ?? '')) return true
  // After a further boot, only the status remembers the cause.
  const { initContainerStatuses = [], containerStatuses = [] } = pod.status ?? {}
  return [...initContainerStatuses, ...containerStatuses]
    .flatMap(({ state, lastState }) => [state?.terminated, lastState?.terminated])
    .some((exit) => exit?.reason === HOST_CRASHED && exit.containerID === `docker://${ended.id}`)
}

function exitReason(view: PodView, ended: EngineContainer): string {
  const { exitCode, isOutOfMemory, error } = ended
  if (error) return 'StartError'
  // Docker also flags a container that survived the OOM kill of one of its processes.
  if (isOutOfMemory && exitCode !== 0) return 'OOMKilled'
  if (wasStoppedForResize(view, ended)) return RESIZED
  if (ended.interruptedAt) return INTERRUPTED
  return exitCode === 0 ? 'Completed' : 'Error'
}

function conditionsOf(
  view: PodView,
  phase: Phase,
  main: readonly ContainerStatus[],
  now: Date,
): PodStatus['conditions'] {
  const { pod } = view
  const isTerminating = phase === 'Succeeded' || phase === 'Failed'
  const unready = main.filter(({ ready }) => !ready).map(({ name }) => name)
  const why = isTerminating
    ? { reason: phase === 'Succeeded' ? 'PodCompleted' : 'PodFailed', message: '' }
    : { reason: 'ContainersNotReady', message: `containers with unready status: [${unready.join(' ')}]` }
  const gates = (pod.spec.readinessGates ?? []).filter(
    ({ conditionType }) =>
      !pod.status?.conditions?.some(({ type, status }) => type === conditionType && status === 'True'),
  )
  const areReady = !isTerminating && unready.length === 0
  const isReady = areReady && gates.length === 0
  const buildCondition = (type: string, holds: boolean, otherwise: Pick<Condition, 'reason' | 'message'>): Condition =>
    holds ? { type, status: 'True' } : { type, status: 'False', ...otherwise }
  const all = [
    buildCondition('PodScheduled', true, why),
    buildCondition('PodReadyToStartContainers', isRunning(view.observed.sandboxes[0]), {}),
    buildCondition('Initialized', isInitialized(view), {
      reason: 'ContainersNotInitialized',
      message: `containers with incomplete status: [${incompleteInitContainers(view).join(' ')}]`,
    }),
    buildCondition('ContainersReady', areReady, why),
    buildCondition('Ready', isReady, areReady ? { reason: 'ReadinessGatesNotReady', message: '' } : why),
    ...resizeConditions(view),
    ...unmountedDataConditions(view),
  ]
  const before = pod.status?.conditions ?? []
  const ownTypes = [...all.map(({ type }) => type), ...RESIZE_CONDITIONS, UNMOUNTED_IMAGE_VOLUME]
  const others = before.filter(({ type }) => !ownTypes.includes(type))
  const { generation } = pod.metadata
  const observed = generation === undefined ? {} : { observedGeneration: generation }
  return [...all.map((one) => withTransitionTime({ ...observed, ...one }, before, now)), ...others]
}

function unmountedDataConditions({ pod, unmountedData }: PodView): Condition[] {
  const message = unmountedData ?? findUnmountedData(pod)?.message
  return message ? [{ type: UNMOUNTED_IMAGE_VOLUME, status: 'True', reason: 'DataWritten', message }] : []
}

/** Keeps `lastTransitionTime` unless the status changed. */
export function withTransitionTime(condition: Condition, before: readonly Condition[], now: Date): Condition {
  const last = before.find(({ type }) => type === condition.type)
  const transitionTime = last?.status === condition.status ? last.lastTransitionTime : undefined
  return { ...condition, lastProbeTime: null, lastTransitionTime: transitionTime ?? seconds(now.toISOString()) }
}

function seconds(time: string | undefined): string | undefined {
  return time?.replace(/\.\d+Z$/, 'Z')
}

/** Go's duration format: `10s`, `2m40s`, `5m0s`. */
function duration(ms: number): string {
  const all = Math.round(ms / 1_000)
  return all < 60 ? `${all}s` : `${Math.floor(all / 60)}m${all % 60}s`
}
