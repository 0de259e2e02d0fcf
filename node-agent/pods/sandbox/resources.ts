/** Translates a container's requests and limits into cgroup settings and an OOM score adjustment, as the kubelet does. */
import { readFileSync } from 'node:fs'
import { totalmem } from 'node:os'
import type { HostConfig } from 'dockerode'
import { formatAmount, ONE } from '../../../crds/kind/amounts.ts'
import { quantityNumber } from '../../../crds/kind/quantity.ts'
import type { Pod } from '../../../crds/kubernetes/index.ts'
import { ownAmounts, peakAmounts } from '../../../crds/kubernetes/pod/container-amounts.ts'
import { effectiveLimits, podLevelResources } from '../../../crds/kubernetes/pod/pod-resources.ts'
import { qosClass } from '../../../crds/kubernetes/pod/status.ts'
import { podAmounts } from '../../../lib/domain/workloads/pod-requests.ts'

type PodContainer = Pod['spec']['containers'][number]

export interface MachineMemory {
  readonly capacityBytes: number
  /** The lowest `oom_score_adj` that the runtime can set here. A container that asks for less fails to start. */
  readonly minOomScoreAdj: number
}

export const CPU_PERIOD_US = 100_000
const NANO_CPUS_PER_QUOTA_US = 1e9 / CPU_PERIOD_US
/** The ranges that the kernel accepts. */
const CPU_QUOTA_US = { min: 1_000, max: 2 ** 44 - 1 }
const CPU_SHARES = { min: 2, max: 262_144 }
export const SHARES_PER_CORE = 1_024
/** Docker refuses less than 6 MiB. */
const MEMORY_BYTES = { min: 6 * 2 ** 20, max: 2 ** 62 }

const OOM_SCORE_ADJ = { sandbox: -998, guaranteed: -997, bestEffort: 1_000 }
const BURSTABLE_OOM_SCORE_ADJ = { min: 3, max: 999 }
const CAP_SYS_RESOURCE = 1n << 24n

const clamp = (value: number, { min, max }: { min: number; max: number }) => Math.min(max, Math.max(min, value))

/** The cgroup settings of a container or of a whole pod. A quota or limit of 0 is none. */
export interface ContainerSize {
  readonly cpuShares: number
  /** Per CPU_PERIOD_US. */
  readonly cpuQuotaUs: number
  readonly memoryBytes: number
}

type Quantities = Readonly<Record<string, unknown>>

function toSize(requestedCpu: unknown, limits: Quantities): ContainerSize {
  const cores = quantityNumber(limits.cpu ?? 0)
  const memory = quantityNumber(limits.memory ?? 0)
  return {
    cpuShares: clamp(Math.floor(quantityNumber(requestedCpu ?? 0) * SHARES_PER_CORE), CPU_SHARES),
    cpuQuotaUs: cores > 0 ? clamp(Math.round(cores * CPU_PERIOD_US), CPU_QUOTA_US) : 0,
    memoryBytes: memory > 0 ? clamp(Math.ceil(memory), MEMORY_BYTES) : 0,
  }
}

export function sizeOf({ spec }: Readonly<Pod>, container: PodContainer): ContainerSize {
  const { requests, limits } = container.resources ?? {}
  return toSize(requests?.cpu ?? limits?.cpu, effectiveLimits(spec, container))
}

/** For a pod with pod-level resources. */
export function podSizeOf({ spec }: Readonly<Pod>): ContainerSize {
  const requestedCpu = formatAmount('cpu', podAmounts({ spec }, 'requests').get('cpu') ?? 0n)
  return toSize(requestedCpu, podLevelResources(spec)?.limits ?? {})
}

/** A CFS quota, unlike Docker's `NanoCpus`, may exceed the machine's core count. */
export function cgroupSettings({ cpuShares, cpuQuotaUs, memoryBytes }: ContainerSize): Partial<HostConfig> {
  return {
    CpuShares: cpuShares,
    ...(cpuQuotaUs > 0 && { CpuPeriod: CPU_PERIOD_US, CpuQuota: cpuQuotaUs }),
    // Equal values disable swap.
    ...(memoryBytes > 0 && { Memory: memoryBytes, MemorySwap: memoryBytes }),
  }
}

