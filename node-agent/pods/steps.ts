/** Executes the steps from plan.ts in the background, one at a time per container. No pod blocks another. */

import type { Logger } from 'pino'
import { isComposeObject } from '../../crds/kubernetes/compose-labels.ts'
import { startsOnAttach } from '../../crds/kubernetes/docker-annotations.ts'
import type { Pod } from '../../crds/kubernetes/index.ts'
import type { RegistryLogin } from '../../lib/domain/images/registry-logins.ts'
import { findRetryLimit, restartsLikeDocker } from '../../lib/domain/workloads/restart-policy.ts'
import { mentionsSecretArgument } from '../../lib/domain/workloads/secret-arguments.ts'
import { sleep, systemClock } from '../../lib/time/clock.ts'
import { scaledTimeout } from '../../lib/time/timeouts.ts'
import { errorMessage } from '../../lib/util/errors.ts'
import { uidOf } from '../bound-objects.ts'
import { type IsInRotation, MAX_DEPARTURE_MS, waitForDeparture } from '../services/departures.ts'
import { connectWaitingClient } from './attached-start.ts'
import type { ResolvedContents } from './contents.ts'
import { dockerBackoffMs } from './docker-restarts.ts'
import { type Engine, type EngineContainer, EngineUnavailableError, type Sandbox } from './engine.ts'
import type { FileKeeper } from './files/index.ts'
import { requestedRun } from './history.ts'
import type { Hooks } from './hooks.ts'
import { chooseCheckMode, ensureImage, ensureIntactSandboxImage, type ImageSources } from './images.ts'
import type { PodNetwork } from './network/index.ts'
import { attemptOf, hasExited, hasStarted, isRunning, type ObservedPod } from './observed-pod.ts'
import { BACKOFF_RESET_MS, containersOf, MIN_GRACE_SECONDS, type PodContainer, type Start, type Step } from './plan.ts'
import { terminateContainer } from './processes.ts'
import type { Records } from './records.ts'
import { applyResize } from './resize/apply.ts'
import { refuseRoot } from './run-as-user.ts'
import type { Sandboxes } from './sandbox/index.ts'
import { withoutProgram } from './secret-arguments.ts'
import { ContainerError, eventOf, nextBackoffMs, toStartFailure } from './start-failure.ts'
import type { TerminationMessages } from './termination-message.ts'
import type { PodWorkerState, StepInFlight } from './worker-state.ts'

/** Observations are numbered in the order in which they begin. */
export interface Observation {
  number: number
}

export interface StepDependencies {
  readonly observation: Observation
  readonly engine: Engine
  readonly records: Records
  readonly files: FileKeeper
  /** Throws a ContainerError while the machine accepts no new pod like this one. */
  readonly admit: (pod: Readonly<Pod>) => void
  /** Throws unless the pod is checkpointed, so that the agent knows it after a reboot. */
  readonly requireCheckpoint: (uid: string) => void
  readonly network: PodNetwork
  /** Resolves when NetworkPolicies are enforced for the pod at this address. */
  readonly enforcePolicies: (pod: Readonly<Pod>, address: string) => Promise<void>
  readonly catchUpServices: (namespace: string, signal: AbortSignal) => Promise<void>
  /** Limits the number of sandboxes that are created concurrently. */
  readonly limitSandboxCreation: <T>(make: () => Promise<T>) => Promise<T>
  readonly contents: (pod: Readonly<Pod>, container: PodContainer, sandbox: Sandbox) => Promise<ResolvedContents>
  readonly logins: (pod: Readonly<Pod>, image: string) => Promise<readonly RegistryLogin[]>
  readonly imageSources: ImageSources
  readonly sandboxes: Sandboxes
  readonly hooks: Hooks
  readonly isInRotation: IsInRotation
  readonly terminationMessages: TerminationMessages
  /** The machine's address, for pods on the host network. */
  readonly address: () => string
  readonly clearEmptyDirs: (pod: Readonly<Pod>) => Promise<void>
  /** Removes the pod's remaining state on the machine. */
  readonly forget: (uid: string) => Promise<void>
  readonly onEvent: (pod: Readonly<Pod>, type: 'Normal' | 'Warning', reason: string, message: string) => void
  readonly log: Logger
  readonly signal: AbortSignal
}

