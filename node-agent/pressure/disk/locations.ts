/** Lists the directories and files that the machine's workloads write to. */
import { lstatSync, readdirSync, readlinkSync, type Stats } from 'node:fs'
import { realpath, stat } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import type { Pod } from '../../../crds/kubernetes/index.ts'
import type { Unit } from '../../../crds/unit/unit.ts'
import { isWithin, serviceDirectories } from '../../../lib/domain/backups/state-directories.ts'
import type { Copy } from '../../../lib/domain/data-copies/copies.ts'
import { listPersistentMounts } from '../../../lib/domain/workloads/persistent-mounts.ts'
import { volumeClaimName } from '../../../lib/domain/workloads/pod-sources.ts'
import { readTextOrEmpty } from '../../../lib/os/files.ts'
import { withDeadline } from '../../../lib/time/deadline.ts'
import { latestRuns } from '../../pods/observed-pod.ts'
import { containersOf, type PodVolume } from '../../pods/plan.ts'
import { findUpperDirectory, listEphemeralDirectories } from '../../pods/pressure/usage.ts'
import { requireResponsive } from '../../pods/volumes/responsive.ts'
import type { FilledLocation } from '../holds.ts'
import type { Subject } from '../subjects.ts'
import type { Workloads } from '../workloads.ts'
import type { Measurable } from './policy.ts'

/** A place that a workload writes to, as its spec or its processes name it. */
export interface Target {
  readonly path: string
  /** `ephemeral` may be discarded. `hostPath` may also have files of others. `file` is open in a process. */
  readonly type: FilledLocation['type']
  /** Absent for the journal, which all Units share. */
  readonly subject?: Subject
  readonly claim?: string | undefined
  /** The link in /proc, through which an open file is reached even if it is deleted or private. */
  readonly descriptor?: string
  /** The process that has it open, if that is in a container. */
  readonly containerPid?: number
}

/** A target that exists. Several workloads may have one with the same key. */
export interface Location extends Target, Measurable {
  readonly device: number
  /** Unique on its device. */
  readonly identity: string
  readonly realPath: string
}

export const JOURNAL: Target = { path: '/var/log/journal', type: 'journal' }

const UNIT_DIRECTORIES = { StateDirectory: '/var/lib', LogsDirectory: '/var/log', CacheDirectory: '/var/cache' }
/** Per workload. */
const MAX_DESCRIPTORS = 2_000
const MAX_OPEN_FILES = 200
/** The kernel appends this to the path of an open file. */
const DELETED = ' (deleted)'
const OWNER_WRITE = 0o200
const STAT_MS = 2_000

function listCopyPaths(copies: readonly Copy[], isOwner: (owner: Copy['spec']['owner']) => boolean): string[] {
  const inUse = copies.filter(({ spec, status }) => status?.role === 'Current' && isOwner(spec.owner))
  return inUse.flatMap(({ status }) => status?.report?.paths ?? [])
}

function listWrittenVolumes(pod: Readonly<Pod>): PodVolume[] {
  const { volumes = [] } = pod.spec
  const mounts = containersOf(pod.spec).flatMap((container) => listPersistentMounts(container, volumes))
  return volumes.filter((volume) => mounts.some(({ name }) => name === volume.name))
}

/** The claims and host paths that the pod mounts writable. */
export function listPodVolumes(pod: Readonly<Pod>, copies: readonly Copy[]): Target[] {
  return listWrittenVolumes(pod).flatMap((volume): Target[] => {
    if (volume.hostPath) return [{ path: volume.hostPath.path, type: 'hostPath', subject: { pod } }]
    const claim = volumeClaimName(pod.metadata.name, volume)
    if (claim === undefined) return []
    const paths = listCopyPaths(
      copies,
      ({ kind, namespace, name }) => kind !== 'Unit' && namespace === pod.metadata.namespace && name === claim,
    )
    return paths.map((path) => ({ path, type: 'data', subject: { pod }, claim }))
  })
}

/** The pod's ephemeral storage, and its images' volumes. */
export function listContainerTargets(pod: Readonly<Pod>, workloads: Workloads, dataDir: string): Target[] {
  const subject = { pod }
  const observed = workloads.observe(pod)
  const logs = latestRuns(observed).flatMap(({ logPath }) => (logPath ? dirname(logPath) : []))
  const ephemeral = [...listEphemeralDirectories(pod, observed, dataDir), ...logs]
  return [
    ...workloads.listImageVolumes(pod).map((path): Target => ({ path, type: 'data', subject })),
    ...ephemeral.map((path): Target => ({ path, type: 'ephemeral', subject })),
  ]
}

/** Such as temporary files. No directory shows them, and they are freed when the pod's processes exit. */
export function listDeletedFiles(pod: Readonly<Pod>, pids: readonly number[]): Target[] {
  return [...listWrittenFiles(pids, (path) => path.endsWith(DELETED))].map(([path, descriptor]) => {
    const containerPid = Number(descriptor.split('/')[2])
    return { path, type: 'ephemeral', subject: { pod }, descriptor, containerPid }
  })
}

