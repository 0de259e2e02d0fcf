/**
 * The next steps for a pod, from its spec and its observed containers, removed ones included (history.ts). Pure: the same
 * view gives the same steps, so a restarted agent continues where the last one stopped.
 *
 * The order is the kubelet's: the sandbox, init containers one at a time (sidecars keep running), then all app containers.
 * Stopping goes in reverse.
 */

import { LABEL } from '../../crds/keys/containers.ts'
import type { Pod } from '../../crds/kubernetes/index.ts'
import type { PodStatus } from '../../crds/kubernetes/pod/status.ts'
import { isPersistent } from '../../lib/domain/workloads/persistent-mounts.ts'
import { restartsLikeDocker } from '../../lib/domain/workloads/restart-policy.ts'
import type { PodHold } from '../pressure/holds.ts'
import { dockerBackoffMs, haveAllExited, isFinalExit } from './docker-restarts.ts'
import type { EngineContainer } from './engine.ts'
import { attemptOf, hasExited, hasStarted, hasSucceeded, isRunning, type ObservedPod } from './observed-pod.ts'
import { isRestartDue, planResizes, type Resize, type ResizeView } from './resize/plan.ts'
import { nextRequeueAt, type StartFailure } from './start-failure.ts'

/** Only ephemeral containers have a `targetContainerName`. */
export type PodContainer = NonNullable<Pod['spec']['ephemeralContainers']>[number]
export type PodVolume = NonNullable<Pod['spec']['volumes']>[number]

/** Init, app and ephemeral containers, in that order. */
export function containersOf({
  initContainers = [],
  containers,
  ephemeralContainers = [],
}: Pod['spec']): PodContainer[] {
  return [...initContainers, ...containers, ...ephemeralContainers]
}

export function isEphemeral({ spec }: Readonly<Pod>, { name }: PodContainer): boolean {
  return spec.ephemeralContainers?.some((container) => container.name === name) ?? false
}

/** The probe results of a running container. */
export interface Health {
  /** Its startup probe has succeeded, or there is none. */
  readonly isStarted: boolean
  readonly isReady: boolean
  /** Why it must be restarted. */
  readonly failure?: string
  /** The failed probe's own grace period, if it sets one. */
  readonly graceSeconds?: number | undefined
}

export interface PodView extends ResizeView {
  readonly bootTimeMs?: number
  /** Start failures by container name; '' is the sandbox. */
  readonly startFailures: ReadonlyMap<string, StartFailure>
  /** Restart backoff by container name. Absent until the second exit. */
  readonly backoffsMs: ReadonlyMap<string, number>
  readonly health: (container: EngineContainer) => Health
  /** Termination messages by container ID. */
  readonly terminationMessages?: ReadonlyMap<string, string>
  /** Why the pod is being evicted. */
  readonly evictionMessage?: string | undefined
  /** The eviction is due to machine pressure, not to the pod's own limit, so the grace period is cut short. */
  readonly isPressureVictim?: boolean | undefined
  readonly hold?: PodHold | undefined
  /** A shutdown of the machine stopped the pod, and its restart policy does not let it run again. */
  readonly isShutdownVictim?: boolean
  /** See `FileKeeper.unmountedData`. */
  readonly unmountedData?: string | undefined
  /** When the agent first saw the deletion. */
  readonly deletedAtMs?: number | undefined
}

export interface Start {
  readonly do: 'start'
  readonly container: PodContainer
  readonly attempt: number
}

export type Step =
  /** `firstContainers`: the first containers to run, which can be created while the sandbox starts. */
  | { readonly do: 'make sandbox'; readonly attempt: number; readonly firstContainers: readonly Start[] }
  | Start
  | Resize
  | {
      readonly do: 'stop'
      readonly id: string
      readonly name: string
      readonly graceSeconds: number
      /** The Event message; undefined for a requested stop. */
      readonly message: string | undefined
    }
  | { readonly do: 'remove'; readonly id: string; readonly name: string }
  /** Deletes the pod's emptyDirs, and these exited containers with their writable layers and logs. */
  | { readonly do: 'discard'; readonly ids: readonly string[] }
  /** No container is left, so the pod's directories and API object can be deleted. */
  | { readonly do: 'forget' }

