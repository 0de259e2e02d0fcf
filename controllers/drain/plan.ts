/**
 * Decides which units and pods leave now: all movable ones on a draining machine, and individually evicted units
 * elsewhere. Concurrency is limited by the drain's setting and the budgets. Capacity is freed when its unit is available
 * elsewhere or reported unschedulable. Pure and stateless.
 */
import { isDeepStrictEqual } from 'node:util'
import { EVICT_FROM_ANNOTATION, MOVED_FROM, MOVED_UNREADY } from '../../crds/keys/machines.ts'
import { isServiceObject } from '../../crds/kubernetes/compose-labels.ts'
import type { Pod, PodDisruptionBudget } from '../../crds/kubernetes/index.ts'
import { DRAINED, drainParallelism, drainTaint, findDrainGroups, isDraining } from '../../crds/machine/drain.ts'
import type { Machine } from '../../crds/machine/machine.ts'
import { findPodFault } from '../../crds/machine/machine-faults.ts'
import type { Unit } from '../../crds/unit/unit.ts'
import { findCondition, type NewCondition } from '../../lib/controller/conditions.ts'
import { isMovingVolumes } from '../../lib/domain/machines/drain-request.ts'
import { isMachineReady } from '../../lib/domain/machines/state.ts'
import { classifyPods, type DrainPods, podName } from '../../lib/domain/workloads/draining-pods.ts'
import { isPodAvailable } from '../../lib/domain/workloads/pod-state.ts'
import { awaitsReplacement } from '../../lib/domain/workloads/replacement.ts'
import { isMoveFinished, isMovingFrom } from '../../lib/domain/workloads/unit-state.ts'
import { type Budget, type BudgetLookups, createBudget } from './budget.ts'
import { type BlockedUnits, buildDrainedCondition, type Drain } from './condition.ts'
import { createLastReplicaGuard, type LastReplicaGuard } from './last-replica.ts'
import { type ObservedPods, type PodAction, planReplacements } from './replacements.ts'
import { suggestStartFirst } from './start-first.ts'

export interface Observed extends Pick<ObservedPods, 'canStartFirst' | 'hasDestination'> {
  /** At least those with a drain taint, a Drained condition, an announced reboot, an evicted unit or a marked pod. */
  readonly machines: readonly Readonly<Machine>[]
  /** At least those on these machines, and those with an annotation of this controller. */
  readonly units: readonly Readonly<Unit>[]
  readonly pods?: readonly Readonly<Pod>[]
  /** Why each pod's eviction was refused, by `podName`. */
  readonly refused?: ReadonlyMap<string, string>
  /** Why each pod waits for its image to reach another machine, by `podName`. */
  readonly awaitedImages?: ReadonlyMap<string, string>
  readonly lookups: BudgetLookups
  /** Why the pod waits for its replacement. Undefined if it stops first. */
  readonly findReplacementWait: (pod: Readonly<Pod>) => string | undefined
  /** Why clients may still resolve a name to the machine. */
  readonly findDnsWait?: (machine: Readonly<Machine>) => string | undefined
  /** Whether the units fit together on another machine. */
  readonly fitsOnOtherMachine: (unitGroup: readonly Readonly<Unit>[]) => boolean
  readonly now: Date
}

type Mark = typeof EVICT_FROM_ANNOTATION | typeof MOVED_FROM | typeof MOVED_UNREADY

export type Action =
  /** Must be written before any move, so that no other client uses the same disruptions. */
  | { readonly do: 'claim'; readonly budget: Readonly<PodDisruptionBudget>; readonly reason: string }
  /** The units move together, MachineOf targets first. */
  | {
      readonly do: 'take-off'
      readonly units: readonly Readonly<Unit>[]
      readonly machine: string
      readonly reason: string
    }
  | PodAction
  | { readonly do: 'forget'; readonly unit: Readonly<Unit>; readonly marks: readonly Mark[]; readonly reason: string }
  /** The machine was uncordoned, which ends its drain. */
  | { readonly do: 'end'; readonly machine: Readonly<Machine>; readonly reason: string }
  /** An undefined condition is removed. */
  | {
      readonly do: 'report'
      readonly machine: Readonly<Machine>
      readonly condition: NewCondition | undefined
      readonly reason: string
    }