/** A Unit may write anywhere, so the files that its processes have open count too. */
export function listUnitTargets(unit: Readonly<Unit>, pids: readonly number[], copies: readonly Copy[]): Target[] {
  const subject = { unit }
  const declared = Object.entries(UNIT_DIRECTORIES).flatMap(([setting, root]) =>
    serviceDirectories(unit, setting).map((name) => join(root, name)),
  )
  const state = listCopyPaths(copies, ({ kind, name }) => kind === 'Unit' && name === unit.metadata.name)
  const directories = [...new Set([...state, ...declared])].map((path): Target => ({ path, type: 'data', subject }))
  const files = [...listWrittenFiles(pids)].map(([path, descriptor]): Target => {
    return { path, type: 'file', subject, descriptor }
  })
  return [...directories, ...files]
}

/** Descriptors by path. */
function listWrittenFiles(pids: readonly number[], isWanted = (_path: string): boolean => true): Map<string, string> {
  const files = new Map<string, string>()
  let budget = MAX_DESCRIPTORS
  for (const pid of pids) {
    if (budget <= 0 || files.size >= MAX_OPEN_FILES) break
    const names = unlessGone(() => readdirSync(`/proc/${pid}/fd`))?.slice(0, budget) ?? []
    budget -= names.length + 1
    for (const name of names) {
      const descriptor = `/proc/${pid}/fd/${name}`
      const path = unlessGone(() => readlinkSync(descriptor))
      if (!path?.startsWith('/') || path.startsWith('/dev/') || !isWanted(path) || files.size >= MAX_OPEN_FILES)
        continue
      if ((unlessGone(() => lstatSync(descriptor).mode) ?? 0) & OWNER_WRITE) files.set(path, descriptor)
    }
  }
  return files
}

/** A process may exit or close a file at any time. */
function unlessGone<T>(read: () => T): T | undefined {
  try {
    return read()
  } catch {
    return undefined
  }
}

/**
 * Omits the targets that are missing or do not respond, and those that would count a write twice or for the wrong
 * workload. `hostDirectories` are filled by the host itself.
 */
export async function locate(targets: readonly Target[], hostDirectories: readonly string[]): Promise<Location[]> {
  const attempts = targets.map((target) => withDeadline(undefined, STAT_MS, () => inspect(target)).catch(() => []))
  const locations = (await Promise.all(attempts)).flat()
  // The path of a file in a container means nothing on the host.
  const onHost = locations.filter(({ containerPid }) => containerPid === undefined)
  const owned = onHost.filter(({ type }) => type !== 'file' && type !== 'hostPath').map(({ realPath }) => realPath)
  return locations.filter(({ type, realPath }) => {
    if (type === 'hostPath') {
      const others = onHost.filter((other) => other.type !== type || other.realPath !== realPath)
      const foreign = [...hostDirectories, JOURNAL.path, ...others.map((other) => other.realPath)]
      return !foreign.some((path) => isWithin(path, realPath === '/' ? '' : realPath))
    }
    return type !== 'file' || realPath.endsWith(DELETED) || !owned.some((other) => isWithin(realPath, other))
  })
}

async function inspect(target: Target): Promise<Location[]> {
  const { path, descriptor } = target
  if (target.containerPid === undefined) await requireResponsive(descriptor ? dirname(path) : path)
  const stats = await stat(descriptor ?? path)
  if (!stats.isDirectory() && !stats.isFile()) return []
  const realPath = descriptor ? path : await realpath(path)
  const createdAtMs = stats.birthtimeMs > 0 ? performance.now() - (Date.now() - stats.birthtimeMs) : undefined
  // A file system may give a new directory the inode of a deleted one.
  const identity = `${stats.ino} ${stats.birthtimeMs}`
  const key = `${stats.dev} ${identity}`
  return [{ ...target, key, identity, device: await findDevice(target, stats), realPath, createdAtMs }]
}

/** A file in a container's overlay has a device number of its own, and is stored with the writable layer. */
async function findDevice({ descriptor, containerPid }: Target, { dev }: Stats): Promise<number> {
  if (descriptor === undefined || containerPid === undefined) return dev
  const mountId = /^mnt_id:\s+(\d+)$/m.exec(readTextOrEmpty(descriptor.replace('/fd/', '/fdinfo/')))?.[1]
  const layer = findUpperDirectory(containerPid, mountId)
  return layer === undefined ? dev : (await stat(layer)).dev
}

/** A file may be deleted while it is open, so its disk is found through its directory. */
export function directoryOf({ type, path }: FilledLocation): string {
  return type === 'file' ? dirname(path) : path
}

/**
 * The device on which a stopped writer waits for room. `Replaced` if its directory is gone or new, as after
 * `flotilla volume reset`. Undefined if the disk does not respond.
 */
export async function findFilledDevice(filled: FilledLocation): Promise<number | 'Replaced' | undefined> {
  try {
    const [current] = await withDeadline(undefined, STAT_MS, () => inspect({ type: 'data', path: directoryOf(filled) }))
    return filled.type === 'file' || current?.identity === filled.identity ? current?.device : 'Replaced'
  } catch (error) {
    return (error as NodeJS.ErrnoException).code === 'ENOENT' ? 'Replaced' : undefined
  }
}

/** Judged by the pod's spec alone, because after a boot, the pod may be known before the paths of its claims. */
export function mountsFilled(pod: Readonly<Pod>, { claim, path }: FilledLocation): boolean {
  const isFilled = (volume: PodVolume): boolean =>
    claim === undefined ? volume.hostPath?.path === path : volumeClaimName(pod.metadata.name, volume) === claim
  return listWrittenVolumes(pod).some(isFilled)
}
