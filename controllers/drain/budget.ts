/**
 * Limits concurrent disruptions by each set's fleet-wide `maxUnavailable` and by the PodDisruptionBudgets of namespace
 * default. Pure; reservations last for one reconcile.
 */

import type { ApiObject } from '../../crds/kind/kind.ts'
import type { PodDisruptionBudget } from '../../crds/kubernetes/index.ts'
import type { Unit } from '../../crds/unit/unit.ts'
import { PROGRESSING } from '../../crds/unit/unit-conditions.ts'
import { findCondition } from '../../lib/controller/conditions.ts'
import {
  type BudgetContext,
  countAllowedIgnoringIsolation,
  memberName,
  observeBudget,
  recordDisruptions,
} from '../../lib/domain/workloads/disruption.ts'
import { maxUnavailableOf } from '../../lib/domain/workloads/max-unavailable.ts'
import { describeCutOff, type FindMachine, isUnitCutOff } from '../../lib/domain/workloads/reachability.ts'
import { isRestartAdvancing } from '../../lib/domain/workloads/unit-restart-request.ts'
import { isRunningUnready, isUnitAvailable } from '../../lib/domain/workloads/unit-state.ts'
import type { FindReplicas } from './last-replica.ts'

export interface Budget {
  /** Reserves disruptions for the whole group, or reserves none and returns the limit that blocks it. */
  claim(unitGroup: readonly Readonly<Unit>[]): string | undefined
  /** The budgets with the new reservations. They must be written before any unit is moved. */
  readonly claimed: readonly PodDisruptionBudget[]
}

interface Allowance {
  /** Describes the limit in messages. */
  readonly label: string
  remaining: number
  /** The part of `remaining` that depends on replicas on isolated machines, and that only those may use. */
  cutOff: number
  readonly disrupted: Readonly<Unit>[]
}

type AllowancesOf = (unit: Readonly<Unit>) => readonly Allowance[]

interface Disruptions {
  readonly allowancesFor: AllowancesOf
  readonly claimed: () => PodDisruptionBudget[]
}

/** Finds the limits that apply to a unit or pod. */
export interface BudgetLookups {
  /** Undefined if the unit is not an instance of a set. */
  setOf(unit: Readonly<Unit>): { readonly parent: Readonly<Unit>; children(): readonly Readonly<Unit>[] } | undefined
  /** The budgets that select the unit. */
  budgetsOf(unit: Readonly<Unit>): readonly Readonly<PodDisruptionBudget>[]
  /** Holds at least the budget's members. */
  contextOf(budget: Readonly<PodDisruptionBudget>): BudgetContext
  readonly findReplicas: FindReplicas
  readonly findMachine: FindMachine
}

export function createBudget(lookups: BudgetLookups, now: Date): Budget {
  const ofSets = allowancesOfSets(lookups)
  const disruptions = disruptionsOf(lookups, now)
  const countCutOff = (units: readonly Readonly<Unit>[]): number =>
    units.filter((unit) => isUnitCutOff(unit, lookups.findMachine)).length
  const isExceeded = ({ remaining, cutOff }: Allowance, units: readonly Readonly<Unit>[]): boolean => {
    const reachable = units.length - countCutOff(units)
    return units.length > remaining || reachable > Math.max(0, remaining - cutOff)
  }
  return {
    claim: (unitGroup) => {
      const needs = new Map<Allowance, Readonly<Unit>[]>()
      // Moving an unavailable unit uses no budget.
      for (const unit of unitGroup.filter(isUnitAvailable))
        for (const allowance of [...ofSets(unit), ...disruptions.allowancesFor(unit)])
          needs.set(allowance, [...(needs.get(allowance) ?? []), unit])
      const short = [...needs].find(([allowance, units]) => isExceeded(allowance, units))
      if (short) return short[0].label
      for (const [allowance, units] of needs) {
        allowance.remaining -= units.length
        allowance.cutOff -= countCutOff(units)
        allowance.disrupted.push(...units)
      }
      return undefined
    },
    get claimed() {
      return disruptions.claimed()
    },
  }
}

