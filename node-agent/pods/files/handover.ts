/**
 * Takes the files out of a container that has exited, and gives them to the next one. Docker creates the anonymous
 * volumes of a first container; later ones mount the kept directories. Each function can be repeated after a crash, and
 * must run under the store's lock.
 */
import { randomUUID } from 'node:crypto'
import { existsSync } from 'node:fs'
import { mkdir, rename } from 'node:fs/promises'
import { CONFIG_HASH, RECREATION } from '../../../crds/keys/compose.ts'
import { LABEL } from '../../../crds/keys/containers.ts'
import type { Pod } from '../../../crds/kubernetes/index.ts'
import { workloadName } from '../../../lib/domain/compose/names.ts'
import { findComposeService, successionKey } from '../../../lib/domain/workloads/container-files.ts'
import { controllerKind } from '../../../lib/domain/workloads/owner-references.ts'
import { listIfExists } from '../../../lib/os/files.ts'
import { DeadlineError } from '../../../lib/time/deadline.ts'
import { errorMessage } from '../../../lib/util/errors.ts'
import { isStaticUid, uidOf } from '../../bound-objects.ts'
import { call, type Engine, type EngineContainer, EngineUnavailableError } from '../engine.ts'
import { attemptOf, type ObservedPod } from '../observed-pod.ts'
import { findWritableLayer, readStorage } from './layers.ts'
import { type FilesRecord, type FilesStore, layerDirectory, volumeDirectory } from './store.ts'
import { moveTree, removeTree } from './trees.ts'

export interface HandoverHost {
  readonly engine: Engine
  readonly store: FilesStore
  readonly findPod: (uid: string) => Readonly<Pod> | undefined
  readonly findObserved: (uid: string) => ObservedPod | undefined
  readonly warn: (record: FilesRecord, reason: string, message: string) => void
}

type Holder = NonNullable<FilesRecord['holder']>

export function findServiceName(pod: Readonly<Pod>): string | undefined {
  const service = findComposeService(pod)
  if (service === undefined) return undefined
  // The service's container has the name of its Service. The label differs if the name is too long for one.
  const names = pod.spec.containers.map(({ name }) => name)
  return names.find((name) => name === workloadName(service)) ?? names[0]
}

/** Compose keeps the layer until it recreates the container. Undefined for other containers. */
function layerKeyOf(pod: Readonly<Pod> | undefined, { labels, imageId }: EngineContainer): string | undefined {
  if (pod === undefined || findServiceName(pod) !== labels[LABEL.container]) return undefined
  const { annotations = {} } = pod.metadata
  return [annotations[CONFIG_HASH], annotations[RECREATION], imageId].join('/')
}

export function hasFilesToKeep(pod: Readonly<Pod> | undefined, run: EngineContainer): boolean {
  return run.anonymousVolumes !== undefined || layerKeyOf(pod, run) !== undefined
}

export function describePod(
  pod: Readonly<Pod>,
): Pick<FilesRecord, 'podUid' | 'podName' | 'podCreatedAt' | 'podRevision' | 'hasController'> {
  const { name, creationTimestamp, resourceVersion: podRevision } = pod.metadata
  const hasController = controllerKind(pod) !== undefined && !isStaticUid(uidOf(pod))
  return { podUid: uidOf(pod), podName: name, podCreatedAt: creationTimestamp ?? undefined, podRevision, hasController }
}

/** `pod` is undefined if the API no longer has it. */
export async function createRecord(
  pod: Readonly<Pod> | undefined,
  { labels }: EngineContainer,
  engine: Engine,
): Promise<FilesRecord> {
  return {
    id: randomUUID(),
    dockerRoot: (await readStorage(engine)).DockerRootDir,
    namespace: labels[LABEL.namespace] ?? '',
    container: labels[LABEL.container] ?? '',
    podUid: labels[LABEL.uid] ?? '',
    podName: labels[LABEL.name] ?? '',
    ...(pod && { ...describePod(pod), key: successionKey(pod), serviceName: findServiceName(pod) }),
    earlierPodUids: [],
    attempt: -1,
    volumes: [],
  }
}

