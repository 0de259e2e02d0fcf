/** Parses machine, network and process statistics from /proc. */

import type { InterfaceStats } from '../../lib/domain/agent-api/stats-summary.ts'
import { readTextOrEmpty } from '../../lib/os/files.ts'
import type { MemoryUsage, Usage } from './usage.ts'

/** USER_HZ is 100 regardless of the kernel's tick rate. */
const TICK_NS = 10_000_000

/** The machine's busy CPU time, from `/proc/stat`. */
export function busyNs(stat: string): number | undefined {
  const [, numbers] = /^cpu +(.+)$/m.exec(stat) ?? []
  if (numbers === undefined) return undefined
  const [user = 0, nice = 0, system = 0, _idle, _waiting, irq = 0, softirq = 0] = numbers.split(' ').map(Number)
  return (user + nice + system + irq + softirq) * TICK_NS
}

/** From `/proc/meminfo`. */
export function machineMemory(meminfo: string): MemoryUsage | undefined {
  const bytes = (name: string): number => {
    const [, amount = '0'] = new RegExp(`^${name}: +(\\d+) kB$`, 'm').exec(meminfo) ?? []
    return Number(amount) * 1024
  }
  const total = bytes('MemTotal')
  if (total === 0) return undefined
  const usageBytes = total - bytes('MemFree')
  const workingSetBytes = Math.max(0, usageBytes - bytes('Inactive\\(file\\)'))
  return { usageBytes, workingSetBytes, rssBytes: bytes('AnonPages') }
}

/** Parses `/proc/net/dev` or `/proc/PID/net/dev`, excluding loopback. */
export function parseNetDev(dev: string): readonly InterfaceStats[] {
  return dev.split('\n').flatMap((line) => {
    const [, name = 'lo', counts = ''] = /^ *([^\s:]+): *(\d.*)$/.exec(line) ?? []
    const [rxBytes = 0, , rxErrors = 0, , , , , , txBytes = 0, , txErrors = 0] = counts.split(/ +/).map(Number)
    return name === 'lo' ? [] : { name, rxBytes, rxErrors, txBytes, txErrors }
  })
}

export interface DiskTraffic {
  readonly readBytes: number
  readonly writtenBytes: number
}

/** The kernel's unit, regardless of the disk's sector size. */
const SECTOR_BYTES = 512

/** Sums whole disks from `/proc/diskstats`. Partitions and stacked devices would count the same bytes twice. */
export function diskTraffic(diskstats: string, isDisk: (name: string) => boolean): DiskTraffic {
  const disks = diskstats.split('\n').map((line) => line.trim().split(/ +/))
  const sum = (column: number): number =>
    disks.reduce((total, fields) => total + (isDisk(fields[2] ?? '') ? Number(fields[column]) : 0), 0)
  return { readBytes: sum(5) * SECTOR_BYTES, writtenBytes: sum(9) * SECTOR_BYTES }
}

/** The interface of the default route, from `/proc/net/route`. */
export function defaultInterface(route: string): string | undefined {
  return /^(\S+)\t00000000\t/m.exec(route)?.[1]
}

/** The usage of processes without their own cgroup. Exited children are charged to the parent that reaped them. */
export function usageOfProcesses(pids: readonly number[]): Usage {
  const each = pids.flatMap(
    (pid) => processUsage(readTextOrEmpty(`/proc/${pid}/stat`), readTextOrEmpty(`/proc/${pid}/status`)) ?? [],
  )
  const sum = (of: (one: ProcessUsage) => number): number => each.reduce((total, one) => total + of(one), 0)
  const [memory, rssBytes] = [sum((one) => one.residentBytes), sum((one) => one.privateBytes)]
  return {
    cpuNs: sum((one) => one.cpuNs),
    memory: { usageBytes: memory, workingSetBytes: memory, rssBytes },
    tasks: sum((one) => one.threads),
  }
}

interface ProcessUsage {
  readonly cpuNs: number
  readonly residentBytes: number
  /** Excludes file pages, which may be shared. */
  readonly privateBytes: number
  readonly threads: number
}

/** Undefined when the process is gone. */
export function processUsage(stat: string, status: string): ProcessUsage | undefined {
  if (stat === '' || status === '') return undefined
  // The command name may itself contain spaces and parentheses.
  const fields = stat.slice(stat.lastIndexOf(')') + 2).split(' ')
  const ticks = fields.slice(11, 15).reduce((total, one) => total + Number(one), 0)
  const field = (name: string) => Number(new RegExp(`^${name}:\\s+(\\d+)`, 'm').exec(status)?.[1] ?? 0)
  return {
    cpuNs: ticks * TICK_NS,
    residentBytes: field('VmRSS') * 1024,
    privateBytes: field('RssAnon') * 1024,
    threads: field('Threads'),
  }
}
