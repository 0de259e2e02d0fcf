/** Finds the directories that Docker fills. They may be on different disks. */
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { run } from '../../lib/os/command.ts'
import { call, type Engine } from './engine.ts'

export interface DockerDirectories {
  /** Container logs and volumes. */
  readonly data: string
  /** Images and the writable layers of containers. */
  readonly images: string
}

export interface StorageInfo {
  readonly Driver?: string
  readonly DockerRootDir: string
  readonly DriverStatus?: readonly (readonly string[])[] | null
  /** Since Docker 27. */
  readonly Containerd?: { readonly Address?: string; readonly Namespaces?: { readonly Containers?: string } }
}

export const SYSTEM_CONTAINERD = { socket: '/run/containerd/containerd.sock', root: '/var/lib/containerd' }

export async function findDockerDirectories({ docker }: Pick<Engine, 'docker'>): Promise<DockerDirectories> {
  const info = await call<StorageInfo>(() => docker.info())
  return { data: info.DockerRootDir, images: await imageDirectory(info, systemContainerdRoot) }
}

export function usesContainerdStore({ DriverStatus }: StorageInfo): boolean {
  return DriverStatus?.some(([, value]) => value?.startsWith('io.containerd.snapshotter')) ?? false
}

/** The containerd image store, Docker 29's default, ignores `data-root` unless Docker runs a containerd of its own. */
export async function imageDirectory(info: StorageInfo, systemRoot: () => Promise<string>): Promise<string> {
  const { DockerRootDir, Containerd } = info
  if (!usesContainerdStore(info)) return DockerRootDir
  const managedRoot = join(DockerRootDir, 'containerd', 'daemon')
  const socket = Containerd?.Address?.replace(/^(?:unix:\/\/)?(?:\/var)?/, '')
  if (socket !== SYSTEM_CONTAINERD.socket && existsSync(managedRoot)) return managedRoot
  const root = await systemRoot()
  return existsSync(root) ? root : DockerRootDir
}

export async function systemContainerdRoot(): Promise<string> {
  const config = await run('containerd', ['config', 'dump']).catch(() => undefined)
  return /^root = ["'](.+)["']$/m.exec(config?.stdout ?? '')?.[1] ?? SYSTEM_CONTAINERD.root
}
