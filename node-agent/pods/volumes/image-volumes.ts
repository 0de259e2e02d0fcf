/**
 * Docker mounts a temporary volume at each `VOLUME` path of an image that has no mount of its own, even inside another
 * mount. Inside a claim, the agent therefore mounts the claim's own directory there.
 */
import { posix } from 'node:path'
import type { MountSettings } from 'dockerode'
import { isWithin } from '../../../crds/backup/state-directories.ts'
import { hasDockerAnnotation } from '../../../crds/kubernetes/docker-annotations.ts'
import type { Pod } from '../../../crds/kubernetes/index.ts'
import { errorMessage } from '../../../lib/util/errors.ts'
import { abbreviateList } from '../../../lib/util/text.ts'
import { uidOf } from '../../bound-objects.ts'
import { EngineUnavailableError } from '../engine.ts'
import { isEphemeral, type PodVolume } from '../plan.ts'
import { ContainerError } from '../start-failure.ts'
import { fillIfEmpty } from './fill.ts'
import { copyForPod, type FillRequest } from './fill-from-image.ts'
import type { VolumeMount } from './mounts.ts'
import { SubPathEscapeError, stageSubPath } from './sub-path.ts'
import type { VolumeHost } from './types/volume-type.ts'

export interface ImageVolumesRequest extends FillRequest {
  readonly imageVolumes: readonly string[]
  readonly sandboxPid: number
}

export interface ImageVolumes {
  readonly mounts: readonly MountSettings[]
  /** Names the paths that stay temporary, although the user probably expects them to persist. */
  readonly warning: string | undefined
}

const MAX_PATHS = 10

/** Call it after `fillFromImage`, because it creates directories in the claims. Rejects with a ContainerError. */
export async function mountImageVolumes(request: ImageVolumesRequest, host: VolumeHost): Promise<ImageVolumes> {
  const { pod, container, imageVolumes } = request
  const innermostFirst = request.mounts.toSorted((a, b) => b.settings.Target.length - a.settings.Target.length)
  // Sorted, so that a directory is filled before another is created in it.
  const paths = [...new Set(imageVolumes.map((path) => posix.resolve('/', path)))].sort()
  const mounts: MountSettings[] = []
  const lostPaths: string[] = []
  for (const [index, path] of paths.entries()) {
    const outer = innermostFirst.find(({ settings }) => isWithin(path, settings.Target))
    if (outer?.settings.Target === path) continue
    const { persistentVolumeClaim, hostPath, nfs } = findWritableVolume(pod, outer) ?? {}
    const mount = outer && persistentVolumeClaim && (await mountInClaim({ path, index, outer }, request, host))
    const isInPersistentVolume = Boolean(persistentVolumeClaim ?? hostPath ?? nfs)
    if (mount) mounts.push(mount)
    else if (isInPersistentVolume || hasDockerAnnotation(pod)) lostPaths.push(path)
  }
  const shouldWarn = lostPaths.length > 0 && !isEphemeral(pod, container)
  return { mounts, warning: shouldWarn ? describeLoss(container.name, lostPaths) : undefined }
}

function findWritableVolume({ spec }: Readonly<Pod>, mount: VolumeMount | undefined): PodVolume | undefined {
  if (mount === undefined || mount.settings.ReadOnly) return undefined
  return spec.volumes?.find(({ name }) => name === mount.volumeName)
}

interface NestedVolume {
  readonly path: string
  /** Unique within the container. */
  readonly index: number
  readonly outer: VolumeMount
}

/**
 * The application needs the files and the owner that Docker would give the directory. Resolves with undefined for a
 * user's own volume, which the agent does not fill, and for a symlink that leaves the outer mount.
 */
async function mountInClaim(
  { path, index, outer }: NestedVolume,
  request: ImageVolumesRequest,
  host: VolumeHost,
): Promise<MountSettings | undefined> {
  const { pod, container, sandboxPid } = request
  const { root, settings, volumeName } = outer
  if (root === undefined || root.origin === 'external') return undefined
  const subPath = posix.relative(settings.Target, path)
  const target = { root: root.path, subPath: posix.join(outer.subPath, subPath) }
  const name = `${container.name}.image.${index}`
  try {
    // Resolved from the outer mount, so that a symlink cannot expose more of the claim than its subPath does.
    const source = await stageSubPath({ uid: uidOf(pod), name, volume: settings.Source, subPath, sandboxPid })
    await fillIfEmpty(target, (destination) => copyForPod(request, path, destination, host))
    return { ...settings, Source: source, Target: path }
  } catch (error) {
    if (error instanceof SubPathEscapeError) return undefined
    if (error instanceof EngineUnavailableError) throw error
    const message = `cannot store the image's VOLUME ${path} in volume "${volumeName}": ${errorMessage(error)}`
    throw new ContainerError('FailedMount', message)
  }
}

function describeLoss(containerName: string, paths: readonly string[]): string {
  return (
    `the image of container "${containerName}" declares VOLUME ${abbreviateList(paths, MAX_PATHS)}. ` +
    'Files there are lost whenever the container restarts; to keep them, mount a volume at exactly that path'
  )
}