export function holderOf({ id, anonymousVolumes = [], startedAt }: EngineContainer): Holder {
  return { id, volumes: anonymousVolumes.map((volume) => ({ ...volume, startedAt })) }
}

/** Makes `run` the holder. It gets the kept layer, unless it has started, or belongs to another configuration. */
export async function give(before: FilesRecord, run: EngineContainer, host: HandoverHost): Promise<FilesRecord> {
  const { engine, store, findPod } = host
  const free = before.holder?.id === run.id ? before : await collect(before, host)
  const layerKey = layerKeyOf(findPod(free.podUid), run)
  const layer = layerDirectory(free)
  if (layerKey !== free.layerKey || run.startedAt !== undefined) await store.erase(layer, 'Scratch')
  const record = await store.save({ ...free, layerKey, attempt: attemptOf(run), holder: holderOf(run) })
  if (!existsSync(layer)) return record
  const upper = await findWritableLayer(engine, run.id)
  await removeTree(upper)
  await moveTree(layer, upper)
  return record
}

/** The holder must not be running. If Docker has lost it, its volumes are still collected. */
export async function collect(before: FilesRecord, host: HandoverHost): Promise<FilesRecord> {
  const { engine, store } = host
  // The user may have moved Docker's data directory.
  const record = { ...before, dockerRoot: (await readStorage(engine)).DockerRootDir }
  if (record.holder === undefined) return record.dockerRoot === before.dockerRoot ? before : store.save(record)
  const { id } = record.holder
  const runs = host.findObserved(record.podUid)?.containers.get(record.container)
  const isBroken = runs?.some((one) => one.id === id && one.fault)
  const run = isBroken ? undefined : await engine.inspect(id).catch(ignoreUnlessTransient)
  const { volumes: anonymous } = run ? holderOf(run) : record.holder
  for (const { path, source, name } of anonymous) {
    await collectVolume(source, volumeDirectory(record, path))
    if (run === undefined) await call(() => engine.docker.getVolume(name).remove()).catch(() => undefined)
  }
  if (run) await collectLayer(record, run, host)
  const marks = new Map(record.holder.volumes.map(({ path, leftBehindAtMs }) => [path, leftBehindAtMs]))
  const collected = anonymous
    .map(({ path, createdAt, startedAt }) => ({ path, createdAt, startedAt, leftBehindAtMs: marks.get(path) }))
    .filter(({ path }) => existsSync(volumeDirectory(record, path)))
  const others = record.volumes.filter(({ path }) => !collected.some((volume) => volume.path === path))
  return store.save({ ...record, holder: undefined, volumes: [...others, ...collected] })
}

/** Leaves an empty directory, which Docker removes with the container. */
async function collectVolume(source: string, destination: string): Promise<void> {
  if (!existsSync(source)) return
  if (existsSync(destination)) {
    if ((await listIfExists(source)).length === 0) return
    // An older agent has run the pod in the meantime, without the kept directory.
    await rename(destination, `${destination}.replaced-${Date.now()}`)
  }
  await moveTree(source, destination)
  await mkdir(source)
}

/** A layer that cannot be kept must not keep the service from starting. */
async function collectLayer(record: FilesRecord, run: EngineContainer, host: HandoverHost): Promise<void> {
  const layer = layerDirectory(record)
  if (record.layerKey === undefined || existsSync(layer) || wasEvictedForDisk(host.findPod(record.podUid))) return
  try {
    const upper = await findWritableLayer(host.engine, run.id)
    await moveTree(upper, layer)
    await mkdir(upper)
  } catch (error) {
    ignoreUnlessTransient(error)
    const message = `cannot keep the files of container "${record.container}" outside its volumes: ${errorMessage(error)}`
    host.warn(record, 'ContainerFilesNotKept', message)
  }
}

/** The purpose of such an eviction is to free the layer. */
export function wasEvictedForDisk(pod: Readonly<Pod> | undefined): boolean {
  return pod?.status?.reason === 'Evicted' && !pod.status.message?.includes('resource: memory')
}

function ignoreUnlessTransient(error: unknown): undefined {
  if (error instanceof EngineUnavailableError || error instanceof DeadlineError) throw error
  return undefined
}
