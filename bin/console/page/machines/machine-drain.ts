/** Drain progress: the workloads still to be evicted, and those that cannot be. */

import type { Pod } from '../../../../crds/kubernetes/index.ts'
import { findDrainGroups, isDraining } from '../../../../crds/machine/drain.ts'
import type { Machine } from '../../../../crds/machine/machine.ts'
import type { Unit } from '../../../../crds/unit/unit.ts'
import { classifyPods, podName } from '../../../../lib/domain/workloads/draining-pods.ts'

interface BlockedWorkload {
  readonly name: string
  readonly reason: string
}

export interface Drain {
  /** Includes workloads that are already stopping. */
  readonly evictable: readonly string[]
  readonly blocked: readonly BlockedWorkload[]
}

/** `units` are those scheduled on or still held by the machine. Returns undefined if it is not draining. */
export function drainOf(machine: Machine, units: readonly Unit[], pods: readonly Pod[]): Drain | undefined {
  if (!isDraining(machine)) return undefined
  const { name } = machine.metadata
  const parties = findDrainGroups(name, units)
  const placed = parties.filter(({ blockedReason }) => blockedReason === undefined).flatMap((party) => party.units)
  const stopping = units.filter(({ spec, status }) => status?.machineName === name && spec.machineName !== name)
  const own = classifyPods(name, pods)
  return {
    evictable: [
      ...[...placed, ...stopping].map(({ metadata }) => metadata.name),
      ...[...own.toEvict, ...own.terminating].map(podName),
    ],
    blocked: [
      ...parties.flatMap(({ units, blockedReason }) =>
        blockedReason === undefined
          ? []
          : units.map(({ metadata }) => ({ name: metadata.name, reason: blockedReason })),
      ),
      ...own.staying,
    ],
  }
}
