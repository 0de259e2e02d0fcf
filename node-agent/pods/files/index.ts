/**
 * Keeps the files that containers write outside their pods' volumes: the image's `VOLUME` paths of every pod, and the
 * writable layer of a Compose service.
 */
import type { Logger } from 'pino'
import { Machine } from '../../../crds/index.ts'
import type { Pod } from '../../../crds/kubernetes/index.ts'
import type { ApiClient } from '../../../lib/client/client.ts'
import { DONE, type Result } from '../../../lib/controller/controller.ts'
import type { EventRecorder } from '../../../lib/controller/events.ts'
import { runLoop } from '../../../lib/controller/loop.ts'
import { uidOf } from '../../bound-objects.ts'
import type { EarlyErasures } from '../../data-copies/early-erasures.ts'
import { isDiskFilling } from '../../data-copies/undo-periods.ts'
import type { SubsystemState } from '../../machine/subsystem-state.ts'
import { createWarnOnce } from '../../warn-once.ts'
import type { Engine, EngineContainer } from '../engine.ts'
import type { PodManager } from '../known-pods.ts'
import { hasStarted, type ObservedPod } from '../observed-pod.ts'
import type { PodContainer } from '../plan.ts'
import type { KeptVolumes } from '../volumes/image-volumes.ts'
import { type ExpiryHost, expireFiles, hasVolumeData } from './expiry.ts'
import { collect } from './handover.ts'
import { type CountEndpoints, listKeys } from './keys.ts'
import { leaveBehind, listLeftBehind, wasDisplaced } from './left-behind.ts'
import { attach, prepare, track } from './runs.ts'
import { type FilesRecord, type FilesStore, openFilesStore, volumeDirectory } from './store.ts'
import type { SuccessionHost } from './succession.ts'
import { findUnmountedDataMessage, noteUnmountedData } from './unmounted.ts'

export interface FilesOptions {
  readonly client: ApiClient
  readonly machineName: string
  readonly dataDir: string
  readonly pods: Pick<PodManager, 'list' | 'hasSynced' | 'checkpointedUids'>
  readonly events: Pick<EventRecorder, 'record'>
  /** Called when the unmounted data of a pod changes. */
  readonly onChange: () => void
  /** Reports these fields of the Machine's status. */
  readonly onContainerFiles?: ((fields: SubsystemState['containerFiles']) => void) | undefined
  readonly copies?: Pick<EarlyErasures, 'noteEarlyErasure'> | undefined
  readonly services: { readonly countEndpoints?: CountEndpoints }
  readonly evictionHard?: string | undefined
  readonly log: Logger
}

export interface ContainerFiles {
  /** Finds unmounted data and erases expired files, until `signal` aborts. Needs no Docker. */
  run(signal: AbortSignal): Promise<void>
  connect(engine: Engine, signal: AbortSignal): FileKeeper
}

export interface FileKeeper {
  /** Call it with every listing of the containers. */
  sync(observed: ReadonlyMap<string, ObservedPod>, podUids: ReadonlySet<string>): void
  /** Call it before a container is created. Collects the files of its previous run, or of its predecessor. */
  prepare(pod: Readonly<Pod>, container: PodContainer, attempt: number): Promise<KeptVolumes>
  /** Call it between the container's creation and its start. */
  attach(pod: Readonly<Pod>, id: string, hasImageVolumes: boolean): Promise<void>
  /** Call it before any container is removed. */
  detach(id: string, options?: { readonly discardsLayer: boolean }): Promise<void>
  /** Call it once the pod has no containers. */
  release(uid: string): Promise<void>
  /** The directories in which the pod's `VOLUME` paths are stored once its containers have restarted. */
  listKeptVolumes(uid: string): string[]
  /** Erases unused files now, if their disk is filling up. */
  reclaim(): Promise<void>
  /** The message of the pod's condition: '' for none, and undefined until the pod has been examined. */
  unmountedData(uid: string): string | undefined
}

interface State {
  readonly store: FilesStore
  observed: ReadonlyMap<string, ObservedPod>
  readonly messages: Map<string, string>
}