/** Returns the moves, sorted by machine, followed by the status updates. */
export function plan(observed: Observed): Action[] {
  const byMachine = new Map(observed.machines.map((machine) => [machine.metadata.name, machine]))
  const limits = {
    budget: createBudget(observed.lookups, observed.now),
    lastReplicas: createLastReplicaGuard(observed.lookups, observed.now),
    fitsOnOtherMachine: observed.fitsOnOtherMachine,
  }
  const leaves = machinesToLeave(observed).map((name) => planMachineDrain(name, byMachine.get(name), observed, limits))
  const drains = new Map(leaves.map(({ drain }) => [drain.name, drain]))
  return [
    ...limits.budget.claimed.map(
      (budget): Action => ({ do: 'claim', budget, reason: 'units that it selects are moving' }),
    ),
    ...leaves.flatMap(({ name, reason, movedGroups }): Action[] =>
      movedGroups.map((units) => ({ do: 'take-off', units, machine: name, reason })),
    ),
    ...leaves.flatMap(({ name, reason, podEvictionLimit, evictablePods }): Action[] =>
      podEvictionLimit === 0 || evictablePods.length === 0
        ? []
        : [{ do: 'evict', pods: evictablePods, maxEvictions: podEvictionLimit, machine: name, reason }],
    ),
    ...leaves.flatMap(({ reason, podsToReplace }) =>
      podsToReplace.map((pod): Action => ({ do: 'replace', pod, reason })),
    ),
    ...planReplacements(observed),
    ...observed.units.flatMap(planAnnotationCleanup),
    ...observed.machines.filter(isUncordoned).map((machine): Action => ({ do: 'end', machine, reason: UNCORDONED })),
    ...observed.machines.flatMap((machine) => {
      const drain = drains.get(machine.metadata.name)
      return report(machine, drain && buildDrainedCondition(drain, observed.findDnsWait?.(machine)))
    }),
  ]
}

/** The Compose containers that still serve, and that will stop before their replacements start. */
export function listStopFirstPods(
  observed: Pick<Observed, 'machines' | 'pods' | 'findReplacementWait'>,
): Readonly<Pod>[] {
  const { machines, pods = [], findReplacementWait } = observed
  return machines
    .filter((machine) => isDraining(machine) && isMachineReady(machine) && findPodFault(machine) === undefined)
    .flatMap(({ metadata }) => classifyPods(metadata.name, pods).toEvict)
    .filter((pod) => isServiceObject(pod) && isPodAvailable(pod) && findReplacementWait(pod) === undefined)
}

function machinesToLeave({ machines, units }: Observed): string[] {
  const names = machines.filter(isDraining).map(({ metadata }) => metadata.name)
  const requested = units.filter(isEvicted).flatMap(({ spec }) => spec.machineName ?? [])
  const held = new Set(machines.filter(isMovingVolumes).map(({ metadata }) => metadata.name))
  return [...new Set([...names, ...requested])].filter((name) => !held.has(name)).toSorted()
}

/** Whether the unit was evicted individually, as kubectl drain does. */
export function isEvicted({ metadata, spec }: Readonly<Unit>): boolean {
  return Boolean(spec.machineName) && metadata.annotations?.[EVICT_FROM_ANNOTATION] === spec.machineName
}

interface Limits extends Pick<Observed, 'fitsOnOtherMachine'> {
  readonly budget: Budget
  readonly lastReplicas: LastReplicaGuard
}

interface EvictionRound {
  readonly name: string
  readonly reason: string
  readonly movedGroups: readonly (readonly Readonly<Unit>[])[]
  /** The number of pods that may be evicted in addition. */
  readonly podEvictionLimit: number
  readonly evictablePods: readonly Readonly<Pod>[]
  readonly podsToReplace: readonly Readonly<Pod>[]
  readonly drain: Drain
}

/**
 * Decides which units leave one machine now and what blocks the others. `machine` is undefined if it does not exist.
 */
function planMachineDrain(
  name: string,
  machine: Readonly<Machine> | undefined,
  observed: Observed,
  limits: Limits,
): EvictionRound {
  const { units, pods: allPods = [], awaitedImages = new Map(), findReplacementWait, now } = observed
  const isFullDrain = machine !== undefined && isDraining(machine)
  const parties = findDrainGroups(name, units)
  const leaving = parties
    .filter(
      ({ blockedReason, units: unitGroup }) =>
        blockedReason === undefined && (isFullDrain || unitGroup.some(isEvicted)),
    )
    .map((unitGroup) => unitGroup.units)
  const movingAway = units.filter((unit) => isMovingFrom(unit, name))
  const pods = isFullDrain ? classifyPods(name, allPods) : NO_PODS
  const most = drainParallelism(machine ?? {})
  // A machine that cannot stop its pods would otherwise keep all others waiting behind the first.
  const isStuck = ({ metadata }: Readonly<Pod>): boolean =>
    findPodFault(machine) !== undefined && Date.parse(metadata.deletionTimestamp ?? '') < now.getTime()
  const terminating = pods.terminating.filter((pod) => !isStuck(pod)).length
  // Units and pods share the concurrency limit.
  const { taken: movedGroups, held: blocked } = choose(leaving, movingAway.length + terminating, most, limits)
  const podEvictionLimit = Math.max(0, most - movingAway.length - terminating - movedGroups.flat().length)
  const candidates = podEvictionLimit > 0 ? pods.toEvict : []
  const prepared = candidates.filter((pod) => !awaitedImages.has(podName(pod)))
  const waitReasons = new Map([...awaitedImages, ...findLastReplicas(prepared, limits)])
  const replacedFirst: Readonly<Pod>[] = []
  for (const pod of candidates) {
    const wait = findReplacementWait(pod)
    if (wait === undefined) continue
    waitReasons.set(podName(pod), wait)
    replacedFirst.push(pod)
  }
  const refusals = explainRefusals(pods.toEvict, observed)
  const staying = parties.filter(({ blockedReason }) => blockedReason !== undefined)
  return {
    name,
    reason: isFullDrain ? `${name} is being drained` : `it was evicted from ${name}`,
    movedGroups,
    podEvictionLimit,
    evictablePods: pods.toEvict.filter((pod) => !waitReasons.has(podName(pod))),
    podsToReplace: replacedFirst.filter((pod) => !awaitsReplacement(pod)),
    drain: {
      pods: isFullDrain ? classifyPods(name, allPods, new Map([...refusals, ...waitReasons])) : NO_PODS,
      name,
      units,
      isFullDrain,
      mayEvictPods: podEvictionLimit > 0,
      leaving: leaving.flat(),
      staying,
      blocked,
      inProgress: [...movingAway, ...movedGroups.flat()],
    },
  }
}

