/** Finds a lab's resources by inspecting the host, independently of Flotilla's own records. */
import { existsSync, readdirSync, readFileSync } from 'node:fs'
import { basename } from 'node:path'
import { labNames } from '../../../bin/lab/names.ts'

function named(directory: string, part: string): string[] {
  const names = existsSync(directory) ? readdirSync(directory) : []
  return names.filter((name) => name.includes(part)).map((name) => `${directory}/${name}`)
}

function read(path: string): string {
  try {
    return readFileSync(path, 'utf8')
  } catch {
    return '' // removed concurrently
  }
}

/** Tolerates concurrent changes by other labs. */
function directoriesBelow(directory: string): string[] {
  return listing(directory).flatMap((name) => [`${directory}/${name}`, ...directoriesBelow(`${directory}/${name}`)])
}

function listing(directory: string): string[] {
  try {
    const entries = readdirSync(directory, { withFileTypes: true })
    return entries.filter((entry) => entry.isDirectory()).map(({ name }) => name)
  } catch {
    return [] // removed concurrently
  }
}

/** Living processes whose command line or control group names one of `parts`; a zombie has neither. */
export function findProcessesMatching(parts: readonly string[]): string[] {
  const pids = readdirSync('/proc').filter((name) => /^\d+$/.test(name) && name !== String(process.pid))
  return pids.flatMap((pid) => {
    const command = read(`/proc/${pid}/cmdline`).replaceAll('\0', ' ')
    const text = `${command}\n${read(`/proc/${pid}/cgroup`)}`
    const isDead = /\) [ZX]/.test(read(`/proc/${pid}/stat`))
    return !isDead && parts.some((part) => text.includes(part)) ? [`process ${pid} ${command}`] : []
  })
}

/** The host PID of a machine's init process, or undefined while the machine is off. */
export async function findInitPid(dataDir: string, machine: string): Promise<number | undefined> {
  const { prefix } = await labNames(dataDir)
  const isIt = (pid: string) =>
    /^NSpid:\t\d+\t1$/m.test(read(`/proc/${pid}/status`)) &&
    read(`/proc/${pid}/cgroup`).includes(`/${prefix}/${machine}/`)
  const found = readdirSync('/proc').find((name) => /^\d+$/.test(name) && isIt(name))
  return found === undefined ? undefined : Number(found)
}

/** Loop devices whose backing file is in one of the directories. */
function loopsOf(directories: readonly string[]): string[] {
  return named('/sys/class/block', 'loop')
    .map((path) => basename(path))
    .flatMap((name) => {
      const file = read(`/sys/class/block/${name}/loop/backing_file`).trim()
      return directories.some((directory) => file.startsWith(`${directory}/`)) ? [`loop device ${name} ${file}`] : []
    })
}

/** Lists the processes, mounts, loop devices, namespaces, cgroups, interfaces and run directories of a lab. */
export async function findLabResources(dataDir: string): Promise<string[]> {
  const { prefix, dataDir: realDir } = await labNames(dataDir)
  const cgroups = directoriesBelow('/sys/fs/cgroup')
  return [
    ...findProcessesMatching([prefix, dataDir, realDir]),
    ...cgroups.filter((path) => path.includes(prefix)).map((path) => `cgroup ${path}`),
    ...read('/proc/self/mountinfo')
      .split('\n')
      .filter((line) => line.includes(prefix) || line.includes(realDir))
      .map((line) => `mount ${line}`),
    ...loopsOf([dataDir, realDir]),
    ...['/run/netns', '/sys/class/net', '/run'].flatMap((directory) => named(directory, prefix)),
  ]
}