export interface Plan {
  readonly steps: readonly Step[]
  /** When to requeue the pod even if nothing changes. */
  readonly requeueAtMs?: number
}

/** Running for this long resets a container's restart backoff. */
export const BACKOFF_RESET_MS = 600_000
/** Minimum grace period, applied even when the deadline has passed. */
export const MIN_GRACE_SECONDS = 2
/** The latest exited run of each container is kept for its log. */
const KEPT_EXITED_RUNS = 1
const REMOVAL_POLL_MS = 1_000

export function planPod(view: PodView): Plan {
  const { pod, observed } = view
  if (pod.metadata.deletionTimestamp) return { steps: planTermination(view, true) }
  if (isTerminating(view)) return { steps: planTermination(view, false) }
  const deadline = deadlineOf(pod)
  if (view.hold !== undefined) return withRequeue(planHeld(view, view.hold), [view.hold.restartsAtMs, deadline])
  const plans = [planRunning(view), ...planEphemeral(view), ...planResizes(view)]
  const steps = [...plans.flatMap((plan) => plan.steps), ...planCleanup(observed)]
  return withRequeue(steps, [...plans.map(({ requeueAtMs }) => requeueAtMs), deadline])
}

/** Whether none of the pod's containers should run again. */
export function isTerminating(view: PodView): boolean {
  const { phase } = view.pod.status ?? {}
  return phase === 'Succeeded' || phase === 'Failed' || earlyTermination(view) !== undefined || hasFinished(view)
}

/** Why the agent terminates the pod early: eviction or deadline. Undefined for a pod that has already finished. */
export function earlyTermination({
  pod,
  evictionMessage,
  nowMs,
}: PodView): Pick<PodStatus, 'reason' | 'message'> | undefined {
  const { phase } = pod.status ?? {}
  if (phase === 'Succeeded' || phase === 'Failed') return undefined
  if (evictionMessage !== undefined) return { reason: 'Evicted', message: evictionMessage }
  // An eviction that an earlier agent began.
  if (pod.status?.reason === 'Evicted') return { reason: 'Evicted', message: pod.status.message }
  if (nowMs < (deadlineOf(pod) ?? Number.POSITIVE_INFINITY)) return undefined
  return { reason: 'DeadlineExceeded', message: 'Pod was active on the node longer than the specified deadline' }
}

function deadlineOf({ spec, status }: Readonly<Pod>): number | undefined {
  if (spec.activeDeadlineSeconds === undefined || !status?.startTime) return undefined
  return Date.parse(status.startTime) + spec.activeDeadlineSeconds * 1_000
}

/** All app containers have exited for good, or the pod can no longer run them. */
export function hasFinished(view: Pick<PodView, 'pod' | 'observed'>): boolean {
  const { pod, observed } = view
  const { restartPolicy, initContainers = [], containers } = pod.spec
  if (restartPolicy !== 'Never' && restartsLikeDocker(pod)) return haveAllExited(pod, observed)
  if (restartPolicy === 'Always') return false
  const newest = ({ name }: PodContainer) => observed.containers.get(name)?.[0]
  if (restartPolicy !== 'Never')
    return containers.map(newest).every((run) => hasSucceeded(run) && !isRestartDue(pod, run))
  const initFailed = initContainers
    .filter((one) => !isSidecar(one))
    .map(newest)
    .some((one) => hasExited(one) && !hasSucceeded(one))
  return initFailed || containers.map(newest).every(hasExited) || hasLostSandbox(observed)
}

/** A new sandbox would run the containers that have started a second time, which `restartPolicy: Never` forbids. */
function hasLostSandbox(observed: ObservedPod): boolean {
  return !isRunning(observed.sandboxes[0]) && [...observed.containers.values()].flat().some(hasStarted)
}

export function isSidecar({ restartPolicy }: PodContainer): boolean {
  return restartPolicy === 'Always'
}

