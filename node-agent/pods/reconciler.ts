/**
 * The pod reconcile loop. Each round lists Docker's containers, plans, and starts steps, which run in the background.
 * Docker is not contacted until there is a pod, so a machine without pods does not activate it.
 */
import { setMaxListeners } from 'node:events'
import { availableParallelism } from 'node:os'
import { setImmediate } from 'node:timers/promises'
import type { Logger } from 'pino'
import { Pod } from '../../crds/kubernetes/index.ts'
import { childController } from '../../lib/async/abort.ts'
import { limiter } from '../../lib/async/limiter.ts'
import { ignoreApiError } from '../../lib/client/api-error.ts'
import type { ApiClient } from '../../lib/client/client.ts'
import type { ServerList } from '../../lib/client/server-list.ts'
import { DONE, type Result } from '../../lib/controller/controller.ts'
import type { EventRecorder } from '../../lib/controller/events.ts'
import { AGAIN, type Loop, runLoop } from '../../lib/controller/loop.ts'
import { equalsIgnoringNulls } from '../../lib/encoding/json.ts'
import { sleep, systemClock } from '../../lib/time/clock.ts'
import { DeadlineError } from '../../lib/time/deadline.ts'
import { isStaticUid, uidOf } from '../bound-objects.ts'
import type { LoadedImages } from '../images/index.ts'
import { readBootTimeMs } from '../machine/boot.ts'
import type { MachineNetwork } from '../network/index.ts'
import type { Policies } from '../network-policy/index.ts'
import type { MachineServices } from '../services/index.ts'
import { relayApi } from './api-relay.ts'
import { createPodContents, type PodContents } from './contents.ts'
import { type Engine, type EngineState, EngineUnavailableError, idleEngineState, openEngine } from './engine.ts'
import { createPressureAdmission, type Eviction, runEvictions } from './evictions.ts'
import { createHooks } from './hooks.ts'
import { hostPortRejection } from './host-ports.ts'
import { createImageCleaner, type ImageCleaner } from './image-cleaner.ts'
import type { PodManager } from './known-pods.ts'
import { createPodNetwork } from './network/index.ts'
import { emptyObservedPod, type ObservedPod, observedPods } from './observed-pod.ts'
import { type PodView, planOrphan, planPod } from './plan.ts'
import { podLimitRejection, podsOverLimit } from './pod-limit.ts'
import type { PressureMonitor } from './pressure/monitor.ts'
import { createProbes, type Probes } from './probes/index.ts'
import type { Records } from './records.ts'
import { orderShutdown, stopPodsAtShutdown } from './shutdown.ts'
import { expireResolvedBackoffs } from './start-failure.ts'
import { areSameInputs, computePodStatus, statusInputs } from './status.ts'
import { reportStatus } from './status-report.ts'
import type { PodStatusWriter } from './status-writer.ts'
import {
  createPodWorkerState,
  isStarting,
  type PodWorkerState,
  type StepDependencies,
  startSteps,
  stepTargetOf,
} from './steps.ts'
import { createTerminationMessages } from './termination-message.ts'
import type { ClaimedVolumes } from './volumes/claimed.ts'

export interface ReconcilerOptions {
  readonly client: ApiClient
  readonly machineName: string
  readonly dataDir: string
  readonly address: () => string
  /** The machine's range of the pod network. Without one, only static and host-network pods run. */
  readonly network: Pick<
    MachineNetwork,
    'localRange' | 'isRangePending' | 'subscribe' | 'services' | 'isServiceRangeKnown'
  > &
    Partial<Pick<MachineNetwork, 'dockerSettled' | 'isDockerSettled'>>
  readonly services: Pick<MachineServices, 'inNamespace'> &
    Partial<Pick<MachineServices, 'forwardHostPorts' | 'isInRotation'>>
  /** If absent, NetworkPolicies are not enforced. */
  readonly policies?: Pick<Policies, 'enforce'>
  /** Without it, pods are evicted only for exceeding their own limits. */
  readonly pressure?: PressureMonitor
  readonly loadedImages?: LoadedImages
  readonly events: Pick<EventRecorder, 'record'>
  readonly pods: PodManager
  readonly claimed: ClaimedVolumes
  readonly records: Records
  readonly writer: PodStatusWriter
  readonly loop: Loop
  readonly log: Logger
  readonly socketPath?: string
  /** Names and `prefix*` patterns that pods may set in addition to the safe sysctls. */
  readonly allowedUnsafeSysctls?: readonly string[] | undefined
  /** The API servers to relay pods' requests to. If absent, there is no relay. */
  readonly servers?: ServerList
  /** Called after each round, and while there are no pods. */
  readonly onEngine?: (state: EngineState) => void
  /** Called with every listing of Docker's containers. */
  readonly onPods?: (pods: readonly ObservedPod[]) => void
}

