/**
 * Limits concurrent disruptions by each set's fleet-wide `maxUnavailable` and by the PodDisruptionBudgets of namespace
 * default. Pure; reservations last for one reconcile.
 */

import type { ApiObject } from '../../crds/kind/kind.ts'
import type { PodDisruptionBudget } from '../../crds/kubernetes/index.ts'
import { maxUnavailableOf } from '../../crds/unit/max-unavailable.ts'
import type { Unit } from '../../crds/unit/unit.ts'
import { PROGRESSING } from '../../crds/unit/unit-conditions.ts'
import { parentUid } from '../../crds/unit/unit-set.ts'
import { findCondition } from '../../lib/controller/conditions.ts'
import { type BudgetContext, covers, memberName, observeBudget, recordDisruptions } from '../../lib/fleet/disruption.ts'
import { isUnitHealthy } from '../../lib/fleet/unit-state.ts'

export interface Budget {
  /** Reserves disruptions for the whole group, or reserves none and returns the limit that blocks it. */
  claim(party: readonly Readonly<Unit>[]): string | undefined
  /** The budgets with the new reservations. They must be written before any unit is moved. */
  readonly claimed: readonly PodDisruptionBudget[]
}

interface Allowance {
  /** Describes the limit in messages. */
  readonly label: string
  left: number
  readonly taken: Readonly<Unit>[]
}

type AllowancesOf = (unit: Readonly<Unit>) => readonly Allowance[]

interface Disruptions {
  readonly of: AllowancesOf
  readonly claimed: () => PodDisruptionBudget[]
}

export function createBudget(
  around: BudgetContext,
  budgets: readonly Readonly<PodDisruptionBudget>[],
  now: Date,
): Budget {
  let ofSets: AllowancesOf | undefined
  let disruptions: Disruptions | undefined
  return {
    claim: (party) => {
      // Computed lazily, because most reconciles reserve nothing.
      ofSets ??= allowancesOfSets(around.units)
      disruptions ??= disruptionsOf(budgets, around, now)
      const needs = new Map<Allowance, Readonly<Unit>[]>()
      // Moving an unhealthy unit uses no budget.
      for (const unit of party.filter(isUnitHealthy))
        for (const allowance of [...ofSets(unit), ...disruptions.of(unit)])
          needs.set(allowance, [...(needs.get(allowance) ?? []), unit])
      const short = [...needs].find(([allowance, units]) => units.length > allowance.left)
      if (short) return short[0].label
      for (const [allowance, units] of needs) {
        allowance.left -= units.length
        allowance.taken.push(...units)
      }
      return undefined
    },
    get claimed() {
      return disruptions?.claimed() ?? []
    },
  }
}

function allowancesOfSets(units: readonly Readonly<Unit>[]): AllowancesOf {
  const byUid = new Map(units.map((unit) => [unit.metadata.uid, unit]))
  const children = childrenByUid(units)
  const known = new Map<string, Allowance>()
  return (unit) => {
    const uid = parentUid(unit)
    const parent = uid === undefined ? undefined : byUid.get(uid)
    if (uid === undefined || parent === undefined) return []
    const allowance = known.get(uid) ?? allowanceOfSet(parent, children.get(uid) ?? [])
    known.set(uid, allowance)
    return [allowance]
  }
}

function childrenByUid(units: readonly Readonly<Unit>[]): ReadonlyMap<string, readonly Readonly<Unit>[]> {
  const children = new Map<string, Readonly<Unit>[]>()
  for (const unit of units) {
    const uid = parentUid(unit)
    if (uid === undefined) continue
    const siblings = children.get(uid)
    if (siblings) siblings.push(unit)
    else children.set(uid, [unit])
  }
  return children
}

function allowanceOfSet(parent: Readonly<Unit>, children: readonly Readonly<Unit>[]): Allowance {
  const { name } = parent.metadata
  // A rolling update and a drain do not see each other's decisions, so both could take an instance down at once.
  if (isRolling(parent)) return { label: `${name} is rolling out`, left: 0, taken: [] }
  const desired = parent.spec.replicas ?? children.length
  const healthy = children.filter((child) => !child.metadata.deletionTimestamp && isUnitHealthy(child)).length
  const most = maxUnavailableOf(parent.spec.maxUnavailable, desired)
  const unavailable = Math.max(0, desired - healthy)
  return {
    label: `${name} allows ${most} unavailable and has ${unavailable}`,
    left: Math.max(0, most - unavailable),
    taken: [],
  }
}

/** Whether instances are about to be updated. A stalled rollout does not count. */
function isRolling({ metadata, status }: Readonly<Unit>): boolean {
  if (status?.observedGeneration !== metadata.generation) return true
  const isBehind = (status?.updatedReplicas ?? 0) < (status?.desiredReplicas ?? 0)
  return isBehind && findCondition(status?.conditions, PROGRESSING)?.reason === 'RollingOut'
}

function disruptionsOf(
  budgets: readonly Readonly<PodDisruptionBudget>[],
  around: BudgetContext,
  now: Date,
): Disruptions {
  const all = budgets.map((each) => {
    const budget = each as unknown as ApiObject
    const observed = observeBudget(budget, around, now)
    const { desiredHealthy, currentHealthy, disruptionsAllowed } = observed
    const label = `the disruption budget ${budget.metadata.name} needs ${desiredHealthy} and has ${currentHealthy}`
    const allowance: Allowance = { label, left: disruptionsAllowed, taken: [] }
    return { budget, observed, allowance }
  })
  return {
    of: (unit) =>
      all.flatMap(({ budget, observed, allowance }) => {
        // Already reserved by a reconcile that was interrupted.
        const isTaken = memberName(unit) in (observed.disruptedPods ?? {})
        return covers(budget, unit) && !isTaken ? allowance : []
      }),
    claimed: () =>
      all.flatMap(({ budget, observed, allowance: { taken } }) =>
        taken.length > 0
          ? (recordDisruptions(budget, observed, taken.map(memberName), now) as unknown as PodDisruptionBudget)
          : [],
      ),
  }
}
