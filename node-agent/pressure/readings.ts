/** Reads how much memory and how many tasks the machine has left, and how much a cgroup holds. */
import { readTextOrEmpty } from '../../lib/os/files.ts'
import { type Cgroups, fieldOf, type Group, parseCounter } from '../stats/cgroups.ts'

export interface Supply {
  readonly available: number
  readonly capacity: number
}

export interface HeldMemory {
  /** The memory that the kernel cannot reclaim without swap, so without the page cache. */
  readonly residentBytes: number
  readonly swapBytes: number
}

const ROOT: Group = () => '/'
/** Version 1 does not say which kernel memory is reclaimable. More than this is mostly a cache of inodes. */
const MAX_HELD_KERNEL_BYTES = 32 * 2 ** 20

/** A machine that is itself a container is also bound by the limit of its root cgroup. */
export function readMemory(cgroups: Cgroups): Supply & { readonly freeSwap: number } {
  const meminfo = readTextOrEmpty('/proc/meminfo')
  const bytes = (name: string) => Number(new RegExp(`^${name}: +(\\d+) kB$`, 'm').exec(meminfo)?.[1] ?? 0) * 1_024
  const host = { available: bytes('MemAvailable'), capacity: bytes('MemTotal'), freeSwap: bytes('SwapFree') }
  const limit = readMemoryLimit(cgroups, ROOT)
  if (limit >= host.capacity) return host
  const left = Math.max(0, limit - readHeldMemory(cgroups, ROOT).residentBytes)
  return { ...host, available: Math.min(host.available, left), capacity: limit }
}

export function readMemoryLimit(cgroups: Cgroups, group: Group): number {
  const text = cgroups.read(group, 'unified', 'memory.max') || cgroups.read(group, 'memory', 'memory.limit_in_bytes')
  return parseCounter(text) ?? Number.POSITIVE_INFINITY
}

/** How many processes the kernel's OOM killer has killed since the boot. */
export function readOomKillCount(): number {
  return fieldOf(readTextOrEmpty('/proc/vmstat'), 'oom_kill') ?? 0
}

/** Zero for a cgroup that does not exist. */
export function readHeldMemory(cgroups: Cgroups, group: Group): HeldMemory {
  const usageV1 = parseCounter(cgroups.read(group, 'memory', 'memory.usage_in_bytes'))
  const stat = cgroups.read(group, usageV1 === undefined ? 'unified' : 'memory', 'memory.stat')
  const sum = (...names: string[]): number => names.reduce((total, name) => total + (fieldOf(stat, name) ?? 0), 0)
  if (usageV1 === undefined) {
    const usage = parseCounter(cgroups.read(group, 'unified', 'memory.current')) ?? 0
    const swapBytes = parseCounter(cgroups.read(group, 'unified', 'memory.swap.current')) ?? 0
    return { residentBytes: Math.max(0, usage - sum('active_file', 'inactive_file', 'slab_reclaimable')), swapBytes }
  }
  const kernelBytes = parseCounter(cgroups.read(group, 'memory', 'memory.kmem.usage_in_bytes')) ?? 0
  const cacheBytes = sum('total_active_file', 'total_inactive_file') + Math.max(0, kernelBytes - MAX_HELD_KERNEL_BYTES)
  const residentBytes = Math.max(0, usageV1 - cacheBytes)
  return { residentBytes, swapBytes: sum('total_swap') }
}

/** The part of the held memory that is in a tmpfs or a shared mapping. */
export function readSharedMemory(cgroups: Cgroups, group: Group): number {
  const stat = cgroups.read(group, 'memory', 'memory.stat') || cgroups.read(group, 'unified', 'memory.stat')
  return fieldOf(stat, 'total_shmem') ?? fieldOf(stat, 'shmem') ?? 0
}

/** Processes and threads, against the lowest of the kernel's limits and that of the root cgroup. */
export function readTasks(cgroups: Cgroups): Supply {
  const readSetting = (name: string): number =>
    parseCounter(readTextOrEmpty(`/proc/sys/kernel/${name}`)) ?? Number.MAX_SAFE_INTEGER
  const kernelLimit = Math.min(readSetting('threads-max'), readSetting('pid_max'))
  const root = readCgroupTasks(cgroups, ROOT)
  if (root.limit < kernelLimit) return { available: root.limit - root.current, capacity: root.limit }
  const current = Number(/\/(\d+) /.exec(readTextOrEmpty('/proc/loadavg'))?.[1] ?? 0)
  return { available: kernelLimit - current, capacity: kernelLimit }
}

export function readCgroupTasks(cgroups: Cgroups, group: Group): { readonly current: number; readonly limit: number } {
  const read = (file: string) => parseCounter(cgroups.read(group, 'pids', file) || cgroups.read(group, 'unified', file))
  return { current: read('pids.current') ?? 0, limit: read('pids.max') ?? Number.POSITIVE_INFINITY }
}

/** For how long all tasks of the cgroup have waited for memory since its creation. Zero on a kernel without PSI. */
export function readMemoryStallMs(cgroups: Cgroups, group: Group): number {
  const pressure = cgroups.read(group, 'unified', 'memory.pressure')
  return Number(/^full .*total=(\d+)/m.exec(pressure)?.[1] ?? 0) / 1_000
}
