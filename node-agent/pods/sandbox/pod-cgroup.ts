/**
 * The cgroup that limits the sum of a pod's containers. Only a pod with pod-level resources has one. The containers of
 * other pods share a parent.
 *
 * Docker creates it as the cgroup parent of the sandbox, but can neither limit nor remove it. With Docker's systemd
 * driver it is a slice, which must be changed through systemd: a reload would undo writes to its files.
 */

import { existsSync, readdirSync } from 'node:fs'
import { rm, rmdir, writeFile } from 'node:fs/promises'
import { basename, dirname, join } from 'node:path'
import type { Pod } from '../../../crds/kubernetes/index.ts'
import { runOrThrow } from '../../../lib/os/command.ts'
import { readTextOrEmpty } from '../../../lib/os/files.ts'
import { POD_SLICE, WORKLOAD_SLICE } from '../../../lib/os/slices.ts'
import { parseProcCgroup } from '../../stats/cgroups.ts'
import { type ContainerSize, CPU_PERIOD_US, podSizeOf } from './resources.ts'

const ROOT = '/sys/fs/cgroup'

export function isCgroupV2(): boolean {
  return existsSync(join(ROOT, 'cgroup.controllers'))
}

/** Where the containers of all pods are, with each of Docker's cgroup drivers. */
interface Location {
  readonly slice: string
  /** The slice's cgroup. */
  readonly slicePath: string
  readonly directory: string
}

/** The directory is not the slice's, because systemd manages the controllers of that. */
const CONFINED: Location = {
  slice: POD_SLICE,
  slicePath: join(WORKLOAD_SLICE, POD_SLICE),
  directory: `/${WORKLOAD_SLICE}/pods`,
}
/** Docker's default, on a machine without our slices and for the pods that release 0.5.0 has started. */
const UNCONFINED: Location = { slice: 'system.slice', slicePath: 'system.slice', directory: '/docker' }

const nameOf = (uid: string) => `flotilla_pod_${uid.replace(/\W/g, '_')}`
/** A dash in a slice's name starts a new level. */
const sliceOf = (uid: string, { slice }: Location) => slice.replace('.slice', `-${nameOf(uid)}.slice`)
const directoryOf = (uid: string, { directory }: Location) => join(directory, nameOf(uid))

/** The cgroup parent of the containers whose pod has no cgroup of its own. */
export function sharedCgroupParent(cgroupDriver: string | undefined): string {
  return cgroupDriver === 'systemd' ? CONFINED.slice : CONFINED.directory
}

/** The pod is a sibling of the other containers, so that its CPU shares compete with theirs. */
export function podCgroupParent(uid: string, cgroupDriver: string | undefined, isConfined: boolean): string {
  const location = isConfined ? CONFINED : UNCONFINED
  return cgroupDriver === 'systemd' ? sliceOf(uid, location) : directoryOf(uid, location)
}

/** The directories of the pod's cgroup, which are the same on cgroup v2. */
interface PodCgroup {
  readonly cpu: string
  readonly memory: string
  /** On cgroup v2, the weight that the runtime derived from the sandbox's shares. Its formula depends on its version. */
  readonly weight: string | undefined
}

/** Idempotent. `parent` is the result of `podCgroupParent`. Rejects if the kernel does not have the limits afterwards. */
export async function limitPodCgroup(pod: Readonly<Pod>, parent: string, sandboxPid: number): Promise<void> {
  const size = podSizeOf(pod)
  const cgroup = findPodCgroup(parent, sandboxPid)
  if (parent.endsWith('.slice'))
    await runOrThrow('systemctl', ['set-property', '--runtime', parent, ...sliceProperties(size, cgroup)])
  else for (const [file, value] of cgroupFiles(size, cgroup)) await writeFile(file, String(value), { flag: 'r+' })
  const [memoryFile, quotaFile] = isCgroupV2()
    ? ['memory.max', 'cpu.max']
    : ['memory.limit_in_bytes', 'cpu.cfs_quota_us']
  requireLimit(join(cgroup.memory, memoryFile), size.memoryBytes)
  requireLimit(join(cgroup.cpu, quotaFile), size.cpuQuotaUs)
}

