/** Finds the one eviction that improves the fleet most. */

import { isMachineReady } from '../../lib/domain/machines/state.ts'
import type { SimulatedFleet } from '../simulated-fleet.ts'
import { exceeds, ZERO_COST } from './cost.ts'
import { type Group, type Move, simulateMove } from './move.ts'
import { findReasonToStay } from './safety.ts'

/** For each workload whose move would help but is not allowed, by name: the reason. */
export type KeptWorkloads = Record<string, string>

export interface Plan {
  /** Undefined if no allowed move helps. */
  readonly move: Move | undefined
  /** Complete only if there is no move, because moves that are worse than the best one are not checked. */
  readonly kept: KeptWorkloads
}

/** Leaves every workload where it is. Asynchronous only to yield to the event loop in a large fleet. */
export async function planNextMove(fleet: SimulatedFleet): Promise<Plan> {
  const { cluster } = fleet.cache
  const kept: KeptWorkloads = {}
  let best: Move | undefined
  for (const host of cluster.hosts) {
    if (!isMachineReady(host.machine) || host.machine.spec?.unschedulable) continue
    await fleet.forEach(listCandidates(fleet, host.name), (group) => {
      const move = simulateMove(cluster, group, host)
      if (move === undefined || !exceeds(move.gain, best?.gain ?? ZERO_COST)) return
      const reason = findReasonToStay(fleet, move)
      if (reason === undefined) {
        best = move
        return
      }
      for (const { name } of group) kept[name] = reason
    })
  }
  return { move: best, kept }
}

/** The groups of units that a drain could evict from the machine, and each of its pods. */
function listCandidates(fleet: SimulatedFleet, machine: string): Group[] {
  const unitGroups = fleet.unitGroupsOn(machine).filter(({ blockedReason }) => !blockedReason)
  const pods = fleet.on(machine).filter(({ pod }) => pod !== undefined)
  return [...unitGroups.map(({ members }) => members), ...pods.map((pod) => [pod])]
}
