/** A cgroup that limits a process tree, lab machines included, to a share of one core. Needs root; cgroup v1 or v2. */
import { readdirSync, readFileSync } from 'node:fs'
import { mkdir, readdir, rmdir, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { findHierarchies } from '../../../bin/lab/cgroups.ts'
import { until } from '../until.ts'

export interface CpuLimit extends AsyncDisposable {
  /** Put before a command to run it under the limit. */
  readonly prefix: readonly string[]
  /** A process and its descendants at this moment. */
  processesBelow(pid: number): { readonly command: string; readonly isLimited: boolean }[]
  /** In how many scheduling periods the kernel has enforced the limit. */
  throttledPeriods(): number
}

const PERIOD_US = 100_000
const ENTER = 'echo $$ >"$0/cgroup.procs" && exec "$@"'
/** On pure v2 the lab creates its cgroups at the top of the mount, so the limited cgroup is mounted as the top. */
const REMOUNT = `umount -l "$0" && mount -t cgroup2 none "$0" && mkdir "$0/main" && echo $$ >"$0/main/cgroup.procs" && exec "$@"`

export async function limitCpu(cores: number): Promise<CpuLimit> {
  const hierarchies = await findHierarchies()
  const v1 = hierarchies.find(({ mountOptions }) => mountOptions.split(',').includes('cpu'))
  const hierarchy = v1 ?? hierarchies.find(({ version }) => version === 2)
  if (hierarchy === undefined) throw new Error('this host has no cgroup hierarchy with the cpu controller')
  const name = `flotilla-test-cpu-${process.pid}`
  const directory = join(hierarchy.base, name)
  const quotaUs = Math.round(cores * PERIOD_US)
  await mkdir(directory)
  if (v1) {
    await writeFile(join(directory, 'cpu.cfs_period_us'), String(PERIOD_US))
    await writeFile(join(directory, 'cpu.cfs_quota_us'), String(quotaUs))
  } else {
    await writeFile(join(hierarchy.base, 'cgroup.subtree_control'), '+cpu')
    await writeFile(join(directory, 'cpu.max'), `${quotaUs} ${PERIOD_US}`)
  }
  const remount = v1 ? [] : ['unshare', '--cgroup', '--mount', '--', 'sh', '-c', REMOUNT, hierarchy.mountPoint]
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
