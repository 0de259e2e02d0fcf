/** The interface of a volume type. To add a type, implement it in this directory and list it in index.ts. */
import type { MountSettings } from 'dockerode'
import type { Pod } from '../../../../crds/kubernetes/index.ts'
import type { Engine } from '../../engine.ts'
import type { PodVolume } from '../../plan.ts'
import type { ClaimedVolumes, VolumeOrigin } from '../claimed.ts'
import type { FileSources } from '../files.ts'

export interface VolumeHost {
  readonly engine: Engine
  readonly dataDir: string
  readonly claimed: ClaimedVolumes
}

export interface VolumeContext extends VolumeHost {
  readonly pod: Readonly<Pod>
  readonly volume: PodVolume
  readonly sources: FileSources
}

export interface MountContext extends VolumeContext {
  /** The process of the pod's running sandbox. */
  readonly sandboxPid: number
}

export interface VolumeRoot {
  readonly path: string
  /** Decides whether the volume may be filled from an image. */
  readonly origin?: VolumeOrigin
}

export interface SubPathRequest {
  /** The path from `setUp`. */
  readonly root: string
  readonly subPath: string
  /** The path in the container. */
  readonly target: string
  /** Unique within the pod. */
  readonly name: string
}

export interface MountPointsRequest {
  /** The directory that is mounted: the whole volume, or `subPath` of it. */
  readonly source: string
  readonly subPath: string
  /** The mounts inside it, with paths relative to `source`. */
  readonly nested: readonly { readonly path: string; readonly isDirectory: boolean }[]
}

export interface VolumeType {
  matches(volume: PodVolume): boolean
  /** Returns the whole volume. Must be idempotent: it runs for every mount at every container start. */
  setUp(context: MountContext): Promise<VolumeRoot>
  /** True overrides the mount's own `readOnly`. */
  isReadOnly?(volume: PodVolume): boolean
  /** Mounts the whole volume as a Docker volume, in place of `setUp` and a bind mount. */
  dockerMount?(pod: Readonly<Pod>, volume: PodVolume, target: string): MountSettings
  /** Returns the path to mount. The default is a staged bind mount, which is safe in a volume that containers can write to. */
  prepareSubPath?(request: SubPathRequest, context: VolumeContext): Promise<string>
  /** By default Docker creates the mount points of nested mounts. */
  createMountPoints?(request: MountPointsRequest, context: VolumeContext): Promise<void>
  /** Updates the contents while the pod runs. Also called for volumes that have not been set up. */
  refresh?(context: VolumeContext): Promise<void>
  /** Removes the type's data outside the pod's directory. Called for every pod, whose spec may be gone by then. */
  tearDown?(uid: string, host: VolumeHost): Promise<void>
}
