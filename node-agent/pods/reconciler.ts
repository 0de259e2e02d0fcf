/**
 * The pod reconcile loop. Each round lists Docker's containers, plans, and starts steps, which run in the background.
 * The rounds do not begin until there is a pod or a failure, so an idle machine does not activate Docker.
 */
import { setMaxListeners } from 'node:events'
import { availableParallelism } from 'node:os'
import { setImmediate } from 'node:timers/promises'
import { findDockerFailure } from '../../crds/machine/machine-faults.ts'
import { childController, setParentSignal } from '../../lib/async/abort.ts'
import { limiter } from '../../lib/async/limiter.ts'
import { DONE, type Result } from '../../lib/controller/controller.ts'
import { AGAIN, runLoop } from '../../lib/controller/loop.ts'
import { sleep, systemClock } from '../../lib/time/clock.ts'
import { isStaticUid, uidOf } from '../bound-objects.ts'
import { relayApi } from './api-relay.ts'
import { createPodContents } from './contents.ts'
import { isDockerInstalled } from './docker-socket.ts'
import { type Engine, EngineUnavailableError, idleEngineState, openEngine } from './engine.ts'
import { createPressureAdmission, runEvictions } from './evictions.ts'
import type { FileKeeper } from './files/index.ts'
import { createHooks } from './hooks.ts'
import { createImageCleaner, type ImageCleaner } from './image-cleaner.ts'
import { createPodNetwork } from './network/index.ts'
import { createProbes } from './probes/index.ts'
import type { ReconcilerOptions } from './reconciler-options.ts'
import { round, type Tools } from './round.ts'
import { orderShutdown, stopPodsAtShutdown } from './shutdown.ts'
import type { StepDependencies } from './steps.ts'
import { createTerminationMessages } from './termination-message.ts'
import { confirmDeletion } from './watchdog/deletions.ts'
import { createRuntimeHealth } from './watchdog/health.ts'
import { checkIdleDocker, type IdleMonitor, startIdleMonitor } from './watchdog/idle-docker.ts'
import { type RoundState, runWatchdog } from './watchdog/index.ts'
import type { PodWorkerState } from './worker-state.ts'

const RESYNC_MS = 60_000
/** Keeps the connection to Docker, and what is known of it, between pods that follow each other, such as those of Jobs. */
const LINGER_MS = 5_000
const CONDITIONS_POLL_MS = 2_000
const ENGINE_RETRY_MS = 1_000
/** The loop rests as long as a round took, up to this limit, to batch changes and leave CPU time to containers. */
const MAX_REST_MS = 100
/** A shorter round is not worth delaying the next step for. */
const MIN_REST_MS = 10
/** While sandboxes are queued, Docker has enough work, and earlier rounds would only take CPU time from it. */
const BACKLOG_REST_MS = 300
/** The interval between checks of a terminated pod whose object is held by finalizers. */
const FINALIZER_POLL_MS = 2_000
/** More would only compete for CPU and delay the first pods. */
const SANDBOX_CONCURRENCY = 2 * availableParallelism()

export async function reconcile(options: ReconcilerOptions, signal: AbortSignal): Promise<void> {
  const { pods, loop, socketPath, onEngine, onPods } = options
  let monitor: IdleMonitor | undefined
  const sync = async (): Promise<Result> => {
    const idle = idleEngineState(socketPath)
    const conditions = options.conditions?.()
    const isUnverified = !pods.hasPods() && idle.error === undefined
    const failure = monitor?.problem() ?? findDockerFailure({ status: { conditions } })?.message
    const inherited = isUnverified ? failure : undefined
    if (pods.hasPods() || inherited !== undefined) {
      monitor?.stop()
      monitor = undefined
      await whilePodsExist(options, inherited, signal)
      return AGAIN
    }
    monitor ??= startIdleMonitor((stop) => checkIdleDocker(stop, socketPath), loop.wake, signal)
    onEngine?.(idle)
    onPods?.([])
    options.identities?.track([], new Set())
    return conditions?.length === 0 ? { requeueAfterMs: CONDITIONS_POLL_MS } : DONE
  }
  await loop.run({ sync, resyncMs: RESYNC_MS, isLongRunning: true }, signal)
}

