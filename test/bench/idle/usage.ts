/** Reads the kernel's counters for one lab host, without running anything on it. */
import { readdirSync, readFileSync } from 'node:fs'
import { basename, join } from 'node:path'
import type { Machine as Host } from '../../../bin/lab/index.ts'
import { runOrThrow } from '../../../lib/os/command.ts'
import { readTextOrEmpty } from '../../../lib/os/files.ts'
import { machineSeconds } from '../flotilla/machines.ts'
import { diskPath } from './fleet.ts'

/** Totals since the host booted. */
export interface Counters {
  readonly seconds: number
  /** Flotilla's services, with etcd and the programs that they ran. */
  readonly cpuSeconds: number
  readonly hostCpuSeconds: number
  readonly writtenBytes: number
  readonly flushes: number
  readonly sentBytes: number
  readonly receivedBytes: number
}

export interface Usage extends Counters {
  readonly memoryMB: number
  readonly runtimeMemoryMB: number
  /** Flotilla and the container runtime, with shared pages counted for each process. */
  readonly residentMB: number
}

const SECTOR_BYTES = 512
const TICKS_PER_SECOND = 100
/** Columns of /sys/block/DEVICE/stat, and of /proc/net/dev after the interface name. */
const DISK_COLUMNS = { writtenSectors: 6, flushes: 15 }
const LINK_COLUMNS = { receivedBytes: 0, sentBytes: 8 }

export async function readUsage(dataDir: string, host: Host): Promise<Usage> {
  const flotilla = listProcesses(host, 'flotilla-')
  const runtime = listProcesses(host, 'docker.service')
  const device = await runOrThrow('findmnt', ['--noheadings', '--output=SOURCE', diskPath(dataDir, host.name)])
  const disk = parseColumns(readFileSync(`/sys/block/${basename(device.trim())}/stat`, 'utf8'))
  const links = readFileSync(`/proc/${host.pid()}/net/dev`, 'utf8')
  const link = parseColumns(links.split(' eth0:')[1] ?? '')
  return {
    seconds: performance.now() / 1_000,
    cpuSeconds: sum(flotilla.map(readCpuSecondsWithChildren)),
    hostCpuSeconds: (await machineSeconds(dataDir, host.name)) ?? Number.NaN,
    writtenBytes: Number(disk[DISK_COLUMNS.writtenSectors]) * SECTOR_BYTES,
    flushes: Number(disk[DISK_COLUMNS.flushes]),
    sentBytes: Number(link[LINK_COLUMNS.sentBytes]),
    receivedBytes: Number(link[LINK_COLUMNS.receivedBytes]),
    memoryMB: sum(flotilla.map((path) => readMemoryMB(path, 'Pss'))),
    runtimeMemoryMB: sum(runtime.map((path) => readMemoryMB(path, 'Pss'))),
    residentMB: sum([...flotilla, ...runtime].map((path) => readMemoryMB(path, 'Rss'))),
  }
}

/** Returns directories in the host's own /proc, which lacks the processes of the other hosts. */
function listProcesses(host: Host, servicePrefix: string): string[] {
  const proc = join(`/proc/${host.pid()}/root`, 'proc')
  return readdirSync(proc)
    .filter((name) => /^\d+$/.test(name))
    .map((name) => `${proc}/${name}`)
    .filter((path) => readTextOrEmpty(`${path}/cgroup`).includes(`/${host.name}/system.slice/${servicePrefix}`))
}

function readCpuSecondsWithChildren(path: string): number {
  const afterName = readTextOrEmpty(`${path}/stat`).split(') ').at(-1) ?? ''
  return sum(parseColumns(afterName).slice(11, 15).map(Number)) / TICKS_PER_SECOND
}

function readMemoryMB(path: string, field: 'Pss' | 'Rss'): number {
  const kibibytes = new RegExp(`^${field}: +(\\d+)`, 'm').exec(readTextOrEmpty(`${path}/smaps_rollup`))?.[1] ?? 0
  return (Number(kibibytes) * 1_024) / 1e6
}

const parseColumns = (text: string): string[] => text.trim().split(/\s+/)
const sum = (values: readonly number[]): number => values.reduce((total, value) => total + value, 0)
