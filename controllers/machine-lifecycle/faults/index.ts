/**
 * Replaces the workloads that are down on a machine that is Ready, but cannot write to its disk or manage containers.
 * Grace periods are measured on this process's clock, and start over with a new leader.
 */

import type { Deployment, PersistentVolume, PersistentVolumeClaim, Pod } from '../../../crds/kubernetes/index.ts'
import type { Machine } from '../../../crds/machine/machine.ts'
import { describeFault, findDiskFailure, findPodFault } from '../../../crds/machine/machine-faults.ts'
import type { Unit } from '../../../crds/unit/unit.ts'
import type { Informer } from '../../../lib/client/informer.ts'
import type { EventRecorder } from '../../../lib/controller/events.ts'
import { affinityTerms, isDeclaredShared } from '../../../lib/domain/data-copies/volume-affinity.ts'
import { isMachineReady } from '../../../lib/domain/machines/state.ts'
import { machineOfPod } from '../../../lib/domain/workloads/pod-state.ts'
import { machinesOfUnit } from '../../../lib/domain/workloads/unit-state.ts'
import type { Clock } from '../../../lib/time/clock.ts'
import { workloadKey } from '../../drain/last-replica.ts'
import { type FaultSuspension, findFaultSuspension } from '../eviction-limiter.ts'
import { usesExclusiveClaim } from '../overlap.ts'
import type { Action } from '../plan.ts'
import type { PodAction } from '../pods.ts'
import { FAULT_GRACE_MS, type PodContext, planPod } from './pods.ts'
import { planUnits } from './units.ts'

export interface FaultSources {
  readonly units: Pick<Informer<Unit>, 'inGroup'>
  readonly pods: Pick<Informer<Pod>, 'inGroup'>
  readonly claims: Pick<Informer<PersistentVolumeClaim>, 'get'>
  readonly volumes: Pick<Informer<PersistentVolume>, 'get'>
  readonly deployments: Pick<Informer<Deployment>, 'get'>
  readonly events: Pick<EventRecorder, 'record'>
}

export interface LifecycleActions {
  readonly actions: Action[]
  readonly ofPods: PodAction[]
}

type FaultPlanner = (machines: readonly Readonly<Machine>[]) => LifecycleActions

const EVENT_REASON = 'MachineFault'
/** After a longer gap between rounds, as between two terms as leader, a fault may have ended and returned unseen. */
const MAX_GAP_MS = 20_000

interface Round extends FaultSources {
  readonly suspension: FaultSuspension
  /** Returns how long the key has been observed in every round, which is 0 the first time. */
  readonly observe: (key: string) => number
  readonly now: Date
}

/** The result returns the actions that are due. Call it in every round. */
export function createFaultPlanner(sources: FaultSources, clock: Clock): FaultPlanner {
  let firstSeenMs = new Map<string, number>()
  let lastRoundMs = 0
  return (machines) => {
    const nowMs = clock.monotonicMs()
    const previous = nowMs - lastRoundMs > MAX_GAP_MS ? undefined : firstSeenMs
    firstSeenMs = new Map()
    lastRoundMs = nowMs
    const observe = (key: string): number => {
      const sinceMs = previous?.get(key) ?? nowMs
      firstSeenMs.set(key, sinceMs)
      return nowMs - sinceMs
    }
    const faulty = machines.filter(findPodFault).filter(isMachineReady)
    if (faulty.length === 0) return { actions: [], ofPods: [] }

    const suspension = findFaultSuspension(machines.filter(isMachineReady))
    const round: Round = { ...sources, suspension, observe, now: clock.now() }
    return {
      actions: faulty.flatMap((machine) => findDueUnits(machine, round)),
      ofPods: faulty.flatMap((machine) => findDuePods(machine, round)),
    }
  }
}

function findDuePods(machine: Readonly<Machine>, round: Round): PodAction[] {
  const { suspension, observe, pods, events, now } = round
  const { name } = machine.metadata
  const fault = findPodFault(machine)
  if (fault === undefined) return []
  const faultAgeMs = observe(`fault ${name}`)
  if (suspension.ofPods) {
    if (faultAgeMs >= FAULT_GRACE_MS && observe(`suspended ${name}`) === 0) events.record(machine, suspension.ofPods)
    return []
  }
  const context: PodContext = { ...createLookups(round), faultSeenAtMs: now.getTime() - faultAgeMs }
  const reason = `machine ${name} ${describeFault(fault)}`
  return pods.inGroup(machineOfPod, name).flatMap((pod): PodAction[] => {
    const remedy = planPod(pod, context)
    const isDue = remedy !== undefined && observe(`${remedy.do} ${pod.metadata.uid}`) >= remedy.afterMs
    return isDue ? [{ do: remedy.do, pod, reason, isAgentReporting: true, eventReason: EVENT_REASON }] : []
  })
}

function findDueUnits(machine: Readonly<Machine>, { suspension, observe, units }: Round): Action[] {
  const { name } = machine.metadata
  const fault = findDiskFailure(machine)
  if (fault === undefined || suspension.includesUnits) return []
  const reason = `machine ${name} ${describeFault(fault)}`
  return planUnits(name, units.inGroup(machinesOfUnit, name))
    .filter(({ unit }) => observe(`release ${name} ${unit.metadata.uid}`) >= FAULT_GRACE_MS)
    .map((remedy): Action => ({ do: 'release', machine: name, ...remedy, reason, eventReason: EVENT_REASON }))
}

function createLookups({ claims, volumes, deployments }: FaultSources): Omit<PodContext, 'faultSeenAtMs'> {
  return {
    isSharedClaim: (namespace, name) => {
      const volume = volumes.get(claims.get(`${namespace}/${name}`)?.spec.volumeName ?? '')
      if (volume === undefined) return false
      return isDeclaredShared(volume) || (affinityTerms(volume) === undefined && volume.spec.hostPath === undefined)
    },
    usesExclusiveClaim: (pod) => usesExclusiveClaim(pod, claims),
    isRecreated: (pod) => deployments.get(workloadKey(pod) ?? '')?.spec.strategy?.type === 'Recreate',
  }
}