/** The pod that a step acts on. `pod` is undefined if the API no longer has it. */
export interface StepTarget {
  readonly uid: string
  readonly pod: Readonly<Pod> | undefined
  readonly sandbox: EngineContainer | undefined
  readonly latestContainer: (name: string) => EngineContainer | undefined
}

export function stepTargetOf(pod: Readonly<Pod> | undefined, { uid, sandboxes, containers }: ObservedPod): StepTarget {
  return { uid, pod, sandbox: sandboxes[0], latestContainer: (name) => containers.get(name)?.[0] }
}

/** Starts the steps that do not conflict with one in flight, and calls `onDone` after each. */
export function startSteps(
  steps: readonly Step[],
  subject: StepTarget,
  memory: PodWorkerState,
  tools: StepDependencies,
  onDone: () => void,
): void {
  if (memory.minObservation > tools.observation.number) return
  for (const step of steps) {
    // The removal of an earlier run may fail for good, and must not delay the next one.
    const isCleanup = step.do === 'remove' && subject.latestContainer(step.name)?.id !== step.id
    const name = isCleanup ? step.id : nameOf(step)
    const before = memory.inFlight.get(name)
    const work = { do: step.do, untilMs: stepDeadline(step) }
    if (memory.inFlight.has('') || (before && !preempts(work, before))) continue
    memory.inFlight.set(name, work)
    const isCurrent = () => memory.inFlight.get(name) === work
    void executeStep(step, subject, memory, tools, before?.do === 'stop')
      .catch((error: unknown) => (isCurrent() ? handleFailure(error, step, subject, memory, tools) : undefined))
      .finally(() => {
        if (isCurrent()) memory.inFlight.delete(name)
        memory.minObservation = tools.observation.number + 1
        onDone()
      })
  }
}

/** A start has no deadline, because it includes the postStart hook. */
function stepDeadline(step: Step): number {
  return step.do === 'stop' ? Date.now() + step.graceSeconds * 1_000 : Number.POSITIVE_INFINITY
}

/** A stop preempts a running hook, or an earlier stop with a longer grace period. */
function preempts(work: StepInFlight, before: StepInFlight): boolean {
  return work.do === 'stop' && before.do !== 'remove' && work.untilMs + 1_000 < before.untilMs
}

/** Whether the postStart hook is still running; until it returns, the container is neither started nor ready. */
export function isStarting({ spec }: Readonly<Pod>, { inFlight }: PodWorkerState, name: string): boolean {
  return inFlight.get(name)?.do === 'start' && containerOf(spec, name)?.lifecycle?.postStart !== undefined
}

function containerOf(spec: Pod['spec'], name: string): PodContainer | undefined {
  return containersOf(spec).find((container) => container.name === name)
}

function nameOf(step: Step): string {
  if (step.do === 'start') return step.container.name
  if (step.do === 'resize') return step.name
  return step.do === 'stop' || step.do === 'remove' ? step.name || step.id : ''
}

async function executeStep(
  step: Step,
  subject: StepTarget,
  memory: PodWorkerState,
  tools: StepDependencies,
  isStopRequested: boolean,
): Promise<void> {
  const { engine, forget, log } = tools
  const { pod, uid } = subject
  log.debug({ uid, step: step.do, name: nameOf(step) }, 'step')
  if (step.do === 'remove') return removeContainer(step.id, memory, tools)
  if (step.do === 'forget') return forget(uid)
  if (step.do === 'stop') return stopContainer(step, subject, tools, isStopRequested)
  if (step.do === 'resize') return applyResize(step, engine, memory.resizeFailures)
  if (pod === undefined) return
  if (step.do === 'discard') return discard(pod, step.ids, tools)
  if (step.do === 'make sandbox') return createSandbox(pod, step, subject, memory, tools)
  await start(pod, step, subject, memory, tools)
}