function planRunning(view: PodView): Plan {
  const { pod, observed } = view
  const [sandbox] = observed.sandboxes
  if (!isRunning(sandbox)) return planSandbox(view, sandbox)
  const againAt: (number | undefined)[] = []
  const { initContainers = [], containers } = pod.spec
  const hasStartedHere = ({ name }: PodContainer) =>
    observed.containers.get(name)?.some((one) => hasStarted(one) && isInSandbox(one, observed))
  for (const [at, container] of initContainers.entries()) {
    const newest = observed.containers.get(container.name)?.[0]
    // Once a later container has started, this one is known to have completed, even if no record of it is left.
    const isPassed = [...initContainers.slice(at + 1), ...containers].some(hasStartedHere)
    if (!isSidecar(container) && (isPassed || (isInSandbox(newest, observed) && hasSucceeded(newest)))) continue
    const { steps, requeueAtMs } = planContainer(view, container, isSidecar(container) ? 'Always' : 'OnFailure')
    if (steps.length > 0) return { steps, ...(requeueAtMs !== undefined && { requeueAtMs }) }
    againAt.push(requeueAtMs)
    const isUp = isSidecar(container) && newest !== undefined && isRunning(newest) && view.health(newest).isStarted
    // A sidecar that fails later is restarted without holding up the app containers.
    if (!isUp && !containers.some(hasStartedHere)) return withRequeue([], againAt)
  }
  const plans = pod.spec.containers.map((container) =>
    planContainer(view, container, pod.spec.restartPolicy ?? 'Always'),
  )
  return withRequeue(
    plans.flatMap(({ steps }) => steps),
    [...againAt, ...plans.map(({ requeueAtMs }) => requeueAtMs)],
  )
}

/** Containers of an earlier sandbox are kept only for their restart count and logs. */
function isInSandbox(container: EngineContainer | undefined, { sandboxes }: ObservedPod): boolean {
  return container !== undefined && container.labels[LABEL.sandbox] === sandboxes[0]?.id
}

/** Containers lose their network with the sandbox, so all are restarted, init containers first. */
function planSandbox({ pod, observed, startFailures, nowMs }: PodView, last: EngineContainer | undefined): Plan {
  const strays = [...observed.containers.values()].flat().filter(isRunning)
  if (strays.length > 0)
    return { steps: strays.map((one) => stop(one, 0, 'Pod sandbox changed, it will be killed and re-created.')) }
  const startFailure = startFailures.get('')
  if (startFailure && startFailure.retryAtMs > nowMs)
    return { steps: [], requeueAtMs: nextRequeueAt(startFailure, nowMs) }
  const isUnused = last?.state === 'created' && !hasStarted(last)
  const attempt = last === undefined ? 0 : attemptOf(last) + (isUnused ? 0 : 1)
  const { initContainers = [], containers } = pod.spec
  const isNew = observed.containers.size === 0 && startFailures.size === 0 && !needsSandbox(pod)
  const first = isNew ? (initContainers.length > 0 ? initContainers.slice(0, 1) : containers) : []
  const starts = first.map((container): Start => ({ do: 'start', container, attempt: 0 }))
  return { steps: [{ do: 'make sandbox', attempt, firstContainers: starts }] }
}

export function isInMemory({ emptyDir }: PodVolume): boolean {
  return emptyDir?.medium === 'Memory'
}

/** Only a running sandbox has an address, and a pid through which in-memory volumes and subPaths are reached. */
function needsSandbox({ spec }: Readonly<Pod>): boolean {
  const { volumes = [] } = spec
  const isOfAddress = ({ fieldRef }: { readonly fieldRef?: { readonly fieldPath: string } | undefined }) =>
    fieldRef?.fieldPath.startsWith('status.podIP') === true
  const files = volumes.flatMap(({ downwardAPI, projected }) => [
    ...(downwardAPI?.items ?? []),
    ...(projected?.sources ?? []).flatMap((source) => source.downwardAPI?.items ?? []),
  ])
  const variables = containersOf(spec).flatMap(({ env = [] }) => env.flatMap(({ valueFrom }) => valueFrom ?? []))
  const hasSubPath = containersOf(spec).some(({ volumeMounts = [] }) =>
    volumeMounts.some((one) => one.subPath || one.subPathExpr),
  )
  // An image's VOLUME inside a volume is mounted like a subPath, and is unknown until the image has been pulled.
  const hasWritableVolume = volumes.some((volume) => volume.emptyDir || isPersistent(volume))
  return hasSubPath || hasWritableVolume || [...files, ...variables].some(isOfAddress)
}