/** The relay and the watchdog keep running while Docker is unavailable, because the containers may too. */
async function whilePodsExist(
  options: ReconcilerOptions,
  inherited: string | undefined,
  signal: AbortSignal,
): Promise<void> {
  const { pods, servers, connectToServer, network, socketPath, log } = options
  const leaving = childController(signal)
  setMaxListeners(0, leaving.signal)
  // The relay outlasts the signal, because preStop hooks may use the API while the machine shuts down.
  const relay = new AbortController()
  setParentSignal(relay.signal, signal)
  setMaxListeners(0, relay.signal)
  const relaying = servers && relayApi({ servers, connectToServer, network, log }, relay.signal)
  const health = createRuntimeHealth(options, inherited)
  const rounds: RoundState = { health, observed: new Map(), skipped: new Set() }
  const watching = runWatchdog(rounds, options, leaving.signal)
  const sync = async (): Promise<Result> => {
    // Uninstalling a broken Docker ends its problem, even if the socket file remains.
    if (!pods.hasPods() && !isDockerInstalled()) await checkIdleDocker(signal, socketPath)
    await withEngine(await openEngine(socketPath), rounds, options, signal)
    return AGAIN
  }
  // A machine whose Docker is broken must not look healthy because its pods have left.
  const isBroken = (): boolean => health.problem() !== undefined && idleEngineState(socketPath).error === undefined
  const retry = { delayMs: ENGINE_RETRY_MS, onError: health.roundFailed }
  // A loop of its own, so that changes of pods do not speed up the attempts to connect.
  const until = (): boolean => !pods.hasPods() && !isBroken()
  await runLoop({ sync, isLongRunning: true, retry, until }, signal).finally(() => relay.abort())
  leaving.abort()
  await Promise.all([relaying, watching])
}

/** Docker deletes a container's log and files with the container, so every removal saves them first. */
function withSafeRemoval(
  engine: Engine,
  files: FileKeeper,
  rounds: RoundState,
  { logArchive }: ReconcilerOptions,
): Engine {
  // A removal that Docker keeps failing must not copy the log with every attempt.
  const copies = new Map<string, Promise<void>>()
  const remove = async (id: string): Promise<void> => {
    const runs = [...rounds.observed.values()].flatMap(({ containers }) => [...containers.values()].flat())
    const byId = new Map(runs.map((run) => [run.id, run]))
    for (const copied of copies.keys()) if (!byId.has(copied)) copies.delete(copied)
    const container = byId.get(id)
    if (container && logArchive && !copies.has(id)) copies.set(id, logArchive.keep(container))
    await copies.get(id)
    await files.detach(id)
    await engine.remove(id)
  }
  return { ...engine, remove }
}

