/** Measures a pod's disk usage. */

import { access, readdir, stat } from 'node:fs/promises'
import { basename, dirname, join } from 'node:path'
import type { ContainerInspectInfo, ContainerInspectOptions } from 'dockerode'
import type { Pod } from '../../../crds/kubernetes/index.ts'
import { run } from '../../../lib/os/command.ts'
import { readTextOrEmpty } from '../../../lib/os/files.ts'
import { withDeadline } from '../../../lib/time/deadline.ts'
import { scaledTimeout } from '../../../lib/time/timeouts.ts'
import { uidOf } from '../../bound-objects.ts'
import type { Engine } from '../engine.ts'
import { isRunning, latestRuns, type ObservedPod } from '../observed-pod.ts'
import type { PodVolume } from '../plan.ts'
import { listEmptyDirs, volumesDirectory } from '../volumes/pod-directories.ts'

/** Bytes by name. */
export interface DiskUsage {
  /** The writable layer and the logs of each container's latest run. */
  readonly containers: ReadonlyMap<string, number>
  readonly emptyDirs: ReadonlyMap<string, number>
}

interface Sources {
  readonly engine: Pick<Engine, 'docker'>
  readonly dataDir: string
  readonly signal: AbortSignal
}

/** Both Docker and `du` walk the whole tree. */
const WALK_MS = 60_000

/** The size of each container's latest run. */
export async function containerUsage({ containers }: ObservedPod, sources: Sources): Promise<DiskUsage['containers']> {
  const sizes = new Map<string, number>()
  for (const [name, [newest]] of containers)
    if (newest && !newest.isRemoved && !newest.fault && !newest.isUncertain)
      sizes.set(name, await containerBytes(newest.id, sources))
  return sizes
}

/** The size of each of `volumes` that is an emptyDir on disk. */
export async function emptyDirUsage(
  pod: Readonly<Pod>,
  volumes: readonly PodVolume[],
  { dataDir, signal }: Sources,
): Promise<DiskUsage['emptyDirs']> {
  const sizes = new Map<string, number>()
  for (const { name, emptyDir } of volumes)
    if (emptyDir && !emptyDir.medium)
      sizes.set(name, await directoryBytes(join(volumesDirectory(dataDir, uidOf(pod)), name), signal))
  return sizes
}

/** The pod's emptyDirs on disk, and the writable layers of its running containers if they are overlays. Needs no Docker. */
export function listEphemeralDirectories(pod: Readonly<Pod>, observed: ObservedPod, dataDir: string): string[] {
  const running = latestRuns(observed).filter((run) => isRunning(run) && !observed.sandboxes.includes(run))
  return [...listEmptyDirs(dataDir, pod), ...running.flatMap(({ pid }) => findUpperDirectory(pid) ?? [])]
}

/** With `mountId`, undefined unless that is the process's root mount. */
export function findUpperDirectory(pid: number, mountId?: string): string | undefined {
  const mounts = readTextOrEmpty(`/proc/${pid}/mountinfo`).split('\n')
  const root = mounts.find((line) => line.split(' ')[4] === '/')
  if (mountId !== undefined && !root?.startsWith(`${mountId} `)) return undefined
  return /,upperdir=([^,]+)/.exec(root ?? '')?.[1]
}

async function containerBytes(id: string, { engine, signal }: Sources): Promise<number> {
  const inspect = (abortSignal: AbortSignal): Promise<ContainerInspectInfo & { SizeRw?: number }> =>
    engine.docker.getContainer(id).inspect({ size: true, abortSignal } as ContainerInspectOptions)
  try {
    const { SizeRw = 0, LogPath } = await withDeadline(signal, scaledTimeout(WALK_MS), inspect)
    return Math.max(0, SizeRw) + (LogPath ? await logBytes(LogPath) : 0)
  } catch (error) {
    if ((error as { statusCode?: number }).statusCode === 404) return 0
    throw error
  }
}

/** Rotated files included. They may vanish at any time. */
async function logBytes(path: string): Promise<number> {
  const names = await readdir(dirname(path)).catch(() => [])
  const logs = names.filter((name) => name.startsWith(basename(path)))
  const files = await Promise.all(logs.map((name) => stat(join(dirname(path), name)).catch(() => undefined)))
  return files.reduce((sum, file) => sum + (file?.size ?? 0), 0)
}

export function directoryBytes(
  path: string,
  signal: AbortSignal,
  limitMs = WALK_MS,
  size: 'allocated' | 'apparent' = 'allocated',
): Promise<number> {
  return summarize(path, size === 'apparent' ? '--bytes' : '--block-size=1', signal, limitMs)
}

export function directoryInodes(path: string, signal: AbortSignal, limitMs = WALK_MS): Promise<number> {
  return summarize(path, '--inodes', signal, limitMs)
}

async function summarize(path: string, unitOption: string, signal: AbortSignal, limitMs: number): Promise<number> {
  if (await access(path).catch(() => true)) return 0
  const args = ['--summarize', '--one-file-system', unitOption, path]
  const timeoutMs = scaledTimeout(limitMs)
  // `du` exits with 1 when a file vanishes during the walk, and still prints the total.
  const { stdout, stderr } = await withDeadline(signal, timeoutMs, (stop) =>
    run('du', args, { timeoutMs, signal: stop }),
  )
  const total = Number.parseInt(stdout, 10)
  if (Number.isNaN(total)) throw new Error(`measuring ${path}: ${stderr.trim()}`)
  return total
}
