/**
 * Copies a directory of an image to the machine. Docker does the work: it fills an empty volume when it creates a
 * container. That container is never started, so the image needs no program, and no data passes through the agent.
 */
import { chmod, mkdir, stat } from 'node:fs/promises'
import type { ContainerCreateOptions, MountSettings } from 'dockerode'
import { NO_LOGS } from '../container-options.ts'
import { call, type Engine } from '../engine.ts'

export const FILL_CONTAINER_PREFIX = 'flotilla_fill_'

export interface ImageCopy {
  /** The pod that needs the copy. Its copies must not overlap. */
  readonly uid: string
  readonly imageId: string
  readonly imagePath: string
  /** Must not exist. */
  readonly destination: string
}

const COPY_TIMEOUT_MS = 1_800_000
/** No image has a directory with this mode, so the destination keeps it only if Docker finds nothing to copy. */
const UNTOUCHED_MODE = 0o1000

/** The destination gets the files, owner and mode of the directory. Resolves with false if the image lacks it. */
export async function copyFromImage(engine: Engine, copy: ImageCopy): Promise<boolean> {
  const { uid, imageId, imagePath, destination } = copy
  await mkdir(destination)
  await chmod(destination, UNTOUCHED_MODE)
  const driver = { Name: 'local', Options: { type: 'none', o: 'bind', device: destination } }
  // Without a name, the volume is removed with the container.
  const mount: MountSettings = {
    Type: 'volume',
    Source: '',
    Target: imagePath,
    VolumeOptions: { NoCopy: false, Labels: {}, DriverConfig: driver },
  }
  // It has none of the pod's labels, so the reconciler does not take it for one of the pod's containers.
  const options: ContainerCreateOptions = {
    name: containerName(uid),
    Image: imageId,
    Entrypoint: ['never-started'],
    NetworkDisabled: true,
    HostConfig: { NetworkMode: 'none', LogConfig: NO_LOGS, Mounts: [mount] },
  }
  await removeCopyContainer(engine, uid)
  try {
    await call(() => engine.docker.createContainer(options), COPY_TIMEOUT_MS)
  } finally {
    await removeCopyContainer(engine, uid)
  }
  const { mode } = await stat(destination)
  return (mode & 0o7777) !== UNTOUCHED_MODE
}

/** The container outlasts a copy only if the agent or Docker was interrupted. */
export async function removeCopyContainer({ docker }: Engine, uid: string): Promise<void> {
  const ignoreMissing = (error: { readonly statusCode?: number }): void => {
    if (error.statusCode !== 404) throw error
  }
  await call(() => docker.getContainer(containerName(uid)).remove({ force: true, v: true }).catch(ignoreMissing))
}

function containerName(uid: string): string {
  return FILL_CONTAINER_PREFIX + uid
}
