/** Prepares the volumes of one container and describes its mounts to Docker. */
import { stat } from 'node:fs/promises'
import type { MountSettings } from 'dockerode'
import { withDeadline } from '../../../lib/time/deadline.ts'
import { uidOf } from '../../bound-objects.ts'
import type { Engine, Sandbox } from '../engine.ts'
import type { PodContainer, PodVolume } from '../plan.ts'
import { ContainerError } from '../start-failure.ts'
import type { FileSources } from './files.ts'
import { settleFills } from './fill.ts'
import { type Mount, nestedIn, subPathOf, targetOf } from './mount-paths.ts'
import { stageSubPath } from './sub-path.ts'
import { findVolumeType } from './types/index.ts'
import type { VolumeContext, VolumeHost, VolumeRoot, VolumeType } from './types/volume-type.ts'

export interface MountsRequest {
  readonly container: PodContainer
  /** `NAME=value` */
  readonly environment: readonly string[]
  readonly sources: FileSources
  readonly sandbox: Sandbox
}

export interface VolumeMount {
  readonly settings: MountSettings
  readonly volumeName: string
  /** Undefined for a Docker volume. */
  readonly root: VolumeRoot | undefined
  readonly subPath: string
}

interface PreparedMount {
  readonly mount: Mount
  readonly type: VolumeType
  readonly context: VolumeContext
  readonly root?: VolumeRoot
  readonly subPath: string
  /** The path to bind-mount, or the settings of a Docker volume. */
  readonly source: string | MountSettings
  readonly isDirectory: boolean
}

const PROPAGATION = { HostToContainer: 'rslave', Bidirectional: 'rshared' } as const
const VERSION_MS = 30_000

/** Rejects with a ContainerError if a volume cannot be mounted. */
export async function prepareMounts(request: MountsRequest, host: VolumeHost): Promise<VolumeMount[]> {
  const { container } = request
  if (container.volumeDevices?.length) throw new ContainerError('FailedMount', 'volumeDevices are not supported yet')
  const mounts = container.volumeMounts ?? []
  if (mounts.some(({ recursiveReadOnly }) => recursiveReadOnly === 'Enabled')) await requireRecursive(host.engine)
  const all: PreparedMount[] = []
  for (const [index, mount] of mounts.entries()) all.push(await prepare(mount, index, request, host))
  for (const outer of all) await createMountPoints(outer, all, request).catch(setUpFailed(outer.context.volume))
  return all.map((prepared) => {
    const { mount, root, subPath } = prepared
    return { settings: settingsOf(prepared), volumeName: mount.name, root, subPath }
  })
}

async function prepare(mount: Mount, index: number, request: MountsRequest, host: VolumeHost): Promise<PreparedMount> {
  const { container, environment, sources, sandbox } = request
  const { pod } = sources.downwardApi
  const volume = pod.spec.volumes?.find(({ name }) => name === mount.name)
  if (volume === undefined) throw new ContainerError('FailedMount', `there is no volume ${mount.name}`)
  const subPath = subPathOf(mount, environment)
  const type = findVolumeType(volume)
  const context = { ...host, pod, volume, sources, sandboxPid: sandbox.pid }
  const dockerMount = subPath === '' ? type.dockerMount?.(pod, volume, targetOf(mount)) : undefined
  if (dockerMount) return { mount, type, context, subPath, source: dockerMount, isDirectory: true }
  const root = await type.setUp(context).catch(setUpFailed(volume))
  if (root.origin === 'provisioned' || root.origin === 'transferred')
    await settleFills(root.path).catch(setUpFailed(volume))
  const resolve = async () => {
    if (subPath === '') return root.path
    const name = `${container.name}.${index}`
    if (type.prepareSubPath)
      return type.prepareSubPath({ root: root.path, subPath, target: targetOf(mount), name }, context)
    return stageSubPath({ uid: uidOf(pod), name, volume: root.path, subPath, sandboxPid: sandbox.pid })
  }
  const what = `failed to prepare subPath for volumeMount "${mount.name}" of container "${container.name}"`
  const source = await resolve().catch(failWith('CreateContainerConfigError', what))
  return { mount, type, context, root, subPath, source, isDirectory: (await stat(source)).isDirectory() }
}

function setUpFailed({ name }: PodVolume): (error: Error) => never {
  return failWith('FailedMount', `MountVolume.SetUp failed for volume "${name}" `)
}

function failWith(reason: string, what: string): (error: Error) => never {
  return (error) => {
    const hasChanged = error instanceof ContainerError ? error.hasChanged : undefined
    throw new ContainerError(reason, `${what}: ${error.message}`, hasChanged)
  }
}

async function createMountPoints(
  outer: PreparedMount,
  all: readonly PreparedMount[],
  request: MountsRequest,
): Promise<void> {
  const { mount, type, context, source, subPath, isDirectory } = outer
  if (!type.createMountPoints || typeof source !== 'string' || !isDirectory) return
  const nested = nestedIn(mount, request.container).map((inner) => ({
    path: inner.path,
    isDirectory: all.find((one) => one.mount === inner.mount)?.isDirectory ?? true,
  }))
  await type.createMountPoints({ source, subPath, nested }, context)
}

/** Older versions of Docker ignore the option, and would leave submounts writable. */
async function requireRecursive({ docker }: Engine): Promise<void> {
  const { Version, ApiVersion } = await withDeadline(undefined, VERSION_MS, () => docker.version())
  if (Number(ApiVersion.split('.')[1]) >= 44) return
  const message = `recursiveReadOnly: Enabled requires Docker 25, and this machine has ${Version}; upgrade it or use IfPossible`
  throw new ContainerError('CreateContainerConfigError', message)
}

function settingsOf({ mount, type, context, source }: PreparedMount): MountSettings {
  const ReadOnly = mount.readOnly === true || type.isReadOnly?.(context.volume) === true
  if (typeof source !== 'string') return { ...source, ReadOnly }
  // Docker's default is rprivate, but it refuses that as an explicit option for a source that contains its data root.
  const propagation = PROPAGATION[mount.mountPropagation as keyof typeof PROPAGATION]
  const options = {
    ...(propagation && { Propagation: propagation }),
    ...(ReadOnly && mount.recursiveReadOnly === 'Enabled' && { ReadOnlyForceRecursive: true }),
  }
  const bind = { Type: 'bind', Source: source, Target: targetOf(mount), ReadOnly }
  return { ...bind, ...(Object.keys(options).length > 0 && { BindOptions: options }) } as MountSettings
}
