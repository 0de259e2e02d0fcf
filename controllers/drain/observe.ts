/** Looks up the objects that drains concern through indexes, so that a drain does not read the rest of the fleet. */

import { EVICT_FROM_ANNOTATION, MOVED_FROM } from '../../crds/keys/machines.ts'
import type { Pod, PodDisruptionBudget } from '../../crds/kubernetes/index.ts'
import { DRAINED, drainTaint } from '../../crds/machine/drain.ts'
import type { Machine } from '../../crds/machine/machine.ts'
import type { Unit } from '../../crds/unit/unit.ts'
import { keyOf, versionOf } from '../../lib/client/informer.ts'
import { findCondition } from '../../lib/controller/conditions.ts'
import { hasAnnouncedReboot } from '../../lib/domain/machines/state.ts'
import { machineOfPod } from '../../lib/domain/workloads/pod-state.ts'
import { awaitsReplacement, isEvictionPending } from '../../lib/domain/workloads/replacement.ts'
import { machinesOfUnit } from '../../lib/domain/workloads/unit-state.ts'
import { createBudgetLookups, type Indexed, indexBudgets, type LookupSources } from './budget-lookups.ts'
import { workloadKey } from './last-replica.ts'
import { isEvicted, type Observed } from './plan.ts'
import { canStartFirst, describeReplacement, type StartFirstContext, startsFirst } from './start-first.ts'

export interface DrainSources extends Omit<LookupSources, 'findBudgets'>, Pick<StartFirstContext, 'claims'> {
  /** Must still be empty. */
  readonly budgets: Indexed<PodDisruptionBudget>
  readonly machines: Indexed<Machine>
}

export interface DrainObserver {
  observe(): Pick<Observed, 'machines' | 'units' | 'pods' | 'lookups' | 'findReplacementWait' | 'canStartFirst'>
  /**
   * Records the response to a write, which stands in for the informer's unit until its watch event arrives. Otherwise
   * the next reconcile would undercount the moving units and evict too many.
   */
  recordWrite(unit: Readonly<Unit>): void
  /** The pod no longer counts as an available replica, even before its watch event arrives. */
  recordEviction(pod: Readonly<Pod>): void
}

export function needsDrainReconcile(machine: Readonly<Machine>): boolean {
  const hasCondition = findCondition(machine.status?.conditions, DRAINED) !== undefined
  return drainTaint(machine) !== undefined || hasCondition || hasAnnouncedReboot(machine)
}

export function isPodMarked(pod: Readonly<Pod>): boolean {
  return awaitsReplacement(pod) || isEvictionPending(pod)
}

export function isMarked({ metadata: { annotations } }: Readonly<Unit>): boolean {
  return annotations !== undefined && (EVICT_FROM_ANNOTATION in annotations || MOVED_FROM in annotations)
}

const CONCERNED = 'concerned'
const concernedMachines = (machine: Readonly<Machine>) => (needsDrainReconcile(machine) ? CONCERNED : undefined)
const markedUnits = (unit: Readonly<Unit>) => (isMarked(unit) ? CONCERNED : undefined)
const markedPods = (pod: Readonly<Pod>) => (isPodMarked(pod) ? CONCERNED : undefined)

export function createDrainObserver(sources: DrainSources): DrainObserver {
  const { machines, units, pods, claims, ownersIn } = sources
  const learned = new Map<string, Readonly<Unit>>()
  const newest = (unit: Readonly<Unit>) => learned.get(unit.metadata.name) ?? unit
  const evictedUids = new Map<string, string | undefined>()
  const isLeaving = (pod: Readonly<Pod>): boolean => evictedUids.has(keyOf(pod))
  const findBudgets = indexBudgets(sources.budgets)
  const lookups = createBudgetLookups({ ...sources, findBudgets }, { unit: newest, isLeaving })
  const contextOf = (pod: Readonly<Pod>): StartFirstContext => ({
    find: ownersIn(pod.metadata.namespace ?? ''),
    claims,
    budgets: findBudgets(pod),
    replicas: pods.inGroup(workloadKey, workloadKey(pod) ?? ''),
  })
  const findReplacementWait = (pod: Readonly<Pod>): string | undefined => {
    const context = contextOf(pod)
    return !isLeaving(pod) && startsFirst(pod, context) ? describeReplacement(pod, context.replicas) : undefined
  }
  return {
    recordEviction: (pod) => void evictedUids.set(keyOf(pod), pod.metadata.uid),
    recordWrite: (unit) => void learned.set(unit.metadata.name, unit),
    observe: () => {
      for (const [name, unit] of learned) {
        const seen = units.get(name)
        // The informer had the unit before the write, so a missing one has been deleted.
        if (seen === undefined || versionOf(seen) >= versionOf(unit)) learned.delete(name)
      }
      for (const [key, uid] of evictedUids) if (pods.get(key)?.metadata.uid !== uid) evictedUids.delete(key)
      const marked = [...units.inGroup(markedUnits, CONCERNED).map(newest), ...learned.values()]
      const names = new Set([
        ...machines.inGroup(concernedMachines, CONCERNED).map(({ metadata }) => metadata.name),
        ...marked.filter(isEvicted).flatMap(({ spec }) => spec.machineName ?? []),
        ...pods.inGroup(markedPods, CONCERNED).flatMap(({ spec }) => spec.nodeName ?? []),
      ])
      const local = [...names].flatMap((name) => units.inGroup(machinesOfUnit, name)).map(newest)
      return {
        machines: [...names].flatMap((name) => machines.get(name) ?? []),
        units: [...new Set([...marked, ...local])],
        pods: [...names].flatMap((name) => pods.inGroup(machineOfPod, name)),
        lookups,
        findReplacementWait,
        canStartFirst: (pod) => !isLeaving(pod) && canStartFirst(pod, contextOf(pod)),
      }
    },
  }
}
