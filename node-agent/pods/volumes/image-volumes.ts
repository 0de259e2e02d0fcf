/**
 * Docker mounts an anonymous volume at each `VOLUME` path of an image that has no mount of its own, even inside another
 * mount. There, the agent mounts the enclosing volume's own directory instead. Elsewhere, it mounts the directory that
 * it has kept from the previous container (../files), whose data it copies once a volume is mounted in its place.
 */

import { existsSync } from 'node:fs'
import { type FileHandle, mkdir, rename } from 'node:fs/promises'
import { dirname, join, posix } from 'node:path'
import type { MountSettings } from 'dockerode'
import { hasDockerAnnotation } from '../../../crds/kubernetes/docker-annotations.ts'
import { readTmpfsOptions } from '../../../crds/kubernetes/docker-mounts.ts'
import { keyedLimiter } from '../../../lib/async/limiter.ts'
import { isWithin } from '../../../lib/domain/backups/state-directories.ts'
import {
  findComposeService,
  successionKey,
  UNMOUNTED_IMAGE_VOLUME,
} from '../../../lib/domain/workloads/container-files.ts'
import { isPersistent } from '../../../lib/domain/workloads/persistent-mounts.ts'
import { errorMessage } from '../../../lib/util/errors.ts'
import { uidOf } from '../../bound-objects.ts'
import { EngineUnavailableError } from '../engine.ts'
import { copyIntoShared, copyTree, discardTree } from '../files/trees.ts'
import { describeUnmounted, isTemporaryPath } from '../files/unmounted.ts'
import { isEphemeral, isInMemory, type PodVolume } from '../plan.ts'
import { ContainerError } from '../start-failure.ts'
import { fillIfEmpty, isEmptyDirectory } from './fill.ts'
import { copyForPod, type FillRequest, fillFromImage } from './fill-from-image.ts'
import { pathOf } from './handles.ts'
import { memoryPath } from './in-memory.ts'
import type { VolumeMount } from './mounts.ts'
import { podDirectory } from './pod-directories.ts'
import { openSubPath, SubPathEscapeError, shimOf, stageSubPath } from './sub-path.ts'
import type { VolumeHost } from './types/volume-type.ts'

/** The contents of a `VOLUME` path, from an earlier container. */
export interface KeptDirectory {
  readonly path: string
  readonly directory: string
  /** The ID of the place into which a copy was interrupted. */
  readonly movingTo: string | undefined
  /** Whether the last container used it, and it has more than the image's files. */
  hasData(): Promise<boolean>
  beginMove(placeId: string): Promise<void>
  /** An unused directory expires. Until then, a rollback finds it as it was. */
  setUsed(isUsed: boolean): Promise<void>
  /** Makes it unused, but it is reported instead of expiring. */
  leaveBehind(): Promise<void>
}

export type KeptVolumes = readonly KeptDirectory[]

export interface ImageVolumesRequest extends FillRequest {
  readonly imageVolumes: readonly string[]
  readonly kept: KeptVolumes
  readonly isFirstRun: boolean
  readonly sandboxPid: number
}

/** A directory of one of the pod's volumes. */
interface Place {
  /** The same for every pod that mounts the directory in this way. */
  readonly id: string
  /** In the container. */
  readonly path: string
  readonly outer: VolumeMount
  /** The outer mount's path in Docker's mount namespace. */
  readonly source: string
  /** Relative to the outer mount. */
  readonly subPath: string
}

/** By directory, because pods may share one. */
const serializeCopies = keyedLimiter()