const SCAN_MS = 5_000
/** Searching large volumes that have only the image's files takes at most this share of the time. */
const SCAN_DUTY_CYCLE = 0.02
const EXPIRY_MS = 30_000

export async function openContainerFiles(options: FilesOptions): Promise<ContainerFiles> {
  const { dataDir, pods, services, onContainerFiles, log } = options
  const report = (): void => {
    const containerFiles = listKeys(store.list(), pods.list(), services.countEndpoints ?? (() => 0))
    onContainerFiles?.({ containerFiles, leftBehindData: listLeftBehind(store.list()) })
  }
  const store = await openFilesStore(dataDir, log, report)
  report()
  const state: State = { store, observed: new Map(), messages: new Map() }
  const repeat = (sync: () => Promise<Result>, message: string, signal: AbortSignal): Promise<void> => {
    const warn = createWarnOnce(log)
    const retry = { delayMs: EXPIRY_MS, onError: (error: unknown) => warn(message, error) }
    return runLoop({ sync, resyncMs: EXPIRY_MS, initialDelayMs: SCAN_MS, retry, isLongRunning: true }, signal)
  }
  return {
    run: async (signal) => {
      await Promise.all([
        repeat(() => scan(state, options).finally(report), "failed to search the images' volumes for data", signal),
        repeat(() => expire(state, options, signal), "failed to expire containers' files", signal),
      ])
    },
    connect: (engine, signal) => createKeeper(state, options, engine, signal),
  }
}

/** Updates the message of the pod's condition, and its records. */
async function examine(pod: Readonly<Pod>, state: State, { onChange }: FilesOptions): Promise<void> {
  const { store } = state
  const message = await findUnmountedDataMessage(pod, store)
  const mayBeOutdated = ({ podUid, serviceName, hasUnmountedData = false }: FilesRecord): boolean =>
    podUid === uidOf(pod) && serviceName !== undefined && hasUnmountedData !== (message !== '')
  for (const record of store.list().filter(mayBeOutdated))
    await update(record, store, async (current) => {
      const noted = await noteUnmountedData(current)
      if (noted !== current) await store.save(noted)
    })
  if (message === state.messages.get(uidOf(pod))) return
  state.messages.set(uidOf(pod), message)
  onChange()
}

async function scan(state: State, options: FilesOptions): Promise<Result> {
  const startedMs = performance.now()
  const pods = options.pods.list()
  const uids = new Set(pods.map(uidOf))
  for (const uid of state.messages.keys()) if (!uids.has(uid)) state.messages.delete(uid)
  // Until Docker has answered, a container of an older agent has no record.
  for (const pod of pods.filter((one) => state.observed.has(uidOf(one)))) await examine(pod, state, options)
  return { requeueAfterMs: Math.max(SCAN_MS, (performance.now() - startedMs) / SCAN_DUTY_CYCLE) }
}

async function expire(state: State, options: FilesOptions, signal: AbortSignal): Promise<Result> {
  const { client, pods, events, machineName, copies, evictionHard, log } = options
  const { store } = state
  if (!pods.hasSynced()) return DONE
  // An older agent removes a pod without releasing its files.
  const present = new Set([...pods.list().map(uidOf), ...pods.checkpointedUids(), ...state.observed.keys()])
  for (const record of store.list().filter(({ podUid }) => !present.has(podUid)))
    await store.exclusively(record, async () => {
      if (store.get(record.id) === record && record.releasedAtMs === undefined)
        await markReleased(record, undefined, store)
    })
  const notify: ExpiryHost['notify'] = (reason, message) => {
    log.info(message)
    const machine = { apiVersion: Machine.apiVersion, kind: Machine.kind, metadata: { name: machineName } }
    events.record(machine, { type: 'Normal', reason, message })
  }
  const host: ExpiryHost = {
    store,
    client,
    listPods: pods.list,
    notify,
    noteEarlyErasure: (owner) => copies?.noteEarlyErasure(owner),
    isDiskFilling: (directory) => isDiskFilling(directory, evictionHard),
    signal,
  }
  await expireFiles(host, Date.now())
  return DONE
}

