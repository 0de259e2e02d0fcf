/** Reads the machine's properties, at startup and for each status report. */
import { readFile } from 'node:fs/promises'
import {
  arch,
  availableParallelism,
  hostname,
  type NetworkInterfaceInfo,
  networkInterfaces,
  release,
  totalmem,
} from 'node:os'
import type { Machine } from '../../crds/machine/machine.ts'
import { parseEnclosingRange, rangeText } from '../../crds/subnet/ipv4-range.ts'
import { readBootID, readInitStartTicks } from '../../lib/os/boot.ts'
import { runOrThrow } from '../../lib/os/command.ts'
import { FLOATING_LABEL, findExternalAddress } from '../../lib/os/external-address.ts'
import { isPodNetworkLink } from '../network/names.ts'

type Status = NonNullable<Machine['status']>

/** Constant while the machine is up, except for the addresses. */
export type Facts = Pick<
  Status,
  | 'machineID'
  | 'bootID'
  | 'addresses'
  | 'networks'
  | 'capacity'
  | 'allocatable'
  | 'osImage'
  | 'osVersion'
  | 'kernelVersion'
  | 'architecture'
  | 'systemdVersion'
  | 'swapBytes'
>

/** The number of units that one service manager handles well. The scheduler enforces it. */
const MAX_UNITS = 500
/** Reserved for the agent and the system. */
const RESERVED_MEMORY_KIB = 128 * 1024
const SYSTEMCTL_DEADLINE_MS = 2_000
const VERSION_CACHE_MS = 50_000
const ARCHITECTURES: Readonly<Record<string, string>> = { x64: 'amd64', ia32: '386' }

/** In the spelling of Docker and Kubernetes. */
export function machineArchitecture(): string {
  return ARCHITECTURES[arch()] ?? arch()
}

/** `address` overrides the detected address. */
export async function readFacts(options: {
  readonly hasSystemd: boolean
  readonly address?: string | undefined
}): Promise<Facts> {
  const [machineID, os, swapBytes, systemdVersion] = await Promise.all([
    readMachineId(),
    readOsRelease(),
    readSwapBytes(),
    options.hasSystemd ? readSystemdVersion() : undefined,
  ])
  return {
    machineID,
    bootID: readBootID(),
    addresses: addresses(hostname(), options.address ?? findExternalAddress(ownInterfaces())),
    networks: networks(ownInterfaces()),
    ...resources(availableParallelism(), totalmem()),
    ...os,
    kernelVersion: release(),
    architecture: machineArchitecture(),
    ...(swapBytes > 0 && { swapBytes }),
    ...(systemdVersion === undefined ? {} : { systemdVersion }),
  }
}

/**
 * Changes whenever all processes are lost: at boot, and when a container restarts, which keeps the host's boot ID but
 * gets a new init process.
 */
export function readEpoch(): string {
  return `${readBootID()}/${readInitStartTicks()}`
}

async function readMachineId(): Promise<string> {
  return (await readTrimmed('/etc/machine-id')) || (await readTrimmed('/var/lib/dbus/machine-id'))
}

async function readSwapBytes(): Promise<number> {
  const kib = /^SwapTotal: +(\d+) kB$/m.exec(await readTrimmed('/proc/meminfo'))?.[1]
  return Number(kib ?? 0) * 1024
}

export function resources(cpus: number, memoryBytes: number): Pick<Facts, 'capacity' | 'allocatable'> {
  const memoryKib = Math.floor(memoryBytes / 1024)
  const common = { cpu: String(cpus), units: String(MAX_UNITS) }
  return {
    capacity: { ...common, memory: `${memoryKib}Ki` },
    allocatable: { ...common, memory: `${Math.max(0, memoryKib - RESERVED_MEMORY_KIB)}Ki` },
  }
}

export function readAllocatable(): NonNullable<Facts['allocatable']> {
  return resources(availableParallelism(), totalmem()).allocatable ?? {}
}

export function addresses(host: string, found: string | undefined): NonNullable<Facts['addresses']> {
  return [
    ...(found === undefined ? [] : [{ type: 'InternalIP' as const, address: found }]),
    { type: 'Hostname' as const, address: host },
  ]
}

type Interfaces = NodeJS.Dict<NetworkInterfaceInfo[]>

/** Excludes the interfaces of the fleet network, and floating addresses. */
function ownInterfaces(): Interfaces {
  const all = Object.entries(networkInterfaces())
  return Object.fromEntries(all.filter(([name]) => !isPodNetworkLink(name) && name !== FLOATING_LABEL))
}

/** The machine's IPv4 subnets, sorted. */
export function networks(interfaces: Interfaces): string[] {
  const found = Object.values(interfaces).flatMap((infos = []) =>
    infos.filter(({ family, internal }) => family === 'IPv4' && !internal),
  )
  const ranges = found.flatMap(({ cidr }) => parseEnclosingRange(cidr ?? '') ?? [])
  return [...new Set(ranges.map((range) => rangeText(range)))].toSorted()
}

async function readOsRelease(): Promise<Pick<Facts, 'osImage' | 'osVersion'>> {
  const text = (await readTrimmed('/etc/os-release')) || (await readTrimmed('/usr/lib/os-release'))
  const fields = parseOsRelease(text)
  const version = fields.get('VERSION_ID')
  return {
    osImage: fields.get('PRETTY_NAME') ?? fields.get('NAME') ?? 'Linux',
    ...(version ? { osVersion: version } : {}),
  }
}

/** Parses KEY=value lines with optional quotes. */
export function parseOsRelease(text: string): ReadonlyMap<string, string> {
  const fields = new Map<string, string>()
  for (const line of text.split('\n')) {
    const [, key, value] = /^([A-Z_][A-Z0-9_]*)=(.*)$/.exec(line.trim()) ?? []
    if (key !== undefined && value !== undefined) fields.set(key, value.replace(/^(["'])(.*)\1$/, '$2'))
  }
  return fields
}

let lastVersion: { readonly value: string | undefined; readonly readAtMs: number } | undefined

/** Cached briefly, because status reports come in bursts. */
async function readSystemdVersion(): Promise<string | undefined> {
  if (lastVersion?.value === undefined || performance.now() - lastVersion.readAtMs > VERSION_CACHE_MS)
    lastVersion = { value: await querySystemdVersion(), readAtMs: performance.now() }
  return lastVersion.value
}

async function querySystemdVersion(): Promise<string | undefined> {
  try {
    const stdout = await runOrThrow('systemctl', ['--version'], { env: process.env, timeoutMs: SYSTEMCTL_DEADLINE_MS })
    return /^systemd (\S+)/.exec(stdout)?.[1]
  } catch {
    // The version is informational; D-Bus works without systemctl.
    return undefined
  }
}

async function readTrimmed(file: string): Promise<string> {
  try {
    return (await readFile(file, 'utf8')).trim()
  } catch {
    // Containers and small systems lack some of these files; the field is then left empty.
    return ''
  }
}