/** Ephemeral containers join the running sandbox and are never restarted. */
function planEphemeral(view: PodView): Plan[] {
  const { pod, observed } = view
  if (!isRunning(observed.sandboxes[0])) return []
  const isNew = ({ name }: PodContainer) => !hasStarted(observed.containers.get(name)?.[0])
  return (pod.spec.ephemeralContainers ?? []).filter(isNew).map((container) => planContainer(view, container, 'Never'))
}

function planContainer(view: PodView, container: PodContainer, policy: string): Plan {
  const { observed, nowMs } = view
  const [newest] = observed.containers.get(container.name) ?? []
  if (newest !== undefined && isRunning(newest)) return planRunningContainer(view, container, newest)
  const startFailure = view.startFailures.get(container.name)
  if (startFailure && startFailure.retryAtMs > nowMs)
    return { steps: [], requeueAtMs: nextRequeueAt(startFailure, nowMs) }
  if (newest === undefined) return { steps: [{ do: 'start', container, attempt: 0 }] }
  if (!hasExited(newest)) return planUnstarted(view, container, newest)
  if (isRestartDue(view.pod, newest)) return { steps: [{ do: 'start', container, attempt: attemptOf(newest) + 1 }] }
  const isOutdated = newest.labels[LABEL.hash] !== hashOf(container)
  const isDone = !isRestarted(view.pod, container, policy, newest)
  // Init containers run again in a new sandbox.
  const isInit = view.pod.spec.initContainers?.includes(container) === true
  if (isDone && !isOutdated && !isInit) return { steps: [] }
  if (!isInSandbox(newest, observed)) return { steps: [{ do: 'start', container, attempt: attemptOf(newest) + 1 }] }
  const startAtMs = startAt(view, container.name, newest)
  if (startAtMs > nowMs) return { steps: [], requeueAtMs: startAtMs }
  return { steps: [{ do: 'start', container, attempt: attemptOf(newest) + 1 }] }
}

/** `policy` is the container's effective `restartPolicy`. */
export function isRestarted(
  pod: Readonly<Pod>,
  container: PodContainer,
  policy: string | undefined,
  ended: EngineContainer,
): boolean {
  if (policy === 'Never') return false
  if (restartsLikeDocker(pod) && pod.spec.containers.includes(container)) return !isFinalExit(pod, ended)
  return policy !== 'OnFailure' || !hasSucceeded(ended)
}

function planUnstarted({ observed, nowMs }: PodView, container: PodContainer, newest: EngineContainer): Plan {
  if (newest.state === 'removing') return { steps: [], requeueAtMs: nowMs + REMOVAL_POLL_MS }
  // Docker has failed to remove it, so its name stays taken.
  if (newest.state === 'dead') return { steps: [{ do: 'start', container, attempt: attemptOf(newest) + 1 }] }
  const isUsable = newest.state === 'created' && isInSandbox(newest, observed)
  return { steps: [isUsable ? { do: 'start', container, attempt: attemptOf(newest) } : remove(newest)] }
}

export function backoffAfter({ pod, backoffsMs }: PodView, name: string, ended: EngineContainer): number {
  return restartsLikeDocker(pod) ? dockerBackoffMs(ended, backoffsMs.get(name)) : (backoffsMs.get(name) ?? 0)
}

export function startAt(view: PodView, name: string, ended: EngineContainer): number {
  return Date.parse(ended.finishedAt ?? '1970-01-01') + backoffAfter(view, name, ended)
}

function planRunningContainer(view: PodView, container: PodContainer, current: EngineContainer): Plan {
  const graceSeconds = view.pod.spec.terminationGracePeriodSeconds ?? 30
  if (current.labels[LABEL.hash] !== hashOf(container))
    return { steps: [stop(current, graceSeconds, `Container ${container.name} definition changed, will be restarted`)] }
  if (isRestartDue(view.pod, current))
    return { steps: [stop(current, graceSeconds, `Container ${container.name} resize requires restart`)] }
  const { failure, graceSeconds: ownGrace = graceSeconds } = view.health(current)
  return { steps: failure === undefined ? [] : [stop(current, ownGrace, failure)] }
}

