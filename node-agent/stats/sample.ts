/** Samples the cumulative usage of the machine, its units and its containers. */

import { existsSync } from 'node:fs'
import { statfs } from 'node:fs/promises'
import { totalmem } from 'node:os'
import type { FsStats, InterfaceStats } from '../../lib/domain/agent-api/stats-summary.ts'
import { readTextOrEmpty } from '../../lib/os/files.ts'
import type { EngineContainer } from '../pods/engine.ts'
import { isRunning, type ObservedPod } from '../pods/observed-pod.ts'
import type { UnitDriver } from '../units/driver.ts'
import { type Cgroups, parseProcCgroup } from './cgroups.ts'
import { busyNs, type DiskTraffic, defaultInterface, diskTraffic, machineMemory, parseNetDev } from './proc.ts'
import type { Usage } from './usage.ts'

export interface UsageSample {
  /** Monotonic time. */
  readonly atMs: number
  readonly time: string
  readonly machine: Usage & { readonly capacityBytes: number }
  readonly disk?: Omit<FsStats, 'time'>
  readonly disks: DiskTraffic
  readonly interfaces: readonly InterfaceStats[]
  /** The interface of the default route. */
  readonly defaultInterface: string | undefined
  readonly units: ReadonlyMap<string, Usage>
  readonly pods: readonly PodSample[]
}

export interface PodSample {
  readonly pod: Pick<ObservedPod, 'uid' | 'namespace' | 'name'>
  readonly startedAt: string
  /** By container ID. */
  readonly containers: ReadonlyMap<string, ContainerSample>
  /** Undefined if the pod has no network namespace of its own. */
  readonly interfaces: readonly InterfaceStats[] | undefined
}

interface ContainerSample extends Usage {
  readonly name: string
  readonly startedAt: string
}

interface SampleOptions {
  readonly cgroups: Cgroups
  readonly driver: Pick<UnitDriver, 'usage'>
  readonly pods: () => readonly ObservedPod[]
  readonly dataDir: string
}

/** Never rejects: unavailable values are omitted. Idle units and containers may reuse their values from `known`. */
export async function takeSample(
  { cgroups, driver, pods, dataDir }: SampleOptions,
  known?: UsageSample,
): Promise<UsageSample> {
  const containers = new Map(known?.pods.flatMap((pod) => [...pod.containers]))
  const [units, disk] = await Promise.all([
    driver.usage(known?.units).catch(() => new Map<string, Usage>()),
    diskOf(dataDir).catch(() => undefined),
  ])
  return {
    atMs: performance.now(),
    time: new Date().toISOString(),
    machine: machineUsage(cgroups),
    ...(disk && { disk }),
    disks: diskTraffic(readTextOrEmpty('/proc/diskstats'), isDisk),
    interfaces: parseNetDev(readTextOrEmpty('/proc/net/dev')),
    defaultInterface: defaultInterface(readTextOrEmpty('/proc/net/route')),
    units,
    pods: pods().flatMap((pod) => samplePod(cgroups, pod, containers) ?? []),
  }
}

/**
 * Prefers the root cgroup, because /proc shows the whole host inside a container or isolated machine. On the host's
 * real root, cgroup v2 reports no memory.
 */
export function machineUsage(cgroups: Cgroups): UsageSample['machine'] {
  const root = cgroups.usageOf(() => '/')
  return {
    cpuNs: root.cpuNs ?? busyNs(readTextOrEmpty('/proc/stat')),
    memory: root.memory ?? machineMemory(readTextOrEmpty('/proc/meminfo')),
    capacityBytes: totalmem(),
  }
}

/** Excludes loop, RAM and stacked devices, which have no `device` link. */
function isDisk(name: string): boolean {
  return existsSync(`/sys/block/${name}/device`)
}

async function diskOf(path: string): Promise<Omit<FsStats, 'time'>> {
  const { bsize, blocks, bavail, bfree, files, ffree } = await statfs(path)
  return {
    availableBytes: bavail * bsize,
    capacityBytes: blocks * bsize,
    usedBytes: (blocks - bfree) * bsize,
    inodesFree: ffree,
    inodes: files,
    inodesUsed: files - ffree,
  }
}

function samplePod(cgroups: Cgroups, pod: ObservedPod, known: PodSample['containers']): PodSample | undefined {
  const sandbox = pod.sandboxes.find(isRunning)
  if (sandbox === undefined) return undefined
  const running = [...pod.containers].flatMap(([name, [newest]]) =>
    newest && isRunning(newest)
      ? ([[newest.id, sampleContainer(cgroups, name, newest, known.get(newest.id))]] as const)
      : [],
  )
  return {
    pod,
    startedAt: sandbox.startedAt ?? '',
    containers: new Map(running),
    interfaces: sandbox.address ? parseNetDev(readTextOrEmpty(`/proc/${sandbox.pid}/net/dev`)) : undefined,
  }
}

function sampleContainer(
  cgroups: Cgroups,
  name: string,
  { pid, startedAt = '' }: EngineContainer,
  known: Usage | undefined,
): ContainerSample {
  return { ...cgroups.usageOf(parseProcCgroup(readTextOrEmpty(`/proc/${pid}/cgroup`)), known), name, startedAt }
}
