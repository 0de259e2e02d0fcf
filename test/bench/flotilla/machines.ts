/** Inspects the lab machines of a running `flotilla up` from the host. */
import { readdir, readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { findHierarchies, machineCgroupPath } from '../../../bin/lab/cgroups.ts'
import { labNames } from '../../../bin/lab/names.ts'
import { runProcess } from '../../support/processes/process.ts'
import { until } from '../../support/until.ts'
import { wallClockMs } from '../load/template.ts'
import { findProcesses } from './proc.ts'

/** Returns the host PID of a machine's agent. */
export async function agentPid(dataDir: string, name: string): Promise<number> {
  const { prefix } = await labNames(dataDir)
  const [pid] = await findProcesses(`flotilla.js agent --name ${name} `, `/${prefix}/${name}/`)
  if (pid === undefined) throw new Error(`no agent of ${name} found`)
  return pid
}

/** Runs a command inside a machine, in the namespaces of its agent. */
async function inside(pid: number, argv: readonly string[]): Promise<string> {
  const enter = ['nsenter', '-t', String(pid), '-m', '-p', '-u', '-i', '-n', '--']
  const { code, stdout, stderr } = await runProcess([...enter, ...argv], { timeoutMs: 20_000 })
  if (code !== 0) throw new Error(`${argv.slice(0, 3).join(' ')}: ${stderr}`)
  return stdout
}

/** Returns each unit's activation time from systemd, in ms since the epoch with µs resolution. */
export async function activeSince(pid: number, units: readonly string[]): Promise<Map<string, number>> {
  if (units.length === 0) return new Map()
  const show = ['systemctl', 'show', '--timestamp=us+utc', '--property=Id,ActiveEnterTimestamp', ...units]
  return parseShow(await inside(pid, show))
}

/** Directories that hold a cgroup for each running service, for every cgroup layout. */
const RUNNING = ['/sys/fs/cgroup', '/sys/fs/cgroup/systemd'].flatMap((tree) => [
  `${tree}/system.slice`,
  `${tree}/flotilla.slice/flotilla-units.slice`,
])
const FILES = ['/var/lib/flotilla/agent/units', '/run/systemd/system']

export interface Gone {
  /** Wall-clock time in ms when the last unit stopped. */
  readonly stoppedMs: number
  /** Wall-clock time in ms when the last unit file was removed. */
  readonly goneMs: number
}

/**
 * Polls through the agent's root directory, because starting a process for each poll would dominate the machine's load.
 */
export async function goneFrom(pid: number, prefix: string): Promise<Gone> {
  const noneIn = async (directories: readonly string[]) => {
    const listed = await Promise.all(
      directories.map((directory) => readdir(`/proc/${pid}/root${directory}`).catch(() => [])),
    )
    return !listed.flat().some((name) => name.startsWith(prefix)) && wallClockMs()
  }
  const options = { timeoutMs: 60_000 }
  const stoppedMs = await until(() => noneIn(RUNNING), { ...options, what: 'the services to stop' })
  const goneMs = await until(() => noneIn(FILES), { ...options, what: 'their files to go' })
  return { stoppedMs, goneMs }
}

/**
 * The baseline for unit latency: writes unit files to /run and runs one `systemctl start`. Returns the time of that
 * request. `removeByHand` undoes it.
 */
export async function startByHand(pid: number, units: readonly string[], content: string): Promise<number> {
  const write = 'dir=/run/systemd/system; text=$1; shift; for unit; do printf %s "$text" >"$dir/$unit"; done'
  await inside(pid, ['sh', '-c', write, 'sh', content, ...units])
  const script = 'date +%s.%N; exec systemctl start --no-block "$@"'
  return Number(await inside(pid, ['sh', '-c', script, 'sh', ...units])) * 1000
}

export async function removeByHand(pid: number, units: readonly string[]): Promise<void> {
  const script = 'systemctl stop "$@"; cd /run/systemd/system && rm -f -- "$@" && systemctl daemon-reload'
  await inside(pid, ['sh', '-c', script, 'sh', ...units])
}

/** CPU seconds used by all processes of a machine, or undefined without cgroup accounting. */
export async function machineSeconds(dataDir: string, name: string): Promise<number | undefined> {
  const names = await labNames(dataDir)
  for (const hierarchy of await findHierarchies()) {
    const directory = machineCgroupPath(hierarchy, names, name)
    const nanoseconds = await readFile(join(directory, 'cpuacct.usage'), 'utf8').catch(() => undefined)
    if (nanoseconds !== undefined) return Number(nanoseconds) / 1e9
    const stat = await readFile(join(directory, 'cpu.stat'), 'utf8').catch(() => '')
    const microseconds = /^usage_usec (\d+)$/m.exec(stat)?.[1]
    if (microseconds !== undefined && hierarchy.name === '.') return Number(microseconds) / 1e6
  }
  return undefined
}

/** `systemctl show` of several units: blocks of lines with a blank line between them. */
export function parseShow(text: string): Map<string, number> {
  const found = new Map<string, number>()
  for (const block of text.split('\n\n')) {
    const id = /^Id=(.+)$/m.exec(block)?.[1]
    const time = /^ActiveEnterTimestamp=\w+ (\d{4}-\d\d-\d\d) (\d\d:\d\d:\d\d)\.(\d{6}) UTC$/m.exec(block)
    if (id === undefined || time === null) continue
    found.set(id, Date.parse(`${time[1]}T${time[2]}Z`) + Number(time[3]) / 1000)
  }
  return found
}