/** A change of the image replaces the container. A change of its size is a resize. */
export function hashOf({ image = '' }: PodContainer): string {
  return image
}

/** The running containers in the groups in which they are stopped: app containers, each sidecar, the sandbox. */
export function stopOrder(pod: Readonly<Pod> | undefined, { containers, sandboxes }: ObservedPod): EngineContainer[][] {
  const sidecars = (pod?.spec.initContainers ?? []).filter(isSidecar).map(({ name }) => name)
  const others = [...containers].flatMap(([name, all]) => (sidecars.includes(name) ? [] : all))
  return [others, ...sidecars.toReversed().map((name) => containers.get(name) ?? []), sandboxes]
    .map((group) => group.filter(isRunning))
    .filter((group) => group.length > 0)
}

function planTermination({ pod, observed, isPressureVictim, deletedAtMs, nowMs }: PodView, isDeleted: boolean): Step[] {
  const wanted = pod.metadata.deletionGracePeriodSeconds ?? pod.spec.terminationGracePeriodSeconds ?? 30
  const least = Math.min(wanted, MIN_GRACE_SECONDS)
  const grace = isPressureVictim
    ? least
    : Math.max(least, wanted - Math.floor((nowMs - (deletedAtMs ?? nowMs)) / 1_000))
  const [group] = stopOrder(pod, observed)
  if (group) return group.map((one) => stop(one, observed.sandboxes.includes(one) ? 0 : grace))
  return isDeleted ? removeAll(observed) : planCleanup(observed)
}

/** A pod that has filled its ephemeral storage loses it, as after an eviction. Its init containers then run again. */
function planHeld(view: PodView, { discards }: PodHold): Step[] {
  if (!discards) return planTermination(view, false)
  const { pod, observed } = view
  if (stopOrder(pod, observed).length > 0) return planTermination({ ...view, isPressureVictim: true }, false)
  const runs = [...observed.containers.values()].flat().filter(({ isRemoved }) => !isRemoved)
  return runs.length > 0 ? [{ do: 'discard', ids: runs.map(({ id }) => id) }] : []
}

/** For a pod that the API no longer has. */
export function planOrphan(observed: ObservedPod, graceSeconds: number): Step[] {
  const up = stopOrder(undefined, observed).flat()
  return up.length > 0 ? up.map((one) => stop(one, graceSeconds)) : removeAll(observed)
}

function removeAll({ sandboxes, containers }: ObservedPod): Step[] {
  const rest = [...sandboxes, ...[...containers.values()].flat()].filter(({ isRemoved }) => !isRemoved)
  return rest.length > 0 ? rest.map(remove) : [{ do: 'forget' }]
}

function planCleanup({ containers, sandboxes }: ObservedPod): Step[] {
  const isObsolete = ({ fault }: EngineContainer, age: number): boolean => age > (fault ? 0 : KEPT_EXITED_RUNS)
  const old = [...containers.values()].flatMap((all) => all.filter(isObsolete))
  return [...old, ...sandboxes.slice(1)].filter((one) => hasExited(one) && !one.isRemoved).map(remove)
}

function stop(container: EngineContainer, graceSeconds: number, message?: string): Step {
  return { do: 'stop', id: container.id, name: container.labels[LABEL.container] ?? '', graceSeconds, message }
}

function remove({ id, labels }: EngineContainer): Step {
  return { do: 'remove', id, name: labels[LABEL.container] ?? '' }
}

function earliest(...times: (number | undefined)[]): number | undefined {
  const known = times.filter((time) => time !== undefined)
  return known.length > 0 ? Math.min(...known) : undefined
}

function withRequeue(steps: readonly Step[], times: readonly (number | undefined)[]): Plan {
  const requeueAtMs = earliest(...times)
  return requeueAtMs === undefined ? { steps } : { steps, requeueAtMs }
}
