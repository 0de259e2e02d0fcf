/** The health of a pod: its volumes, its scheduling, its machine and its containers. */

import { claimNames } from '../../../controllers/scheduler/volume-claims.ts'
import { ConfigMap, Machine, NetworkPolicy, PersistentVolumeClaim, type Pod, Secret } from '../../../crds/index.ts'
import { healthCheckOverrides } from '../../../crds/kubernetes/docker-annotations.ts'
import { RESIZED } from '../../../crds/kubernetes/pod/resize.ts'
import { DEFAULT_SERVICE_RANGE } from '../../../crds/subnet/service-range.ts'
import { isRestartingProbeFailure } from '../../../lib/domain/diagnosis/message-compat.ts'
import { explainEgress, type Policy } from '../../../lib/domain/diagnosis/network-policy.ts'
import type { Assessment, ObjectRef } from '../../../lib/domain/diagnosis/report.ts'
import { HOST_CRASHED } from '../../../lib/domain/machines/host-crash.ts'
import { isMachineReady } from '../../../lib/domain/machines/state.ts'
import { isInterruption } from '../../../lib/domain/workloads/exits.ts'
import { podSources } from '../../../lib/domain/workloads/pod-sources.ts'
import {
  hasLostContainers,
  isOnLostMachine,
  isPodAvailable,
  schedulingRefusal,
} from '../../../lib/domain/workloads/pod-state.ts'
import { restartsLikeDocker, STABLE_RUN_MS, wasStableRun } from '../../../lib/domain/workloads/restart-policy.ts'
import {
  type ContainerStatus,
  containerLabel,
  findBlockingInitContainer,
  isInitContainer,
  isSidecar,
  listContainerStatuses,
} from '../containers.ts'
import { explainPod } from '../explain/pod.ts'
import { CRASH_LOOP_RESTARTS } from '../indexers.ts'
import { findTopOwner } from '../owners.ts'
import type { View } from '../view.ts'
import { checkBoundMachine, checkMachineFault, describeVolumesOn } from './machine.ts'
import { findImageRemedies } from './missing-image.ts'
import {
  APPLY_GRACE_MS,
  afterGrace,
  type CauseDetails,
  CONTROLLER_GRACE_MS,
  checkDeletion,
  createObjectRef,
  failed,
  HEALTHY,
  type HealthResult,
  PROGRESSING,
  START_TIMEOUT_MS,
  toAssessment,
  toObjectRef,
} from './result.ts'
import { checkUnscheduled, diagnoseScheduling, UNSCHEDULABLE } from './scheduling.ts'
import { findServiceRange } from './service-range.ts'
import { findSharedMachine } from './shared-machine.ts'
import { checkClaim } from './volume.ts'

type Exit = NonNullable<NonNullable<ContainerStatus['state']>['terminated']>

export interface ProbeTiming {
  readonly initialDelaySeconds?: number | undefined
  readonly periodSeconds?: number | undefined
  readonly failureThreshold?: number | undefined
}

const STARTING = new Set(['ContainerCreating', 'PodInitializing'])
/** A container that ran for longer than this did not fail to start. */
const SHORT_RUN_MS = 120_000
/** A restarted container has recovered once it outlasts its previous run by this much. */
export const RECOVERY_MS = 10_000

/** The time that the probes allow, plus a margin. */
export function readinessGraceMs(...probes: readonly (ProbeTiming | undefined)[]): number {
  const seconds = ({ initialDelaySeconds = 0, periodSeconds = 10, failureThreshold = 3 }: ProbeTiming) =>
    initialDelaySeconds + periodSeconds * failureThreshold
  return probes.reduce((sum, probe) => sum + (probe ? seconds(probe) * 1_000 : 0), CONTROLLER_GRACE_MS)
}

