/** Decides whether a move is safe. A rebalance is optional, so it risks neither data nor availability. */

import { Deployment, PersistentVolume, PersistentVolumeClaim, type Pod } from '../../crds/index.ts'
import { controllerOf } from '../../crds/kind/owners.ts'
import { hasDurableState } from '../../lib/domain/backups/state-directories.ts'
import { findUnmountedData } from '../../lib/domain/workloads/container-files.ts'
import { writableVolumes } from '../../lib/domain/workloads/writable-volumes.ts'
import { claimKeysOf } from '../scheduler/volume-claims.ts'
import { isWorkloadAvailable, type SimulatedFleet, type Workload } from '../simulated-fleet.ts'
import type { Move } from './move.ts'

/** Returns the explanation for the user, or undefined if the move is allowed. */
export function findReasonToStay(fleet: SimulatedFleet, move: Move): string | undefined {
  for (const workload of move.group) {
    const reason = checkMovable(fleet, workload) ?? checkReplicas(fleet, workload, move)
    if (reason !== undefined) return reason
  }
  return fleet.findBlocker(move.group)
}

/** Why the workload must never leave its machine. */
function checkMovable(fleet: SimulatedFleet, workload: Workload): string | undefined {
  if (!isReplaceable(fleet, workload)) return 'nothing would recreate it elsewhere, or it would lose its work'
  if (workload.unit.spec.failover === 'exclusive') return 'it is exclusive'
  if (hasLocalData(fleet, workload)) return 'it has a local volume'
  return undefined
}

/** Why the other replicas cannot cover for the workload during or after this move. */
function checkReplicas(fleet: SimulatedFleet, workload: Workload, move: Move): string | undefined {
  const { replicas } = workload
  const others = replicas.filter((replica) => !move.group.includes(replica))
  if (!others.some(isWorkloadAvailable)) return 'it is the only ready replica'
  if (others.every((replica) => fleet.isCutOff(replica))) return 'its other replicas are on isolated machines'
  const isComplete = replicas.length >= desiredReplicas(fleet, workload) && replicas.every(isWorkloadAvailable)
  if (!isComplete) return 'not all of its replicas are ready and up to date'
  if (others.every(({ machine }) => machine === move.to)) return 'all of its replicas would share one machine'
  return undefined
}

/** A unit is rescheduled. A pod needs a controller that creates an equivalent one and lets the scheduler place it. */
function isReplaceable(fleet: SimulatedFleet, workload: Workload): boolean {
  if (workload.pod === undefined) return true
  const owner = fleet.ownerOf(workload)
  if (owner === undefined || owner.kind === 'Job') return false
  return !owner.spec.template?.spec?.nodeName
}

/** Prefers the Deployment's count, because during a rollout no single ReplicaSet has all replicas. 0 for a unit. */
function desiredReplicas(fleet: SimulatedFleet, workload: Workload): number {
  const owner = fleet.ownerOf(workload)
  if (owner === undefined) return 0
  const deploymentName = controllerOf(owner.metadata)?.name
  const deployment = fleet.get(Deployment, `${owner.metadata.namespace}/${deploymentName}`)
  return (deployment ?? owner).spec.replicas ?? 0
}

function hasLocalData(fleet: SimulatedFleet, { unit, pod }: Workload): boolean {
  if (pod === undefined) return hasDurableState(unit)
  if (findUnmountedData(pod)) return true
  return writesToHostDisk(pod) || claimKeysOf(pod).some((key) => !isNfsClaim(fleet, key))
}

function writesToHostDisk(pod: Pod): boolean {
  return writableVolumes(pod).some(({ hostPath, emptyDir }) => hostPath || (emptyDir && emptyDir.medium !== 'Memory'))
}

function isNfsClaim(fleet: SimulatedFleet, key: string): boolean {
  const claim = fleet.get(PersistentVolumeClaim, key)
  const volume = fleet.get(PersistentVolume, claim?.spec.volumeName)
  return Boolean(volume?.spec.nfs)
}