/** Version 0.1.0 set `NanoCpus`, which Docker does not let an update combine with a quota. */
export function updateSettings(size: ContainerSize, { NanoCpus }: HostConfig): Partial<HostConfig> {
  if (!NanoCpus) return cgroupSettings(size)
  return { ...cgroupSettings({ ...size, cpuQuotaUs: 0 }), NanoCpus: size.cpuQuotaUs * NANO_CPUS_PER_QUOTA_US }
}

export function appliedSize({ CpuShares, CpuQuota, NanoCpus, Memory }: HostConfig = {}): ContainerSize {
  const cpuQuotaUs = NanoCpus ? Math.round(NanoCpus / NANO_CPUS_PER_QUOTA_US) : Math.max(0, CpuQuota ?? 0)
  return { cpuShares: CpuShares ?? 0, cpuQuotaUs, memoryBytes: Memory ?? 0 }
}

export function sandboxOomScoreAdj({ minOomScoreAdj }: MachineMemory): number {
  return Math.max(minOomScoreAdj, OOM_SCORE_ADJ.sandbox)
}

export function containerOomScoreAdj(pod: Readonly<Pod>, container: PodContainer, machine: MachineMemory): number {
  return Math.max(machine.minOomScoreAdj, oomScoreAdjByQos(pod, container, machine.capacityBytes))
}

function oomScoreAdjByQos({ spec }: Readonly<Pod>, container: PodContainer, capacityBytes: number): number {
  const qos = qosClass(spec)
  if (qos === 'Guaranteed' || spec.priorityClassName === 'system-node-critical') return OOM_SCORE_ADJ.guaranteed
  if (qos === 'BestEffort') return OOM_SCORE_ADJ.bestEffort
  const requestOf = ({ resources }: PodContainer) => quantityNumber(resources?.requests?.memory ?? 0)
  // A sidecar must not be killed before the containers that depend on it.
  const floor = container.restartPolicy === 'Always' ? Math.min(...spec.containers.map(requestOf)) : 0
  const request = Math.max(floor, requestOf(container)) + unclaimedMemoryShare(spec)
  return oomScoreAdjByRequest(request, capacityBytes)
}

/** Makes the kernel rank processes by how far they exceed their requests. */
export function oomScoreAdjByRequest(requestedBytes: number, capacityBytes: number): number {
  return clamp(1_000 - Math.floor((1_000 * requestedBytes) / capacityBytes), BURSTABLE_OOM_SCORE_ADJ)
}

/** In bytes: each container's part of the pod-level request that no container requests itself. */
function unclaimedMemoryShare(spec: Pod['spec']): number {
  const ofPod = podAmounts({ spec }, 'requests').get('memory') ?? 0n
  const ofContainers = peakAmounts(spec, (container) => ownAmounts(container, 'requests')).get('memory') ?? 0n
  return Number((ofPod - ofContainers) / ONE) / (spec.containers.length + (spec.initContainers?.length ?? 0))
}

const readOwn = (name: string) => readFileSync(`/proc/self/${name}`, 'utf8')

/** CAP_SYS_RESOURCE in the initial user namespace. A machine that is itself a container often lacks it, as does its Docker. */
export function hasSysResource(): boolean {
  const capabilities = BigInt(`0x${/^CapBnd:\t(\w+)$/m.exec(readOwn('status'))?.[1] ?? 0}`)
  return (capabilities & CAP_SYS_RESOURCE) !== 0n && readOwn('uid_map').includes('4294967295')
}

export function readMachineMemory(): MachineMemory {
  const minOomScoreAdj = hasSysResource() ? -1_000 : Math.max(0, Number(readOwn('oom_score_adj')))
  return { capacityBytes: totalmem(), minOomScoreAdj }
}
