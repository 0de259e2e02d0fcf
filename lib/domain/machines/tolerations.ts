/** Matches the tolerations of pods and units against a machine's taints. Pure. */
import type { Machine } from '../../../crds/machine/machine.ts'

export type Taint = NonNullable<NonNullable<Machine['spec']>['taints']>[number]

interface Toleration {
  readonly key?: string | undefined
  readonly operator?: string | undefined
  readonly value?: string | undefined
  readonly effect?: string | undefined
  readonly tolerationSeconds?: number | undefined
}

/** As in Kubernetes, an empty key or effect matches all, and the default operator Equal compares values. */
export function tolerates({ key, operator = 'Equal', value = '', effect }: Toleration, taint: Taint): boolean {
  if (effect && effect !== taint.effect) return false
  if (key === undefined || key === '') return operator === 'Exists'
  return key === taint.key && (operator === 'Exists' || value === (taint.value ?? ''))
}

export function isTolerated(taint: Taint, tolerations: readonly Toleration[]): boolean {
  return tolerations.some((each) => tolerates(each, taint))
}

/**
 * Returns 0 if the taint is not tolerated, and Infinity if it is tolerated indefinitely. As in Kubernetes, the shortest
 * `tolerationSeconds` applies.
 */
export function toleratedSeconds(tolerations: readonly Toleration[] = [], taint: Taint): number {
  const matching = tolerations.filter((each) => tolerates(each, taint))
  if (matching.length === 0) return 0
  return Math.min(...matching.flatMap(({ tolerationSeconds = [] }) => tolerationSeconds))
}