export async function assessPod(pod: Readonly<Pod>, view: View): Promise<Assessment> {
  const name = pod.spec.nodeName
  const machine = name ? view.get<Machine>(Machine, undefined, name) : undefined
  const isMachineHidden = !view.canGet(Machine, undefined, name ?? '')
  const diagnosis = name ? undefined : await diagnoseScheduling(pod, view)
  const isLost = pod.status?.reason === 'NodeLost' || (machine !== undefined && !isMachineReady(machine))
  const localVolumes = name && isLost ? await describeVolumesOn(name, view) : []
  const imageRemedies = findImageRemedies(pod, view)
  const explanation = explainPod({ pod, machine, isMachineHidden, diagnosis, localVolumes, imageRemedies })
  const result = await checkPod(pod, view)
  const egress = findEgressLimit(pod, result, view)
  // A cause with this reason already quotes the probe.
  const probe = view.query && result.cause?.reason !== 'NotReady' ? await describeProbeFailure(pod, view) : []
  const because = [...explanation.because, ...probe, ...(egress ? [egress.description] : [])]
  const shared = result.cause?.reason === UNSCHEDULABLE ? await findSharedMachine(pod, view) : undefined
  const next = shared ? [shared.next] : [...explanation.next, ...(egress ? [egress.next] : [])]
  return toAssessment(pod, { ...explanation, because, next }, result)
}

/** Explains an unready container during its grace period too. Failures of an earlier run are ignored. */
async function describeProbeFailure(pod: Readonly<Pod>, view: View): Promise<string[]> {
  const unready = listContainerStatuses(pod).find(({ ready, state }) => !ready && state?.running)
  if (unready === undefined || pod.metadata.deletionTimestamp) return []
  const failure = await findProbeFailureSince(pod, unready.state?.running?.startedAt, view)
  return failure === undefined ? [] : [`last probe failure: ${failure}`]
}

function findProbeFailureSince(pod: Readonly<Pod>, time: string | null | undefined, view: View) {
  return view.findLatestWarning(
    pod,
    ({ reason, lastTimestamp }) => reason === 'Unhealthy' && Date.parse(lastTimestamp ?? '') >= Date.parse(time ?? ''),
  )
}

/** A cause has a log if the program itself fails or waits, which a NetworkPolicy can explain. */
function findEgressLimit(pod: Readonly<Pod>, { cause, waitingFor }: HealthResult, view: View) {
  const { logPath, reason } = cause ?? waitingFor ?? {}
  if (logPath === undefined || reason === 'OOMKilled') return undefined
  return explainEgress(
    pod,
    view.list<Policy>(NetworkPolicy, pod.metadata.namespace),
    (findServiceRange(view) ?? DEFAULT_SERVICE_RANGE).dnsAddress,
  )
}

export async function checkPod(pod: Readonly<Pod>, view: View): Promise<HealthResult> {
  const result = await checkPodState(pod, view)
  const { cause } = result
  if (cause?.object.kind !== pod.kind) return result
  // No edit of the workload explains a crash of its host, or the loss of its image.
  if (cause.reason === HOST_CRASHED || findImageRemedies(pod, view).has(cause.container ?? ''))
    return { ...result, cause: { ...cause, machine: pod.spec.nodeName, inputs: [] } }
  const egress = findEgressLimit(pod, result, view)
  const message = egress?.isBlocking ? `${cause.message}; ${egress.description}` : cause.message
  const policies = (egress?.policies ?? []).map((name) => createObjectRef(NetworkPolicy, pod.metadata.namespace, name))
  const inputs = [...listInputs(pod, view), ...policies]
  return { ...result, cause: { machine: pod.spec.nodeName, ...cause, message, inputs } }
}

function listInputs(pod: Readonly<Pod>, view: View): ObjectRef[] {
  const { configMaps, secrets } = podSources(pod.spec)
  const { namespace } = pod.metadata
  return [
    toObjectRef(findTopOwner(pod, view)),
    // Every pod mounts the fleet's CA.
    ...configMaps
      .filter((name) => name !== 'kube-root-ca.crt')
      .map((name) => createObjectRef(ConfigMap, namespace, name)),
    ...secrets.map((name) => createObjectRef(Secret, namespace, name)),
  ]
}

