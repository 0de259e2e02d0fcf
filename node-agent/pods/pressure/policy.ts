/** Which pods are evicted, and in which order, by the kubelet's rules. Pure. */

import { ONE } from '../../../crds/kind/amounts.ts'
import { quantityNumber } from '../../../crds/kind/quantity.ts'
import type { Pod } from '../../../crds/kubernetes/index.ts'
import { findUnmountedData } from '../../../lib/domain/workloads/container-files.ts'
import { isPersistent } from '../../../lib/domain/workloads/persistent-mounts.ts'
import { podAmounts } from '../../../lib/domain/workloads/pod-requests.ts'
import { isStaticUid, uidOf } from '../../bound-objects.ts'
import { significantAmount } from '../../pressure/disk/policy.ts'
import { rankConsumers } from '../../pressure/policy.ts'
import { formatAmount, type Shortage, SIGNALS } from './thresholds.ts'
import type { DiskUsage } from './usage.ts'

export interface Eviction {
  readonly pod: Readonly<Pod>
  readonly message: string
  /** False if the pod exceeded a limit of its own. */
  readonly isPressureVictim: boolean
}

export interface Candidate {
  readonly pod: Readonly<Pod>
  /** Of the resource under pressure, so it may be a number of inodes. */
  readonly usedBytes: number
}

const STORAGE = 'ephemeral-storage'
/** The priority of `system-cluster-critical`. */
const CRITICAL_PRIORITY = 2_000_000_000

/** Never evicted, and admitted under any pressure. */
export function isCritical(pod: Readonly<Pod>): boolean {
  return isStaticUid(uidOf(pod)) || (pod.spec.priority ?? 0) >= CRITICAL_PRIORITY
}

export function hasStorageLimit({ spec }: Readonly<Pod>): boolean {
  return amountOf(spec, 'limits', STORAGE) > 0
}

export function totalBytes({ containers, emptyDirs }: DiskUsage): number {
  return [...containers.values(), ...emptyDirs.values()].reduce((sum, bytes) => sum + bytes, 0)
}

/** The eviction message for the first storage limit that the pod exceeds. */
export function exceededLimit({ spec }: Readonly<Pod>, usage: DiskUsage): string | undefined {
  const exceeds = (bytes = 0, limit: unknown = 0) => quantityNumber(limit) > 0 && bytes > quantityNumber(limit)
  for (const { name, emptyDir } of spec.volumes ?? [])
    if (exceeds(usage.emptyDirs.get(name), emptyDir?.sizeLimit))
      return `Usage of EmptyDir volume "${name}" exceeds the limit "${emptyDir?.sizeLimit}".`
  for (const { name, resources } of [...(spec.initContainers ?? []), ...spec.containers])
    if (exceeds(usage.containers.get(name), resources?.limits?.[STORAGE]))
      return `Container ${name} exceeded its local ephemeral storage limit "${resources?.limits?.[STORAGE]}".`
  const limit = amountOf(spec, 'limits', STORAGE)
  if (!exceeds(totalBytes(usage), limit)) return undefined
  return `Pod ephemeral local storage usage exceeds the total limit of containers ${formatAmount('nodefs.available', limit)}.`
}

/** Undefined unless evictions can end the shortage. A pod that would free little is never chosen. */
export function chooseDiskVictim(candidates: readonly Candidate[], shortage: Shortage): Candidate | undefined {
  const { signal, threshold, available } = shortage
  const least = significantAmount({ resource: SIGNALS[signal].resource === 'inodes' ? 'inodes' : 'disk', threshold })
  const useful = candidates.filter(({ usedBytes }) => usedBytes >= least)
  const freed = useful.reduce((sum, { usedBytes }) => sum + usedBytes, 0)
  if (available + freed < threshold) return undefined
  const usages = useful.map((candidate) => {
    const { spec } = candidate.pod
    const requested = amountOf(spec, 'requests', SIGNALS[signal].resource)
    return { candidate, used: candidate.usedBytes, requested, priority: spec.priority ?? 0 }
  })
  return rankConsumers(usages)[0]?.candidate
}

/** Its replacement could not start on another machine, or would start there without its data. */
export function isBoundByData(pod: Readonly<Pod>): boolean {
  const hasLocalVolume = pod.spec.volumes?.some((volume) => isPersistent(volume) && !volume.nfs) ?? false
  return hasLocalVolume || findUnmountedData(pod) !== undefined
}

export function pressureMessage({ signal, threshold, available }: Shortage): string {
  const amounts = `Threshold quantity: ${formatAmount(signal, threshold)}, available: ${formatAmount(signal, available)}.`
  return `The node was low on resource: ${SIGNALS[signal].resource}. ${amounts}`
}

/** In bytes. */
function amountOf(spec: Pod['spec'], list: 'requests' | 'limits', resource: string): number {
  return Number((podAmounts({ spec }, list).get(resource) ?? 0n) / ONE)
}