interface Tools extends StepDependencies {
  readonly probes: Probes
  readonly syncContents: PodContents['sync']
  readonly releaseVolumes: PodContents['forget']
  readonly evict: (eviction: Eviction) => void
  /** As of the last round, by uid. */
  observed: ReadonlyMap<string, ObservedPod>
}

const RESYNC_MS = 60_000
/** Keeps the connection to Docker, and what is known of it, between pods that follow each other, such as those of Jobs. */
const LINGER_MS = 5_000
const ENGINE_RETRY_MS = 1_000
/** The loop rests as long as a round took, up to this limit, to batch changes and leave CPU time to containers. */
const MAX_REST_MS = 100
/** A shorter round is not worth delaying the next step for. */
const MIN_REST_MS = 10
/** The interval between checks of a terminated pod whose object is held by finalizers. */
const FINALIZER_POLL_MS = 2_000
/** More would only compete for CPU and delay the first pods. */
const SANDBOX_CONCURRENCY = 2 * availableParallelism()
/** For force-deleted pods. */
const ORPHAN_GRACE_SECONDS = 1

export async function reconcile(options: ReconcilerOptions, signal: AbortSignal): Promise<void> {
  const { pods, loop, socketPath, onEngine, onPods } = options
  const sync = async (): Promise<Result> => {
    if (pods.hasPods()) {
      await whilePodsExist(options, signal)
      return AGAIN
    }
    onEngine?.(idleEngineState(socketPath))
    onPods?.([])
    return DONE
  }
  await loop.run({ sync, resyncMs: RESYNC_MS, isLongRunning: true }, signal)
}

/** The relay keeps running while Docker is unavailable, because the containers may too. */
async function whilePodsExist(options: ReconcilerOptions, signal: AbortSignal): Promise<void> {
  const { pods, servers, network, socketPath, log } = options
  const leaving = childController(signal)
  const relaying = servers && relayApi({ servers, network, log }, leaving.signal)
  const sync = async (): Promise<Result> => {
    await withEngine(await openEngine(socketPath), options, signal)
    return AGAIN
  }
  const onError = (error: unknown): void => reportFailure(error, options)
  // A loop of its own, so that changes of pods do not speed up the attempts to connect.
  await runLoop(
    { sync, isLongRunning: true, retry: { delayMs: ENGINE_RETRY_MS, onError }, until: () => !pods.hasPods() },
    signal,
  )
  leaving.abort()
  await relaying
}

function reportFailure(error: unknown, { log, network, onEngine }: ReconcilerOptions): void {
  // The agent's own restart of Docker is not a fault.
  if (error instanceof EngineUnavailableError && network.isDockerSettled?.() === false) return
  if (error instanceof EngineUnavailableError || error instanceof DeadlineError) {
    log.warn({ err: error }, 'Docker is unavailable or slow; leaving pods unchanged')
    onEngine?.({ isUsed: true, error: error.message })
  } else log.error({ err: error }, 'pod reconcile round failed')
}

/** Runs until shortly after the last pod is gone, or until Docker becomes unavailable. */
async function withEngine(engine: Engine, options: ReconcilerOptions, signal: AbortSignal): Promise<void> {
  const { pods, loop } = options
  const leaving = childController(signal)
  setMaxListeners(0, leaving.signal)
  const workers = new Map<string, PodWorkerState>()
  const images = createImageCleaner(engine, options.dataDir, options.log, options.loadedImages)
  const tools = createTools(engine, images, options, workers, leaving.signal)
  const unsubscribes = [options.network.subscribe(loop.wake), options.pressure?.subscribe(loop.wake)]
  const following = Promise.all([
    watchDocker(engine, loop.wake, leaving.signal),
    images.run(leaving.signal),
    runEvictions({ ...options, ...tools, images, pods: pods.listAllocated, observed: () => tools.observed }),
    orderShutdown(options.log, leaving.signal),
  ])
  try {
    await runRounds(options, () => round(options, workers, tools), signal)
  } finally {
    leaving.abort()
    tools.probes.retainOnly(new Set())
    for (const unsubscribe of unsubscribes) unsubscribe?.()
    await Promise.all([following, signal.aborted && stopPodsAtShutdown(pods.list(), tools)])
  }
}