/** Docker accepts a second removal at once while the first one hangs, so repeated requests are paced. */
async function removeContainer(
  id: string,
  memory: PodWorkerState,
  { engine, signal }: StepDependencies,
): Promise<void> {
  if (memory.cleanupFailures > 0) await sleep(systemClock, RETRY_MS, signal)
  await engine.remove(id)
}

/** The containers are removed last, because an interrupted step is repeated only while one is left. */
async function discard(pod: Readonly<Pod>, ids: readonly string[], tools: StepDependencies): Promise<void> {
  await tools.clearEmptyDirs(pod)
  for (const id of ids) {
    await tools.files.detach(id, { discardsLayer: true })
    await tools.engine.remove(id)
  }
}

async function createSandbox(
  pod: Readonly<Pod>,
  { attempt, firstContainers }: Extract<Step, { do: 'make sandbox' }>,
  subject: StepTarget,
  memory: PodWorkerState,
  tools: StepDependencies,
): Promise<void> {
  tools.requireCheckpoint(uidOf(pod))
  if (!containersOf(pod.spec).some(({ name }) => hasStarted(subject.latestContainer(name)))) tools.admit(pod)
  const { engine, limitSandboxCreation } = tools
  await ensureIntactSandboxImage(engine, tools.imageSources, memory.startFailures.has('') ? 'thorough' : 'background')
  await limitSandboxCreation(async () => {
    const options = await tools.sandboxes.sandboxOptions(pod, attempt, () => tools.network.allocate(pod))
    // One that was created and never started has the same name, but another address.
    if (subject.sandbox && attemptOf(subject.sandbox) === attempt) await engine.remove(subject.sandbox.id)
    const sandboxId = await engine.create(options)
    for (const step of firstContainers) {
      const id = createContainer(pod, step, { id: sandboxId, address: undefined, pid: 0 }, subject, memory, tools)
      id.catch(() => undefined) // reported by the start step
      memory.pendingCreates.set(step.container.name, { sandboxId, attempt: step.attempt, id })
    }
    await engine.start(sandboxId).catch(async (error: unknown) => {
      const pendingCreates = [...memory.pendingCreates.values()]
      memory.pendingCreates.clear()
      await Promise.allSettled(pendingCreates.map(async ({ id }) => engine.remove(await id)))
      throw error
    })
  })
  memory.startFailures.delete('')
}

async function start(
  pod: Readonly<Pod>,
  step: Start,
  subject: StepTarget,
  memory: PodWorkerState,
  tools: StepDependencies,
): Promise<void> {
  const { onEvent } = tools
  const { sandbox } = subject
  if (sandbox === undefined) return
  const { container, attempt } = step
  const { name } = container
  const begun = memory.pendingCreates.get(name)
  memory.pendingCreates.delete(name)
  const isBegun = begun?.sandboxId === sandbox.id && begun.attempt === attempt
  const id = await (isBegun ? begun.id : createContainer(pod, step, sandbox, subject, memory, tools))
  await tools.network.connect(sandbox)
  await tools.sandboxes.dns.write(pod, sandbox)
  await tools.sandboxes.limitPod(pod, sandbox)
  // With `depends_on`, a program may rely on its first connection.
  if (attempt === 0 && isComposeObject(pod)) await tools.catchUpServices(pod.metadata.namespace ?? '', tools.signal)
  if (sandbox.address) await tools.enforcePolicies(pod, sandbox.address)
  if (startsOnAttach(pod) && name === pod.spec.containers[0]?.name)
    await connectWaitingClient(subject.uid, id, tools.signal)
  const run = requestedRun(pod, { id, name, image: container.image ?? '', attempt, sandboxId: sandbox.id })
  await startOnce(run, !isAlwaysRestarted(pod, container), tools).catch((cause: unknown) => {
    if (cause instanceof EngineUnavailableError) throw cause
    const isSecret = mentionsSecretArgument(container.command?.[0] ?? container.args?.[0] ?? '')
    throw new ContainerError('RunContainerError', isSecret ? withoutProgram(errorMessage(cause)) : errorMessage(cause))
  })
  recordBackoff(pod, name, subject.latestContainer(name), memory)
  onEvent(pod, 'Normal', 'Started', `Started container ${name}`)
  await tools.hooks.postStart(pod, { id, container, address: addressOf(pod, sandbox, tools) })
  memory.startFailures.delete(name)
}

