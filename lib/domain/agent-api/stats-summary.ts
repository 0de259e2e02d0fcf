/** The kubelet's `/stats/summary` format, extended with `units` and `windowMs`. Times are RFC 3339. */

export const STATS_SUMMARY = '/stats/summary'

/** The agent's read-only endpoints, each with the subresource of `nodes` that grants direct access to it. */
export const MONITORING_PATHS: ReadonlyMap<string, string> = new Map([
  ['/healthz', 'healthz'],
  ['/metrics', 'metrics'],
  ['/metrics/cadvisor', 'metrics'],
  ['/metrics/resource', 'metrics'],
  [STATS_SUMMARY, 'stats'],
])

export interface StatsSummary {
  readonly node: NodeStats
  readonly pods: readonly PodStats[]
  readonly units: readonly UnitStats[]
  /** The window over which CPU usage is averaged. */
  readonly windowMs: number
}

export interface CpuStats {
  readonly time: string
  readonly usageNanoCores: number
  readonly usageCoreNanoSeconds: number
}

export interface MemoryStats {
  readonly time: string
  readonly availableBytes?: number
  readonly usageBytes: number
  readonly workingSetBytes: number
  readonly rssBytes: number
}

/** Fields are absent if accounting is unavailable. */
export interface Stats {
  readonly cpu?: CpuStats
  readonly memory?: MemoryStats
}

export interface NodeStats extends Stats {
  readonly nodeName: string
  readonly fs?: FsStats
  readonly network?: NetworkStats
}

export interface FsStats {
  readonly time: string
  readonly availableBytes: number
  readonly capacityBytes: number
  readonly usedBytes: number
  readonly inodesFree: number
  readonly inodes: number
  readonly inodesUsed: number
}

export interface InterfaceStats {
  readonly name: string
  readonly rxBytes: number
  readonly rxErrors: number
  readonly txBytes: number
  readonly txErrors: number
}

/** The top-level fields describe the external interface. */
export interface NetworkStats extends Partial<InterfaceStats> {
  readonly time: string
  readonly interfaces: readonly InterfaceStats[]
}

export interface PodStats extends Stats {
  readonly podRef: { readonly name: string; readonly namespace: string; readonly uid: string }
  readonly startTime: string
  readonly containers: readonly ContainerStats[]
  readonly network?: NetworkStats
  readonly process_stats: { readonly process_count: number }
}

export interface ContainerStats extends Stats {
  readonly name: string
  readonly startTime: string
}

export interface UnitStats extends Stats {
  /** The systemd unit name. */
  readonly name: string
  readonly tasks?: number
}