async function markReleased(record: FilesRecord, pod: Readonly<Pod> | undefined, store: FilesStore): Promise<void> {
  const nowMs = Date.now()
  if (record.serviceName === undefined && !(await hasVolumeData(record))) return store.remove(record, 'Empty')
  const marked = wasDisplaced(record, pod) ? await leaveBehind(record, nowMs) : await noteUnmountedData(record)
  await store.save({ ...marked, releasedAtMs: nowMs, ...(record.key === undefined && { retiredAtMs: nowMs }) })
}

function createKeeper(state: State, options: FilesOptions, engine: Engine, signal: AbortSignal): FileKeeper {
  const { client, pods, events, log } = options
  const { store } = state
  const warnOnce = createWarnOnce(log)
  const findPod = (uid: string) => pods.list().find((pod) => uidOf(pod) === uid)
  const host: SuccessionHost = {
    engine,
    store,
    client,
    signal,
    findPod,
    findObserved: (uid) => state.observed.get(uid),
    warn: ({ podUid, podName, namespace }, reason, message) => {
      const pod = { apiVersion: 'v1', kind: 'Pod', metadata: { name: podName, namespace, uid: podUid } }
      events.record(pod, { type: 'Warning', reason, message })
    },
  }
  /** By container ID, for the runs that were last listed. */
  let tracking = new Map<string, Promise<void>>()
  const trackListed = (podUids: ReadonlySet<string>): void => {
    // After the agent's start, a pod may not be known yet.
    const known = [...state.observed.values()].filter(({ uid }) => podUids.has(uid))
    const latest = known.flatMap(({ containers }) =>
      [...containers.values()].flatMap((runs) => runs.find(hasStarted) ?? []),
    )
    const begin = (run: EngineContainer): Promise<void> =>
      track(run, host).catch((error: unknown) => {
        tracking.delete(run.id)
        warnOnce("failed to record a container's files, will retry", error)
      })
    tracking = new Map(latest.map((run) => [run.id, tracking.get(run.id) ?? begin(run)]))
  }
  return {
    sync: (observed, podUids) => {
      state.observed = observed
      trackListed(podUids)
    },
    prepare: (pod, container, attempt) => prepare(pod, container, attempt, host),
    attach: async (pod, id, hasImageVolumes) => {
      await attach(pod, id, hasImageVolumes, host)
      // Inherited data is reported before the pod is ready, because an update or a drain may follow at once.
      const hasKeptVolumes = store.list().some(({ holder, volumes }) => holder?.id === id && volumes.length > 0)
      if (hasKeptVolumes) await examine(pod, state, options)
    },
    detach: async (id, { discardsLayer } = { discardsLayer: false }) => {
      const allRuns = [...state.observed.values()].flatMap(({ containers }) => [...containers.values()])
      const latest = allRuns.find((runs) => runs.some((run) => run.id === id))?.find(hasStarted)
      if (latest) await track(latest, host)
      const collectHeld = (record: FilesRecord) =>
        collect(discardsLayer ? { ...record, layerKey: undefined } : record, host)
      for (const record of store.list().filter(({ holder }) => holder?.id === id))
        await update(record, store, (current) => current.holder?.id === id && collectHeld(current))
    },
    release: async (uid) => {
      const isUsed = ({ podUid, releasedAtMs }: FilesRecord) => podUid === uid && releasedAtMs === undefined
      const release = async (record: FilesRecord) => markReleased(await collect(record, host), findPod(uid), store)
      for (const record of store.list().filter(isUsed))
        await update(record, store, (current) => isUsed(current) && release(current))
    },
    listKeptVolumes: (uid) => {
      const records = store.list().filter(({ podUid }) => podUid === uid)
      return records.flatMap((record) => record.volumes.map(({ path }) => volumeDirectory(record, path)))
    },
    reclaim: async () => void (await expire(state, options, signal)),
    unmountedData: (uid) => state.messages.get(uid),
  }
}

function update(record: FilesRecord, store: FilesStore, change: (current: FilesRecord) => unknown): Promise<unknown> {
  return store.exclusively(record, async () => {
    const current = store.get(record.id)
    return current && change(current)
  })
}
