/** Builds a kubelet stats summary from two samples. Pure. */
import type {
  ContainerStats,
  CpuStats,
  InterfaceStats,
  MemoryStats,
  NetworkStats,
  PodStats,
  Stats,
  StatsSummary,
} from '../../lib/domain/agent-api/stats-summary.ts'
import type { PodSample, UsageSample } from './sample.ts'
import type { MemoryUsage, Usage } from './usage.ts'

export function summarize(nodeName: string, before: UsageSample, now: UsageSample): StatsSummary {
  const { time, machine, disk } = now
  const windowMs = now.atMs - before.atMs
  const statsOf = (usage: Usage, earlier: Usage | undefined): Stats => ({
    ...(usage.cpuNs !== undefined && { cpu: cpuStats(time, usage.cpuNs, earlier?.cpuNs ?? usage.cpuNs, windowMs) }),
    ...(usage.memory && { memory: { time, ...usage.memory } }),
  })
  const earlierContainers = new Map(before.pods.flatMap(({ containers }) => [...containers]))
  const containersOf = ({ containers }: PodSample): ContainerStats[] =>
    [...containers].map(([id, { name, startedAt, ...usage }]) => ({
      name,
      startTime: startedAt,
      ...statsOf(usage, earlierContainers.get(id)),
    }))
  const stats = statsOf(machine, before.machine)
  return {
    node: {
      nodeName,
      ...stats,
      ...(machine.memory && { memory: { time, ...available(machine.memory, machine.capacityBytes) } }),
      ...(disk && { fs: { time, ...disk } }),
      network: networkStats(time, now.interfaces, now.defaultInterface),
    },
    pods: now.pods.map((pod) => podStats(time, pod, containersOf(pod))),
    units: [...now.units].map(([name, usage]) => ({
      name,
      ...statsOf(usage, before.units.get(name)),
      ...(usage.tasks !== undefined && { tasks: usage.tasks }),
    })),
    windowMs: Math.round(windowMs),
  }
}

/** A new or reset cgroup reports a rate of zero until the next sample. */
function cpuStats(time: string, usedNs: number, earlierNs: number, windowMs: number): CpuStats {
  const usageNanoCores = Math.round((Math.max(0, usedNs - earlierNs) * 1_000) / windowMs)
  return { time, usageNanoCores, usageCoreNanoSeconds: usedNs }
}

function available(memory: MemoryUsage, capacityBytes: number): Omit<MemoryStats, 'time'> {
  return { availableBytes: Math.max(0, capacityBytes - memory.workingSetBytes), ...memory }
}

function networkStats(time: string, interfaces: readonly InterfaceStats[], main: string | undefined): NetworkStats {
  return { time, ...interfaces.find(({ name }) => name === main), interfaces }
}

function podStats(
  time: string,
  { pod, startedAt, containers: containerSamples, interfaces }: PodSample,
  containers: ContainerStats[],
): PodStats {
  const { name, namespace, uid } = pod
  const sum = (of: (stats: Stats) => number | undefined) =>
    containers.reduce((total, container) => total + (of(container) ?? 0), 0)
  return {
    podRef: { name, namespace, uid },
    startTime: startedAt,
    containers,
    cpu: {
      time,
      usageNanoCores: sum(({ cpu }) => cpu?.usageNanoCores),
      usageCoreNanoSeconds: sum(({ cpu }) => cpu?.usageCoreNanoSeconds),
    },
    memory: {
      time,
      usageBytes: sum(({ memory }) => memory?.usageBytes),
      workingSetBytes: sum(({ memory }) => memory?.workingSetBytes),
      rssBytes: sum(({ memory }) => memory?.rssBytes),
    },
    ...(interfaces && { network: networkStats(time, interfaces, 'eth0') }),
    process_stats: { process_count: [...containerSamples.values()].reduce((total, { tasks = 0 }) => total + tasks, 0) },
  }
}