/** Runs until shortly after the last pod is gone, or until Docker becomes unavailable. */
async function withEngine(
  connected: Engine,
  rounds: RoundState,
  options: ReconcilerOptions,
  signal: AbortSignal,
): Promise<void> {
  const { pods, loop } = options
  const leaving = childController(signal)
  setMaxListeners(0, leaving.signal)
  const files = options.files.connect(connected, leaving.signal)
  const engine = withSafeRemoval(connected, files, rounds, options)
  const workers = new Map<string, PodWorkerState>()
  const images = createImageCleaner(engine, options.dataDir, options.log, options.loadedImages)
  const tools = createTools({ engine, images, files }, options, workers, leaving.signal)
  const unsubscribes = [options.network, options.pressure, options.offenders].map((each) => each?.subscribe(loop.wake))
  const observed = () => rounds.observed
  options.onPodControl?.({
    list: pods.listAllocated,
    observed,
    evict: tools.evict,
    listKeptVolumes: files.listKeptVolumes,
  })
  const following = Promise.all([
    watchDocker(engine, loop.wake, leaving.signal),
    images.run(leaving.signal),
    runEvictions({ ...options, ...tools, images, pods: pods.listAllocated, observed }),
    orderShutdown(options.log, leaving.signal),
  ])
  const runRound = async (): Promise<number> => {
    try {
      if (rounds.health.beginRound()) return await round(rounds, options, workers, tools)
    } catch (error) {
      if (error instanceof EngineUnavailableError || signal.aborted) throw error
      // A slow Docker is still working on the steps in flight: forgetting them would run them twice.
      rounds.health.roundFailed(error)
    }
    return Date.now() + ENGINE_RETRY_MS
  }
  try {
    await runRounds(options, workers, runRound, signal)
  } finally {
    leaving.abort()
    options.onPodControl?.(undefined)
    tools.probes.retainOnly(new Set())
    for (const unsubscribe of unsubscribes) unsubscribe?.()
    await Promise.all([following, signal.aborted && stopPodsAtShutdown(pods.list(), tools)])
  }
}

/** Runs until the machine has had no pods for LINGER_MS. Rejects if Docker becomes unavailable. */
function runRounds(
  options: ReconcilerOptions,
  workers: ReadonlyMap<string, PodWorkerState>,
  runRound: () => Promise<number>,
  signal: AbortSignal,
): Promise<void> {
  const { pods, loop } = options
  let hadPods = true
  let lastPodMs = performance.now()
  const hasLingered = (): boolean => {
    if (hadPods || pods.hasPods()) lastPodMs = performance.now()
    return performance.now() - lastPodMs >= LINGER_MS
  }
  const sync = async (): Promise<Result> => {
    const startedMs = performance.now()
    const requeueAtMs = await runRound()
    const tookMs = performance.now() - startedMs
    if (hasSandboxBacklog(workers)) await sleep(systemClock, BACKLOG_REST_MS, signal)
    else if (tookMs > MIN_REST_MS) await sleep(systemClock, Math.min(tookMs, MAX_REST_MS), signal)
    else await setImmediate()
    hadPods = pods.hasPods()
    const dueInMs = Math.max(1, requeueAtMs - Date.now())
    return { requeueAfterMs: Math.min(dueInMs, hadPods ? RESYNC_MS : LINGER_MS) }
  }
  return loop.run({ sync, until: hasLingered }, signal)
}

function hasSandboxBacklog(workers: ReadonlyMap<string, PodWorkerState>): boolean {
  const creating = [...workers.values()].filter(({ inFlight }) => inFlight.get('')?.do === 'make sandbox')
  return creating.length > 2 * SANDBOX_CONCURRENCY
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

function createTools(
  { engine, images, files }: Pick<Tools, 'engine' | 'files'> & { readonly images: ImageCleaner },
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
    files,
    records: options.records,
    admit: createPressureAdmission(options.pressure),
    observation: { number: 0 },
    requireCheckpoint: pods.requireCheckpoint,
    network: createPodNetwork({ ...options, engine, signal }),
    enforcePolicies: options.policies?.enforce ?? (async () => undefined),
    catchUpServices: options.services.catchUp ?? (async () => undefined),
    limitSandboxCreation: limiter(SANDBOX_CONCURRENCY),
    sandboxes: contents.sandboxes,
    contents: contents.resolve,
    logins: contents.loginsFor,
    imageSources: { onPulled: images.pulled, loadedImages: options.loadedImages },
    syncContents: contents.sync,
    releaseVolumes: contents.forget,
    clearEmptyDirs: contents.clearEmptyDirs,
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
      await files.release(uid)
      await contents.forget(uid)
      if (pod?.metadata.deletionTimestamp && !isStaticUid(uid)) await confirmDeletion(client, pod, signal)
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
