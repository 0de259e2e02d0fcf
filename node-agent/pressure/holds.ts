/** The entries in the record of offenders, and how they restrain their workloads. Pure. */
import * as z from 'zod'
import type { Pod } from '../../crds/kubernetes/index.ts'
import { Offender } from '../../crds/machine/offenders.ts'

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

export const Entry = z.object({
  offender: Offender,
  isUnit: z.boolean(),
  subjectKey: z.string(),
  template: z.string(),
  /** When the machine last acted, by the wall clock. */
  atMs: z.number(),
  /** How often the workload had been killed or stopped in a row before. */
  repeats: z.number(),
  /** Since when no pod or Unit of its template has been on the machine. */
  absentSinceMs: z.number().optional(),
  /** Present while the workload waits for room on a disk. */
  filled: FilledLocation.optional(),
})
export type Entry = Readonly<z.output<typeof Entry>>

/**
 * - `Throttled`: the workload still runs.
 * - `Backoff`: a Unit or a container was killed. The agent delays the Unit; the container has its own backoff.
 * - `LosesMemoryVolumes`: a pod has filled a volume in memory, and restarts as a whole after a backoff.
 * - `LosesStorage`: likewise for its ephemeral storage, which is deleted.
 * - `AwaitsRoom`: the workload is stopped until the disk has room, and at least for a backoff.
 * - `Released`: that wait has ended.
 */
export type HoldKind = 'Throttled' | 'Backoff' | 'LosesMemoryVolumes' | 'LosesStorage' | 'AwaitsRoom' | 'Released'

export function holdKindOf({ offender: { action, resource, volume }, filled }: Entry): HoldKind {
  if (action === 'Throttled') return 'Throttled'
  if (action === 'Stopped') return filled ? 'AwaitsRoom' : 'Released'
  if (resource === 'disk' || resource === 'inodes') return 'LosesStorage'
  return volume === undefined ? 'Backoff' : 'LosesMemoryVolumes'
}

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
  /** Why the pod must wait for room on a disk. */
  findHold(pod: Readonly<Pod>): PodHold | undefined
  /** Whether a writer to one of these devices is stopped. */
  hasHolds(devices: readonly (number | undefined)[]): boolean
}
