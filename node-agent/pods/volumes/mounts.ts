/** Prepares the volumes of one container and describes its mounts to Docker. */
import { chmod, chown, mkdir, realpath, stat, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import type { MountSettings } from 'dockerode'
import type { Pod } from '../../../crds/core/index.ts'
import { withDeadline } from '../../../lib/deadline.ts'
import { uidOf } from '../../bound-objects.ts'
import type { Engine, Sandbox } from '../engine.ts'
import { isInMemory, type PodContainer, type PodVolume } from '../plan.ts'
import { ContainerError } from '../trouble.ts'
import type { ClaimedVolumes } from './claimed.ts'
import { type FileSources, filesOf, isMadeOfObjects, isSecret } from './files.ts'
import { applyFsGroup } from './fs-group.ts'
import { keepHostPath, statOf } from './host-path.ts'
import { memoryMount, memoryPath } from './in-memory.ts'
import { hasMounted, type Mount, mountPointsIn, nestedIn, subPathOf, targetOf } from './mount-paths.ts'
import { copySubPath, createMountPoint, keepFolder } from './projected-folder.ts'
import { runtimeDirectory } from './runtime-directory.ts'
import { stageSubPath } from './sub-path.ts'

export interface MountsRequest {
  readonly container: PodContainer
  /** `NAME=value` */
  readonly environment: readonly string[]
  readonly sources: FileSources
  readonly sandbox: Sandbox
}

export interface MountTools {
  readonly engine: Engine
  readonly dataDir: string
  readonly claimed: ClaimedVolumes
}

interface Prepared {
  readonly mount: Mount
  readonly volume: PodVolume
  readonly subPath: string
  /** Undefined for a whole emptyDir in memory, which is a Docker volume. */
  readonly source: string | undefined
  readonly isDirectory: boolean
}

const PROPAGATION = { HostToContainer: 'rslave', Bidirectional: 'rshared' } as const
const VERSION_MS = 30_000

export const podDirectory = (dataDir: string, uid: string) => join(dataDir, 'agent', 'pods', uid)
export const secretsDirectory = async (uid: string) => join(await runtimeDirectory('flotilla-pods'), uid)

/** The directory of an emptyDir on disk, or of a volume that is built from API objects. */
export async function directoryOf(dataDir: string, pod: Readonly<Pod>, volume: PodVolume): Promise<string> {
  const uid = uidOf(pod)
  return join(isSecret(volume) ? await secretsDirectory(uid) : join(podDirectory(dataDir, uid), 'volumes'), volume.name)
}

export async function writeFiles(directory: string, volume: PodVolume, sources: FileSources): Promise<void> {
  const { pod } = sources.facts
  const options = { group: pod.spec.securityContext?.fsGroup, mountPoints: mountPointsIn(pod, volume.name) }
  await keepFolder(directory, await filesOf(volume, sources), options)
}

/** Rejects with a ContainerError if a volume cannot be mounted. */
export async function prepareMounts(request: MountsRequest, tools: MountTools): Promise<MountSettings[]> {
  const { container, sources } = request
  if (container.volumeDevices?.length) throw new ContainerError('FailedMount', 'volumeDevices are not supported yet')
  const mounts = container.volumeMounts ?? []
  if (mounts.some(({ recursiveReadOnly }) => recursiveReadOnly === 'Enabled')) await requireRecursive(tools.engine)
  const all: Prepared[] = []
  for (const [index, mount] of mounts.entries()) all.push(await prepare(mount, index, request, tools))
  for (const outer of all) await createMountPoints(outer, all, request).catch(setUpFailed(outer.volume))
  return all.map((one) => settingsOf(one, sources.facts.pod))
}

async function prepare(mount: Mount, index: number, request: MountsRequest, tools: MountTools): Promise<Prepared> {
  const { container, environment, sources, sandbox } = request
  const { pod } = sources.facts
  const volume = pod.spec.volumes?.find(({ name }) => name === mount.name)
  if (volume === undefined) throw new ContainerError('FailedMount', `there is no volume ${mount.name}`)
  const subPath = subPathOf(mount, environment)
  if (isInMemory(volume) && subPath === '') return { mount, volume, subPath, source: undefined, isDirectory: true }
  const root = await setUp(volume, sources, tools).catch(setUpFailed(volume))
  const resolve = async () => {
    const name = `${container.name}.${index}`
    if (subPath !== '' && !isMadeOfObjects(volume))
      return stageSubPath({ uid: uidOf(pod), name, volume: root, subPath, sandboxPid: sandbox.pid })
    if (subPath === '') return root
    return copySubPath(`${root}.${name}`, await filesOf(volume, sources), subPath, pod.spec.securityContext?.fsGroup)
  }
  const what = `failed to prepare subPath for volumeMount "${mount.name}" of container "${container.name}"`
  const source = await resolve().catch(failWith('CreateContainerConfigError', what))
  return { mount, volume, subPath, source, isDirectory: (await stat(source)).isDirectory() }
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

/** Returns the path of the whole volume. */
async function setUp(volume: PodVolume, sources: FileSources, tools: MountTools): Promise<string> {
  const { pod } = sources.facts
  const { name: _name, ...source } = volume
  const { hostPath, emptyDir, persistentVolumeClaim } = source
  if (isInMemory(volume)) return memoryPath(tools.engine, pod, volume)
  if (hostPath) {
    await keepHostPath(hostPath)
    return realpath(hostPath.path)
  }
  if (persistentVolumeClaim) return setUpClaim(volume, sources, tools)
  if (!isMadeOfObjects(volume) && emptyDir === undefined)
    throw new Error(`${Object.keys(source)[0] ?? 'nameless'} volumes are not supported yet`)
  if (emptyDir?.medium) throw new Error(`emptyDir of medium ${emptyDir.medium} is not supported`)
  const directory = await directoryOf(tools.dataDir, pod, volume)
  if (isMadeOfObjects(volume)) await writeFiles(directory, volume, sources)
  else await createEmptyDir(directory, pod.spec.securityContext?.fsGroup)
  return directory
}

/** Applies fsGroup once per pod, so that a container restart keeps the modes that the application has set. */
async function setUpClaim(volume: PodVolume, sources: FileSources, { claimed, dataDir }: MountTools): Promise<string> {
  const { pod } = sources.facts
  const { claimName = '', readOnly } = volume.persistentVolumeClaim ?? {}
  const { path, takesFsGroup } = await claimed.acquire(pod, claimName, sources.objects.claim(claimName))
  const { fsGroup, fsGroupChangePolicy } = pod.spec.securityContext ?? {}
  if (fsGroup === undefined || !takesFsGroup || readOnly || hasMounted(pod, volume.name)) return path
  const marker = join(podDirectory(dataDir, uidOf(pod)), 'fs-group', volume.name)
  if (await statOf(marker)) return path
  await applyFsGroup(path, fsGroup, fsGroupChangePolicy)
  await mkdir(dirname(marker), { recursive: true })
  await writeFile(marker, '')
  return path
}

async function createEmptyDir(directory: string, group: number | undefined): Promise<void> {
  if (await statOf(directory)) return
  await mkdir(directory, { recursive: true })
  if (group !== undefined) await chown(directory, 0, group)
  await chmod(directory, group === undefined ? 0o777 : 0o2777)
}

async function createMountPoints(outer: Prepared, all: readonly Prepared[], request: MountsRequest): Promise<void> {
  const { mount, volume, source, subPath, isDirectory } = outer
  if (!isMadeOfObjects(volume) || source === undefined || !isDirectory) return
  const nested = nestedIn(mount, request.container)
  for (const inner of nested)
    await createMountPoint(source, inner.path, all.find((one) => one.mount === inner.mount)?.isDirectory ?? true)
  if (nested.length > 0 && subPath === '') await writeFiles(source, volume, request.sources)
}

/** Older versions of Docker ignore the option, and would leave submounts writable. */
async function requireRecursive({ docker }: Engine): Promise<void> {
  const { Version, ApiVersion } = await withDeadline(undefined, VERSION_MS, () => docker.version())
  if (Number(ApiVersion.split('.')[1]) >= 44) return
  const message = `recursiveReadOnly: Enabled requires Docker 25, and this machine has ${Version}; upgrade it or use IfPossible`
  throw new ContainerError('CreateContainerConfigError', message)
}

function settingsOf({ mount, volume, source }: Prepared, pod: Readonly<Pod>): MountSettings {
  const ReadOnly = isMadeOfObjects(volume) || mount.readOnly === true || volume.persistentVolumeClaim?.readOnly === true
  if (source === undefined) return { ...memoryMount(pod, volume, targetOf(mount)), ReadOnly }
  // Docker's default is rprivate, but it refuses that as an explicit option for a source that contains its data root.
  const propagation = PROPAGATION[mount.mountPropagation as keyof typeof PROPAGATION]
  const options = {
    ...(propagation && { Propagation: propagation }),
    ...(ReadOnly && mount.recursiveReadOnly === 'Enabled' && { ReadOnlyForceRecursive: true }),
  }
  const bind = { Type: 'bind', Source: source, Target: targetOf(mount), ReadOnly }
  return { ...bind, ...(Object.keys(options).length > 0 && { BindOptions: options }) } as MountSettings
}