/** How long a start request whose outcome is unknown gets to take effect. */
const SETTLE_MS = 3_000

/** Docker runs an exited container again when asked to start it, so a repeated request first checks on the earlier one. */
async function startOnce(run: EngineContainer, mustPersist: boolean, tools: StepDependencies): Promise<void> {
  const { engine, records, signal } = tools
  signal.throwIfAborted()
  await records.start(run, mustPersist, async (isRepeat) => {
    if (isRepeat) {
      await sleep(systemClock, scaledTimeout(SETTLE_MS), signal)
      signal.throwIfAborted()
      if (hasStarted(await engine.inspect(run.id))) return
    }
    await engine.start(run.id)
  })
}

/** Such a container may run twice, so it does not wait for the agent's disk. */
function isAlwaysRestarted(pod: Readonly<Pod>, { name }: PodContainer): boolean {
  return findRetryLimit(pod) === undefined && pod.spec.containers.some((one) => one.name === name)
}

/** Creates the container without starting it, and resolves with its ID. */
async function createContainer(
  pod: Readonly<Pod>,
  { container, attempt }: Start,
  sandbox: Sandbox,
  subject: StepTarget,
  memory: PodWorkerState,
  tools: StepDependencies,
): Promise<string> {
  const { engine, onEvent, signal } = tools
  const { name, image = '' } = container
  const { environment, mounts, mountImageVolumes } = await tools.contents(pod, container, sandbox)
  const fileMounts = [
    ...(await tools.sandboxes.dns.mounts(pod, container)),
    ...(await tools.terminationMessages.mounts(pod, container, attempt)),
  ]
  const kept = await tools.files.prepare(pod, container, attempt)
  const checkMode = chooseCheckMode(subject.latestContainer(name), memory.startFailures.get(name))
  const { namespace } = pod.metadata
  const callbacks = { ...tools.imageSources, namespace, checkMode, recordEvent: onEvent.bind(undefined, pod) }
  const imageInfo = await ensureImage(engine, container, await tools.logins(pod, image), callbacks, signal)
  const { user: imageUser, healthCheck, pinnedId, volumes = [] } = imageInfo
  refuseRoot(pod, container, imageUser)
  const imageMounts = await mountImageVolumes(imageInfo, attempt === 0, kept)
  const contents = { environment, mounts: [...mounts, ...imageMounts, ...fileMounts] }
  const targetId = targetOf(container, subject)
  const request = { pod, container, attempt, sandboxId: sandbox.id, targetId, contents, imageUser, healthCheck }
  const id = await engine.create(await tools.sandboxes.containerOptions({ ...request, pinnedId }))
  await tools.files.attach(pod, id, volumes.length > 0)
  onEvent(pod, 'Normal', 'Created', `Created container: ${name}`)
  return id
}

/** The container whose PID namespace an ephemeral container joins. */
function targetOf({ targetContainerName: name }: PodContainer, { latestContainer }: StepTarget): string | undefined {
  if (!name) return undefined
  const target = latestContainer(name)
  if (isRunning(target)) return target?.id
  throw new ContainerError('CreateContainerConfigError', `target container ${name} is not running`)
}

/** The first restart is immediate; later ones back off exponentially. */
function recordBackoff(
  pod: Readonly<Pod>,
  name: string,
  last: EngineContainer | undefined,
  { backoffsMs }: PodWorkerState,
): void {
  if (last === undefined || !hasExited(last)) return
  const lastedMs = Date.parse(last.finishedAt ?? '') - Date.parse(last.startedAt ?? '')
  const kubeletMs = nextBackoffMs(lastedMs >= BACKOFF_RESET_MS ? undefined : backoffsMs.get(name))
  backoffsMs.set(name, restartsLikeDocker(pod) ? dockerBackoffMs(last, backoffsMs.get(name)) : kubeletMs)
}

