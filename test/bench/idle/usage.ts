/** Reads the kernel's counters for one lab host, without running anything on it. */
import { readdirSync, readFileSync } from 'node:fs'
import { basename } from 'node:path'
import { labNames } from '../../../bin/lab/names.ts'
import { runOrThrow } from '../../../lib/os/command.ts'
import { readTextOrEmpty } from '../../../lib/os/files.ts'
import { findInitPid } from '../../support/lab/traces.ts'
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
}

const SECTOR_BYTES = 512
const TICKS_PER_SECOND = 100
/** Columns of /sys/block/DEVICE/stat, and of /proc/net/dev after the interface name. */
const DISK_COLUMNS = { writtenSectors: 6, flushes: 15 }
const LINK_COLUMNS = { receivedBytes: 0, sentBytes: 8 }

export async function readUsage(dataDir: string, host: string): Promise<Usage> {
  const { prefix } = await labNames(dataDir)
  const services = `/${prefix}/${host}/system.slice/`
  const flotilla = listProcesses(`${services}flotilla-`)
  const device = await runOrThrow('findmnt', ['--noheadings', '--output=SOURCE', diskPath(dataDir, host)])
  const disk = parseColumns(readFileSync(`/sys/block/${basename(device.trim())}/stat`, 'utf8'))
  const links = readFileSync(`/proc/${await findInitPid(dataDir, host)}/net/dev`, 'utf8')
  const link = parseColumns(links.split(' eth0:')[1] ?? '')
  return {
    seconds: performance.now() / 1_000,
    cpuSeconds: sum(flotilla.map(readCpuSecondsWithChildren)),
    hostCpuSeconds: (await machineSeconds(dataDir, host)) ?? Number.NaN,
    writtenBytes: Number(disk[DISK_COLUMNS.writtenSectors]) * SECTOR_BYTES,
    flushes: Number(disk[DISK_COLUMNS.flushes]),
    sentBytes: Number(link[LINK_COLUMNS.sentBytes]),
    receivedBytes: Number(link[LINK_COLUMNS.receivedBytes]),
    memoryMB: sum(flotilla.map(readProportionalMB)),
    runtimeMemoryMB: sum(listProcesses(`${services}docker.service`).map(readProportionalMB)),
  }
}

function listProcesses(cgroupPart: string): string[] {
  const pids = readdirSync('/proc').filter((name) => /^\d+$/.test(name))
  return pids.filter((pid) => readTextOrEmpty(`/proc/${pid}/cgroup`).includes(cgroupPart))
}

function readCpuSecondsWithChildren(pid: string): number {
  const afterName = readTextOrEmpty(`/proc/${pid}/stat`).split(') ').at(-1) ?? ''
  return sum(parseColumns(afterName).slice(11, 15).map(Number)) / TICKS_PER_SECOND
}

function readProportionalMB(pid: string): number {
  const kibibytes = /^Pss: +(\d+)/m.exec(readTextOrEmpty(`/proc/${pid}/smaps_rollup`))?.[1] ?? 0
  return (Number(kibibytes) * 1_024) / 1e6
}

const parseColumns = (text: string): string[] => text.trim().split(/\s+/)
const sum = (values: readonly number[]): number => values.reduce((total, value) => total + value, 0)