async function checkPodState(pod: Readonly<Pod>, view: View): Promise<HealthResult> {
  const { metadata, spec, status = {} } = pod
  if (!metadata.deletionTimestamp && status.phase === 'Succeeded') return HEALTHY
  if (!metadata.deletionTimestamp && status.phase === 'Failed') return checkFailedPod(pod)
  const host = spec.nodeName ? checkHost(pod, spec.nodeName, view) : undefined
  if (host) return host
  const deletion = checkDeletion(pod, view)
  if (deletion) return deletion
  const storage = isPodAvailable(pod) ? undefined : await findFailedClaim(pod, view)
  if (storage) return storage
  if (!spec.nodeName) {
    if (spec.schedulingGates?.length || status.nominatedNodeName) return PROGRESSING
    const refusal = schedulingRefusal(pod)
    const shared = await findSharedMachine(pod, view)
    const details = shared ? { ...refusal, message: `${shared.description}; ${shared.next}` } : refusal
    return checkUnscheduled(pod, details, view)
  }
  for (const container of listContainerStatuses(pod)) {
    const result = (await checkCrashLoop(pod, container, view)) ?? checkWaitingContainer(pod, container, view)
    if (result) return result
  }
  return isPodAvailable(pod) ? HEALTHY : await checkUnreadyPod(pod, view)
}

/** Undefined unless the machine is the cause. A tenant cannot read it, and gets what the pod's status shows. */
function checkHost(pod: Readonly<Pod>, name: string, view: View): HealthResult | undefined {
  const down = checkBoundMachine(pod, name, view)
  if (down) return down
  const isHidden = !view.canGet(Machine, undefined, name)
  // An evicted pod has only the condition.
  if (pod.status?.reason === 'NodeLost' || (isHidden && isOnLostMachine(pod)))
    return failed(pod, 'MachineNotReady', `its machine ${name} is not ready`)
  if (hasLostContainers(pod) && isHidden)
    return failed(pod, 'DockerNotReady', `its containers have stopped, and ${name} cannot restart them`)
  return isPodAvailable(pod) ? undefined : checkMachineFault('Pod', name, view)
}

async function findFailedClaim(pod: Readonly<Pod>, view: View): Promise<HealthResult | undefined> {
  for (const name of claimNames(pod)) {
    const claim = view.get<PersistentVolumeClaim>(PersistentVolumeClaim, pod.metadata.namespace, name)
    const result = claim && (await checkClaim(claim, view))
    if (result?.health === 'failed') return result
  }
  return undefined
}

function checkFailedPod(pod: Readonly<Pod>): HealthResult {
  const { reason, message } = pod.status ?? {}
  // Sidecars are killed when the pod ends, so their exit codes are not the cause.
  const container = listContainerStatuses(pod).find(
    ({ name, state }) => state?.terminated?.exitCode && !isSidecar(pod, name),
  )
  const exit = container?.state?.terminated
  if (reason || container === undefined || exit === undefined)
    return failed(pod, reason ?? 'Failed', message ?? 'it has failed')
  const details = { ...logDetails(pod, container.name), exitCode: exit.exitCode, since: exit.finishedAt ?? undefined }
  return failed(pod, exit.reason ?? 'Error', describeExit(containerLabel(pod, container.name), exit), details)
}

export function logDetails(
  { metadata: { namespace, name } }: Readonly<Pod>,
  container: string,
  isPrevious = false,
): CauseDetails {
  const query = `container=${container}${isPrevious ? '&previous=true' : ''}`
  return { container, logPath: `/api/v1/namespaces/${namespace}/pods/${name}/log?${query}` }
}

function describeExit(container: string, { exitCode, reason, message }: Exit): string {
  if (reason === 'StartError') return `${container} cannot start: ${message}`
  if (reason === HOST_CRASHED) return `${container} was stopped because its host crashed or lost power`
  const note = reason === 'OOMKilled' ? ' (OOMKilled: it ran out of memory)' : ''
  return `${container} exited with code ${exitCode}${note}`
}

/** The last exit of an unready container, which `checkPod` omits while the container is being restarted. */
export function findLastExit(pod: Readonly<Pod>): { message: string; details: CauseDetails } | undefined {
  for (const { name, ready, state, lastState } of listContainerStatuses(pod)) {
    const exit = state?.terminated ?? lastState?.terminated
    const isCompletedInit = isInitContainer(pod, name) && state?.terminated?.exitCode === 0
    if (ready || exit === undefined || isCompletedInit) continue
    const message = describeExit(`${containerLabel(pod, name)} of pod/${pod.metadata.name}`, exit)
    return { message, details: { ...logDetails(pod, name, state?.terminated === undefined), exitCode: exit.exitCode } }
  }
  return undefined
}