function addressOf(
  { spec }: Readonly<Pod>,
  sandbox: EngineContainer | undefined,
  { address }: StepDependencies,
): string {
  return spec.hostNetwork ? address() : (sandbox?.address ?? '')
}

export async function stopContainer(
  { id, name, graceSeconds, message }: Extract<Step, { do: 'stop' }>,
  { uid, pod, sandbox }: StepTarget,
  tools: StepDependencies,
  isStopRequested: boolean,
): Promise<void> {
  const isDeparting = (): boolean => pod?.metadata.deletionTimestamp !== undefined && tools.isInRotation(uid)
  // A Compose file allows no time for the departure, and its hook may already close the listener.
  const departsFirst = pod !== undefined && isComposeObject(pod)
  if (departsFirst && !isStopRequested) await waitForDeparture(isDeparting, MAX_DEPARTURE_MS, tools.signal)
  const begunMs = performance.now()
  const container = pod && containerOf(pod.spec, name)
  if (pod && container && !isStopRequested) {
    tools.onEvent(pod, 'Normal', 'Killing', message ?? `Stopping container ${name}`)
    const target = { id, container, address: addressOf(pod, sandbox, tools) }
    // The process keeps half of the grace period to shut down.
    const departure = waitForDeparture(isDeparting, departsFirst ? 0 : (graceSeconds * 1_000) / 2, tools.signal)
    await tools.hooks.preStop(target, graceSeconds).catch((error: Error) => {
      if (!tools.signal.aborted) tools.onEvent(pod, 'Warning', 'FailedPreStopHook', error.message)
    })
    await departure
  }
  const usedSeconds = Math.round((performance.now() - begunMs) / 1_000)
  // The container gets a minimum grace period even if the hook used all of it.
  const leftSeconds = usedSeconds === 0 ? graceSeconds : Math.max(MIN_GRACE_SECONDS, graceSeconds - usedSeconds)
  await tools.engine.stop(id, leftSeconds).catch(async (error: unknown) => {
    if (!(error instanceof EngineUnavailableError || tools.signal.aborted))
      await terminateContainer(id, leftSeconds * 1_000, tools.signal)
    throw error
  })
}

const RETRY_MS = 1_000
const MAX_RETRY_MS = 60_000

/** Records a failed start for the status and backoff. Any other failed step stays in flight until its retry is due. */
async function handleFailure(
  error: unknown,
  step: Step,
  { pod, uid }: StepTarget,
  memory: PodWorkerState,
  tools: StepDependencies,
): Promise<void> {
  if (tools.signal.aborted) return
  tools.log.warn({ err: error, uid, step: step.do }, 'step failed')
  if (error instanceof EngineUnavailableError || step.do === 'resize') {
    await sleep(systemClock, RETRY_MS, tools.signal)
    return
  }
  if (step.do !== 'start' && step.do !== 'make sandbox') {
    const action = 'name' in step ? `${step.do} container ${step.name || '(sandbox)'}` : "remove the pod's files"
    if (pod) tools.onEvent(pod, 'Warning', 'FailedKillPod', `cannot ${action}: ${errorMessage(error)}`)
    // A stop that is in flight delays the container's restart.
    const delayMs = step.do === 'stop' ? RETRY_MS : RETRY_MS * 2 ** memory.cleanupFailures++
    await sleep(systemClock, Math.min(delayMs, MAX_RETRY_MS), tools.signal)
    return
  }
  const name = step.do === 'start' ? step.container.name : ''
  const image = step.do === 'start' ? (step.container.image ?? '') : ''
  const startFailure = toStartFailure(error, image, memory.startFailures.get(name), Date.now())
  memory.startFailures.set(name, startFailure)
  if (pod) tools.onEvent(pod, 'Warning', eventOf(startFailure, name), startFailure.message)
}