/** Runs until the machine has had no pods for LINGER_MS. Rejects if Docker becomes unavailable. */
function runRounds(options: ReconcilerOptions, runRound: () => Promise<number>, signal: AbortSignal): Promise<void> {
  const { pods, loop } = options
  let hadPods = true
  let lastPodMs = performance.now()
  const hasLingered = (): boolean => {
    if (hadPods || pods.hasPods()) lastPodMs = performance.now()
    return performance.now() - lastPodMs >= LINGER_MS
  }
  const sync = async (): Promise<Result> => {
    const startedMs = performance.now()
    const requeueAtMs = await runRound().catch((error: unknown) => {
      if (error instanceof EngineUnavailableError || signal.aborted) throw error
      // A slow Docker is still working on the steps in flight: forgetting them would run them twice.
      reportFailure(error, options)
      return Date.now() + ENGINE_RETRY_MS
    })
    const tookMs = performance.now() - startedMs
    if (tookMs > MIN_REST_MS) await sleep(systemClock, Math.min(tookMs, MAX_REST_MS), signal)
    else await setImmediate()
    hadPods = pods.hasPods()
    const dueInMs = Math.max(1, requeueAtMs - Date.now())
    return { requeueAfterMs: Math.min(dueInMs, hadPods ? RESYNC_MS : LINGER_MS) }
  }
  return loop.run({ sync, until: hasLingered }, signal)
}

/** Wakes the loop on each Docker event, and when the event stream ends. */
async function watchDocker(engine: Engine, wake: () => void, signal: AbortSignal): Promise<void> {
  while (!signal.aborted) {
    try {
      for await (const _ of engine.changes(signal)) wake()
    } catch {
      // The next round detects whether Docker is unavailable.
    }
    wake()
    await sleep(systemClock, ENGINE_RETRY_MS, signal)
  }
}

/** Returns the time at which the next round is due even if nothing changes. */
async function round(options: ReconcilerOptions, workers: Map<string, PodWorkerState>, tools: Tools): Promise<number> {
  const { pods, loop } = options
  // Read before listing: pods that arrive during this round must not be mistaken for orphans.
  const areSynced = pods.hasSynced()
  const copied = pods.checkpointedUids()
  const desired = pods.list()
  tools.observation.number += 1
  const listing = tools.records.observe(tools.engine, desired)
  listing.catch(() => undefined) // thrown below, after the checkpoint
  const listed = await pods.checkpoint(desired)
  tools.syncContents(listed)
  const observed = observedPods(await listing)
  tools.observed = observed
  const known = new Set(listed.map(uidOf))
  tools.network.sync(listed, observed, areSynced || copied.every((uid) => known.has(uid)))
  options.onEngine?.({ isUsed: true, error: undefined, version: tools.engine.version() })
  options.onPods?.([...observed.values()])
  let requeueAtMs = Number.POSITIVE_INFINITY
  const refused = new Set(podsOverLimit(listed))
  for (const pod of refused) reportStatus(pod, podLimitRejection(pod), pods, options.writer, tools)
  for (const pod of listed) {
    if (refused.has(pod)) continue
    const rejection = observed.has(uidOf(pod))
      ? undefined
      : (tools.sandboxes.rejection(pod) ?? hostPortRejection(pod, listed))
    if (rejection) {
      reportStatus(pod, rejection, pods, options.writer, tools)
      continue
    }
    const uid = uidOf(pod)
    const seen = observed.get(uid) ?? emptyObservedPod(uid)
    const memory = ensurePodState(uid, workers)
    memory.terminationMessages = await tools.terminationMessages.read(pod, seen, memory.terminationMessages)
    requeueAtMs = Math.min(requeueAtMs, syncPod(pod, seen, memory, options, tools))
  }
  tools.probes.retainOnly(known)
  const all = new Set([...observed.keys(), ...workers.keys(), ...copied])
  for (const uid of all) {
    if (known.has(uid) || !(areSynced || isStaticUid(uid))) continue
    const orphan = observed.get(uid) ?? emptyObservedPod(uid)
    const steps = planOrphan(orphan, ORPHAN_GRACE_SECONDS)
    startSteps(steps, stepTargetOf(undefined, orphan), ensurePodState(uid, workers), tools, loop.wake)
  }
  return requeueAtMs
}

function ensurePodState(uid: string, workers: Map<string, PodWorkerState>): PodWorkerState {
  const memory = workers.get(uid) ?? createPodWorkerState()
  workers.set(uid, memory)
  return memory
}

