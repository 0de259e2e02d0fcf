/** Computes a budget's status with the same counts that the API server uses for evictions. Pure. */
import { isDeepStrictEqual } from 'node:util'
import type { ApiObject } from '../../crds/kind/kind.ts'
import type { PodDisruptionBudget } from '../../crds/kubernetes/index.ts'
import {
  type BudgetContext,
  nextDisruptionExpiryMs,
  observeBudget,
  withBudgetStatus,
} from '../../lib/domain/workloads/disruption.ts'

export interface Observed {
  readonly budget: Readonly<PodDisruptionBudget>
  readonly context: BudgetContext
  readonly now: Date
}

export interface Plan {
  /** Undefined if the status is up to date. */
  readonly statusUpdate: { readonly status: PodDisruptionBudget['status']; readonly reason: string } | undefined
  /** When to requeue: an eviction that has not been observed by then is considered abandoned. */
  readonly requeueAtMs: number | undefined
}

export function plan({ budget, context, now }: Observed): Plan {
  const object = budget as unknown as ApiObject
  const observed = observeBudget(object, context, now)
  const { status } = withBudgetStatus(object, observed, now)
  const { currentHealthy, desiredHealthy, disruptionsAllowed } = observed
  const reason = `${currentHealthy} healthy, ${desiredHealthy} needed: ${disruptionsAllowed} disruptions allowed`
  return {
    statusUpdate: isDeepStrictEqual(status, budget.status)
      ? undefined
      : { status: status as unknown as PodDisruptionBudget['status'], reason },
    requeueAtMs: nextDisruptionExpiryMs(observed),
  }
}