function findPodCgroup(parent: string, sandboxPid: number): PodCgroup {
  const group = parseProcCgroup(readTextOrEmpty(`/proc/${sandboxPid}/cgroup`))
  const sandboxDirectory = (controller: 'cpu' | 'memory'): string => {
    const path = group(isCgroupV2() ? 'unified' : controller) ?? '/'
    if (basename(dirname(path)) !== basename(parent))
      throw new Error(`the sandbox is not in the ${controller} cgroup ${parent}`)
    return join(ROOT, isCgroupV2() ? '' : controller, path)
  }
  const [cpu, memory] = [sandboxDirectory('cpu'), sandboxDirectory('memory')]
  const weight = readTextOrEmpty(join(cpu, 'cpu.weight')).trim() || undefined
  return { cpu: dirname(cpu), memory: dirname(memory), weight }
}

function sliceProperties({ cpuShares, cpuQuotaUs, memoryBytes }: ContainerSize, { weight }: PodCgroup): string[] {
  const quotaPercent = ((100 * cpuQuotaUs) / CPU_PERIOD_US).toFixed(1)
  return [
    weight === undefined ? `CPUShares=${cpuShares}` : `CPUWeight=${weight}`,
    ...(cpuQuotaUs > 0 ? [`CPUQuota=${quotaPercent}%`] : []),
    ...(memoryBytes > 0 ? [`MemoryMax=${memoryBytes}`] : []),
  ]
}

function cgroupFiles(size: ContainerSize, { cpu, memory, weight }: PodCgroup): Map<string, string | number> {
  const { cpuShares, cpuQuotaUs, memoryBytes } = size
  const files = new Map<string, string | number>()
  if (isCgroupV2()) {
    if (weight !== undefined) files.set(join(cpu, 'cpu.weight'), weight)
    if (cpuQuotaUs > 0) files.set(join(cpu, 'cpu.max'), `${cpuQuotaUs} ${CPU_PERIOD_US}`)
    if (memoryBytes > 0) files.set(join(memory, 'memory.max'), memoryBytes)
    return files
  }
  files.set(join(cpu, 'cpu.shares'), cpuShares)
  if (cpuQuotaUs > 0) files.set(join(cpu, 'cpu.cfs_quota_us'), cpuQuotaUs)
  if (memoryBytes > 0) files.set(join(memory, 'memory.limit_in_bytes'), memoryBytes)
  // Without this limit, the containers would be swapped out together instead.
  const withSwap = join(memory, 'memory.memsw.limit_in_bytes')
  if (memoryBytes > 0 && existsSync(withSwap)) files.set(withSwap, memoryBytes)
  return files
}

/** The kernel rounds a memory limit down to whole pages. */
function requireLimit(file: string, limit: number): void {
  const text = readTextOrEmpty(file).trim()
  const actual = Number.parseInt(text, 10)
  if (limit > 0 && !(actual > 0 && actual <= limit)) throw new Error(`${file} is "${text}" instead of ${limit}`)
}

/** Call it once the pod's containers are removed. Does nothing for a pod without a cgroup. */
export async function removePodCgroup(uid: string): Promise<void> {
  for (const location of [CONFINED, UNCONFINED]) await removeFrom(location, uid)
}

async function removeFrom(location: Location, uid: string): Promise<void> {
  const slice = sliceOf(uid, location)
  const hierarchies = isCgroupV2() || !existsSync(ROOT) ? [ROOT] : readdirSync(ROOT).map((name) => join(ROOT, name))
  const findDirectories = (path: string) => hierarchies.map((root) => join(root, path)).filter((one) => existsSync(one))
  const slicePath = join(location.slicePath, slice)
  if (findDirectories(slicePath).length > 0) {
    // "systemctl revert" would reload systemd.
    await rm(`/run/systemd/system.control/${slice}.d`, { recursive: true, force: true })
    await runOrThrow('systemctl', ['stop', slice])
  }
  // On cgroup v1, the runtime also creates the slice in hierarchies that systemd does not manage.
  for (const directory of [slicePath, directoryOf(uid, location)].flatMap(findDirectories))
    if (existsSync(directory)) await rmdir(directory)
}