function syncPod(
  pod: Readonly<Pod>,
  observed: ObservedPod,
  memory: PodWorkerState,
  { pods, writer, loop, address, network }: ReconcilerOptions,
  tools: Tools,
): number {
  const { startFailures, backoffsMs, resizeFailures, terminationMessages, evictionMessage, isPressureVictim } = memory
  const nowMs = Date.now()
  if (pod.metadata.deletionTimestamp) memory.deletedAtMs ??= nowMs
  expireResolvedBackoffs(startFailures)
  const health = tools.probes.sync(pod, observed, (name) => isStarting(pod, memory, name))
  const { deletedAtMs } = memory
  const view: PodView = {
    pod,
    observed,
    startFailures,
    backoffsMs,
    resizeFailures,
    health,
    terminationMessages,
    evictionMessage,
    isPressureVictim,
    isShutdownVictim: tools.records.isShutdownVictim(uidOf(pod)),
    deletedAtMs,
    bootTimeMs: readBootTimeMs(),
    nowMs,
  }
  const { steps, requeueAtMs } = planPod(view)
  // The status is final once the containers are being removed.
  const isFinal = steps.some((step) => step.do === 'forget' || (step.do === 'remove' && pod.metadata.deletionTimestamp))
  const inputs = statusInputs(view, address())
  if (!isFinal && !areSameInputs(memory.reportedInputs, inputs)) {
    const status = computePodStatus(view, { address: address() })
    reportStatus(pod, status, pods, writer, tools)
    memory.reportedInputs =
      !isStaticUid(uidOf(pod)) && equalsIgnoringNulls(pod.status ?? {}, status) ? inputs : undefined
  }
  const isAlone = isStaticUid(uidOf(pod)) && !network.isRangePending()
  const hasNetwork = pod.spec.hostNetwork === true || network.localRange() !== undefined || isAlone
  // A server that has sent the pods is about to send the Service range. Without one, a static pod must still start.
  const hasServiceRange = network.isServiceRangeKnown() || !pods.hasSynced()
  const possible = hasNetwork && hasServiceRange ? steps : steps.filter((step) => step.do !== 'make sandbox')
  startSteps(possible, stepTargetOf(pod, observed), memory, tools, loop.wake)
  return requeueAtMs ?? Number.POSITIVE_INFINITY
}

function createTools(
  engine: Engine,
  images: ImageCleaner,
  options: ReconcilerOptions,
  workers: Map<string, PodWorkerState>,
  signal: AbortSignal,
): Tools {
  const { client, events, pods, loop, address, log } = options
  const onEvent: StepDependencies['onEvent'] = ({ metadata }, type, reason, message) =>
    events.record({ apiVersion: 'v1', kind: 'Pod', metadata }, { type, reason, message })
  const contents = createPodContents({ ...options, engine, onChange: loop.wake, signal })
  return {
    engine,
    records: options.records,
    admit: createPressureAdmission(options.pressure),
    observed: new Map(),
    observation: { number: 0 },
    requireCheckpoint: pods.requireCheckpoint,
    network: createPodNetwork({ ...options, engine, signal }),
    enforcePolicies: options.policies?.enforce ?? (async () => undefined),
    limitSandboxCreation: limiter(SANDBOX_CONCURRENCY),
    sandboxes: contents.sandboxes,
    contents: contents.resolve,
    logins: contents.loginsFor,
    imageSources: { onPulled: images.pulled, loadedImages: options.loadedImages },
    syncContents: contents.sync,
    releaseVolumes: contents.forget,
    evict: ({ pod, message, isPressureVictim }) => {
      const memory = workers.get(uidOf(pod))
      if (memory === undefined || memory.evictionMessage !== undefined) return
      onEvent(pod, 'Warning', 'Evicted', message)
      Object.assign(memory, { evictionMessage: message, isPressureVictim })
      loop.wake()
    },
    probes: createProbes({ engine, address, onEvent, onChange: loop.wake, signal }),
    isInRotation: (uid) => options.services.isInRotation?.(uid) ?? false,
    hooks: createHooks({ engine, onStarted: loop.wake, signal }),
    terminationMessages: createTerminationMessages(engine, options.dataDir),
    address,
    forget: async (uid) => {
      const pod = pods.list().find((one) => uidOf(one) === uid)
      await contents.forget(uid)
      if (pod?.metadata.deletionTimestamp && !isStaticUid(uid)) await removeObject(client, pod, signal)
      // Finalizers, such as the Job controller's, keep the object for a while.
      if (pod?.metadata.finalizers?.length) await sleep(systemClock, FINALIZER_POLL_MS, signal)
      await pods.forget(uid)
      await options.records.forget(uid)
      workers.delete(uid)
    },
    onEvent,
    log,
    signal,
  }
}

async function removeObject(
  client: Pick<ApiClient, 'delete'>,
  { metadata }: Readonly<Pod>,
  signal: AbortSignal,
): Promise<void> {
  const { name, namespace = '', uid = '' } = metadata
  await client.delete(Pod, name, { namespace, uid, graceSeconds: 0, signal }).catch(ignoreApiError(404, 409))
}
