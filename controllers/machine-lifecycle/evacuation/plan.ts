/** Decides which stateless workloads leave a machine that is Ready, but isolated for a fault. Pure. */

import type { Pod } from '../../../crds/kubernetes/index.ts'
import { findDrainGroups } from '../../../crds/machine/drain.ts'
import type { Machine } from '../../../crds/machine/machine.ts'
import { heldBy } from '../../../crds/machine/volume-directories.ts'
import type { Unit } from '../../../crds/unit/unit.ts'
import { hasDurableState } from '../../../lib/domain/backups/state-directories.ts'
import {
  describeIsolation,
  isIsolated,
  NETWORK_UNAVAILABLE_TAINT,
} from '../../../lib/domain/machines/network-isolation.ts'
import { isMachineReady } from '../../../lib/domain/machines/state.ts'
import { toleratedSeconds } from '../../../lib/domain/machines/tolerations.ts'
import { isActive } from '../../../lib/domain/workloads/pod-state.ts'
import { isDisplaced, isReplica } from '../../../lib/domain/workloads/replacement.ts'
import { canPlaceReplacement, isPinned } from '../../drain/start-first.ts'
import { type Group, simulateMove } from '../../rebalance/move.ts'
import type { Tolerations } from '../../scheduler/rules/taints.ts'
import type { SimulatedFleet } from '../../simulated-fleet.ts'
import type { PodSet } from '../../workloads/replica-set/plan.ts'
import type { LifecycleActions } from '../faults/index.ts'
import { FAULT_GRACE_MS } from '../faults/pods.ts'
import { isExclusive } from '../faults/units.ts'
import { writesData } from '../overlap.ts'
import type { Action } from '../plan.ts'
import { type PodAction, UNREACHABLE } from '../pods.ts'

export interface Occupants {
  readonly machine: Readonly<Machine>
  readonly pods: readonly Readonly<Pod>[]
  readonly units: readonly Readonly<Unit>[]
  readonly mayRunTwice: (pod: Readonly<Pod>) => boolean
  readonly findSet: (pod: Readonly<Pod>) => Readonly<PodSet> | undefined
  readonly listReplicas: (set: Readonly<PodSet>) => readonly Readonly<Pod>[]
  readonly nowMs: number
}

interface Departure extends Pick<PodAction, 'pod'> {
  readonly do: 'displace' | 'replace'
}

export interface Candidates {
  readonly pods: readonly Departure[]
  readonly unitGroups: readonly (readonly Readonly<Unit>[])[]
}

const EVENT_REASON = 'MachineIsolated'

/** A held-back machine keeps its workloads, because a replacement could be scheduled there again. */
export function isEvacuated(machine: Readonly<Machine>): boolean {
  const isolation = machine.status?.isolation
  return isMachineReady(machine) && isolation?.phase === 'Isolated' && isolation.reason !== 'MachineLost'
}

/**
 * A pod that may run twice leaves at once, because it serves until its replacement is available. The others must stop
 * first. With a failed disk, the agent may be unable to confirm that, and an exclusive workload would stay down.
 */
export function listCandidates(occupants: Occupants): Candidates {
  const { machine, pods, units, mayRunTwice, findSet, listReplicas, nowMs } = occupants
  const mayStop = nowMs - readFailedAtMs(machine) >= FAULT_GRACE_MS
  const confirmsStops = isNetworkFault(machine)
  const isMovable = (unit: Readonly<Unit>): boolean =>
    mayStop && !hasDurableState(unit) && !heldBy(unit) && (confirmsStops || !isExclusive(unit))
  const unitGroups = findDrainGroups(machine.metadata.name, units)
    .filter(({ blockedReason }) => blockedReason === undefined)
    .map((group) => group.units)
    .filter((group) => group.every(isMovable) && group.some(({ spec }) => spec.ports?.length))
  const stateless = pods.filter((pod) => isReplica(pod) && !writesData(pod) && isDueToLeave(pod, occupants))
  const departures = stateless.flatMap((pod): Departure[] => {
    const set = findSet(pod)
    if (set === undefined || isPinned(set)) return []
    if (!mayRunTwice(pod)) return mayStop && confirmsStops ? [{ do: 'replace', pod }] : []
    if (!isDisplaced(pod)) return [{ do: 'displace', pod }]
    // A displaced pod still counts toward quotas and anti-affinity, and may thus block its own replacement.
    return mayStop && !canPlaceReplacement(set, listReplicas(set)) ? [{ do: 'replace', pod }] : []
  })
  return { pods: departures, unitGroups }
}

/** Moves only the candidates that the scheduler would place on a machine in service. Changes `fleet`. */
export function planMoves(machine: Readonly<Machine>, candidates: Candidates, fleet: SimulatedFleet): LifecycleActions {
  const { name } = machine.metadata
  const reserve = (group: Group): boolean => {
    const source = fleet.cache.cluster.getHost(name)
    const move = source && group.length > 0 ? simulateMove(fleet.cache.cluster, group, source) : undefined
    if (move === undefined || isIsolated(fleet.cache.cluster.getHost(move.to)?.machine)) return false
    for (const workload of group) fleet.bind(workload, move.to)
    return true
  }
  const local = fleet.on(name)
  const departures = candidates.pods.filter(({ pod }) =>
    reserve(local.filter((each) => each.pod?.metadata.uid === pod.metadata.uid)),
  )
  const unitGroups = candidates.unitGroups.filter((group) =>
    reserve(fleet.named(group.map(({ metadata }) => metadata.name))),
  )
  const cause = { reason: describeCause(machine), eventReason: EVENT_REASON }
  const keepsHolder = isNetworkFault(machine)
  return {
    actions: unitGroups.flat().map((unit): Action => ({ do: 'release', unit, machine: name, keepsHolder, ...cause })),
    ofPods: departures.map((departure): PodAction => ({ ...departure, isAgentReporting: true, ...cause })),
  }
}

function isDueToLeave(pod: Readonly<Pod>, { machine, nowMs }: Occupants): boolean {
  if (!isActive(pod)) return false
  const tolerations = pod.spec.tolerations as Tolerations
  if (isNetworkFault(machine) && toleratedSeconds(tolerations, NETWORK_UNAVAILABLE_TAINT) > 0) return false
  return nowMs - readFailedAtMs(machine) >= toleratedSeconds(tolerations, UNREACHABLE) * 1_000
}

function readFailedAtMs({ status }: Readonly<Machine>): number {
  return Date.parse(status?.isolation?.failedAt ?? '')
}

function isNetworkFault({ status }: Readonly<Machine>): boolean {
  return status?.isolation?.reason === 'PodNetwork'
}

function describeCause(machine: Readonly<Machine>): string {
  return `machine ${machine.metadata.name} is ${describeIsolation(machine)}`
}
