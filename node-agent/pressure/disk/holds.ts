/** What the record of offenders and the pod reconciler know of the workloads that were stopped for filling a disk. */
import * as z from 'zod'
import type { Pod } from '../../../crds/kubernetes/index.ts'

/** The directory or file through which a stopped workload has filled a disk. */
export const FilledLocation = z.object({
  type: z.enum(['data', 'ephemeral', 'hostPath', 'file', 'journal']),
  path: z.string(),
  claim: z.string().optional(),
  /** Changes when the directory is replaced. It has no device number, because that may change with a boot. */
  identity: z.string(),
  message: z.string(),
})
export type FilledLocation = z.output<typeof FilledLocation>

/** Why the machine keeps a pod's containers stopped for now. */
export interface PodHold {
  readonly reason: 'DiskExhausted' | 'MemoryExhausted'
  readonly message: string
  /** Absent if it waits for room. */
  readonly restartsAtMs?: number
  /** Whether its ephemeral storage is deleted. */
  readonly discards?: boolean
}

export interface DiskWriters {
  findHold(pod: Readonly<Pod>): PodHold | undefined
  /** Whether a writer to one of these devices is stopped. */
  hasHolds(devices: readonly (number | undefined)[]): boolean
  /** Calls `onChange` when a hold begins or is released, until the returned function is called. */
  subscribe(onChange: () => void): () => void
}