/** Fills the volumes, and resolves with the further mounts that the container needs. Rejects with a ContainerError. */
export async function mountImageVolumes(request: ImageVolumesRequest, host: VolumeHost): Promise<MountSettings[]> {
  const { kept, isFirstRun } = request
  const isMountPoint = (path: string): boolean => request.mounts.some(({ settings }) => settings.Target === path)
  // Only an empty directory is filled: the data has precedence over the image, and an outer directory over an inner.
  for (const directory of kept.filter(({ path }) => isMountPoint(path))) await handOver(directory, request, host)
  // A pod that has filled the disk restarts with new emptyDirs.
  const isEmptyDir = ({ volumeName }: VolumeMount): boolean =>
    request.pod.spec.volumes?.some(({ name, emptyDir }) => name === volumeName && emptyDir) ?? false
  await fillFromImage(isFirstRun ? request : { ...request, mounts: request.mounts.filter(isEmptyDir) }, host)
  const declared = new Set(request.imageVolumes.map((path) => posix.resolve('/', path)))
  const mounts: MountSettings[] = []
  const unmounted: string[] = []
  for (const [index, path] of [...declared].sort().entries()) {
    if (isMountPoint(path)) continue
    const directory = kept.find((each) => each.path === path)
    const place = await findPlace(path, request, host)
    const mount = place && (await mountInVolume(place, index, directory, request, host).catch(failAt(place)))
    await directory?.setUsed(!mount)
    if (mount) mounts.push(mount)
    else if (directory) mounts.push({ Type: 'bind', Source: directory.directory, Target: path })
    if (!mount && !isTemporaryPath(path)) unmounted.push(path)
  }
  for (const directory of kept.filter(({ path }) => !declared.has(path) && !isMountPoint(path)))
    await handOver(directory, request, host)
  if (isFirstRun) warnOfUnmounted(unmounted, request)
  return mounts
}

/** Undefined unless the path is in a writable volume that lasts at least as long as a kept directory would. */
async function findPlace(path: string, request: ImageVolumesRequest, host: VolumeHost): Promise<Place | undefined> {
  const { pod, mounts } = request
  const innermostFirst = mounts.toSorted((a, b) => b.settings.Target.length - a.settings.Target.length)
  const outer = innermostFirst.find(({ settings }) => isWithin(path, settings.Target))
  const volume = pod.spec.volumes?.find(({ name }) => name === outer?.volumeName)
  if (outer === undefined || volume === undefined || outer.settings.ReadOnly) return undefined
  if (!isPersistent(volume) && !lastsWithPod(volume, outer, request)) return undefined
  const isDockerVolume = outer.root === undefined && isInMemory(volume)
  const source = isDockerVolume ? await memoryPath(host.engine, pod, volume) : outer.settings.Source
  const subPath = posix.relative(outer.settings.Target, path)
  const { name, persistentVolumeClaim, hostPath, nfs } = volume
  const origin = persistentVolumeClaim?.claimName ?? hostPath?.path ?? (nfs ? `${nfs.server}:${nfs.path}` : name)
  return { id: posix.join(origin, outer.subPath, subPath), path, outer, source, subPath }
}

/** The files of a Compose service outlast its pod, and Docker's own tmpfs is emptied at each start. */
function lastsWithPod({ emptyDir }: PodVolume, { settings }: VolumeMount, { pod }: ImageVolumesRequest): boolean {
  return Boolean(emptyDir) && findComposeService(pod) === undefined && !readTmpfsOptions(pod).has(settings.Target)
}

/** A symlink that leaves the outer mount makes the place unusable. */
function failAt({ path, outer }: Place): (error: unknown) => undefined {
  return (error) => {
    if (error instanceof SubPathEscapeError) return undefined
    if (error instanceof EngineUnavailableError) throw error
    const message = `cannot store the image's VOLUME ${path} in volume "${outer.volumeName}": ${errorMessage(error)}`
    throw new ContainerError('FailedMount', message)
  }
}

/** Resolves with undefined if the volume has other files there, which would hide the container's data. */
async function mountInVolume(
  place: Place,
  index: number,
  kept: KeptDirectory | undefined,
  request: ImageVolumesRequest,
  host: VolumeHost,
): Promise<MountSettings | undefined> {
  const { pod, container, sandboxPid } = request
  const { path, outer, source, subPath } = place
  const name = `${container.name}.image.${index}`
  // Resolved from the outer mount, so that a symlink cannot expose more of the volume than its subPath does.
  const staged = await stageSubPath({ uid: uidOf(pod), name, volume: source, subPath, sandboxPid })
  if (!(kept && (await kept.hasData()))) await copyImageFiles(place, name, request, host)
  else if (!(await copyData(kept, place, request))) return undefined
  const { BindOptions } = outer.settings
  return { Type: 'bind', Source: staged, Target: path, ...(BindOptions && { BindOptions }) }
}