function allowancesOfSets({ setOf, findMachine }: BudgetLookups): AllowancesOf {
  const known = new Map<string, Allowance>()
  return (unit) => {
    const set = setOf(unit)
    if (set === undefined) return []
    const { name } = set.parent.metadata
    const allowance = known.get(name) ?? allowanceOfSet(set.parent, set.children(), findMachine)
    known.set(name, allowance)
    return [allowance]
  }
}

function allowanceOfSet(
  parent: Readonly<Unit>,
  children: readonly Readonly<Unit>[],
  findMachine: FindMachine,
): Allowance {
  const { name } = parent.metadata
  // A rolling update and a drain do not see each other's decisions, so both could take an instance down at once.
  if (isRolling(parent)) return { label: `${name} is rolling out`, remaining: 0, cutOff: 0, disrupted: [] }
  const desired = parent.spec.replicas ?? children.length
  const available = children.filter(isUnitAvailable).length
  const most = maxUnavailableOf(parent.spec.maxUnavailable, desired)
  const unavailable = Math.max(0, desired - available)
  const cutOff = children.filter((child) => isUnitAvailable(child) && isUnitCutOff(child, findMachine))
  const cause = describeCause(children.find(isRunningUnready), cutOff[0], findMachine)
  return {
    label: `${name} allows ${most} unavailable and has ${unavailable + cutOff.length}${cause}`,
    cutOff: cutOff.length,
    remaining: Math.max(0, most - unavailable),
    disrupted: [],
  }
}

function describeCause(
  unready: Readonly<Unit> | undefined,
  cutOff: Readonly<Unit> | undefined,
  findMachine: FindMachine,
): string {
  if (unready) return `: ${unready.metadata.name} is not ready on ${unready.status?.machineName}`
  return cutOff ? `: ${describeCutOff(cutOff.metadata.name, cutOff.spec.machineName, findMachine)}` : ''
}

/** Whether instances are about to be updated. A stalled rollout does not count. */
function isRolling(parent: Readonly<Unit>): boolean {
  const { metadata, status } = parent
  if (status?.observedGeneration !== metadata.generation || isRestartAdvancing(parent)) return true
  const isBehind = (status?.updatedReplicas ?? 0) < (status?.desiredReplicas ?? 0)
  return isBehind && findCondition(status?.conditions, PROGRESSING)?.reason === 'RollingOut'
}

function disruptionsOf({ budgetsOf, contextOf }: BudgetLookups, now: Date): Disruptions {
  const evaluate = (each: Readonly<PodDisruptionBudget>) => {
    const budget = each as unknown as ApiObject
    const context = contextOf(each)
    const observed = observeBudget(budget, context, now)
    const { desiredHealthy, currentHealthy, disruptionsAllowed } = observed
    const label = `the disruption budget ${budget.metadata.name} needs ${desiredHealthy} and has ${currentHealthy}`
    const remaining = countAllowedIgnoringIsolation(budget, context, now)
    const allowance: Allowance = { label, remaining, cutOff: remaining - disruptionsAllowed, disrupted: [] }
    return { budget, observed, allowance }
  }
  const known = new Map<string, ReturnType<typeof evaluate>>()
  return {
    allowancesFor: (unit) =>
      budgetsOf(unit).flatMap((budget) => {
        const found = known.get(budget.metadata.name) ?? evaluate(budget)
        known.set(budget.metadata.name, found)
        // Already reserved by a reconcile that was interrupted.
        const isTaken = memberName(unit) in (found.observed.disruptedPods ?? {})
        return isTaken ? [] : found.allowance
      }),
    claimed: () =>
      [...known.values()].flatMap(({ budget, observed, allowance: { disrupted } }) =>
        disrupted.length > 0
          ? (recordDisruptions(budget, observed, disrupted.map(memberName), now) as unknown as PodDisruptionBudget)
          : [],
      ),
  }
}