/** A crash loop alternates between waiting and running, and must be reported in both states. One crash is not a loop. */
async function checkCrashLoop(
  pod: Readonly<Pod>,
  status: ContainerStatus,
  view: View,
): Promise<HealthResult | undefined> {
  const { name, state = {}, lastState, restartCount } = status
  const exit = state.terminated ?? lastState?.terminated
  const isCompletedInit = isInitContainer(pod, name) && state.terminated?.exitCode === 0
  if (exit === undefined || isCompletedInit || exit.reason === RESIZED || isInterruption(exit.reason)) return undefined
  // Workers exit after a time or job limit in order to be restarted.
  if (restartsLikeDocker(pod) && exit.exitCode === 0 && wasStableRun(exit)) return undefined
  const ranMs = Date.parse(exit.finishedAt ?? '') - Date.parse(exit.startedAt ?? '') || 0
  const hasRecovered = view.isOlderThan(state.running?.startedAt, Math.max(0, ranMs) + RECOVERY_MS)
  const isFinished = exit.exitCode === 0 && pod.spec.restartPolicy !== 'Always' && !isSidecar(pod, name)
  const isLooping = state.waiting
    ? state.waiting.reason === 'CrashLoopBackOff' && (restartCount > 0 || exit.reason === 'StartError')
    : restartCount >= CRASH_LOOP_RESTARTS && ranMs < SHORT_RUN_MS && !hasRecovered && !isFinished
  if (!isLooping) return undefined
  const probe = await view.findLatestWarning(pod, ({ message = '' }) => isRestartingProbeFailure(message))
  const restarts = `${restartCount} restart${restartCount === 1 ? '' : 's'}`
  const message = `${describeExit(containerLabel(pod, name), exit)} (CrashLoopBackOff, ${restarts})${probe ? `; ${probe}` : ''}`
  const since = pod.status?.conditions?.find(({ type }) => type === 'Ready')?.lastTransitionTime ?? undefined
  const details = { ...logDetails(pod, name, state.terminated === undefined), exitCode: exit.exitCode, since }
  const failure = failed(pod, exit.reason === 'OOMKilled' ? exit.reason : 'CrashLoopBackOff', message, details)
  return isCrashingAtStart(status, exit, view) ? { ...failure, isDown: true } : failure
}

/** Such a container serves nothing, although without a readiness probe it is ready for a moment after each start. */
function isCrashingAtStart({ state }: ContainerStatus, lastExit: Exit, view: View): boolean {
  if (wasStableRun(lastExit)) return false
  return state?.running === undefined || !view.isOlderThan(state.running.startedAt, STABLE_RUN_MS)
}

function checkWaitingContainer(
  pod: Readonly<Pod>,
  { name, state }: ContainerStatus,
  view: View,
): HealthResult | undefined {
  const { reason, message = '' } = state?.waiting ?? {}
  if (reason === undefined || STARTING.has(reason) || reason === 'CrashLoopBackOff') return undefined
  const details = { container: name, since: pod.status?.startTime ?? undefined }
  return afterGrace(
    failed(pod, reason, `${containerLabel(pod, name)}: ${reason}: ${message}`, details),
    APPLY_GRACE_MS,
    view,
  )
}

async function checkProbes(
  pod: Readonly<Pod>,
  { name, state }: ContainerStatus,
  since: string | undefined,
  view: View,
): Promise<HealthResult> {
  const { readinessProbe, startupProbe } =
    [...(pod.spec.initContainers ?? []), ...pod.spec.containers].find((container) => container.name === name) ?? {}
  const isStarting = !view.isOlderThan(state?.running?.startedAt, readinessGraceMs(readinessProbe, startupProbe))
  if (isStarting || !view.isOlderThan(since, readinessGraceMs(readinessProbe))) return PROGRESSING
  const probe = await view.findLatestWarning(pod, ({ reason }) => reason === 'Unhealthy')
  if (await isInStartPeriod(pod, state?.running?.startedAt, view)) return PROGRESSING
  const message = `${containerLabel(pod, name)} is not ready: ${probe ?? 'its probes do not succeed'}`
  return failed(pod, 'NotReady', message, { ...logDetails(pod, name), since })
}

