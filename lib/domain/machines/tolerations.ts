/** Matches the tolerations of pods and units against a machine's taints. Pure. */
import type { Machine } from '../../../crds/machine/machine.ts'

export type Taint = NonNullable<NonNullable<Machine['spec']>['taints']>[number]

interface Toleration {
  readonly key?: string | undefined
  readonly operator?: string | undefined
  readonly value?: string | undefined
  readonly effect?: string | undefined
}

/** As in Kubernetes, an empty key or effect matches all, and the default operator Equal compares values. */
export function tolerates({ key, operator = 'Equal', value = '', effect }: Toleration, taint: Taint): boolean {
  if (effect && effect !== taint.effect) return false
  if (key === undefined || key === '') return operator === 'Exists'
  return key === taint.key && (operator === 'Exists' || value === (taint.value ?? ''))
}
