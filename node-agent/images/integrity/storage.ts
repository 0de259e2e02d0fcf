/** Where and how this machine's Docker stores images. */
import { existsSync, statSync } from 'node:fs'
import { syncFileSystem } from '../../../lib/os/durable-file.ts'
import {
  imageDirectory,
  type StorageInfo,
  SYSTEM_CONTAINERD,
  systemContainerdRoot,
  usesContainerdStore,
} from '../../pods/docker-directories.ts'
import { call, type Engine } from '../../pods/engine.ts'
import { openContainerdStore } from './containerd.ts'
import type { LayerStore } from './layer.ts'
import { openOverlay2Store } from './overlay2.ts'

export interface ImageStorage extends LayerStore {
  /** Resolves when all images and their names are on disk. */
  flush(): Promise<void>
}

export async function openImageStorage({ docker }: Engine, signal: AbortSignal): Promise<ImageStorage> {
  const info = await call<StorageInfo>(() => docker.info())
  const root = await imageDirectory(info, systemContainerdRoot)
  return {
    ...openLayerStore(info, root),
    flush: async () => {
      // The directories of a Docker in a VM or another mount namespace are out of reach.
      const directories = [root, info.DockerRootDir].filter((directory) => existsSync(directory))
      const byFileSystem = new Map(directories.map((directory) => [statSync(directory).dev, directory]))
      for (const directory of byFileSystem.values()) await syncFileSystem(directory, signal)
    },
  }
}

/** The layers of other storage drivers are not verified. */
function openLayerStore(info: StorageInfo, root: string): LayerStore {
  const { Driver, Containerd } = info
  if (Driver === 'overlay2') return openOverlay2Store(root)
  if (Driver !== 'overlayfs' || !usesContainerdStore(info)) return { listLayers: async () => [] }
  const address = Containerd?.Address ?? SYSTEM_CONTAINERD.socket
  return openContainerdStore({ root, address, namespace: Containerd?.Namespaces?.Containers ?? 'moby' })
}
