/** Finds and stops the processes of containers through /proc, which needs neither Docker nor a disk. */
import { readdirSync } from 'node:fs'
import { waitFor } from '../../lib/async/wait-for.ts'
import { readTextOrEmpty } from '../../lib/os/files.ts'
import { sendSignal } from '../../lib/os/signals.ts'
import { scaledTimeout } from '../../lib/time/timeouts.ts'

/** The PIDs of each container that has any, by container ID, oldest process first. */
export type ProcessTable = ReadonlyMap<string, readonly number[]>

const KILL_TIMEOUT_MS = 5_000
const POLL_MS = 250
/** Positions in /proc/PID/stat, counted from the field after the command. */
const STAT = { state: 0, parent: 1, session: 3, threads: 17, startTime: 19 } as const

export interface ProcessStat {
  readonly pid: number
  readonly parent: number
  readonly session: number
  /** In clock ticks since the boot. */
  readonly startTime: number
  readonly isZombie: boolean
}

/** Undefined if the process does not exist. Reading `cmdline` could block on a hung disk. */
export function readProcessStat(pid: number): ProcessStat | undefined {
  const stat = readTextOrEmpty(`/proc/${pid}/stat`)
  if (stat === '') return undefined
  const fields = stat.slice(stat.lastIndexOf(')') + 2).split(' ')
  return {
    pid,
    parent: Number(fields[STAT.parent]),
    session: Number(fields[STAT.session]),
    startTime: Number(fields[STAT.startTime]),
    isZombie: fields[STAT.state] === 'Z' && Number(fields[STAT.threads]) <= 1,
  }
}

/** In clock ticks since the boot; undefined if the process has exited. */
export function readStartTime(pid: number): number | undefined {
  const stat = readProcessStat(pid)
  return stat?.isZombie ? undefined : stat?.startTime
}

/** Whether Docker reports a main process for the container that has in fact exited. */
export function hasVanished({ pid }: { readonly pid: number }): boolean {
  return pid > 0 && readStartTime(pid) === undefined
}

/** Both of Docker's cgroup drivers name a container's cgroup after its ID. */
export function readProcessTable(): ProcessTable {
  const pids = readdirSync('/proc').map(Number).filter(Number.isInteger)
  const processes = pids.flatMap((pid) => {
    const ids = new Set(readTextOrEmpty(`/proc/${pid}/cgroup`).match(/\b[0-9a-f]{64}\b/g))
    const startTime = ids.size > 0 ? readStartTime(pid) : undefined
    return startTime === undefined ? [] : [...ids].map((id) => ({ id, pid, startTime }))
  })
  const table = new Map<string, number[]>()
  for (const { id, pid } of processes.sort((a, b) => a.startTime - b.startTime || a.pid - b.pid)) {
    const members = table.get(id) ?? []
    members.push(pid)
    table.set(id, members)
  }
  return table
}

/** Identifies a pod's running containers by their /etc/hostname, for those that no record or status names. */
export function findContainersByMount(uid: string, table: ProcessTable): string[] {
  const mount = `/${uid}/etc/hostname /etc/hostname `
  return [...table].flatMap(([id, [pid]]) => (readTextOrEmpty(`/proc/${pid}/mountinfo`).includes(mount) ? id : []))
}

/** As in Docker, only the main process receives SIGTERM. */
export function signalContainer(id: string, signal: 'SIGTERM' | 'SIGKILL', table: ProcessTable): void {
  const pids = table.get(id) ?? []
  for (const pid of signal === 'SIGTERM' ? pids.slice(0, 1) : pids) sendSignal(pid, signal)
}

/** Stops a container that Docker cannot stop. Rejects if a process survives SIGKILL, as it does on a hung mount. */
export async function terminateContainer(id: string, graceMs: number, signal: AbortSignal): Promise<void> {
  const killAtMs = performance.now() + graceMs
  signalContainer(id, 'SIGTERM', readProcessTable())
  const hasStopped = (): true | undefined => {
    const table = readProcessTable()
    if (performance.now() >= killAtMs) signalContainer(id, 'SIGKILL', table)
    return table.has(id) ? undefined : true
  }
  const timeoutMs = graceMs + scaledTimeout(KILL_TIMEOUT_MS)
  await waitFor(hasStopped, { what: "killing the container's processes", timeoutMs, everyMs: POLL_MS, signal })
}