/** Why the eviction of each pod was refused, by `podName`. */
function explainRefusals(pods: readonly Readonly<Pod>[], observed: Observed): Map<string, string> {
  const { refused, canStartFirst, hasDestination } = observed
  const reasons = new Map<string, string>()
  for (const pod of pods) {
    const refusal = refused?.get(podName(pod))
    if (refusal === undefined) continue
    reasons.set(podName(pod), canStartFirst(pod) && hasDestination(pod) ? suggestStartFirst(refusal) : refusal)
  }
  return reasons
}

/** Reserves the pods that may be evicted, and returns why each of the others must wait, by `podName`. */
function findLastReplicas(pods: readonly Readonly<Pod>[], { lastReplicas }: Limits): Map<string, string> {
  const reasons = new Map<string, string>()
  for (const pod of pods) {
    const reason = lastReplicas.claim([pod])
    if (reason !== undefined) reasons.set(podName(pod), reason)
  }
  return reasons
}

const NO_PODS: DrainPods = { toEvict: [], terminating: [], staying: [], blocked: [], mirrorPodCount: 0 }

type Group = readonly Readonly<Unit>[]

/** Units that fit no other machine keep running until all others have left. */
function choose(
  leaving: readonly Group[],
  movingAway: number,
  most: number,
  { budget, fitsOnOtherMachine }: Limits,
): { readonly taken: readonly Group[]; readonly held: readonly BlockedUnits[] } {
  if (movingAway >= most) return { taken: [], held: leaving.map(toQueued) }
  const placeable = new Set(leaving.filter(fitsOnOtherMachine))
  const isNext = (group: Group) => placeable.size === 0 || placeable.has(group)
  const taken: Group[] = []
  const held: BlockedUnits[] = []
  let count = movingAway
  for (const units of leaving) {
    // A group that exceeds the limit moves on its own.
    const mayMove = count + units.length <= most || count === 0
    const reason = !isNext(units) ? 'moves last: it fits on no other machine' : mayMove ? budget.claim(units) : QUEUED
    if (reason === undefined) {
      taken.push(units)
      count += units.length
    } else held.push({ units, reason })
  }
  return { taken, held }
}

const QUEUED = 'queued behind other moves'

function toQueued(units: Group): BlockedUnits {
  return { units, reason: QUEUED }
}

/** Removes the annotations of a finished move. */
function planAnnotationCleanup(unit: Readonly<Unit>): Action[] {
  const { metadata, spec } = unit
  const { [EVICT_FROM_ANNOTATION]: evictFrom, [MOVED_FROM]: trace } = metadata.annotations ?? {}
  if (metadata.deletionTimestamp || (evictFrom === undefined && trace === undefined)) return []
  const marks: Mark[] = []
  if (evictFrom !== undefined && evictFrom !== spec.machineName) marks.push(EVICT_FROM_ANNOTATION)
  if (trace !== undefined && isMoveFinished(unit)) marks.push(MOVED_FROM)
  if (marks.includes(MOVED_FROM) && metadata.annotations?.[MOVED_UNREADY]) marks.push(MOVED_UNREADY)
  return marks.length === 0 ? [] : [{ do: 'forget', unit, marks, reason: 'its move has finished' }]
}

const UNCORDONED = 'the machine is no longer cordoned'

function isUncordoned(machine: Readonly<Machine>): boolean {
  return drainTaint(machine) !== undefined && !isDraining(machine)
}

function report(machine: Readonly<Machine>, wanted: NewCondition | undefined): Action[] {
  const drainCondition = findCondition(machine.status?.conditions, DRAINED)
  if (wanted === undefined)
    return drainCondition ? [{ do: 'report', machine, condition: undefined, reason: 'it is not being drained' }] : []
  const { generation } = machine.metadata
  const condition = { ...wanted, ...(generation === undefined ? {} : { observedGeneration: generation }) }
  const { lastTransitionTime: _, ...before } = drainCondition ?? {}
  return isDeepStrictEqual(before, condition) ? [] : [{ do: 'report', machine, condition, reason: condition.message }]
}