/** For a path that the user has mounted, or that the image no longer declares. */
async function handOver(kept: KeptDirectory, request: ImageVolumesRequest, host: VolumeHost): Promise<void> {
  const { pod, container, mounts } = request
  if (!(await kept.hasData())) return kept.setUsed(false)
  const place = await findPlace(kept.path, request, host)
  if (place && (await copyData(kept, place, request).catch(failAt(place)))) return kept.setUsed(false)
  // With a mount that does not last, the user has declared the files disposable.
  const isScratch = place === undefined && mounts.some(({ settings }) => isWithin(kept.path, settings.Target))
  const isDisposable = isScratch || isTemporaryPath(kept.path) || successionKey(pod) === undefined
  const message =
    `container "${container.name}" no longer uses the data of the image's VOLUME ${kept.path}, because no empty ` +
    `volume is mounted there; it stays in ${kept.directory}${isDisposable ? ' for seven days' : ''}`
  warn(request, 'ImageVolumeReplaced', message)
  await (isDisposable ? kept.setUsed(false) : kept.leaveBehind())
}

/** Resolves with false unless the place is empty. */
function copyData(kept: KeptDirectory, place: Place, request: ImageVolumesRequest): Promise<boolean> {
  return withDirectory(place, request, async (target) => {
    if (kept.movingTo !== place.id && !(await isEmptyDirectory(pathOf(target)))) return false
    await kept.beginMove(place.id)
    const fillTarget = findFillTarget(place)
    const copy = (destination: string) => copyTree(kept.directory, destination).then(() => true)
    await (fillTarget ? fillIfEmpty(fillTarget, copy) : copyIntoShared(kept.directory, target))
    return true
  })
}

/** The application needs the files and the owner that Docker would give an empty directory. */
async function copyImageFiles(place: Place, name: string, request: ImageVolumesRequest, host: VolumeHost) {
  const copy = (destination: string) => copyForPod(request, place.path, destination, host)
  const fillTarget = findFillTarget(place)
  if (fillTarget) return fillIfEmpty(fillTarget, copy)
  // It exists while the place may have only a part of it.
  const complete = join(podDirectory(host.dataDir, uidOf(request.pod)), 'image-files', name)
  await withDirectory(place, request, async (target) => {
    if (!existsSync(complete)) {
      if (!(await isEmptyDirectory(pathOf(target)))) return
      const draft = `${complete}.draft`
      await mkdir(dirname(draft), { recursive: true })
      await discardTree(draft)
      if (!(await copy(draft))) return
      await rename(draft, complete)
    }
    await copyIntoShared(complete, target)
    await discardTree(complete)
  })
}

/** Undefined for a volume beside which the agent cannot prepare a copy. */
function findFillTarget({ outer: { root, subPath: outerPath }, subPath }: Place) {
  if (root?.origin !== 'provisioned' && root?.origin !== 'transferred') return undefined
  return { root: root.path, subPath: [outerPath, subPath].filter(Boolean).join('/') }
}

function withDirectory<T>(
  { outer, source, subPath }: Place,
  { sandboxPid }: ImageVolumesRequest,
  use: (directory: FileHandle) => Promise<T>,
): Promise<T> {
  return serializeCopies(join(outer.root?.path ?? source, outer.subPath, subPath), async () => {
    const directory = await openSubPath(source, subPath, `/proc/${await shimOf(sandboxPid)}/root`)
    return use(directory).finally(() => directory.close())
  })
}

/** Before the first write. Kubernetes manifests often leave a path unmounted that they never write to. */
function warnOfUnmounted(paths: readonly string[], request: ImageVolumesRequest): void {
  const { pod, container } = request
  const isLasting = successionKey(pod) !== undefined && !isEphemeral(pod, container)
  if (paths.length > 0 && isLasting && hasDockerAnnotation(pod))
    warn(request, UNMOUNTED_IMAGE_VOLUME, describeUnmounted(pod, container.name, paths, 'mounts no volume at'))
}

function warn({ pod, events }: ImageVolumesRequest, reason: string, message: string): void {
  events.record({ apiVersion: 'v1', kind: 'Pod', metadata: pod.metadata }, { type: 'Warning', reason, message })
}