/** Events expire after this long, so their absence no longer proves anything. */
const MAX_START_PERIOD_MS = 3_600_000

/** Only the agent knows the timing of an image's health check, and it reports no failure until the start period is over. */
async function isInStartPeriod(pod: Readonly<Pod>, startedAt: string | null | undefined, view: View): Promise<boolean> {
  if (healthCheckOverrides(pod) === undefined || view.isOlderThan(startedAt, MAX_START_PERIOD_MS)) return false
  return (await findProbeFailureSince(pod, startedAt, view)) === undefined
}

/** An init container may run a long migration, so it is a failure only after the start timeout. */
function checkInitContainer(
  pod: Readonly<Pod>,
  { name, state, restartCount }: ContainerStatus,
  unreadySince: string | undefined,
  view: View,
): HealthResult {
  const since = (restartCount === 0 && state?.running?.startedAt) || unreadySince
  const message = `init container ${name} has not finished`
  const failure = failed(pod, 'NotStarted', message, { ...logDetails(pod, name), machine: pod.spec.nodeName, since })
  return view.isOlderThan(since, START_TIMEOUT_MS) ? failure : { ...PROGRESSING, waitingFor: failure.cause }
}

/** A repair that fails sets the container's waiting reason. Until then, only an Event shows it. */
async function checkImageRepair(
  pod: Readonly<Pod>,
  since: string | undefined,
  view: View,
): Promise<HealthResult | undefined> {
  if (view.isOlderThan(since, START_TIMEOUT_MS)) return undefined
  const damage = await view.findLatestWarning(
    pod,
    ({ reason, lastTimestamp }) => reason === 'ImageDamaged' && !view.isOlderThan(lastTimestamp, START_TIMEOUT_MS),
  )
  if (damage === undefined) return undefined
  return { ...PROGRESSING, waitingFor: failed(pod, 'ImageDamaged', `${damage}, and is being replaced`).cause }
}

async function checkUnreadyPod(pod: Readonly<Pod>, view: View): Promise<HealthResult> {
  const { metadata, spec, status } = pod
  const condition = status?.conditions?.find(({ type }) => type === 'Ready')
  const since = condition?.lastTransitionTime ?? metadata.creationTimestamp ?? undefined
  const init = findBlockingInitContainer(pod)
  if (init?.state?.running && isInitContainer(pod, init.name)) return checkInitContainer(pod, init, since, view)
  const unready = listContainerStatuses(pod).find(({ ready, state }) => !ready && state?.running)
  if (unready) return await checkProbes(pod, unready, since, view)
  if (!view.isOlderThan(since, CONTROLLER_GRACE_MS)) return PROGRESSING
  const hasStarted = listContainerStatuses(pod).some(({ state, lastState }) => !state?.waiting || lastState?.terminated)
  // The agent reports sandbox and volume errors only as Events, and repeats them while it retries.
  const isCurrent = (time: string | null | undefined) => !view.isOlderThan(time, START_TIMEOUT_MS)
  const warning = await view.findLatestWarning(
    pod,
    ({ reason = '', lastTimestamp }) => /^Failed(?!Scheduling)/.test(reason) && isCurrent(lastTimestamp),
  )
  if (warning && !hasStarted) return failed(pod, 'FailedToStart', warning, { since })
  const repair = await checkImageRepair(pod, since, view)
  if (repair) return repair
  const message = init ? `${containerLabel(pod, init.name)} has not finished` : condition?.message || condition?.reason
  // The time that the init containers took does not count against the others.
  const initialized = status?.conditions?.find(({ type, status }) => type === 'Initialized' && status === 'True')
  const latest = [since, initialized?.lastTransitionTime].filter(Boolean).sort().at(-1)
  const details = { container: init?.name, since: latest ?? undefined }
  const failure = failed(pod, 'NotStarted', message ?? `${spec.nodeName} has not started it`, details)
  // Under a Job, one container may finish while another works on.
  const isFinishing = spec.restartPolicy !== 'Always' && status?.containerStatuses?.some(({ state }) => !state?.waiting)
  return isFinishing ? HEALTHY : afterGrace(failure, START_TIMEOUT_MS, view)
}
