/** Limits for a process tree, lab machines included, and for a single lab machine. Needs root; cgroup v1 or v2. */
import { existsSync, readdirSync, readFileSync } from 'node:fs'
import { mkdir, readdir, rmdir, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { findHierarchies, type Hierarchy, machineCgroupPath } from '../../../bin/lab/cgroups.ts'
import { labNames } from '../../../bin/lab/names.ts'
import { until } from '../until.ts'

export interface CpuLimit extends AsyncDisposable {
  /** Put before a command to run it under the limit. */
  readonly prefix: readonly string[]
  /** A process and its descendants at this moment. */
  processesBelow(pid: number): { readonly command: string; readonly isLimited: boolean }[]
  /** In how many scheduling periods the kernel has enforced the limit. */
  throttledPeriods(): number
}

export interface MachineLimits {
  readonly memoryBytes: number
  readonly cores: number
  readonly tasks: number
}

/** The root cgroup of a lab machine, in the hierarchy of one controller. */
interface MachineCgroup {
  readonly version: 1 | 2
  readonly directory: string
}

const PERIOD_US = 100_000
const ENTER = 'echo $$ >"$0/cgroup.procs" && exec "$@"'
/** On pure v2 the lab creates its cgroups at the top of the mount, so the limited cgroup is mounted as the top. */
const REMOUNT = `umount -l "$0" && mount -t cgroup2 none "$0" && mkdir "$0/main" && echo $$ >"$0/main/cgroup.procs" && exec "$@"`

async function findHierarchy(controller: string): Promise<Hierarchy> {
  const hierarchies = await findHierarchies()
  const v1 = hierarchies.find(({ mountOptions }) => mountOptions.split(',').includes(controller))
  const hierarchy = v1 ?? hierarchies.find(({ version }) => version === 2)
  if (hierarchy === undefined) throw new Error(`this host has no cgroup hierarchy with the ${controller} controller`)
  return hierarchy
}

async function writeCpuQuota(version: 1 | 2, directory: string, cores: number): Promise<void> {
  const quotaUs = Math.round(cores * PERIOD_US)
  if (version === 2) return writeFile(join(directory, 'cpu.max'), `${quotaUs} ${PERIOD_US}`)
  await writeFile(join(directory, 'cpu.cfs_period_us'), String(PERIOD_US))
  await writeFile(join(directory, 'cpu.cfs_quota_us'), String(quotaUs))
}

async function findMachineCgroup(dataDir: string, machine: string, controller: string): Promise<MachineCgroup> {
  const hierarchy = await findHierarchy(controller)
  return { version: hierarchy.version, directory: machineCgroupPath(hierarchy, await labNames(dataDir), machine) }
}

/** Limits a machine of the lab in `dataDir` until its next boot, and denies it swap. */
export async function limitMachine(dataDir: string, machine: string, limits: MachineLimits): Promise<void> {
  const cpu = await findMachineCgroup(dataDir, machine, 'cpu')
  await writeCpuQuota(cpu.version, cpu.directory, limits.cores)

  const pids = await findMachineCgroup(dataDir, machine, 'pids')
  await writeFile(join(pids.directory, 'pids.max'), String(limits.tasks))

  await limitMachineMemory(dataDir, machine, limits.memoryBytes)
}

/** Like `limitMachine`, but leaves the CPU time and the tasks unlimited. */
export async function limitMachineMemory(dataDir: string, machine: string, memoryBytes: number): Promise<void> {
  const { version, directory } = await findMachineCgroup(dataDir, machine, 'memory')
  const bytes = String(memoryBytes)
  await writeFile(join(directory, version === 1 ? 'memory.limit_in_bytes' : 'memory.max'), bytes)
  // The file of v1 limits the sum of memory and swap. Neither exists in a kernel without swap accounting.
  const swapFile = join(directory, version === 1 ? 'memory.memsw.limit_in_bytes' : 'memory.swap.max')
  if (existsSync(swapFile)) await writeFile(swapFile, version === 1 ? bytes : '0')
}

/** Reads the kernel's figures from outside, so that it also works for a machine that is out of memory or tasks. */
export async function readMachineUsage(dataDir: string, machine: string) {
  const memory = await findMachineCgroup(dataDir, machine, 'memory')
  const pids = await findMachineCgroup(dataDir, machine, 'pids')
  const statistics = read(join(memory.directory, 'memory.stat'))
  const field = (name: string): number => Number(new RegExp(`^${name} (\\d+)$`, 'm').exec(statistics)?.[1])
  return {
    anonymousBytes: field(memory.version === 1 ? 'total_rss' : 'anon'),
    cacheBytes: field(memory.version === 1 ? 'total_cache' : 'file'),
    tasks: Number(read(join(pids.directory, 'pids.current'))),
  }
}

export async function limitCpu(cores: number): Promise<CpuLimit> {
  const hierarchy = await findHierarchy('cpu')
  const isV1 = hierarchy.version === 1
  const name = `flotilla-test-cpu-${process.pid}`
  const directory = join(hierarchy.base, name)
  await mkdir(directory)
  if (!isV1) await writeFile(join(hierarchy.base, 'cgroup.subtree_control'), '+cpu')
  await writeCpuQuota(hierarchy.version, directory, cores)
  const remount = isV1 ? [] : ['unshare', '--cgroup', '--mount', '--', 'sh', '-c', REMOUNT, hierarchy.mountPoint]
  return {
    prefix: ['sh', '-c', ENTER, directory, ...remount],
    processesBelow: (pid) =>
      descendants(pid).flatMap((each) => {
        const cgroups = read(`/proc/${each}/cgroup`)
        const status = read(`/proc/${each}/status`)
        // The kernel reports an exiting process, which has released its memory, in the root cgroup.
        if (!status.includes('VmSize:')) return []
        return { command: /^Name:\t(.*)$/m.exec(status)?.[1] ?? '', isLimited: cgroups.includes(`/${name}`) }
      }),
    throttledPeriods: () => Number(/^nr_throttled (\d+)$/m.exec(read(join(directory, 'cpu.stat')))?.[1]),
    [Symbol.asyncDispose]: async () => {
      await until(() => removeCgroup(directory).then(() => true), { what: `${directory} removed` })
    },
  }
}

function descendants(root: number): number[] {
  const parents = readdirSync('/proc')
    .filter((name) => /^\d+$/.test(name))
    .map((pid) => ({ pid: Number(pid), parent: Number(/^PPid:\t(\d+)$/m.exec(read(`/proc/${pid}/status`))?.[1]) }))
  const found = [root]
  for (const each of found) found.push(...parents.filter(({ parent }) => parent === each).map(({ pid }) => pid))
  return found
}

async function removeCgroup(directory: string): Promise<void> {
  for (const entry of await readdir(directory, { withFileTypes: true }))
    if (entry.isDirectory()) await removeCgroup(join(directory, entry.name))
  await rmdir(directory)
}

/** Empty if the process has exited. */
function read(path: string): string {
  try {
    return readFileSync(path, 'utf8')
  } catch {
    return ''
  }
}
