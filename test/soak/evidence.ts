/** Everything that a run recorded. Times are seconds since the host booted, a clock that all lab machines share. */
import type { Operation } from '../support/linearizability/history.ts'

/** One run of a workload's process, as that process recorded it. */
export interface RecordedRun {
  readonly name: string
  readonly version: string
  readonly machine: string
  readonly invocation: string
  /** The fencing token, or 0. */
  readonly token: number
  readonly fromS: number
  readonly toS: number
  /** `running` is also the last state of a process that was killed. `stopping` follows SIGTERM. */
  readonly state: 'running' | 'stopping' | 'done'
}

export interface Acknowledgment {
  /** The server that answered, or the machine whose etcd v2 endpoint did. */
  readonly host: string
  readonly value: string
  readonly atS: number
}

export interface InjectedFault {
  readonly kind: string
  readonly host: string
  readonly fromS: number
  readonly toS: number
}

/** The status of a finished Job, and the time when it had been read. */
export interface JobClaim {
  readonly name: string
  readonly completions: number
  readonly succeeded: number
  readonly isComplete: boolean
  readonly atS: number
}

/** The wait after a round of faults. */
export interface Recovery {
  readonly round: number
  /** From the last fault, or from the last reboot of an update if that is later. */
  readonly tookS: number
  readonly limitS: number
  /** Empty if the fleet converged. */
  readonly unmet: readonly string[]
}

export type Resource = 'MiB' | 'file descriptors' | 'mounts' | 'firewall rules'

export interface Sample {
  /** One process, or all machines together. */
  readonly owner: string
  readonly resource: Resource
  readonly atS: number
  readonly value: number
}

export interface Evidence {
  readonly runs: readonly RecordedRun[]
  readonly faults: readonly InjectedFault[]
  readonly acknowledged: readonly Acknowledgment[]
  /** The ledger values that each server returned at the end. */
  readonly stored: Readonly<Record<string, readonly string[]>>
  /** Compare-and-swap histories, by API. */
  readonly histories: Readonly<Record<string, readonly Operation[]>>
  readonly jobs: readonly JobClaim[]
  readonly recoveries: readonly Recovery[]
  readonly samples: readonly Sample[]
  /** Mounts and firewall rules without workloads, before the first round and after the last. */
  readonly idle: { readonly before: readonly Sample[]; readonly after: readonly Sample[] }
}

export interface Finding {
  /** How much evidence there was. */
  readonly summary: string
  readonly problems: readonly string[]
}

/** A check without evidence fails, so that a broken workload cannot pass it. */
export function requireSome(count: number, what: string): string[] {
  return count > 0 ? [] : [`no ${what} recorded`]
}

export function groupBy<T>(items: readonly T[], keyOf: (item: T) => string): Map<string, T[]> {
  const groups = new Map<string, T[]>()
  for (const item of items) {
    const group = groups.get(keyOf(item))
    if (group) group.push(item)
    else groups.set(keyOf(item), [item])
  }
  return groups
}
